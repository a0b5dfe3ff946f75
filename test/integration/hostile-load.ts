/**
 * A crowd that means no good, as a process of its own: connections that each send a bomb or garbage and come again. Told "on" or "off"
 * by its parent; answers "off" with how often it came.
 */
import { randomBytes } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { encode } from '../../protocol/codec.js';
import { createBomb, frameBytes, frameMessage, helloFrame } from './raw-client.js';

const CONNECTIONS = 64;
const INTERVAL_MS = 100;

const [host, port] = (process.argv[2] ?? '').split(':');
const BOMB = createBomb();
/** What they say, each connection its own: with and without hello, framed and not, bombs in every place that is decoded. */
const PAYLOADS: readonly (() => Buffer)[] = [
  () => frameBytes(BOMB),
  () => Buffer.concat([helloFrame(), frameBytes(BOMB)]),
  () => Buffer.concat([helloFrame(), frameMessage({ kind: 'command', correlation: 1, envelope: BOMB })]),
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
    socket.write(PAYLOADS[index % PAYLOADS.length]?.() ?? BOMB);
  });
  socket.resume();
  // Whatever the node has made of it by then.
  setTimeout(() => socket.destroy(), INTERVAL_MS);
}

process.on('message', (command) => {
  for (const timer of timers) clearInterval(timer);
  timers = [];
  if (command === 'on') {
    connectionCount = 0;
    timers = Array.from({ length: CONNECTIONS }, (_, index) => setInterval(() => sendPayload(index), INTERVAL_MS));
  } else {
    for (const socket of openSockets) socket.destroy();
    process.send?.(connectionCount);
  }
});
process.on('disconnect', () => process.exit(0));
