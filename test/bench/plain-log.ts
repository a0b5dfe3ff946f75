/**
 * What enqueues are to be held against: the same bytes through three processes that know neither elections nor queues. The first one writes what clients
 * send to its log, and passes it on to the others, which do the same. It answers once two of the three have synced it.
 * `node dist/test/bench/plain-log.js 1 64 512`: writes under way at once.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:fs';
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

/** An enqueue of 256 bytes, and its answer. */
const WRITE_BYTES = 300;
const ANSWER_BYTES = 40;
const LOG_BYTES = 64 << 20;
const CONNECTIONS = 8;
const WARM_UP_MS = 2000;
const MEASURED_MS = 5000;

/** Calls `came` with all whole pieces of that size, whenever some have come. */
function pieces(socket: Socket, size: number, came: (bytes: Buffer, count: number) => void): void {
  let rest: Buffer = Buffer.alloc(0);
  // A client leaves while it is still owed answers.
  socket.on('error', () => {});
  socket.setNoDelay(true).on('data', (chunk: Buffer) => {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const count = Math.floor(bytes.length / size);
    rest = bytes.subarray(count * size);
    if (count > 0) came(bytes.subarray(0, count * size), count);
  });
}

/** A log that is written again and again: one write at a time, and all that came meanwhile in the next. */
class PlainLog {
  readonly #file: FileHandle;
  readonly #synced: (count: number) => void;
  #waiting: Buffer[] = [];
  #isBusy = false;
  #at = 0;

  constructor(file: FileHandle, synced: (count: number) => void) {
    this.#file = file;
    this.#synced = synced;
  }

  async add(writes: Buffer): Promise<void> {
    this.#waiting.push(writes);
    if (this.#isBusy) return;
    this.#isBusy = true;
    while (this.#waiting.length > 0) {
      const bytes = Buffer.concat(this.#waiting.splice(0));
      if (this.#at + bytes.length > LOG_BYTES) this.#at = 0;
      await this.#file.write(bytes, 0, bytes.length, this.#at);
      this.#at += bytes.length;
      this.#synced(bytes.length / WRITE_BYTES);
    }
    this.#isBusy = false;
  }
}

/** One of the three. */
async function serve(path: string, ports: readonly number[]): Promise<void> {
  const file = await open(path, constants.O_RDWR | constants.O_CREAT | constants.O_DSYNC);
  await file.write(Buffer.alloc(LOG_BYTES));
  /** Writes that each process has synced, and whose they were. */
  const synced = [0, ...ports.map(() => 0)];
  const asked: { readonly socket: Socket; count: number }[] = [];
  let answered = 0;
  const advance = (who: number, count: number) => {
    synced[who] = (synced[who] ?? 0) + count;
    const durable = [...synced].sort((a, b) => b - a)[synced.length >> 1] ?? 0;
    for (let first = asked[0]; first !== undefined && answered < durable; first = asked[0]) {
      const part = Math.min(first.count, durable - answered);
      first.socket.write(Buffer.alloc(part * ANSWER_BYTES));
      answered += part;
      first.count -= part;
      if (first.count === 0) asked.shift();
    }
  };
  const log = new PlainLog(file, (count) => advance(0, count));
  const others = ports.map((port, i) => {
    const socket = connect(port, '127.0.0.1');
    pieces(socket, ANSWER_BYTES, (_, count) => advance(i + 1, count));
    return socket;
  });
  let came: Buffer[] = [];
  const pass = () => {
    const bytes = Buffer.concat(came);
    came = [];
    for (const other of others) other.write(bytes);
    void log.add(bytes);
  };
  const server = createServer((socket) =>
    pieces(socket, WRITE_BYTES, (bytes, count) => {
      asked.push({ socket, count });
      // What comes at once goes on together.
      if (came.push(bytes) === 1) setImmediate(pass);
    }),
  );
  server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
}

async function start(path: string, ports: readonly number[]): Promise<{ child: ChildProcess; port: number }> {
  const child = fork(fileURLToPath(import.meta.url), ['serve', path, ...ports.map(String)]);
  const [port] = (await once(child, 'message')) as [number];
  return { child, port };
}

/** Keeps so many writes under way, and tells how many were answered a second, and their median time. */
async function load(port: number, underWay: number): Promise<string> {
  const times: number[] = [];
  let counts = false;
  const sockets = Array.from({ length: Math.min(CONNECTIONS, underWay) }, () => {
    const socket = connect(port, '127.0.0.1');
    const sent: number[] = [];
    const send = (count: number) => {
      sent.push(...new Array<number>(count).fill(performance.now()));
      socket.write(Buffer.alloc(count * WRITE_BYTES));
    };
    pieces(socket, ANSWER_BYTES, (_, count) => {
      const now = performance.now();
      for (const at of sent.splice(0, count)) if (counts) times.push(now - at);
      send(count);
    });
    send(Math.ceil(underWay / CONNECTIONS));
    return socket;
  });
  await sleep(WARM_UP_MS);
  counts = true;
  await sleep(MEASURED_MS);
  counts = false;
  for (const socket of sockets) socket.destroy();
  times.sort((a, b) => a - b);
  const rate = Math.round(times.length / (MEASURED_MS / 1000));
  return `${underWay} in flight: ${rate} writes/s, median ${(times[times.length >> 1] ?? 0).toFixed(2)} ms`;
}

async function main(depths: readonly number[]): Promise<void> {
  const folder = await mkdtemp(join(tmpdir(), 'plain-log-'));
  const last = await Promise.all(['2', '3'].map((name) => start(join(folder, name), [])));
  const ports = last.map(({ port }) => port);
  const first = await start(join(folder, '1'), ports);
  try {
    for (const depth of depths) process.stdout.write(`${await load(first.port, depth)}\n`);
  } finally {
    for (const { child } of [first, ...last]) child.kill();
    await rm(folder, { recursive: true });
  }
}

const [mode, ...rest] = process.argv.slice(2);
if (mode === 'serve') await serve(rest[0] ?? '', rest.slice(1).map(Number));
else await main([mode ?? '64', ...rest].map(Number));
