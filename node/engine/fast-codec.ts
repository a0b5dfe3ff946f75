/** Fast paths for encoding and decoding every enqueue and dequeue. Tests compare them with the general codec. */
import { decodeShared } from '../../protocol/encoding/codec.js';
import { ignoreFieldError, MsgpackReader } from '../../protocol/encoding/reader.js';
import { encodedBinarySize, encodedUintSize, MsgpackWriter } from '../../protocol/encoding/writer.js';
import { type FieldsOf, OPERATIONS, type OperationName } from '../../protocol/schema/operations.js';
import type { Argument } from '../../protocol/schema/primitives/params.js';
import { CACHE_SERVICE } from '../../protocol/schema/services/cache.js';
import { type Encoded, encodeTyped, type ResultValue } from './encoded.js';

const reader = new MsgpackReader('the argument');
const readBytesItem = () => ({ body: reader.view(Number.POSITIVE_INFINITY) });
const readIntegerItem = () => ({ wait_ms: reader.u32() });

/** The MessagePack encodings of null, true and false. These buffers are shared, so never modify them. */
export const NULL_VALUE = encodeTyped(null);
export const TRUE_VALUE = encodeTyped(true);
export const FALSE_VALUE = encodeTyped(false);

/** Decodes an operation's argument as its handler receives it. Returns undefined if the body is not valid. */
export function readArgument<N extends OperationName>(
  name: N,
  body: Buffer,
  decode = decodeShared,
): FieldsOf<N> | undefined {
  const argument: Argument = OPERATIONS[name].argument;
  try {
    return argument.toFields(argument.check(decode(body))) as FieldsOf<N>;
  } catch {
    return undefined;
  }
}

/** Decodes a body that is exactly [bin], or returns undefined. The result shares memory with the body. */
export function decodeEnqueue(body: Buffer): FieldsOf<'queue.enqueue'> | undefined {
  return reader.tryReadArray(body, 1, readBytesItem);
}

/** Decodes a body that is exactly [u32], or returns undefined. */
export function decodeWait(body: Buffer): FieldsOf<'queue.take'> | undefined {
  return reader.tryReadArray(body, 1, readIntegerItem);
}

/** Decodes a write of a value without a condition, or returns undefined. The value shares memory with the body. */
export function decodePlainWrite(body: Buffer): FieldsOf<'line.write'> | undefined {
  try {
    reader.open(body);
    const itemCount = reader.arrayLength(4);
    if (itemCount < 3 || reader.peek() !== 'bytes') return undefined;
    const value = reader.view(CACHE_SERVICE.limits.value_bytes_max.value);
    const expire_ms = reader.u53();
    if (reader.peek() !== 'nil') return undefined;
    reader.skip(1);
    if (itemCount === 4 && reader.peek() !== 'flag') return undefined;
    const evictable = itemCount === 4 && reader.flag();
    reader.end();
    return { value, expire_ms, condition: null, evictable };
  } catch (error) {
    return ignoreFieldError(error);
  }
}

export function writeInteger(value: number): Encoded<number> {
  return new MsgpackWriter(Buffer.allocUnsafe(encodedUintSize(value))).uint(value).view() as Encoded<number>;
}

type MessageTuple = readonly [id: number, body: Buffer];

/** Encodes a queue message as the MessagePack array [id, body]. */
export function writeMessage(id: number, body: Buffer): Encoded<MessageTuple> {
  const out = new MsgpackWriter(Buffer.allocUnsafe(1 + encodedUintSize(id) + encodedBinarySize(body)));
  return out.array(2).uint(id).bytes(body).view() as Encoded<MessageTuple>;
}

export type DeliveryTuple = readonly [
  id: number,
  body: Buffer,
  delivery: number,
  failures: number,
  encodedProperties?: Buffer | undefined,
];

/** Encodes a list of at most 65,535 deliveries as MessagePack. */
export function writeDeliveries(list: readonly DeliveryTuple[]): Encoded<ResultValue<'queue.work'>> {
  let size = list.length < 16 ? 1 : 3;
  for (const [id, body, delivery, failures, properties] of list) {
    size += 1 + encodedUintSize(id) + encodedBinarySize(body) + encodedUintSize(delivery) + encodedUintSize(failures);
    if (properties !== undefined) size += properties.length;
  }
  const out = new MsgpackWriter(Buffer.allocUnsafe(size)).array(list.length);
  for (const [id, body, delivery, failures, properties] of list) {
    out
      .array(properties === undefined ? 4 : 5)
      .uint(id)
      .bytes(body)
      .uint(delivery)
      .uint(failures);
    if (properties !== undefined) out.encoded(properties);
  }
  return out.view() as Encoded<ResultValue<'queue.work'>>;
}
