/** Tests that a cluster survives the failures that its replication factor and zones are meant to tolerate. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { findPlacementProblem } from '../../checkers/placement-checks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import type { FaultName } from '../../faults/cluster-faults.js';
import { ZONE_FAULTS } from '../../faults/zone-faults.js';
import { isResponsive, runUntilReached } from '../../seeds/seed-search.js';
import { drainQueue, EnqueueLoad, expectFailure, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];
/** Zone assignment in which one zone has a majority of the members. */
const UNEVEN_ZONES = { n1: 'a', n2: 'a', n3: 'a', n4: 'b', n5: 'c' };
const SHARD_MOVE_TIMEOUT_MS = 120_000;
const LONG_TIMEOUT = { timeout_ms: 30_000 };

async function waitForPlacement(cluster: SimulatedCluster, replicas: number): Promise<void> {
  const placementProblem = () => findPlacementProblem(cluster, replicas);
  await cluster.until(() => placementProblem() === '', SHARD_MOVE_TIMEOUT_MS, placementProblem);
}

async function startPlacedCluster(options: SimulationOptions) {
  const cluster = await startCluster({ nodeIds: FIVE_NODES, shards: 2, ...options });
  await waitForPlacement(cluster, options.copies ?? 3);
  return { cluster, client: await cluster.result(cluster.client('a', LONG_TIMEOUT)) };
}

/** Runs a durable command of each service. The two queues are in different shards. */
async function useEveryService(cluster: SimulatedCluster, client: Cluster): Promise<void> {
  for (const name of ['default', 'd']) await cluster.result(client.queue(name).enqueue(1));
  await cluster.result(client.cache().set('city', 'Bern', { durability: 'quorum' }));
  await cluster.result(client.lock('door').acquire());
  await cluster.result(client.files.put('after', Buffer.from('after')));
}

describe('replication factor', () => {
  it('lets five nodes survive two failures once it is raised to five', async () => {
    const { cluster, client } = await startPlacedCluster({});
    expect((await cluster.result(client.command('shard.replicas', [5]))).value).to.equal(3);
    await waitForPlacement(cluster, 5);
    await cluster.result(client.files.put('before', Buffer.from('before')));
    for (const id of ['n1', 'n2']) cluster.retire(id);
    await useEveryService(cluster, client);
    expect(String(await cluster.result(client.files.get('before').toArray()))).to.equal('before');
  });

  it('can be lowered while two of five nodes are down, without losing a message', async () => {
    const { cluster, client } = await startPlacedCluster({ copies: 5, shards: 4 });
    for (const id of ['n2', 'n3']) cluster.kill(id);
    await cluster.advance(STEP_TIMEOUT_MS);
    const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
    await cluster.result(client.command('shard.replicas', [3]));
    const shards = cluster.groups.slice(1);
    await cluster.until(
      () => shards.every((group) => cluster.groupMembers(group).join() === 'n1,n4,n5'),
      SHARD_MOVE_TIMEOUT_MS,
    );
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(await drainQueue(cluster, client.queue())).to.have.members(load.acknowledged);
  });

  it('grows each shard to the configured five replicas as nodes join a one-node cluster', async () => {
    const { cluster } = await startPlacedCluster({ nodeIds: ['n1'], copies: 5 });
    for (const id of FIVE_NODES.slice(1)) cluster.join(id);
    await cluster.until(() => cluster.groupMembers('s1').length === 5, SHARD_MOVE_TIMEOUT_MS);
    await waitForPlacement(cluster, 5);
  });

  it('is kept across a restart of all nodes, although their settings still have the initial factor', async () => {
    const { cluster, client } = await startPlacedCluster({ zones: UNEVEN_ZONES });
    await cluster.result(client.command('shard.replicas', [5]));
    for (const id of FIVE_NODES) cluster.cutPower(id);
    cluster.start(...FIVE_NODES);
    await waitForPlacement(cluster, 5);
  });
});

describe('availability zones', () => {
  it('survives the loss of the zone with most nodes, keeping a recent file and an in-memory cache write', async () => {
    const { cluster, client } = await startPlacedCluster({ zones: UNEVEN_ZONES });
    await cluster.advance(2000);
    for (const id of ['n1', 'n2', 'n3']) expect(cluster.node(id).cache.backupNode).to.be.oneOf(['n4', 'n5']);
    await cluster.result(client.files.put('before', Buffer.from('before')));
    await cluster.result(client.cache().set('recent', 1, { durability: 'memory', node: 'n1' }));
    for (const id of ['n1', 'n2', 'n3']) cluster.retire(id);
    await useEveryService(cluster, client);
    expect(String(await cluster.result(client.files.get('before').toArray()))).to.equal('before');
    expect(await cluster.result(client.cache().get('recent'))).to.equal(1);
  });

  it('rejects a file whose copies would all be in one zone', async () => {
    const { cluster, client } = await startPlacedCluster({ zones: UNEVEN_ZONES });
    const put = client.command('file.put', ['f', Buffer.alloc(32), 0, null, null, 0, ['n1', 'n2', 'n3'], null]);
    expect((await expectFailure(cluster, put)).message).to.contain('are on only 3 of 5 members');
  });

  it('moves existing replicas when a rolling restart sets zones, and forgets a zone that is unset', async () => {
    const { cluster } = await startPlacedCluster({ shards: 4 });
    for (const zones of [UNEVEN_ZONES, { n1: '', n4: 'a' }]) {
      for (const [id, zone] of Object.entries(zones)) {
        cluster.kill(id);
        cluster.zones.set(id, zone);
        cluster.start(id);
        await cluster.advance(3000);
      }
      await waitForPlacement(cluster, 3);
    }
    expect(FIVE_NODES.map((id) => cluster.map?.zoneOf(id))).to.deep.equal(['', 'a', 'a', 'a', 'c']);
  });

  it('holds all invariants under random faults', async () => {
    const schedule = Object.keys(ZONE_FAULTS) as FaultName[];
    await runUntilReached('queue', {
      schedule,
      accepts: (config) =>
        isResponsive(config) && config.nodeIds.length >= 3 && schedule.every((name) => config.faults.includes(name)),
    });
  });
});
