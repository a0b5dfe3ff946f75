/** The subset of AMQP 0-9-1 (big-endian) that the benchmark needs: https://www.rabbitmq.com/amqp-0-9-1-reference */

export const PROTOCOL_HEADER = Buffer.from('AMQP\0\0\x09\x01', 'latin1');

/** AMQP method codes: the class ID in the high 16 bits, and the method ID in the low 16 bits. */
export const METHODS = {
  connectionStartOk: 0x000a_000b,
  connectionTuneOk: 0x000a_001f,
  connectionOpen: 0x000a_0028,
  connectionClose: 0x000a_0032,
  connectionBlocked: 0x000a_003c,
  channelOpen: 0x0014_000a,
  channelClose: 0x0014_0028,
  queueDeclare: 0x0032_000a,
  queuePurge: 0x0032_001e,
  queueDelete: 0x0032_0028,
  basicPublish: 0x003c_0028,
  basicAck: 0x003c_0050,
  basicNack: 0x003c_0078,
  confirmSelect: 0x0055_000a,
} as const;

/** RabbitMQ's default maximum frame size. */
export const FRAME_BYTES_MAX = 131_072;

const METHOD_FRAME = 1;
const HEADER_FRAME = 2;
const BODY_FRAME = 3;
const FRAME_END = 0xce;
/** A frame header contains the frame's type, channel and payload length. */
const FRAME_HEADER_BYTES = 7;
const BASIC_CLASS_ID = 60;
/**
 * The flag of `delivery-mode`, the only message property that is set. `DELIVERY_MODE_PERSISTENT` stores the message on
 * disk.
 */
const DELIVERY_MODE_FLAG = 1 << 12;
const DELIVERY_MODE_PERSISTENT = 2;

export function encodeMethod(channel: number, method: number, ...fields: readonly Buffer[]): Buffer {
  return encodeFrame(METHOD_FRAME, channel, [uint32(method), ...fields]);
}

export function encodePersistentPublish(channel: number, queue: string, message: Buffer): Buffer {
  const frames = [
    // Use the default exchange, which routes to every queue by name. An unroutable message need not be returned.
    encodeMethod(channel, METHODS.basicPublish, uint16(0), shortString(''), shortString(queue), uint8(0)),
    encodeFrame(HEADER_FRAME, channel, [
      ...[uint16(BASIC_CLASS_ID), uint16(0), uint32(0), uint32(message.length)],
      ...[uint16(DELIVERY_MODE_FLAG), uint8(DELIVERY_MODE_PERSISTENT)],
    ]),
  ];
  const payloadMax = FRAME_BYTES_MAX - FRAME_HEADER_BYTES - 1;
  for (let offset = 0; offset < message.length; offset += payloadMax)
    frames.push(encodeFrame(BODY_FRAME, channel, [message.subarray(offset, offset + payloadMax)]));
  return Buffer.concat(frames);
}

/** Calls `onMethod` for each complete method frame. Returns the remaining bytes, which are an incomplete frame. */
export function decodeMethods(received: Buffer, onMethod: (method: number, fields: Buffer) => void): Buffer {
  let offset = 0;
  while (received.length >= offset + FRAME_HEADER_BYTES) {
    const from = offset + FRAME_HEADER_BYTES;
    const end = from + received.readUInt32BE(offset + 3);
    if (received.length <= end) break;
    if (received[offset] === METHOD_FRAME) onMethod(received.readUInt32BE(from), received.subarray(from + 4, end));
    offset = end + 1;
  }
  return received.subarray(offset);
}

export function uint8(value: number): Buffer {
  return Buffer.from([value]);
}

export function uint16(value: number): Buffer {
  const buffer = Buffer.alloc(2);
  buffer.writeUInt16BE(value);
  return buffer;
}

export function uint32(value: number): Buffer {
  const buffer = Buffer.alloc(4);
  buffer.writeUInt32BE(value);
  return buffer;
}

/** Encodes a string of up to 255 bytes. */
export function shortString(value: string): Buffer {
  return Buffer.concat([uint8(value.length), Buffer.from(value)]);
}

export function longString(value: string | Buffer): Buffer {
  const content = Buffer.from(value);
  return Buffer.concat([uint32(content.length), content]);
}

/** Encodes a field table of strings, booleans and nested tables, which must already be encoded. */
export function fieldTable(fields: Readonly<Record<string, string | boolean | Buffer>>): Buffer {
  const encodeField = ([key, value]: readonly [string, string | boolean | Buffer]) => {
    if (typeof value === 'boolean') return [shortString(key), Buffer.from('t'), uint8(value ? 1 : 0)];
    return typeof value === 'string'
      ? [shortString(key), Buffer.from('S'), longString(value)]
      : [shortString(key), Buffer.from('F'), value];
  };
  return longString(Buffer.concat(Object.entries(fields).flatMap(encodeField)));
}

function encodeFrame(type: number, channel: number, fields: readonly Buffer[]): Buffer {
  const content = Buffer.concat(fields);
  return Buffer.concat([uint8(type), uint16(channel), longString(content), uint8(FRAME_END)]);
}
