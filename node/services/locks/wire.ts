/** Fast hand-written MessagePack codecs for frequent lock commands. Tests compare them with the generic codec. */
import { FieldError } from '../../../protocol/encoding/fields.js';
import { MsgpackReader } from '../../../protocol/encoding/reader.js';
import { createScratchBuffer, MsgpackWriter } from '../../../protocol/encoding/writer.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { FieldsOf } from '../../../protocol/schema/operations.js';
import type { Encoded } from '../../engine/encoded.js';
import { LOCK_LIMITS, type LockRecord, type RequestItem } from './model.js';
import type { Mode } from './modes.js';

const { name_length_max } = LIMITS;
const { note_length_max, locks_per_request_max } = LOCK_LIMITS;

type Grant = readonly [lock: string, mode: Mode, token: number];

const scratch = createScratchBuffer();
const reader = new MsgpackReader('the argument');

/** Decodes the argument of `lock.acquire`. Returns undefined if the body has any other shape. */
export function decodeAcquire(body: Buffer): FieldsOf<'lock.acquire'> | undefined {
  return readAcquire(body, 7) ?? readAcquire(body, 8);
}

function readAcquire(body: Buffer, itemCount: 7 | 8): FieldsOf<'lock.acquire'> | undefined {
  return reader.tryReadArray(body, itemCount, (): FieldsOf<'lock.acquire'> => {
    const owner = reader.u53();
    const locks: [string, number][] = [];
    for (let remaining = reader.arrayLength(locks_per_request_max); remaining > 0; remaining--) {
      if (reader.arrayLength(2) !== 2) throw new FieldError('expected a lock and its mode');
      locks.push([reader.text(name_length_max), reader.u32()]);
    }
    return {
      owner,
      locks,
      wait_ms: reader.u32(),
      hold_ms: reader.u32(),
      delay_ms: reader.u32(),
      birth: reader.u53(),
      note: reader.text(note_length_max),
      min_hold_ms: itemCount === 8 ? reader.u32() : 0,
    };
  });
}

/** Decodes the argument of `lock.release`. Returns undefined if the body has any other shape. */
export function decodeRelease(body: Buffer): FieldsOf<'lock.release'> | undefined {
  return readRelease(body, 4) ?? readRelease(body, 5);
}

function readRelease(body: Buffer, itemCount: 4 | 5): FieldsOf<'lock.release'> | undefined {
  return reader.tryReadArray(body, itemCount, () => ({
    owner: reader.u53(),
    lock: reader.text(name_length_max),
    token: reader.u53(),
    times: reader.u32(),
    unused: itemCount === 5 && reader.flag(),
  }));
}

export function encodeGrant(lock: LockRecord, mode: Mode): Encoded<Grant> {
  return writeGrant(new MsgpackWriter(scratch), lock, mode).copy() as Encoded<Grant>;
}

export function encodeGrants(items: readonly RequestItem[], heldModeOf: (item: RequestItem) => Mode): Encoded<Grant[]> {
  const out = new MsgpackWriter(scratch).array(items.length);
  for (const item of items) writeGrant(out, item.lock, heldModeOf(item));
  return out.copy() as Encoded<Grant[]>;
}

/** Encodes a short list of integers from 0 to 2^53 - 1 as MessagePack. */
export function encodeIntegers<const T extends readonly number[]>(integers: T): Encoded<T> {
  const out = new MsgpackWriter(scratch).array(integers.length);
  for (const integer of integers) out.uint(integer);
  return out.copy() as Encoded<T>;
}

function writeGrant(out: MsgpackWriter, { name, token }: LockRecord, mode: Mode): MsgpackWriter {
  return out.array(3).text(name).uint(mode).uint(token);
}
