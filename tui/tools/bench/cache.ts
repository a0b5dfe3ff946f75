/** `bench cache`: measures node cache hits, near cache hits, writes and misses. */
import { connect as openSocket, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../protocol/client/index.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { parseAddress } from '../../../protocol/platform/address.js';
import { FRAME_HEADER_BYTES, FrameDecoder } from '../../../protocol/wire/frame.js';
import { encodeMessage } from '../../../protocol/wire/message-codec.js';
import { MESSAGES, type WireMessage } from '../../../protocol/wire/messages.js';
import { ANONYMOUS_HELLO } from '../../supervisor/port-owner.js';
import type { BenchTarget } from './load/target.js';
import { LatencyHistogram } from './measurement/histogram.js';
import type { BenchStepResult } from './measurement/results.js';
import { measurePipelined, measureSteps, type StepMeasurement, WARM_UP_MS } from './measurement/steps.js';

const BENCH_KEYS = Array.from({ length: 1000 }, (_, i) => `bench:${i}`);
const CONNECTION_COUNT = 64;
/** The read buffer of all connections. Sharing it is safe because received data is processed synchronously. */
const READ_BUFFER = Buffer.alloc(1 << 16);
const LOOKUPS_PER_CLOCK_READ = 100_000;

/** Runs each measurement for `seconds`. Aborting the signal ends the benchmark early. @throws ConcordError */
export async function benchCache(
  { reachableAddresses, secret }: Pick<BenchTarget, 'reachableAddresses' | 'secret'>,
  { size, seconds }: { readonly size: number; readonly seconds: number },
  signal: AbortSignal,
  onResult: (figures: BenchStepResult) => void,
): Promise<void> {
  const [first = '', second = first] = reachableAddresses;
  const clients = await Promise.all(
    [first, second].map((node) => connect({ nodes: [node], ...(secret !== undefined && { secret }) })),
  );
  const [firstClient, secondClient] = clients as [Cluster, Cluster];
  const nodeAt = (address: string) => firstClient.members.find((member) => member.address === address)?.id ?? '';
  const [n1, n2] = [nodeAt(first), nodeAt(second)];
  const value = Buffer.alloc(size, 'x');
  const ms = seconds * 1000;
  const cycleKeys = (run: (key: string) => Promise<unknown>) => {
    let next = 0;
    return [() => run(BENCH_KEYS[next++ % BENCH_KEYS.length] ?? '')];
  };
  const entries = BENCH_KEYS.map((key) => [key, value] as const);
  const inMemory = { node: n1, durability: 'memory' } as const;
  const takeOwnership = () => firstClient.cache().setMany(entries, inMemory);
  const quorumWrites = cycleKeys((key) => firstClient.cache().set(key, value, { durability: 'quorum' }));
  const steps: readonly (() => Promise<StepMeasurement>)[] = [
    async () => {
      await takeOwnership();
      return measureNodeHits(first, ms);
    },
    () => measureNearHits(firstClient, ms),
    async () => {
      // Invalidate the near cache's copies of the keys first, or a slow machine would measure only their recalls.
      await takeOwnership();
      const writes = cycleKeys((key) => firstClient.cache().set(key, value, inMemory));
      return measurePipelined('writes, memory', CONNECTION_COUNT, writes, ms);
    },
    () => measurePipelined('writes, quorum', CONNECTION_COUNT, quorumWrites, ms),
    () => measureMisses(firstClient, secondClient, { n1, n2, value, ms }),
    () => measurePipelined('enqueues, beside them', 1, [() => firstClient.queue('bench').enqueue(value)], ms),
  ];
  try {
    await measureSteps({ bench: 'cache', size }, steps, signal, onResult);
  } finally {
    const [cache, queue] = [firstClient.cache(), firstClient.queue('bench')];
    await cache.deleteMany(BENCH_KEYS).catch(() => {});
    while ((await queue.dequeue().catch(() => undefined)) !== undefined);
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Measures node cache hits, with one read in flight per connection. Raw sockets exclude the client's overhead. */
async function measureNodeHits(address: string, ms: number): Promise<StepMeasurement> {
  const latencies = new LatencyHistogram();
  const requests = BENCH_KEYS.map((key) =>
    encodeFrame({ kind: 'cache_read', correlation: 1, deadline_ms: 5000, key, flags: 0 }),
  );
  let isRecording = false;
  let isStopped = false;
  const sockets = await Promise.all(Array.from({ length: CONNECTION_COUNT }, () => openConnection(address)));
  for (const [index, { socket, onReply }] of sockets.entries()) {
    let next = index * 31;
    let started = 0;
    const sendRead = () => {
      started = performance.now();
      socket.write(requests[next++ % requests.length] ?? Buffer.alloc(0));
    };
    onReply(() => {
      if (isRecording) latencies.record(performance.now() - started);
      if (!isStopped) sendRead();
    });
    sendRead();
  }
  await sleep(WARM_UP_MS);
  isRecording = true;
  const began = performance.now();
  await sleep(ms);
  isRecording = false;
  const elapsed = performance.now() - began;
  isStopped = true;
  for (const { socket } of sockets) socket.destroy();
  return { what: 'hits of a node', in_flight: CONNECTION_COUNT, latencies, count: latencies.count, ms: elapsed };
}

/** Opens a raw connection and completes the handshake. `onReply` sets the listener for replies to reads. */
function openConnection(address: string): Promise<{ socket: Socket; onReply: (handleReply: () => void) => void }> {
  const decoder = new FrameDecoder(LIMITS.frame_bytes_max);
  let onMessage = (_type: number | undefined) => {};
  // The message's type number follows the one-byte header of its MessagePack array.
  const onBody = (body: Buffer) => onMessage(body[1]);
  const inPlace = (chunk: Buffer, start: number) => {
    onMessage(chunk[start + 1]);
    return true;
  };
  const socket = openSocket({
    ...parseAddress(address),
    // Avoid a stream and an allocation per reply, because the load generator competes with local nodes for CPU.
    onread: {
      buffer: READ_BUFFER,
      callback: (length) => {
        decoder.push(READ_BUFFER.subarray(0, length), onBody, inPlace);
        return true;
      },
    },
  });
  socket.setNoDelay(true);
  return new Promise((resolve, reject) => {
    let handleReply = () => {};
    const onReply = (listener: () => void) => {
      handleReply = listener;
    };
    socket.on('error', reject);
    socket.on('connect', () => socket.write(encodeFrame({ ...ANONYMOUS_HELLO, id: 'bench' })));
    onMessage = (type) => {
      if (type === MESSAGES.reply.number) handleReply();
      if (type === MESSAGES.welcome.number) resolve({ socket, onReply });
      if (type === MESSAGES.refused.number || type === MESSAGES.failure.number)
        reject(
          new ConcordError('UNREACHABLE', `the node at ${address} rejected the benchmark's connection or request`),
        );
    };
  });
}

function encodeFrame(message: WireMessage): Buffer {
  const body = encodeMessage(message);
  const frame = Buffer.alloc(FRAME_HEADER_BYTES + body.length);
  frame.writeUInt32BE(body.length);
  body.copy(frame, FRAME_HEADER_BYTES);
  return frame;
}

async function measureNearHits(cluster: Cluster, ms: number): Promise<StepMeasurement> {
  const near = cluster.nearCache<Buffer>({ lines: 2 * BENCH_KEYS.length });
  await near.getMany(BENCH_KEYS);
  const began = performance.now();
  let count = 0;
  while (performance.now() - began < ms) {
    for (let i = 0; i < LOOKUPS_PER_CLOCK_READ; i++) {
      const key = BENCH_KEYS[i % BENCH_KEYS.length] ?? '';
      if (near.peek(key) === undefined) await near.get(key);
    }
    count += LOOKUPS_PER_CLOCK_READ;
    // Yield to the event loop so that messages from the cluster, especially recalls, are processed.
    await sleep(0);
  }
  return { what: 'hits in the program', in_flight: 1, latencies: null, count, ms: performance.now() - began };
}

/** Measures sequential reads of keys that another node has just written. Only the reads are timed. */
async function measureMisses(
  firstClient: Cluster,
  secondClient: Cluster,
  { n1, n2, value, ms }: { n1: string; n2: string; value: Buffer; ms: number },
): Promise<StepMeasurement> {
  const latencies = new LatencyHistogram();
  const deadline = performance.now() + ms;
  for (let i = 0; performance.now() < deadline; i++) {
    const key = BENCH_KEYS[i % BENCH_KEYS.length] ?? '';
    await firstClient.cache().set(key, value, { node: n1, durability: 'memory' });
    const started = performance.now();
    await secondClient.cache().get(key, { node: n2 });
    latencies.record(performance.now() - started);
  }
  return { what: 'misses, another node owns it', in_flight: 1, latencies, count: latencies.count, ms };
}
