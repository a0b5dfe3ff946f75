/** Converts between an application's cache values and their stored bytes. */
import { bodyValue } from '../../body-value.js';
import { ConcordError } from '../../errors.js';
import { CACHE } from '../../services/cache.js';
import { encodeValue } from '../../user-value.js';

const VALUE_BYTES_MAX = CACHE.limits.value_bytes_max.value;

/** @throws ConcordError INVALID, TOO_BIG */
export function bytesOf(value: unknown): Buffer {
  const bytes = encodeValue(value);
  if (bytes.length <= VALUE_BYTES_MAX) return bytes;
  throw new ConcordError('TOO_BIG', `the cache value has ${bytes.length} bytes; the maximum is ${VALUE_BYTES_MAX}`);
}

/** Decodes stored bytes. Returns undefined for null, which means that the key does not exist. */
export function decodeStored(bytes: Buffer | null): unknown {
  return bytes === null ? undefined : bodyValue(bytes);
}

/** Decodes the value in the details of a CONFLICT. Returns any other error unchanged. */
export function withDecodedValue(error: unknown): unknown {
  if (!(error instanceof ConcordError) || !Buffer.isBuffer(error.details['value'])) return error;
  const { code, message, definite, details } = error;
  return new ConcordError(code, message, {
    definite,
    details: { ...details, value: bodyValue(error.details['value']) },
  });
}
