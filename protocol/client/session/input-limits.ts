/** Refuses a call's input before it has exhausted the client's memory. */
import { encodeValue } from '../../encoding/user-value.js';
import { ConcordError } from '../../errors.js';

/** The total size of the encoded values of one call. */
export const CALL_VALUE_BYTES_MAX = 1 << 30;
/** Looking up a smaller value would cost more than encoding it again. */
const SHARED_VALUE_BYTES_MIN = 1 << 16;

export type Encode = (value: unknown) => Buffer;

/**
 * Returns an encoder for the values of one call, which encodes a repeated large value once.
 * The encoder throws TOO_BIG above `CALL_VALUE_BYTES_MAX`.
 */
export function createCallEncoder(encode: Encode = encodeValue): Encode {
  let bytesByValue: Map<unknown, Buffer> | undefined;
  let total = 0;
  return (value) => {
    const bytes = bytesByValue?.get(value) ?? encode(value);
    if (bytes.length >= SHARED_VALUE_BYTES_MIN) bytesByValue = (bytesByValue ?? new Map()).set(value, bytes);
    total += bytes.length;
    if (total <= CALL_VALUE_BYTES_MAX) return bytes;
    const limit = `${CALL_VALUE_BYTES_MAX >> 30} GiB`;
    throw new ConcordError('TOO_BIG', `the values of one call can total ${limit}: split it into several calls`);
  };
}

/** Reads at most `count_max` items and one more, because an iterable can be endless. */
export function takeItems<T>(items: Iterable<T>, count_max: number): T[] {
  const taken: T[] = [];
  for (const item of items) if (taken.push(item) > count_max) break;
  return taken;
}
