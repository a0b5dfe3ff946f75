/**
 * Tests request traces on real nodes: the spans add up to the client's latency and identify what delayed the request.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { CallOptions, Cluster, NodeState } from '../../protocol/client/index.js';
import { useSharedCluster } from '../support/processes/cluster.js';

/** The injected delay, in ms. Far longer than any other step, even on a busy machine. */
const INJECTED_DELAY_MS = 400;

type TracedCall = (client: Cluster, options: CallOptions) => Promise<unknown>;

/** Commands that wait for a disk sync on a majority of nodes. */
const DISK_BOUND_CALLS: Record<string, TracedCall> = {
  enqueue: (client, options) => client.queue().enqueue(5, options),
  dequeue: (client, options) => client.queue().dequeue(options),
  produce: (client, options) => client.queue('jobs').produce(5, options),
  consume: (client, options) => client.queue('jobs').consume(options),
  acquire: (client, options) => client.lock('deploy').acquire(options),
  'write a new key': (client, options) => client.cache().set('city', 'Oslo', { ...options, node: 'n1' }),
  cas: (client, options) => client.cache().cas('town', undefined, 'Ulm', { ...options, node: 'n1' }),
};

/** Requests that wait only for a network round trip to other nodes. */
const NETWORK_BOUND_CALLS: Record<string, TracedCall> = {
  size: (client, options) => client.queue().size(options),
  peek: (client, options) => client.queue('jobs').peek(options),
  'find a lock': (client, options) => client.read('lock.find', ['deploy'], options),
  'write a key again': (client, options) => client.cache().set('city', 'Bonn', { ...options, node: 'n1' }),
  ls: (client, options) => client.files.stat('none', options),
};

describe('request traces on real nodes', function () {
  this.timeout(60_000);
  // With two nodes, a majority always includes both, whichever one leads.
  const shared = useSharedCluster({ nodes: 2, flags: ['--faults'], election_ms: null });

  async function runTraced(run: TracedCall, caller = shared().client): Promise<string> {
    const trace = caller.trace();
    const startedAt = performance.now();
    await run(caller, { trace, timeout_ms: 20_000 });
    const waited = performance.now() - startedAt;
    const { text, spans } = await trace.report();
    const sum = spans.reduce((all, { us, waited: isOwn }) => all + (isOwn ? us / 1000 : 0), 0);
    // Allow half a millisecond for the gap between the test's and the trace's clock readings.
    expect(sum, text).to.be.closeTo(waited, waited * 0.05 + 0.5);
    return text;
  }

  /** Runs `act` while a node's disk is slow, or its outgoing links if `disk` is false. */
  async function whileSlow(node: string, disk: boolean, act: () => Promise<void>): Promise<void> {
    const sendFault = (command: string, argument: object) =>
      shared().client.admin(command, { peers: null, ...argument }, { node });
    await sendFault('slow', { ms: INJECTED_DELAY_MS, disk });
    try {
      await act();
    } finally {
      await sendFault('heal', {});
    }
  }

  it('identifies the slow disk that the majority waits for', async () => {
    await whileSlow('n2', true, async () => {
      for (const [name, run] of Object.entries(DISK_BOUND_CALLS))
        expect(await runTraced(run), name).to.match(/waiting for the disk of n2$/);
    });
  });

  it('reports no wait for the backup replica after a write that the cache forwards to the log', async () => {
    const { client } = shared();
    const cache = client.cache();
    await cache.set('bound', 1, { ephemeral: true });
    await cache.set('bound', 2, { node: 'n1' });
    const trace = client.trace();
    expect(await cache.set('bound', 3, { node: 'n1', trace })).to.include({ durability: 'quorum' });
    const { spans } = await trace.report();
    expect(spans.findLast(({ where, waited }) => where === 'n1' && waited)).to.include({ what: 'work' });
  });

  it('identifies a slow link', async () => {
    await whileSlow('n1', false, async () => {
      for (const [name, run] of Object.entries(NETWORK_BOUND_CALLS))
        expect(await runTraced(run), name).to.match(/waiting for the link between n1 and n2$/);
    });
  });

  it('identifies the holder of a contended lock', async () => {
    const ada = await shared().cluster.client({ clientId: 'ada' });
    const lock = await ada.lock('build').acquire();
    setTimeout(() => void lock.release(), 3 * INJECTED_DELAY_MS);
    expect(await runTraced((caller, options) => caller.lock('build').acquire(options))).to.match(
      /for ada \(release build\)$/,
    );
    await ada.lock('ship').acquire();
    const timedOutAcquire: TracedCall = (caller, options) =>
      caller
        .lock('ship')
        .acquire({ ...options, wait_ms: 3 * INJECTED_DELAY_MS })
        .catch(() => {});
    expect(await runTraced(timedOutAcquire)).to.match(/for ada$/);
  });

  it('identifies the holder of a lock if the leader changes during the wait', async () => {
    const { cluster, client } = shared();
    const ada = await cluster.client({ clientId: 'ada' });
    const lock = await ada.lock('test').acquire();
    const text = runTraced((caller, options) => caller.lock('test').acquire(options));
    await sleep(3 * INJECTED_DELAY_MS);
    const leader = await cluster.leader('c');
    await client.admin('transfer', { group: 'c', to: leader === 'n1' ? 'n2' : 'n1' }, { node: leader });
    await sleep(INJECTED_DELAY_MS);
    await lock.release();
    expect(await text).to.match(/for ada \(release test\)$/);
  });

  it("has spans that add up to the measured latency of a client's first request under load", async () => {
    const { cluster, client } = shared();
    let isDone = false;
    const load = Promise.all(
      Array.from({ length: 50 }, async () => {
        while (!isDone) await client.queue('load').enqueue(1);
      }),
    );
    for (const run of [DISK_BOUND_CALLS['produce'], NETWORK_BOUND_CALLS['size']] as TracedCall[])
      await runTraced(run, await cluster.client());
    isDone = true;
    await load;
  });

  it("lists slow requests and their cause in the nodes' status", async () => {
    const states = await Promise.all(
      ['n1', 'n2'].map(async (node) => (await shared().client.admin('status', {}, { node })).value as NodeState),
    );
    const slow = states.flatMap(({ slowest = [] }) => slowest).filter(({ ms }) => ms > INJECTED_DELAY_MS);
    expect(slow.some(({ waits: [wait] }) => wait?.what === 'disk' && wait.where === 'n2')).to.equal(true);
  });
});
