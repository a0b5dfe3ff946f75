/**
 * Arguments of the commands by which messages come and go, read by hand, and results written by hand: several times faster than by the codec. Tests
 * hold them equal to it.
 */
import { FieldError } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import type { ArgumentOf } from '../../../protocol/operations.js';
import { MsgpackReader } from '../../../protocol/reader.js';
import { QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import { createScratch, MsgpackWriter } from '../../../protocol/writer.js';

const { body_bytes_max, name_length_max } = LIMITS;
const { value: messages_max } = QUEUE_SERVICE.limits.messages_per_command_max;

const scratch = createScratch();
const reader = new MsgpackReader('the argument');

/** The argument of `queue.produce`, or undefined when the body holds anything else. The messages share its memory. */
export function decodeProduce(body: Buffer): ArgumentOf<'queue.produce'> | undefined {
  return reader.tryReadArray(body, 2, () => [
    readTuples(5, () => [
      reader.view(body_bytes_max),
      reader.u53(),
      reader.u32(),
      reader.text(name_length_max),
      reader.u53(),
    ]),
    reader.u53(),
  ]);
}

/** The argument of `queue.batch`, or undefined if the body holds anything else. The messages share its memory. */
export function decodeBatch(body: Buffer): ArgumentOf<'queue.batch'> | undefined {
  return reader.tryReadArray(body, 1, () => {
    const bodies: Buffer[] = [];
    for (let remaining = reader.arrayLength(messages_max); remaining > 0; remaining--)
      bodies.push(reader.view(body_bytes_max));
    return [bodies];
  });
}

/** The argument of `queue.consume`, or undefined when the body holds anything else. */
export function decodeConsume(body: Buffer): ArgumentOf<'queue.consume'> | undefined {
  return reader.tryReadArray(body, 4, () => [reader.u32(), reader.u32(), reader.u32(), reader.flag()]);
}

/** The argument of `queue.ack`, or undefined when the body holds anything else. The messages to be produced share its memory. */
export function decodeAck(body: Buffer): ArgumentOf<'queue.ack'> | undefined {
  return reader.tryReadArray(body, 2, () => [
    readTuples(2, () => [reader.u53(), reader.u32()]),
    readTuples(4, () => [reader.text(name_length_max), reader.view(body_bytes_max), reader.u53(), reader.u32()]),
  ]);
}

/** The MessagePack of a list of [id, duplicate]. */
export function encodeProduceResults(list: readonly (readonly [id: number, duplicate: boolean])[]): Buffer {
  const out = new MsgpackWriter(scratch).array(list.length);
  for (const [id, duplicate] of list) out.array(2).uint(id).flag(duplicate);
  return out.copy();
}

/** The MessagePack of a list of ids. */
export function encodeMessageIds(ids: readonly number[]): Buffer {
  const out = new MsgpackWriter(scratch).array(ids.length);
  for (const id of ids) out.uint(id);
  return out.copy();
}

/** The MessagePack of a list of [how, delivery]. */
export function encodeAckResults(list: readonly (readonly [code: number, delivery: number])[]): Buffer {
  const out = new MsgpackWriter(scratch).array(list.length);
  for (const [code, delivery] of list) out.array(2).uint(code).uint(delivery);
  return out.copy();
}

/** A list, each item of which is one of so many fields. */
function readTuples<T>(fieldCount: number, readTuple: () => T): T[] {
  const list: T[] = [];
  for (let remaining = reader.arrayLength(messages_max); remaining > 0; remaining--) {
    if (reader.arrayLength(fieldCount) !== fieldCount) throw new FieldError(`expected a list of ${fieldCount} items`);
    list.push(readTuple());
  }
  return list;
}
