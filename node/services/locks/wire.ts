/**
 * Reads the arguments of the most frequent commands and writes their results without the codec: that is several times faster. Tests make sure that both give
 * the same.
 */
import { FieldError } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { copyOf, putCount, putInteger, putText } from '../../../protocol/put.js';
import { Reader } from '../../../protocol/reader.js';
import type { Mode } from './modes.js';
import { type Item, LOCK_LIMITS, type Lock } from './rows.js';

const { name_length_max } = LIMITS;
const { note_length_max, locks_per_request_max } = LOCK_LIMITS;
/** Bytes of a grant besides its name: a list of three, a text, two integers. */
const GRANT_BYTES_MAX = 24;

/** Results are written here first, because their length is known only afterwards, and one allocation is cheaper than one that has to be cut. */
const scratch = Buffer.allocUnsafeSlow(8 + locks_per_request_max * (GRANT_BYTES_MAX + 3 * name_length_max));
const reader = new Reader('the argument');

/** The argument of `lock.acquire`, or undefined when the body is anything else. */
export function readAcquire(body: Buffer): ArgumentOf<'lock.acquire'> | undefined {
  return reader.whole(body, 7, () => {
    const owner = reader.u53();
    const locks: [string, number][] = [];
    for (let left = reader.list(locks_per_request_max); left > 0; left--) {
      if (reader.list(2) !== 2) throw new FieldError('expected a lock and its mode');
      locks.push([reader.text(name_length_max), reader.u32()]);
    }
    return [owner, locks, reader.u32(), reader.u32(), reader.u32(), reader.u53(), reader.text(note_length_max)];
  });
}

/** The argument of `lock.release`, or undefined when the body is anything else. */
export function readRelease(body: Buffer): ArgumentOf<'lock.release'> | undefined {
  return reader.whole(body, 4, () => [reader.u53(), reader.text(name_length_max), reader.u53(), reader.u32()]);
}

/** The MessagePack of [lock, mode, token]. */
export function writeGrant(lock: Lock, mode: Mode): Buffer {
  return copyOf(scratch, 0, putGrant(0, lock, mode));
}

/** The MessagePack of the grants for these items, as a list. `modeHeld` returns the mode in which the lock of an item is held. */
export function writeGrants(items: readonly Item[], modeHeld: (item: Item) => Mode): Buffer {
  let at = putCount(scratch, 0, items.length);
  for (const item of items) at = putGrant(at, item.lock, modeHeld(item));
  return copyOf(scratch, 0, at);
}

/** The MessagePack of a list of a few integers of 0 to 2^53 - 1. */
export function writeIntegers(integers: readonly number[]): Buffer {
  let at = putCount(scratch, 0, integers.length);
  for (const integer of integers) at = putInteger(scratch, at, integer);
  return copyOf(scratch, 0, at);
}

function putGrant(at: number, { name, token }: Lock, mode: Mode): number {
  const behindName = putText(scratch, putCount(scratch, at, 3), name);
  return putInteger(scratch, putInteger(scratch, behindName, mode), token);
}
