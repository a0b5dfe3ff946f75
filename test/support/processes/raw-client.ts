/** Sends raw bytes to a node, for tests that violate the protocol, and builds malicious payloads. */
import { connect, type Socket } from 'node:net';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { messageToArray, type WireMessage } from '../../../protocol/wire/messages.js';
import { hello } from '../protocol/handshake-messages.js';

const DECODE_BOMB_BYTES = 256 << 10;

/**
 * Kinds of MessagePack decode bombs. `arrays`: nested arrays that each claim as many items as bytes remain, which a
 * decoder would preallocate. `maps`: nested maps with the same kind of claim. `deep`: single-item arrays, nested once
 * per byte. `lies`: arrays that claim more items than can exist.
 */
export const DECODE_BOMB_KINDS = ['arrays', 'maps', 'deep', 'lies'] as const;

/** Creates a 256 KiB payload that crashes a process which decodes it without validation. */
export function createDecodeBomb(kind: (typeof DECODE_BOMB_KINDS)[number] = 'arrays'): Buffer {
  if (kind === 'deep') return Buffer.alloc(DECODE_BOMB_BYTES, 0x91);
  const bytes = Buffer.alloc(DECODE_BOMB_BYTES, kind === 'maps' ? 0xdf : 0xdd);
  for (let at = 1; at + 4 <= bytes.length; at += 5) {
    const remaining = bytes.length - at - 4;
    bytes.writeUInt32BE(kind === 'arrays' ? remaining : kind === 'maps' ? Math.floor(remaining / 2) : 0xffffffff, at);
  }
  return bytes;
}

/** Prefixes a body with its length. */
export function frameBytes(body: Buffer): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(body.length);
  return Buffer.concat([length, body]);
}

/** Encodes a message as a wire frame. */
export function frameMessage(message: WireMessage): Buffer {
  return frameBytes(encode(messageToArray(message)));
}

/** Encodes a client's hello frame. */
export function helloFrame(): Buffer {
  return frameMessage(hello({ id: 'stranger' }));
}

/** Sends raw bytes, and resolves to all messages received until the node closes the connection. */
export async function sendUntilClosed(address: string, ...bytes: readonly Buffer[]): Promise<unknown[][]> {
  const socket = openSocket(address);
  const received: Buffer[] = [];
  socket.on('data', (chunk: Buffer) => received.push(chunk));
  // Ignore write errors, because the node may close the connection before it has read everything.
  socket.on('error', () => {});
  for (const chunk of bytes) socket.write(chunk);
  await new Promise((resolve) => socket.on('close', resolve));
  return [...decodeFrames(Buffer.concat(received))];
}

/** Sends raw bytes, and resolves to the first received message that matches the predicate. */
export async function sendAndAwait(
  address: string,
  bytes: readonly Buffer[],
  isExpected: (message: readonly unknown[]) => boolean,
): Promise<unknown[]> {
  const socket = openSocket(address);
  try {
    return await new Promise((resolve, reject) => {
      let received = Buffer.alloc(0);
      socket.on('data', (chunk: Buffer) => {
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
  for (let at = 0; at + 4 <= bytes.length;) {
    const end = at + 4 + bytes.readUInt32BE(at);
    if (end > bytes.length) return;
    yield decode(bytes.subarray(at + 4, end)) as unknown[];
    at = end;
  }
}
