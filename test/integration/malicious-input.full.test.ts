/** Tests that malicious input cannot crash a node, exhaust its memory, or keep it from serving other clients. */
import { type ChildProcess, fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/index.js';
import { encode } from '../../protocol/encoding/codec.js';
import { type TestCluster, useClusters } from '../support/processes/cluster.js';
import {
  createDecodeBomb,
  DECODE_BOMB_KINDS,
  frameBytes,
  frameMessage,
  helloFrame,
  sendAndAwait,
  sendUntilClosed,
} from '../support/processes/raw-client.js';

const FLOOD_PROGRAM = fileURLToPath(new URL('../support/processes/hostile-load.js', import.meta.url));
const WELCOME_KIND = 2;
const REFUSED_KIND = 3;
const FAILURE_KIND = 22;

/** Number of flood phases. Each follows a quiet phase, so that other load on the machine affects both equally. */
const FLOOD_PHASES = 6;
const PHASE_MS = 1000;
/** On a busy machine, a phase continues until it has this many latencies. */
const PHASE_SAMPLES_MIN = 21;
/** Maximum memory that the flood may cost a node, in bytes. 64 connections with one frame each take at most 64 MiB. */
const MEMORY_GROWTH_BYTES_MAX = 200e6;

describe('a node that receives malicious input', () => {
  const createCluster = useClusters();

  async function startCluster(
    ...options: Parameters<typeof createCluster>
  ): Promise<{ cluster: TestCluster; client: Cluster; leader: string; address: string }> {
    const cluster = await createCluster(...options);
    await cluster.start();
    const client = await cluster.client();
    await client.queue().enqueue('first');
    const leader = await cluster.leader('s0');
    return { cluster, client, leader, address: cluster.node(leader).plan.listen };
  }

  /** Asserts that no node has restarted and that the cluster still serves requests. */
  async function expectUnharmed(cluster: TestCluster, client: Cluster, pids: readonly number[]): Promise<void> {
    expect([...cluster.nodes.values()].map(({ pid }) => pid)).to.deep.equal(pids);
    const id = await client.queue().enqueue('still there');
    expect(id).to.be.above(1);
  }

  it('rejects a 256 KiB decode bomb (a payload that is very expensive to decode) at every level of a request', async () => {
    const { cluster, client, address } = await startCluster();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    for (const kind of DECODE_BOMB_KINDS) {
      const payload = createDecodeBomb(kind);
      const command = frameMessage({ kind: 'command', correlation: 7, envelope: payload });
      const inEnvelope = encode([1, 's0', 2, 1, 0, 5000, '', '', '', 16, payload]);
      const inBody = frameMessage({ kind: 'command', correlation: 7, envelope: inEnvelope });
      const read = { kind: 'read', correlation: 7, deadline_ms: 1000, group: 's0', name: '', fence: '' } as const;
      const inRead = frameMessage({ ...read, operation: 18, body: payload });

      const first = await sendUntilClosed(address, frameBytes(payload));
      expect(first.map(([kind, code]) => [kind, code])).to.deep.equal([[REFUSED_KIND, 'BAD_FRAME']]);
      const later = await sendUntilClosed(address, helloFrame(), frameBytes(payload));
      expect(later[0]?.[0]).to.equal(WELCOME_KIND);
      expect(later.at(-1)?.slice(0, 2)).to.deep.equal([REFUSED_KIND, 'BAD_MESSAGE']);
      for (const bytes of [command, inBody, inRead]) {
        const response = await sendAndAwait(
          address,
          [helloFrame(), bytes],
          ([kind]) => kind === FAILURE_KIND || kind === 21,
        );
        expect(response[1]).to.equal(7);
      }
    }
    await expectUnharmed(cluster, client, pids);
  });

  it('stores a decode bomb in a message body without harm to the nodes or the consumer', async () => {
    const { cluster, client } = await startCluster();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    expect(await client.queue().dequeue()).to.deep.equal({ id: 1, body: 'first' });
    for (const [nth, kind] of DECODE_BOMB_KINDS.entries()) {
      const body = createDecodeBomb(kind);
      const { value: id } = await client.command('queue.enqueue', [body]);
      expect(id).to.equal(2 + nth);
      // The body cannot be decoded into a JavaScript value, so it arrives as raw bytes.
      const message = await client.queue().dequeue();
      expect(message?.id).to.equal(id);
      expect(body.equals(message?.body as Buffer), kind).to.equal(true);
    }
    await client.admin('log', { group: 's0', count: 20, from: null });
    await expectUnharmed(cluster, client, pids);
  });

  it('rejects random bytes, peer-only messages and HTTP requests', async () => {
    const { cluster, client, address } = await startCluster();
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    for (let size = 1; size <= 1 << 16; size *= 4) {
      await sendUntilClosed(address, randomBytes(size), Buffer.from([0xff, 0xff, 0xff, 0xff]));
      const responses = await sendUntilClosed(address, helloFrame(), frameBytes(randomBytes(size)));
      expect(responses.at(-1)?.[0]).to.equal(REFUSED_KIND);
    }
    const peer = await sendUntilClosed(
      address,
      helloFrame(),
      frameMessage({ kind: 'timeout_now', group: 's0', term: 1 }),
    );
    expect(peer.at(-1)?.slice(0, 2)).to.deep.equal([REFUSED_KIND, 'NOT_ALLOWED']);
    expect(await sendUntilClosed(address, Buffer.from('GET / HTTP/1.1\r\n\r\n'))).to.have.length(1);
    await expectUnharmed(cluster, client, pids);
  });

  it('keeps median latency within 3 times normal and memory bounded during a flood from 64 connections', async () => {
    const { cluster, client, leader, address } = await startCluster({ election_ms: null });
    const before = await cluster.replica('s0', leader);
    const pids = [...cluster.nodes.values()].map(({ pid }) => pid);
    const flood = fork(FLOOD_PROGRAM, [address], { stdio: 'inherit' });
    try {
      const quiet: number[] = [];
      const flooded: number[] = [];
      let connectionCount = 0;
      let memory_bytes = 0;
      // Warm up the processes before measuring.
      await measureLatencies(client);
      const before_bytes = cluster.node(leader).memory_bytes;
      for (let phase = 0; phase < FLOOD_PHASES; phase++) {
        quiet.push(...(await measureLatencies(client)));
        flood.send('on');
        flooded.push(...(await measureLatencies(client)));
        memory_bytes = Math.max(memory_bytes, cluster.node(leader).memory_bytes);
        connectionCount += await stopFlood(flood);
      }
      // The flood opens 64 connections every 100 ms. Less than half of that would mean that the flood itself was
      // throttled.
      expect(connectionCount, 'too few flood connections').to.be.above(FLOOD_PHASES * 320);
      expect(median(flooded) / median(quiet), 'median latency').to.be.below(3);
      expect(memory_bytes - before_bytes).to.be.below(MEMORY_GROWTH_BYTES_MAX);
      expect(await cluster.leader('s0')).to.equal(leader);
      expect((await cluster.replica('s0', leader)).term, 'no election').to.equal(before.term);
      await expectUnharmed(cluster, client, pids);
    } finally {
      flood.kill('SIGKILL');
    }
  });
});

/** Measures the latencies of sequential commands for one phase, in ms. */
async function measureLatencies(client: Cluster): Promise<number[]> {
  const samples: number[] = [];
  for (const end = performance.now() + PHASE_MS; performance.now() < end || samples.length < PHASE_SAMPLES_MIN; ) {
    const { ms } = await client.command('queue.enqueue', [Buffer.from('x')]);
    samples.push(ms);
  }
  return samples;
}

/** Stops the flood, and resolves to the number of connections that it made. */
async function stopFlood(flood: ChildProcess): Promise<number> {
  flood.send('off');
  const [connectionCount] = (await once(flood, 'message')) as [number];
  // Give the node time to close the remaining connections.
  await sleep(100);
  return connectionCount;
}

function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] ?? Number.NaN;
}
