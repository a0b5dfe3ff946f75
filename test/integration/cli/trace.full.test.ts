/**
 * Tests request traces on real nodes: the spans add up to the client's latency and identify what delayed the request.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import type { CallOptions, Cluster, NodeState } from '../../../protocol/client/index.js';
import { describeWait } from '../../../protocol/schema/latency-breakdown.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { until } from '../../support/until.js';

/** The injected delay, in ms. */
const INJECTED_DELAY_MS = 400;

type TracedCall = (client: Cluster, options: CallOptions) => Promise<unknown>;

const IN_MEMORY = { node: 'n1', durability: 'memory' } as const;

/** Commands that wait for a disk sync on a majority of nodes. */
const DISK_BOUND_CALLS: Record<string, TracedCall> = {
  enqueue: (client, options) => client.queue().enqueue(5, options),
  dequeue: (client, options) => client.queue().dequeue(options),
  produce: (client, options) => client.queue('jobs').produce(5, options),
  consume: (client, options) => client.queue('jobs').consume(options),
  acquire: (client, options) => client.lock('deploy').acquire(options),
  'write a key durably': (client, options) => client.cache().set('country', 'Norway', options),
  'write a new key': (client, options) => client.cache().set('city', 'Oslo', { ...options, ...IN_MEMORY }),
  cas: (client, options) => client.cache().cas('town', undefined, 'Ulm', { ...options, ...IN_MEMORY }),
};

/** Requests that wait only for a network round trip to other nodes. */
const NETWORK_BOUND_CALLS: Record<string, TracedCall> = {
  size: (client, options) => client.queue().size(options),
  peek: (client, options) => client.queue('jobs').peek(options),
  'find a lock': (client, options) => client.read('lock.find', ['deploy'], options),
  'write a key again': (client, options) => client.cache().set('city', 'Bonn', { ...options, ...IN_MEMORY }),
  ls: (client, options) => client.files.stat('none', options),
};

describe('request traces on real nodes', function () {
  this.timeout(120_000);
  // With two nodes, a majority always includes both, whichever one leads. With the default election timeout, the
  // injected delays could cause an election on a busy machine.
  const shared = useSharedCluster({ nodes: 2, flags: ['--faults'], election_ms: 60_000 });

  /** Traces a call and checks that its report is consistent. Returns the time in ms that it waited for each cause. */
  async function runTraced(run: TracedCall, caller = shared().client): Promise<Map<string, number>> {
    const beforeStart = performance.now();
    const trace = caller.trace();
    const afterStart = performance.now();
    await run(caller, { trace, timeout_ms: 20_000 });
    const beforeEnd = performance.now();
    const report = trace.report();
    const afterEnd = performance.now();
    const { text, spans } = await report;
    const waits = new Map<string, number>();
    for (const span of spans.filter(({ waited }) => waited)) {
      const cause = describeWait({ ...span, who: span.who ?? '' });
      waits.set(cause, (waits.get(cause) ?? 0) + span.us / 1000);
    }
    const sum = [...waits.values()].reduce((all, ms) => all + ms, 0);
    const rounding_ms = spans.length / 1000;
    expect(sum, text).to.be.within(beforeEnd - afterStart - rounding_ms, afterEnd - beforeStart + rounding_ms);
    const [, summarizedCause = ''] = text.split('waiting for ');
    expect(waits.get(summarizedCause), text).to.be.closeTo(Math.max(...waits.values()), rounding_ms);
    return waits;
  }

  /** Asserts that most of the injected delay is attributed to `cause`. On a busy machine, other waits can be longer. */
  function expectDelayedBy(waits: ReadonlyMap<string, number>, cause: string, name = 'acquire'): void {
    expect(waits.get(cause) ?? 0, `${name}: ${JSON.stringify([...waits])}`).to.be.above(INJECTED_DELAY_MS / 2);
  }

  /** Waits until a lock has a waiter, and then lets the waiter wait for the injected delay. */
  async function delayWaiter(lock: string): Promise<void> {
    await until(`${lock} has a waiter`, async () => {
      const { value } = await shared().client.read('lock.find', [lock]);
      const [, , , waiters = []] = (value as ResultOf<'lock.find'>) ?? [];
      return waiters.length > 0;
    });
    await sleep(INJECTED_DELAY_MS);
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
        expectDelayedBy(await runTraced(run), 'the disk of n2', name);
    });
  });

  // This test must precede the test under load, whose commands could displace the delayed ones from the list.
  it("lists slow requests and their cause in the nodes' status", async () => {
    const states = await Promise.all(
      ['n1', 'n2'].map(async (node) => (await shared().client.admin('status', {}, { node })).value as NodeState),
    );
    const slow = states.flatMap(({ slowest = [] }) => slowest).filter(({ ms }) => ms > INJECTED_DELAY_MS);
    expect(slow.some(({ waits: [wait] }) => wait?.what === 'disk' && wait.where === 'n2')).to.equal(true);
  });

  it('reports no wait for the backup replica after a write that the cache forwards to the log', async () => {
    const { client } = shared();
    const cache = client.cache();
    await cache.set('bound', 1, { ephemeral: true });
    await cache.set('bound', 2, IN_MEMORY);
    const trace = client.trace();
    expect(await cache.set('bound', 3, { ...IN_MEMORY, trace })).to.include({ durability: 'quorum' });
    const { spans } = await trace.report();
    expect(spans.findLast(({ where, waited }) => where === 'n1' && waited)).to.include({ what: 'work' });
  });

  it('identifies a slow link', async () => {
    await whileSlow('n1', false, async () => {
      for (const [name, run] of Object.entries(NETWORK_BOUND_CALLS))
        expectDelayedBy(await runTraced(run), 'the link between n1 and n2', name);
    });
  });

  it('identifies the holder of a contended lock', async () => {
    const ada = await shared().cluster.client({ clientId: 'ada' });
    const lock = await ada.lock('build').acquire();
    const waits = runTraced((caller, options) => caller.lock('build').acquire(options));
    await delayWaiter('build');
    await lock.release();
    expectDelayedBy(await waits, 'ada (release build)');
    await ada.lock('ship').acquire();
    const timedOutAcquire: TracedCall = (caller, options) =>
      caller
        .lock('ship')
        .acquire({ ...options, wait_ms: 3 * INJECTED_DELAY_MS })
        .catch(() => {});
    expectDelayedBy(await runTraced(timedOutAcquire), 'ada');
  });

  it('identifies the holder of a lock if the leader changes during the wait', async () => {
    const { cluster, client } = shared();
    const ada = await cluster.client({ clientId: 'ada' });
    const lock = await ada.lock('test').acquire();
    const waits = runTraced((caller, options) => caller.lock('test').acquire(options));
    await delayWaiter('test');
    const leader = await cluster.leader('c');
    await client.admin('transfer', { group: 'c', to: leader === 'n1' ? 'n2' : 'n1' }, { node: leader });
    await until('the leader has changed', async () => (await cluster.leader('c')) !== leader);
    await delayWaiter('test');
    await lock.release();
    expectDelayedBy(await waits, 'ada (release test)');
    expect([...(await waits).keys()], 'the wait under the first leader').not.to.include('its turn');
  });

  it("has spans that add up to the measured latency of a client's first request under load", async () => {
    const { cluster, client } = shared();
    let isDone = false;
    const load = Promise.all(
      Array.from({ length: 50 }, async () => {
        while (!isDone) await client.queue('load').enqueue(1);
      }),
    );
    try {
      for (const run of [DISK_BOUND_CALLS['produce'], NETWORK_BOUND_CALLS['size']] as TracedCall[])
        await runTraced(run, await cluster.client());
    } finally {
      isDone = true;
      await load;
    }
  });
});
