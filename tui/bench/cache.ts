/** `bench cache`: hits of a node's cache and of one in the program, writes, and misses. */
import { connect as openSocket, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseAddress } from '../../protocol/address.js';
import { connect } from '../../protocol/client/index.js';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { FRAME_HEADER_BYTES, FrameDecoder } from '../../protocol/frame.js';
import { LIMITS } from '../../protocol/limits.js';
import { MESSAGES, type Message } from '../../protocol/messages.js';
import { encodeMessage } from '../../protocol/wire.js';
import { HELLO } from '../cluster/port-owner.js';
import type { StepFigures } from './figures.js';
import { Histogram } from './histogram.js';
import { type Measured, measureSteps, piped, WARM_UP_MS } from './steps.js';
import type { Target } from './target.js';

/** Keys that all of it is about. */
const KEYS = Array.from({ length: 1000 }, (_, i) => `bench:${i}`);
const CONNECTIONS = 64;
/** What has just come on one of them: looked at at once. */
const ARRIVED = Buffer.alloc(1 << 16);
/** Looks into a near cache between two looks at the clock. */
const LOOKS = 100_000;

/** Measures each for so many seconds; `tell` hears the figures of one after the other. An aborted signal ends it early. @throws ConcordError */
export async function benchCache(
  { nodes, secret }: Pick<Target, 'nodes' | 'secret'>,
  { size, seconds }: { readonly size: number; readonly seconds: number },
  signal: AbortSignal,
  tell: (figures: StepFigures) => void,
): Promise<void> {
  const [first = '', second = first] = nodes;
  const clients = await Promise.all(
    [first, second].map((node) => connect({ nodes: [node], ...(secret !== undefined && { secret }) })),
  );
  const [here, there] = clients as [Cluster, Cluster];
  const nodeAt = (address: string) => here.members.find((member) => member.address === address)?.id ?? '';
  const [n1, n2] = [nodeAt(first), nodeAt(second)];
  const value = Buffer.alloc(size, 'x');
  const ms = seconds * 1000;
  const calls = (run: (key: string) => Promise<unknown>) => {
    let next = 0;
    return [() => run(KEYS[next++ % KEYS.length] ?? '')];
  };
  const entries = KEYS.map((key) => [key, value] as const);
  const own = () => here.cache().setMany(entries, { node: n1 });
  const quorumWrites = calls((key) => here.cache().set(key, value, { durability: 'quorum' }));
  const steps: readonly (() => Promise<Measured>)[] = [
    async () => {
      await own();
      return hits(first, ms);
    },
    () => nearHits(here, ms),
    async () => {
      // The near cache has a copy of each key by now: on a slow machine its recalls would be all that is measured.
      await own();
      const writes = calls((key) => here.cache().set(key, value, { node: n1 }));
      return piped('writes, memory', CONNECTIONS, writes, ms);
    },
    () => piped('writes, quorum', CONNECTIONS, quorumWrites, ms),
    () => misses(here, there, { n1, n2, value, ms }),
    () => piped('enqueues, beside them', 1, [() => here.queue('bench').enqueue(value)], ms),
  ];
  try {
    await measureSteps({ bench: 'cache', size }, steps, signal, tell);
  } finally {
    const [cache, queue] = [here.cache(), here.queue('bench')];
    await cache.deleteMany(KEYS).catch(() => {});
    while ((await queue.dequeue().catch(() => undefined)) !== undefined);
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Reads of what the node has, by connections with one in flight each: bare sockets, so that it is the node that is measured. */
async function hits(address: string, ms: number): Promise<Measured> {
  const latencies = new Histogram();
  const requests = KEYS.map((key) => framed({ kind: 'cache_read', correlation: 1, deadline_ms: 5000, key, flags: 0 }));
  let counts = false;
  let ended = false;
  const sockets = await Promise.all(Array.from({ length: CONNECTIONS }, () => greeted(address)));
  for (const [nth, { socket, onReply }] of sockets.entries()) {
    let next = nth * 31;
    let since = 0;
    const ask = () => {
      since = performance.now();
      socket.write(requests[next++ % requests.length] ?? Buffer.alloc(0));
    };
    onReply(() => {
      if (counts) latencies.record(performance.now() - since);
      if (!ended) ask();
    });
    ask();
  }
  await sleep(WARM_UP_MS);
  counts = true;
  const began = performance.now();
  await sleep(ms);
  counts = false;
  const took = performance.now() - began;
  ended = true;
  for (const { socket } of sockets) socket.destroy();
  return { what: 'hits of a node', in_flight: CONNECTIONS, latencies, count: latencies.count, ms: took };
}

/** A connection that has been welcomed; `onReply` hears of each answer to a read. */
function greeted(address: string): Promise<{ socket: Socket; onReply: (heard: () => void) => void }> {
  const decoder = new FrameDecoder(LIMITS.frame_bytes_max);
  let took = (_number: number | undefined) => {};
  // The number of a message follows the head of its array.
  const onBody = (body: Buffer) => took(body[1]);
  const inPlace = (chunk: Buffer, start: number) => {
    took(chunk[start + 1]);
    return true;
  };
  const socket = openSocket({
    ...parseAddress(address),
    // Without a stream and a new buffer for each answer: what the load takes is time that a node on the same machine does not get.
    onread: {
      buffer: ARRIVED,
      callback: (length) => {
        decoder.push(ARRIVED.subarray(0, length), onBody, inPlace);
        return true;
      },
    },
  });
  socket.setNoDelay(true);
  return new Promise((resolve, reject) => {
    let heard = () => {};
    const onReply = (listener: () => void) => {
      heard = listener;
    };
    socket.on('error', reject);
    socket.on('connect', () => socket.write(framed({ ...HELLO, id: 'bench' })));
    took = (number) => {
      if (number === MESSAGES.reply.number) heard();
      if (number === MESSAGES.welcome.number) resolve({ socket, onReply });
      if (number === MESSAGES.refused.number || number === MESSAGES.failure.number)
        reject(
          new ConcordError('UNREACHABLE', `the node at ${address} rejected the benchmark's connection or request`),
        );
    };
  });
}

function framed(message: Message): Buffer {
  const body = encodeMessage(message);
  const frame = Buffer.alloc(FRAME_HEADER_BYTES + body.length);
  frame.writeUInt32BE(body.length);
  body.copy(frame, FRAME_HEADER_BYTES);
  return frame;
}

/** Reads of what the program itself has. */
async function nearHits(cluster: Cluster, ms: number): Promise<Measured> {
  const near = cluster.nearCache<Buffer>({ lines: 2 * KEYS.length });
  await near.getMany(KEYS);
  const began = performance.now();
  let count = 0;
  while (performance.now() - began < ms) {
    for (let i = 0; i < LOOKS; i++) {
      const key = KEYS[i % KEYS.length] ?? '';
      if (near.peek(key) === undefined) await near.get(key);
    }
    count += LOOKS;
    // What comes from the cluster has to be heard: recalls, above all.
    await sleep(0);
  }
  return { what: 'hits in the program', in_flight: 1, latencies: null, count, ms: performance.now() - began };
}

/** Reads of keys that another node has just written: one at a time, and only the reads count. */
async function misses(
  here: Cluster,
  there: Cluster,
  { n1, n2, value, ms }: { n1: string; n2: string; value: Buffer; ms: number },
): Promise<Measured> {
  const latencies = new Histogram();
  const end = performance.now() + ms;
  for (let i = 0; performance.now() < end; i++) {
    const key = KEYS[i % KEYS.length] ?? '';
    await here.cache().set(key, value, { node: n1 });
    const since = performance.now();
    await there.cache().get(key, { node: n2 });
    latencies.record(performance.now() - since);
  }
  return { what: 'misses, another node owns it', in_flight: 1, latencies, count: latencies.count, ms };
}
