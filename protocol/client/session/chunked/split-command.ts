/** Encodes a command, and takes out the job bodies and results that it cannot carry. */
import { isUtf8 } from 'node:buffer';
import { decodePlainBody } from '../../../encoding/body-value.js';
import { ignoreFieldError, MsgpackReader } from '../../../encoding/reader.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import type { Random } from '../../../platform/env.js';
import { encodeReference } from '../../../schema/chunked-values.js';
import { isLargeResult } from '../../../schema/job-results.js';
import type { ArgumentOf, OperationName } from '../../../schema/operations.js';
import { isJobBody, parseBullMQQueue } from '../../../schema/services/queues/bullmq-format.js';
import { JOB_CHUNK_SERVICE, VALUE_ID_LENGTH } from '../../../schema/services/queues/job-chunks.js';
import { encodeRequestBody } from '../calls/request-body.js';
import { INLINE_JSON_BYTES_MAX, VALUE_MAPPERS, type ValueMapper, type ValuePosition } from './value-positions.js';

const VALUE_BYTES_MAX = JOB_CHUNK_SERVICE.limits.chunked_value_bytes_max.value;

export interface OutgoingValue {
  readonly id: string;
  readonly bytes: Buffer;
  readonly queue: string;
  /** The job that gets the value, or 0 for a new job. */
  readonly job: number | string;
}

export interface SplitCommand {
  /** Has a reference in place of each of `values`. */
  readonly body: Buffer;
  readonly values: readonly OutgoingValue[];
}

/**
 * Returns only the request body if that can carry all values, so that clients before 0.8.0 can read them.
 * @throws ConcordError INVALID or TOO_BIG
 */
export function splitCommand<N extends OperationName>(
  name: N,
  argument: ArgumentOf<N>,
  ownQueue: string,
  random: Random,
): Buffer | SplitCommand {
  const map = VALUE_MAPPERS[name] as ValueMapper<N> | undefined;
  if (map === undefined) return encodeRequestBody(name, argument);
  let whole: Buffer | undefined;
  let failure: unknown;
  try {
    whole = encodeRequestBody(name, argument);
    if (whole.length <= INLINE_JSON_BYTES_MAX) return whole;
  } catch (error) {
    failure = error;
  }
  const values: OutgoingValue[] = [];
  const replace = (value: Buffer, { kind, queue = ownQueue, job = 0, inline_bytes_max }: ValuePosition) => {
    // A download per small value would cost every reader more than the caller saves by not splitting its batch.
    const needsChunks = whole === undefined ? isLargeResult(value) : value.length > (inline_bytes_max ?? value.length);
    if (!needsChunks || !Buffer.isBuffer(value)) return value;
    const [bytes, inline] = kind === 'body' && parseBullMQQueue(queue) ? splitBullMQBody(value) : [value];
    if (bytes.length > VALUE_BYTES_MAX) throw createSizeError(kind, bytes.length);
    const id = createValueId(random);
    values.push({ id, bytes, queue, job });
    return encodeReference({ id, size: bytes.length }, inline);
  };
  try {
    const mapped = map(argument, replace);
    if (values.length > 0) return { body: encodeRequestBody(name, mapped), values };
  } catch (error) {
    // The argument of `cluster.command()` can have any shape, which `failure` then explains.
    if (error instanceof ConcordError) throw error;
  }
  if (whole === undefined) throw failure;
  return whole;
}

/** The name and the options stay with the job, where nodes and listings read them. */
function splitBullMQBody(encoded: Buffer): [bytes: Buffer, inline?: Buffer] {
  const span = findDataText(encoded);
  if (span === undefined) return [encoded];
  const inline = Buffer.concat([encoded.subarray(0, span.start), encodeValue(''), encoded.subarray(span.end)]);
  const body = decodePlainBody(inline);
  return isJobBody(body) && body.data === '' ? [encoded.subarray(span.start, span.end), inline] : [encoded];
}

/** Locates the encoded value of the key `data` without decoding it, if `encoded` is a map and that value is text. */
function findDataText(encoded: Buffer): { start: number; end: number } | undefined {
  const reader = new MsgpackReader('the body');
  reader.open(encoded);
  try {
    for (let remaining = reader.length('map'); remaining > 0; remaining--) {
      if (reader.exactValue() === 'data' && reader.peek() === 'text') {
        const start = reader.skip(0);
        const textStart = reader.skip(reader.length('text'));
        const end = reader.skip(0);
        return isUtf8(encoded.subarray(textStart, end)) ? { start, end } : undefined;
      }
      reader.exactValue();
    }
  } catch (error) {
    ignoreFieldError(error);
  }
  return undefined;
}

function createValueId(random: Random): string {
  return Array.from({ length: VALUE_ID_LENGTH / 8 }, () => random.uint32().toString(16).padStart(8, '0')).join('');
}

function createSizeError(kind: string, size: number): ConcordError {
  return new ConcordError(
    'TOO_BIG',
    `the job's ${kind} has ${size} bytes, and the limit is ${VALUE_BYTES_MAX >> 20} MiB`,
  );
}
