/**
 * Reads the arguments of the most frequent commands and writes their results without the codec: that is several times faster. Tests make sure that both give
 * the same.
 */
import { FieldError } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { MsgpackReader } from '../../../protocol/reader.js';
import { createScratch, MsgpackWriter } from '../../../protocol/writer.js';
import type { Mode } from './modes.js';
import { LOCK_LIMITS, type Lock, type RequestItem } from './rows.js';

const { name_length_max } = LIMITS;
const { note_length_max, locks_per_request_max } = LOCK_LIMITS;

const scratch = createScratch();
const reader = new MsgpackReader('the argument');

/** The argument of `lock.acquire`, or undefined when the body is anything else. */
export function decodeAcquire(body: Buffer): ArgumentOf<'lock.acquire'> | undefined {
  return reader.tryReadArray(body, 7, () => {
    const owner = reader.u53();
    const locks: [string, number][] = [];
    for (let remaining = reader.arrayLength(locks_per_request_max); remaining > 0; remaining--) {
      if (reader.arrayLength(2) !== 2) throw new FieldError('expected a lock and its mode');
      locks.push([reader.text(name_length_max), reader.u32()]);
    }
    return [owner, locks, reader.u32(), reader.u32(), reader.u32(), reader.u53(), reader.text(note_length_max)];
  });
}

/** The argument of `lock.release`, or undefined when the body is anything else. */
export function decodeRelease(body: Buffer): ArgumentOf<'lock.release'> | undefined {
  return reader.tryReadArray(body, 4, () => [reader.u53(), reader.text(name_length_max), reader.u53(), reader.u32()]);
}

/** The MessagePack of [lock, mode, token]. */
export function encodeGrant(lock: Lock, mode: Mode): Buffer {
  return putGrant(new MsgpackWriter(scratch), lock, mode).copy();
}

/** The MessagePack of the grants for these items, as a list. `modeHeld` returns the mode in which the lock of an item is held. */
export function encodeGrants(items: readonly RequestItem[], heldModeOf: (item: RequestItem) => Mode): Buffer {
  const out = new MsgpackWriter(scratch).array(items.length);
  for (const item of items) putGrant(out, item.lock, heldModeOf(item));
  return out.copy();
}

/** The MessagePack of a list of a few integers of 0 to 2^53 - 1. */
export function encodeIntegers(integers: readonly number[]): Buffer {
  const out = new MsgpackWriter(scratch).array(integers.length);
  for (const integer of integers) out.uint(integer);
  return out.copy();
}

function putGrant(out: MsgpackWriter, { name, token }: Lock, mode: Mode): MsgpackWriter {
  return out.array(3).text(name).uint(mode).uint(token);
}
