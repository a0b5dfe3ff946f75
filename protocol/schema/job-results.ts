/**
 * The stored format of job results. If a result cannot be stored, a worker stores the reason instead, as a MessagePack
 * extension that no application value encodes to. Nodes treat both as opaque bytes.
 */
import { decodeBody } from '../encoding/body-value.js';
import { clipText } from '../encoding/fields.js';
import { ConcordError } from '../errors.js';
import { QUEUE_SERVICE } from './services/queues/queues.js';

const VALUE_BYTES_MAX = QUEUE_SERVICE.limits.job_value_bytes_max.value;
const REASON_LENGTH_MAX = QUEUE_SERVICE.limits.reason_length_max.value;
/** The first byte of a MessagePack ext 16 header. Two length bytes and the extension type follow. */
const EXT_16 = 0xc8;
const EXT_16_HEADER_BYTES = 4;
const RESULT_ERROR_EXT_TYPE = 1;

/** Returns the encoded value, such as a result, if a queue can store it. @throws ConcordError TOO_BIG */
export function checkJobValueSize(kind: string, bytes: Buffer): Buffer {
  if (bytes.length <= VALUE_BYTES_MAX) return bytes;
  const advice = 'store the data in a file or cache key, and pass only the path or key';
  throw new ConcordError(
    'TOO_BIG',
    `the job's ${kind} has ${bytes.length} bytes, and the limit is ${VALUE_BYTES_MAX}: ${advice}`,
  );
}

export function isLargeResult({ length }: Buffer): boolean {
  return length > VALUE_BYTES_MAX;
}

/** Encodes the reason why a job's result could not be stored. The bytes are stored in place of the result. */
export function encodeResultError(reason: string): Buffer {
  const text = Buffer.from(clipText(reason, REASON_LENGTH_MAX));
  return Buffer.concat([Buffer.from([EXT_16, text.length >> 8, text.length & 0xff, RESULT_ERROR_EXT_TYPE]), text]);
}

/** Decodes the fields of a `completed` event. `bytes` is null if the job returned nothing. */
export function decodeResult(bytes: Buffer | null): { readonly value: unknown; readonly resultError?: string } {
  if (bytes === null) return { value: undefined };
  if (bytes[0] !== EXT_16 || bytes[EXT_16_HEADER_BYTES - 1] !== RESULT_ERROR_EXT_TYPE)
    return { value: decodeBody(bytes) };
  return { value: undefined, resultError: bytes.toString('utf8', EXT_16_HEADER_BYTES) };
}
