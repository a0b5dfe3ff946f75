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
const { value: many } = QUEUE_SERVICE.limits.messages_per_command_max;

const scratch = createScratch();
const reader = new MsgpackReader('the argument');

/** The argument of `queue.produce`, or undefined when the body holds anything else. The messages share its memory. */
export function readProduce(body: Buffer): ArgumentOf<'queue.produce'> | undefined {
  return reader.tryReadArray(body, 2, () => [
    items(5, () => [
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
export function readBatch(body: Buffer): ArgumentOf<'queue.batch'> | undefined {
  return reader.tryReadArray(body, 1, () => {
    const bodies: Buffer[] = [];
    for (let left = reader.arrayLength(many); left > 0; left--) bodies.push(reader.view(body_bytes_max));
    return [bodies];
  });
}

/** The argument of `queue.consume`, or undefined when the body holds anything else. */
export function readConsume(body: Buffer): ArgumentOf<'queue.consume'> | undefined {
  return reader.tryReadArray(body, 4, () => [reader.u32(), reader.u32(), reader.u32(), reader.flag()]);
}

/** The argument of `queue.ack`, or undefined when the body holds anything else. The messages to be produced share its memory. */
export function readAck(body: Buffer): ArgumentOf<'queue.ack'> | undefined {
  return reader.tryReadArray(body, 2, () => [
    items(2, () => [reader.u53(), reader.u32()]),
    items(4, () => [reader.text(name_length_max), reader.view(body_bytes_max), reader.u53(), reader.u32()]),
  ]);
}

/** The MessagePack of a list of [id, duplicate]. */
export function writeProduced(list: readonly (readonly [id: number, duplicate: boolean])[]): Buffer {
  const out = new MsgpackWriter(scratch).array(list.length);
  for (const [id, duplicate] of list) out.array(2).uint(id).flag(duplicate);
  return out.copy();
}

/** The MessagePack of a list of ids. */
export function writeIds(ids: readonly number[]): Buffer {
  const out = new MsgpackWriter(scratch).array(ids.length);
  for (const id of ids) out.uint(id);
  return out.copy();
}

/** The MessagePack of a list of [how, delivery]. */
export function writeAcked(list: readonly (readonly [how: number, delivery: number])[]): Buffer {
  const out = new MsgpackWriter(scratch).array(list.length);
  for (const [how, delivery] of list) out.array(2).uint(how).uint(delivery);
  return out.copy();
}

/** A list, each item of which is one of so many fields. */
function items<T>(length: number, item: () => T): T[] {
  const list: T[] = [];
  for (let left = reader.arrayLength(many); left > 0; left--) {
    if (reader.arrayLength(length) !== length) throw new FieldError(`expected a list of ${length} items`);
    list.push(item());
  }
  return list;
}
