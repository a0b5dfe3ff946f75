/**
 * The reference that takes the place of a job's body or result if that is stored in chunks. No application value encodes
 * to it. It has the form of a result error, which clients before 0.8.0 report instead of a result.
 */
import { encodeResultError } from './job-results.js';
import { VALUE_ID_LENGTH } from './services/queues/job-chunks.js';

export interface ChunkedValue {
  /** 32 hexadecimal digits, which the uploading client chooses at random. */
  readonly id: string;
  /** The total size of the chunks, which together are one MessagePack value. */
  readonly size: number;
}

export interface ValueReference extends ChunkedValue {
  /** Empty, or the body of a BullMQ job whose `data` is the chunked value. Shares memory with the reference. */
  readonly inline: Buffer;
}

const SIZE_DIGITS = 8;
/** Stored data: this text must never change. */
const NOTICE = 'the value is stored in chunks, and needs a client of Concord 0.8.0 or later: ';
const FIELDS = /^([0-9a-f]{32}) (\d{8})$/;
const FIELDS_LENGTH = VALUE_ID_LENGTH + 1 + SIZE_DIGITS;

/** The bytes with which every reference starts. */
export const REFERENCE_PREFIX = encodeResultError(NOTICE + ' '.repeat(FIELDS_LENGTH)).subarray(0, -FIELDS_LENGTH);
/** The size of a reference without its inline part. */
export const REFERENCE_BYTES = REFERENCE_PREFIX.length + FIELDS_LENGTH;

export function encodeReference({ id, size }: ChunkedValue, inline?: Buffer): Buffer {
  const reference = encodeResultError(`${NOTICE}${id} ${String(size).padStart(SIZE_DIGITS, '0')}`);
  return inline === undefined ? reference : Buffer.concat([reference, inline]);
}

/** Returns undefined if `bytes` is an ordinary body or result. */
export function parseReference(bytes: Buffer | null | undefined): ValueReference | undefined {
  if (!bytes || bytes.length < REFERENCE_BYTES || bytes[0] !== REFERENCE_PREFIX[0]) return undefined;
  if (REFERENCE_PREFIX.compare(bytes, 0, REFERENCE_PREFIX.length) !== 0) return undefined;
  const [, id, size] = FIELDS.exec(bytes.toString('latin1', REFERENCE_PREFIX.length, REFERENCE_BYTES)) ?? [];
  return id === undefined ? undefined : { id, size: Number(size), inline: bytes.subarray(REFERENCE_BYTES) };
}
