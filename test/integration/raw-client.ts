/** A connection that sends bytes as they are, for whoever does not keep to the protocol; and the bytes that hurt. */
import { connect, type Socket } from 'node:net';
import { decode, encode } from '../../protocol/codec.js';
import { type Message, messageToArray } from '../../protocol/messages.js';
import { hello as greeting } from '../unit/greetings.js';

/** A bomb's size, bytes. */
const BOMB_BYTES = 256 << 10;

/**
 * arrays: array in array in array, each said to hold as many items as bytes are left, for which a codec makes room before it looks
 * further; maps: the same of maps; deep: arrays of one item, as many in each other as there are bytes; lies: arrays of more items than
 * there can be.
 */
export const BOMB_KINDS = ['arrays', 'maps', 'deep', 'lies'] as const;

/** 256 KiB that end the process of whoever decodes them in good faith. */
export function createBomb(kind: (typeof BOMB_KINDS)[number] = 'arrays'): Buffer {
  if (kind === 'deep') return Buffer.alloc(BOMB_BYTES, 0x91);
  const bytes = Buffer.alloc(BOMB_BYTES, kind === 'maps' ? 0xdf : 0xdd);
  for (let at = 1; at + 4 <= bytes.length; at += 5) {
    const remaining = bytes.length - at - 4;
    bytes.writeUInt32BE(kind === 'arrays' ? remaining : kind === 'maps' ? Math.floor(remaining / 2) : 0xffffffff, at);
  }
  return bytes;
}

/** A body with its length before it. */
export function frameBytes(body: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(body.length);
  return Buffer.concat([length, body]);
}

/** A message as it travels. */
export function frameMessage(message: Message): Buffer {
  return frameBytes(encode(messageToArray(message)));
}

/** The hello of a client. */
export function helloFrame(): Buffer {
  return frameMessage(greeting({ id: 'stranger' }));
}

/** Sends these bytes, and resolves with all messages that came back until the node closed the connection. */
export async function sendUntilClosed(address: string, ...bytes: readonly Buffer[]): Promise<unknown[][]> {
  const socket = openSocket(address);
  const received: Buffer[] = [];
  socket.on('data', (chunk) => received.push(chunk));
  // A node that has closed does not take the rest.
  socket.on('error', () => {});
  for (const chunk of bytes) socket.write(chunk);
  await new Promise((resolve) => socket.on('close', resolve));
  return [...decodeFrames(Buffer.concat(received))];
}

/** Sends these bytes, and resolves with the first message that `wanted` takes. */
export async function sendAndAwait(
  address: string,
  bytes: readonly Buffer[],
  isExpected: (message: readonly unknown[]) => boolean,
): Promise<unknown[]> {
  const socket = openSocket(address);
  try {
    return await new Promise((resolve, reject) => {
      let received = Buffer.alloc(0);
      socket.on('data', (chunk) => {
        received = Buffer.concat([received, chunk]);
        for (const message of decodeFrames(received)) if (isExpected(message)) resolve(message);
      });
      socket.on('error', reject);
      socket.on('close', () => reject(new Error('the connection closed before the expected response')));
      for (const chunk of bytes) socket.write(chunk);
    });
  } finally {
    socket.destroy();
  }
}

function openSocket(address: string): Socket {
  const [host, port] = address.split(':');
  return connect({ host: host ?? '', port: Number(port), noDelay: true });
}

function* decodeFrames(bytes: Buffer): Generator<unknown[]> {
  for (let at = 0; at + 4 <= bytes.length; ) {
    const end = at + 4 + bytes.readUInt32BE(at);
    if (end > bytes.length) return;
    yield decode(bytes.subarray(at + 4, end)) as unknown[];
    at = end;
  }
}
