/** Tests calls that depend on one node, such as cache writes with `memory` durability, while that node goes away. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { shardGroupNames } from '../../../../protocol/schema/shards.js';
import { findPlacementProblem } from '../../checkers/placement-checks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, membersOf, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

/** Long enough that a call cannot pass for prompt by timing out. */
const CALL_TIMEOUT_MS = 40_000;
const STALL_MS = 5000;

/** Starts four nodes and a client that sends its cache writes to n1. */
async function startFourNodes() {
  const cluster = await startCluster({ shards: 2 });
  cluster.join('n4');
  await cluster.until(
    () => membersOf(cluster) === 'n1,n2,n3,n4' && findPlacementProblem(cluster, 3) === '',
    STEP_TIMEOUT_MS,
  );
  // A client sends increments through the log if it connects before all nodes know the release of the new member.
  await cluster.advance(1000);
  cluster.usesTextbookCache = (name) => name === 'a';
  const client = await cluster.result(cluster.client('a', { timeout_ms: CALL_TIMEOUT_MS }));
  await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
  await cluster.result(client.cache({ durability: 'memory' }).increment('key'));
  expect(await cluster.result(client.cache().entry('key'))).to.include({ node: 'n1', state: 'M' });
  return { cluster, client };
}

async function remove(cluster: SimulatedCluster, client: Cluster, id: string): Promise<void> {
  await cluster.result(client.command('member.leave', [id]));
  await cluster.until(() => !client.members.some((member) => member.id === id), 3 * STEP_TIMEOUT_MS);
}

/** Sends a write that n1 receives, but does not answer because it is paused. */
async function writeToPausedNode(cluster: SimulatedCluster, client: Cluster) {
  cluster.pause('n1');
  const writing = client.cache({ durability: 'memory' }).set('key', 1);
  writing.catch(() => {});
  await cluster.advance(10);
  return { writing };
}

describe('the planned removal of a node', () => {
  it('fails and stalls none of the cache writes that the node has in flight', async () => {
    const { cluster, client } = await startFourNodes();
    cluster.network.delay_ms = { min: 2, spread: 6 };
    const cache = client.cache<number>({ durability: 'memory' });
    // The node forwards the writes of a watched key to the log, and takes a contended key from another node's cache.
    await cluster.result(cache.watch('watched').ready);
    const routedCache = (await cluster.result(cluster.client('routed'))).cache<number>({ durability: 'memory' });
    const loads = [{ key: 'owned' }, { key: 'watched' }, { key: 'contended' }, { key: 'contended', node: 'n2' }];
    // With this many writers, some write is in flight whenever the node exits.
    loads.push(...Array.from({ length: 12 }, (_, i) => ({ key: `owned-${i}` })));
    const routed = Array.from({ length: 4 }, (_, i) => `routed-${i}`);
    loads.push(...routed.map((key) => ({ key })));
    const counts: Record<string, number> = {};
    let longest_ms = 0;
    let isDone = false;
    const writers = Promise.all(
      loads.map(async ({ key, node }) => {
        while (!isDone) {
          const startedAt = cluster.time.now();
          await (routed.includes(key) ? routedCache : cache).increment(key, 1, node === undefined ? {} : { node });
          counts[key] = (counts[key] ?? 0) + 1;
          longest_ms = Math.max(longest_ms, cluster.time.now() - startedAt);
        }
      }),
    );
    writers.catch(() => {});
    await remove(cluster, client, 'n1');
    await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
    isDone = true;
    await cluster.result(writers);
    expect(cluster.machine('n1').exitError).to.have.property('code', 'REMOVED');
    expect(Object.fromEntries(await cluster.result(cache.getMany(Object.keys(counts))))).to.deep.equal(counts);
    // Waiting for the session of the removed node's cache to expire would take 2.5 s.
    expect(longest_ms).to.be.below(2000);
  });
});

describe('a new replica that has not applied its log yet', () => {
  const REPLAY_MS = 8000;

  /** Adds a node whose shards store their logs at once, but apply them only after `REPLAY_MS`, as if they were long. */
  async function joinWithSlowReplay(cluster: SimulatedCluster, id: string, shards: readonly string[]) {
    cluster.join(id);
    await cluster.until(() => cluster.replica(id, 'c') !== undefined, STEP_TIMEOUT_MS);
    for (const shard of shards) cluster.replica(id, shard)?.pause(cluster.machine(id).now + REPLAY_MS);
  }

  /** Waits until the node leads a shard, and returns its applied index in that shard. */
  async function appliedAtTakeover(cluster: SimulatedCluster, id: string, shards: readonly string[]) {
    const findLed = () => shards.map((shard) => cluster.replica(id, shard)).find((replica) => replica?.raft.isLeader);
    await cluster.until(() => findLed() !== undefined, REPLAY_MS + STEP_TIMEOUT_MS);
    return findLed()?.applied;
  }

  it('gets its share of the leaderships only after the replay', async () => {
    const shards = shardGroupNames(4);
    const cluster = await startCluster({ nodeIds: ['n1'], shards: shards.length });
    await joinWithSlowReplay(cluster, 'n2', shards);
    expect(await appliedAtTakeover(cluster, 'n2', shards)).to.be.above(0);
  });

  it('succeeds a leaving leader only after the replay, even if no other replica remains', async () => {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    await joinWithSlowReplay(cluster, 'n2', ['s0']);
    const client = await cluster.result(cluster.client('a'));
    await cluster.result(client.command('member.leave', ['n1']));
    await cluster.advance(REPLAY_MS / 2);
    await cluster.result(client.queue('jobs').produce('job', { timeout_ms: REPLAY_MS / 4 }));
    expect(await appliedAtTakeover(cluster, 'n2', ['s0'])).to.be.above(0);
  });
});

describe('a cache write whose node is gone for good', () => {
  it('ends with an indefinite error when the unresponsive node is removed', async () => {
    const { cluster, client } = await startFourNodes();
    const { writing } = await writeToPausedNode(cluster, client);
    cluster.cutPower('n1');
    await remove(cluster, client, 'n1');
    const removedAt = cluster.time.now();
    const error = await expectFailure(cluster, writing);
    expect(error).to.include({ code: 'TIMEOUT', definite: false });
    expect(error.message).to.include('node n1 was removed from the cluster');
    expect(cluster.time.now() - removedAt).to.be.below(STALL_MS);
  });

  it('ends with a definite error when the node is removed before the write, which names it, could be sent', async () => {
    const { cluster, client } = await startFourNodes();
    cluster.kill('n1');
    await cluster.advance(100);
    const writing = client.cache({ durability: 'memory' }).set('key', 1, { node: 'n1' });
    writing.catch(() => {});
    await remove(cluster, client, 'n1');
    const removedAt = cluster.time.now();
    expect(await expectFailure(cluster, writing)).to.include({ code: 'UNREACHABLE', definite: true });
    expect(cluster.time.now() - removedAt).to.be.below(STALL_MS);
  });

  it('ends with an indefinite error when another member has taken over the address of the node', async () => {
    const { cluster, client } = await startFourNodes();
    const { writing } = await writeToPausedNode(cluster, client);
    cluster.cutPower('n1');
    cluster.kill('n4');
    cluster.machine('n4').address = cluster.address('n1');
    cluster.start('n4');
    const startedAt = cluster.time.now();
    expect(await expectFailure(cluster, writing)).to.include({ code: 'TIMEOUT', definite: false });
    expect(cluster.time.now() - startedAt).to.be.below(2 * STALL_MS);
  });
});
