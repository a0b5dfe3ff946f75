/** Fast paths for the arguments and results of every enqueue and dequeue. Tests compare them with the codec. */
import { decode, encode } from '../../protocol/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../protocol/operations.js';
import { MsgpackReader } from '../../protocol/reader.js';
import { bytesSize, MsgpackWriter, uintSize } from '../../protocol/writer.js';

const reader = new MsgpackReader('the argument');
const readBytesItem = (): [Buffer] => [reader.view(Number.POSITIVE_INFINITY)];
const readIntegerItem = (): [number] => [reader.u32()];

/** The MessagePack of null, true and false. Shared: never write to these buffers. */
export const NULL_VALUE = encode(null);
export const TRUE_VALUE = encode(true);
export const FALSE_VALUE = encode(false);

/** The argument of an operation, or undefined when the body is anything else. */
export function readArgument<N extends OperationName>(name: N, body: Buffer): ArgumentOf<N> | undefined {
  try {
    return OPERATIONS[name].argument.check(decode(body)) as ArgumentOf<N>;
  } catch {
    return undefined;
  }
}

/** The argument in a body that holds exactly [bin]. The bytes are a slice of the body. Undefined for anything else. */
export function readBytes(body: Buffer): [Buffer] | undefined {
  return reader.tryReadArray(body, 1, readBytesItem);
}

/** The argument in a body that holds exactly [u32]. Undefined for anything else. */
export function readInteger(body: Buffer): [number] | undefined {
  return reader.tryReadArray(body, 1, readIntegerItem);
}

/** The MessagePack of an integer of 0 to 2^53 - 1. */
export function writeInteger(value: number): Buffer {
  return new MsgpackWriter(Buffer.allocUnsafe(uintSize(value))).uint(value).view();
}

/** The MessagePack of [integer, bin]: a message of a queue. */
export function writeMessage(id: number, body: Buffer): Buffer {
  const out = new MsgpackWriter(Buffer.allocUnsafe(1 + uintSize(id) + bytesSize(body)));
  return out.array(2).uint(id).bytes(body).view();
}

/** A message as a worker gets it. */
export type DeliveryTuple = readonly [id: number, body: Buffer, delivery: number, failures: number];

/** The MessagePack of a list of at most 65,535 deliveries. */
export function writeDeliveries(list: readonly DeliveryTuple[]): Buffer {
  let size = list.length < 16 ? 1 : 3;
  for (const [id, body, delivery, failures] of list)
    size += 1 + uintSize(id) + bytesSize(body) + uintSize(delivery) + uintSize(failures);
  const out = new MsgpackWriter(Buffer.allocUnsafe(size)).array(list.length);
  for (const [id, body, delivery, failures] of list) out.array(4).uint(id).bytes(body).uint(delivery).uint(failures);
  return out.view();
}
