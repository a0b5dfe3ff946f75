/** Fast hand-written MessagePack codecs for frequent queue commands. Tests compare them with the generic codec. */

import { decode } from '../../../../protocol/encoding/codec.js';
import { FieldError } from '../../../../protocol/encoding/fields.js';
import { MsgpackReader } from '../../../../protocol/encoding/reader.js';
import { copyBytes, createScratchBuffer, MsgpackWriter } from '../../../../protocol/encoding/writer.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { JOB_OPTION_LIST, type JobOptionEntry } from '../../../../protocol/schema/services/queues/job-options.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { Encoded } from '../../../engine/encoded.js';

const { body_bytes_max, name_length_max } = LIMITS;
const { value: messages_max } = QUEUE_SERVICE.limits.messages_per_command_max;

const scratch = createScratchBuffer();
const reader = new MsgpackReader('the argument');

/** Returns undefined if `body` is not a `queue.produce` argument. The decoded messages share memory with `body`. */
export function decodeProduce(body: Buffer): FieldsOf<'queue.produce'> | undefined {
  return reader.tryReadArray(body, 2, () => ({
    messages: readTuples(5, () => [
      reader.view(body_bytes_max),
      reader.u53(),
      reader.u32(),
      reader.text(name_length_max),
      reader.u53(),
    ]),
    every_ms: reader.u53(),
  }));
}

/** A producer usually gives all its jobs the same options, which cost more to decode than the rest of a job. */
let lastOptions: { readonly bytes: Buffer; readonly entries: JobOptionEntry[] } | undefined;
/** Longer options take the generic codec, which applies its limits to the argument as a whole. */
const CACHED_OPTIONS_BYTES_MAX = 2048;

/**
 * Returns undefined if `body` is not a `queue.add` argument with one job. The job shares memory with `body`.
 * @throws ConcordError BAD_MESSAGE if the options are malformed MessagePack, as the generic codec does
 */
export function decodeAdd(body: Buffer): FieldsOf<'queue.add'> | undefined {
  return reader.tryReadArray(body, 1, () => {
    const isSingle = reader.length('array') === 1 && reader.length('array') === 2;
    const value = isSingle ? reader.view(body_bytes_max) : undefined;
    const start = reader.skip(0);
    reader.skip(body.length - start);
    if (value === undefined || body.length - start > CACHED_OPTIONS_BYTES_MAX) return undefined;
    if (lastOptions === undefined || body.compare(lastOptions.bytes, 0, undefined, start) !== 0) {
      const bytes = copyBytes(body, start, body.length);
      lastOptions = { bytes, entries: JOB_OPTION_LIST.check(decode(bytes)) };
    }
    return { jobs: [[value, lastOptions.entries]] };
  });
}

/** Returns undefined if `body` is not a `queue.enqueue_many` argument. The decoded messages share memory with `body`. */
export function decodeEnqueueMany(body: Buffer): FieldsOf<'queue.enqueue_many'> | undefined {
  return reader.tryReadArray(body, 1, () => {
    const bodies: Buffer[] = [];
    for (let remaining = reader.arrayLength(messages_max); remaining > 0; remaining--)
      bodies.push(reader.view(body_bytes_max));
    return { bodies };
  });
}

/** Returns undefined if `body` is not a `queue.consume` argument. */
export function decodeConsume(body: Buffer): FieldsOf<'queue.consume'> | undefined {
  return reader.tryReadArray(body, 4, () => ({
    most: reader.u32(),
    wait_ms: reader.u32(),
    visibility_ms: reader.u32(),
    auto_ack: reader.flag(),
  }));
}

const readFollowUp = () =>
  [reader.text(name_length_max), reader.view(body_bytes_max), reader.u53(), reader.u32()] as const;

/** Returns undefined if `body` is not a `queue.ack` argument. The follow-up messages share memory with `body`. */
export function decodeAck(body: Buffer): FieldsOf<'queue.ack'> | undefined {
  return reader.tryReadArray(body, 2, () => ({
    receipts: readTuples(2, () => [reader.u53(), reader.u32()]),
    follow_ups: readTuples(4, readFollowUp),
  }));
}

export function encodeProduceResults(
  list: readonly (readonly [id: number, duplicate: boolean])[],
): Encoded<typeof list> {
  const out = new MsgpackWriter(scratch).array(list.length);
  for (const [id, duplicate] of list) out.array(2).uint(id).flag(duplicate);
  return out.copy() as Encoded<typeof list>;
}

export function encodeMessageIds(ids: readonly number[]): Encoded<typeof ids> {
  const out = new MsgpackWriter(scratch).array(ids.length);
  for (const id of ids) out.uint(id);
  return out.copy() as Encoded<typeof ids>;
}

export function encodeAckResults(list: readonly (readonly [code: number, delivery: number])[]): Encoded<typeof list> {
  const out = new MsgpackWriter(scratch).array(list.length);
  for (const [code, delivery] of list) out.array(2).uint(code).uint(delivery);
  return out.copy() as Encoded<typeof list>;
}

function readTuples<T>(fieldCount: number, readTuple: () => T): T[] {
  const list: T[] = [];
  for (let remaining = reader.arrayLength(messages_max); remaining > 0; remaining--) {
    if (reader.arrayLength(fieldCount) !== fieldCount) throw new FieldError(`expected a list of ${fieldCount} items`);
    list.push(readTuple());
  }
  return list;
}
