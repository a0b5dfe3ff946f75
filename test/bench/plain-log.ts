/**
 * Baseline for enqueue benchmarks: replicates the same bytes through three processes that have no elections or queues.
 * The first process writes client requests to its log and forwards them to the other two, which also write them. It
 * responds once two of the three have synced a write.
 *
 * Usage: `node dist/test/bench/plain-log.js 1 64 512`. Each argument is a number of writes in flight.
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

/** The sizes on the wire of an enqueue with a 256-byte body, and of its response. */
const WRITE_BYTES = 300;
const RESPONSE_BYTES = 40;
const LOG_BYTES = 64 << 20;
const CONNECTIONS = 8;
const WARM_UP_MS = 2000;
const MEASURED_MS = 5000;

/** Splits a socket's data into records of `size` bytes, and calls `onRecords` with each batch of complete records. */
function readRecords(socket: Socket, size: number, onRecords: (bytes: Buffer, count: number) => void): void {
  let rest: Buffer = Buffer.alloc(0);
  // A client can disconnect while responses are pending.
  socket.on('error', () => {});
  socket.setNoDelay(true).on('data', (chunk: Buffer) => {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const count = Math.floor(bytes.length / size);
    rest = bytes.subarray(count * size);
    if (count > 0) onRecords(bytes.subarray(0, count * size), count);
  });
}

/** A circular log file with group commit: data that arrives during one disk write goes into the next write. */
class PlainLog {
  readonly #file: FileHandle;
  readonly #onSynced: (count: number) => void;
  #pendingWrites: Buffer[] = [];
  #isWriting = false;
  #offset = 0;

  constructor(file: FileHandle, onSynced: (count: number) => void) {
    this.#file = file;
    this.#onSynced = onSynced;
  }

  async append(writes: Buffer): Promise<void> {
    this.#pendingWrites.push(writes);
    if (this.#isWriting) return;
    this.#isWriting = true;
    while (this.#pendingWrites.length > 0) {
      const bytes = Buffer.concat(this.#pendingWrites.splice(0));
      if (this.#offset + bytes.length > LOG_BYTES) this.#offset = 0;
      await this.#file.write(bytes, 0, bytes.length, this.#offset);
      this.#offset += bytes.length;
      this.#onSynced(bytes.length / WRITE_BYTES);
    }
    this.#isWriting = false;
  }
}

/** Runs one of the three replicas. `ports` are the ports of the replicas to forward writes to. */
async function runReplica(path: string, ports: readonly number[]): Promise<void> {
  const file = await open(path, constants.O_RDWR | constants.O_CREAT | constants.O_DSYNC);
  await file.write(Buffer.alloc(LOG_BYTES));
  /** The number of writes that each replica has synced. Index 0 is this replica. */
  const synced = [0, ...ports.map(() => 0)];
  const pendingRequests: { readonly socket: Socket; count: number }[] = [];
  let acknowledged = 0;
  const advance = (replica: number, count: number) => {
    synced[replica] = (synced[replica] ?? 0) + count;
    const durable = [...synced].sort((a, b) => b - a)[synced.length >> 1] ?? 0;
    for (let first = pendingRequests[0]; first !== undefined && acknowledged < durable; first = pendingRequests[0]) {
      const ackCount = Math.min(first.count, durable - acknowledged);
      first.socket.write(Buffer.alloc(ackCount * RESPONSE_BYTES));
      acknowledged += ackCount;
      first.count -= ackCount;
      if (first.count === 0) pendingRequests.shift();
    }
  };
  const log = new PlainLog(file, (count) => advance(0, count));
  const followers = ports.map((port, i) => {
    const socket = connect(port, '127.0.0.1');
    readRecords(socket, RESPONSE_BYTES, (_, count) => advance(i + 1, count));
    return socket;
  });
  let batch: Buffer[] = [];
  const forwardBatch = () => {
    const bytes = Buffer.concat(batch);
    batch = [];
    for (const follower of followers) follower.write(bytes);
    void log.append(bytes);
  };
  const server = createServer((socket) =>
    readRecords(socket, WRITE_BYTES, (bytes, count) => {
      pendingRequests.push({ socket, count });
      // Forward all writes that arrive in one event loop iteration as one batch.
      if (batch.push(bytes) === 1) setImmediate(forwardBatch);
    }),
  );
  server.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
}

async function startReplica(path: string, ports: readonly number[]): Promise<{ child: ChildProcess; port: number }> {
  const child = fork(fileURLToPath(import.meta.url), ['serve', path, ...ports.map(String)]);
  const [port] = (await once(child, 'message')) as [number];
  return { child, port };
}

/** Keeps `inFlight` writes in flight, and returns a report line with the throughput and the median latency. */
async function runLoad(port: number, inFlight: number): Promise<string> {
  const latencies: number[] = [];
  let isMeasuring = false;
  const sockets = Array.from({ length: Math.min(CONNECTIONS, inFlight) }, () => {
    const socket = connect(port, '127.0.0.1');
    const sendTimes: number[] = [];
    const send = (count: number) => {
      sendTimes.push(...new Array<number>(count).fill(performance.now()));
      socket.write(Buffer.alloc(count * WRITE_BYTES));
    };
    readRecords(socket, RESPONSE_BYTES, (_, count) => {
      const now = performance.now();
      for (const sentAt of sendTimes.splice(0, count)) if (isMeasuring) latencies.push(now - sentAt);
      send(count);
    });
    send(Math.ceil(inFlight / CONNECTIONS));
    return socket;
  });
  await sleep(WARM_UP_MS);
  isMeasuring = true;
  await sleep(MEASURED_MS);
  isMeasuring = false;
  for (const socket of sockets) socket.destroy();
  latencies.sort((a, b) => a - b);
  const rate = Math.round(latencies.length / (MEASURED_MS / 1000));
  return `${inFlight} in flight: ${rate} writes/s, median ${(latencies[latencies.length >> 1] ?? 0).toFixed(2)} ms`;
}

async function main(depths: readonly number[]): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'plain-log-'));
  const followers = await Promise.all(['2', '3'].map((name) => startReplica(join(directory, name), [])));
  const ports = followers.map(({ port }) => port);
  const leader = await startReplica(join(directory, '1'), ports);
  try {
    for (const depth of depths) process.stdout.write(`${await runLoad(leader.port, depth)}\n`);
  } finally {
    for (const { child } of [leader, ...followers]) child.kill();
    await rm(directory, { recursive: true });
  }
}

const [mode, ...rest] = process.argv.slice(2);
if (mode === 'serve') await runReplica(rest[0] ?? '', rest.slice(1).map(Number));
else await main([mode ?? '64', ...rest].map(Number));
