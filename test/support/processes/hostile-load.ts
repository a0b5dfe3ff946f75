/**
 * Child process that repeatedly connects to a test node and sends garbage or decode bombs (small payloads that exhaust
 * a decoder). Its parent sends "on" or "off". It responds to "count" with the number of connections since "on".
 */
import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { encode } from '../../../protocol/encoding/codec.js';
import { createDecodeBomb, frameBytes, frameMessage, helloFrame } from './raw-client.js';

const CONNECTIONS_PER_INTERVAL = 64;
const CONNECT_INTERVAL_MS = 100;

const [host, port] = (process.argv[2] ?? '').split(':');
const DECODE_BOMB = createDecodeBomb();
/**
 * Generators of invalid payloads, one per connection: random bytes or a decode bomb (a payload that exhausts a
 * decoder), before or after a valid hello.
 */
const INVALID_PAYLOADS: readonly (() => Buffer)[] = [
  () => frameBytes(DECODE_BOMB),
  () => Buffer.concat([helloFrame(), frameBytes(DECODE_BOMB)]),
  () => Buffer.concat([helloFrame(), frameMessage({ kind: 'command', correlation: 1, envelope: DECODE_BOMB })]),
  () => randomBytes(4096),
  () => Buffer.concat([helloFrame(), frameBytes(randomBytes(4096))]),
  () => Buffer.concat([helloFrame(), frameBytes(encode([10, 'no correlation', {}]))]),
];

const openSockets = new Set<Socket>();
let timers: NodeJS.Timeout[] = [];
let connectionCount = 0;

function sendPayload(index: number): void {
  const socket = connect({ host: host ?? '', port: Number(port) });
  openSockets.add(socket);
  socket.on('error', () => {});
  socket.on('close', () => openSockets.delete(socket));
  socket.on('connect', () => {
    connectionCount++;
    socket.write(INVALID_PAYLOADS[index % INVALID_PAYLOADS.length]?.() ?? DECODE_BOMB);
  });
  socket.resume();
  // Close the connection after one interval, however the node has reacted.
  setTimeout(() => socket.destroy(), CONNECT_INTERVAL_MS);
}

process.on('message', (command) => {
  if (command === 'count') {
    process.send?.(connectionCount);
    return;
  }
  for (const timer of timers) clearInterval(timer);
  timers = [];
  if (command === 'on') {
    connectionCount = 0;
    timers = Array.from({ length: CONNECTIONS_PER_INTERVAL }, (_, index) =>
      setInterval(() => sendPayload(index), CONNECT_INTERVAL_MS),
    );
  } else {
    for (const socket of openSockets) socket.destroy();
  }
});
process.on('disconnect', () => process.exit(0));
