/**
 * Tests nodes that join and leave a cluster under load: clients are never interrupted, and all shards reach their
 * target nodes.
 */
import { expect } from 'chai';
import { findPlacementProblem, hasQuorumAfterLeave } from '../../checkers/placement-checks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { MEMBERSHIP_FAULTS } from '../../faults/membership-faults.js';
import { Dice } from '../../seeds/seed-config.js';
import { generateSeedConfig } from '../../seeds/seed-run.js';
import {
  drainQueue,
  EnqueueLoad,
  makeLeader,
  membersOf,
  runUntilCompacted,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
} from '../scenario-helpers.js';

const SHARD_COUNT = 4;
const REPLICA_COUNT = 3;
/** Maximum time for all shard moves, in ms. Two shards move at a time, and each new replica must catch up first. */
const MOVE_TIMEOUT_MS = 120_000;

describe('membership changes', () => {
  /** Waits until exactly these nodes are members and all shards are on their target nodes. */
  async function waitForPlacement(cluster: SimulatedCluster, ...ids: readonly string[]): Promise<void> {
    await cluster.until(
      () => membersOf(cluster) === ids.join() && findPlacementProblem(cluster, REPLICA_COUNT) === '',
      MOVE_TIMEOUT_MS,
    );
  }

  async function startUnderLoad(options: SimulationOptions = {}) {
    const cluster = await startCluster({ shards: SHARD_COUNT, copies: REPLICA_COUNT, ...options });
    const client = await cluster.result(cluster.client('a'));
    const load = new EnqueueLoad(cluster, client, { pause_ms: 20 });
    await load.waitForAcks(20);
    return { cluster, client, load };
  }

  it('adds and removes nodes without a failed command', async () => {
    const { cluster, client, load } = await startUnderLoad();
    cluster.join('n4');
    cluster.join('n5');
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4', 'n5');
    await load.waitForAcks(20);
    for (const id of ['n1', 'n5']) await cluster.result(client.command('member.leave', [id], { timeout_ms: 30_000 }));
    await waitForPlacement(cluster, 'n2', 'n3', 'n4');
    await load.waitForAcks(20);
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(await drainQueue(cluster, client.queue())).to.have.members(load.acknowledged);
    expect(await waitForConvergence(cluster, 'c')).to.equal(true);
  });

  it('admits a new member after a partition heals, although a partitioned node did not know it at first', async () => {
    const { cluster, load } = await startUnderLoad();
    const partition = (id: string) => {
      for (const other of ['n1', 'n3']) {
        cluster.network.block(id, other);
        cluster.network.block(other, id);
      }
    };
    partition('n2');
    cluster.join('n4');
    await cluster.until(() => cluster.map?.member('n4') !== undefined, STEP_TIMEOUT_MS);
    await cluster.until(() => cluster.trace.some((line) => line.includes('n4 has joined')), STEP_TIMEOUT_MS);
    partition('n4');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(cluster.isUp('n4')).to.equal(true);
    cluster.heal();
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4');
    await load.stop();
  });

  it('makes a node that was removed while down exit with REMOVED, even if all nodes restart together', async () => {
    const { cluster, client, load } = await startUnderLoad({ shards: 1 });
    cluster.join('n4');
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4');
    cluster.kill('n1');
    await cluster.result(client.command('member.leave', ['n1'], { timeout_ms: 30_000 }));
    await waitForPlacement(cluster, 'n2', 'n3', 'n4');
    // Wait until all nodes have persisted the member list without n1.
    await cluster.advance(1000);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start(...cluster.ids);
    await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
    expect(cluster.machine('n1').exitError).to.have.property('code', 'REMOVED');
    await load.stop();
  });

  it('lets a node become ready if a shard moved off it while it was down and the log has since been compacted', async () => {
    const { cluster, load } = await startUnderLoad({ ...SMALL_BUDGETS, shards: 1, replace_ms: 5000 });
    cluster.join('n4');
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4');
    const downNode = cluster.groupMembers('s0').find((id) => id !== 'n1') ?? '';
    cluster.kill(downNode);
    await cluster.until(() => !cluster.groupMembers('s0').includes(downNode), MOVE_TIMEOUT_MS);
    await load.waitForAcks(20);
    const { raft } = cluster.replica('n1', 's0') ?? {};
    await runUntilCompacted(cluster, load, downNode, raft?.commit ?? 0);
    await load.stop();
    cluster.start(downNode);
    await cluster.until(() => cluster.machine(downNode).node?.notReadyReason() === null, STEP_TIMEOUT_MS);
    expect(cluster.replica(downNode, 's0')?.raft.isMember, 'its own stale log still lists it as a member').to.equal(
      true,
    );
  });

  it("accepts a newer release's command if the leader knows a down member's version only from other nodes", async () => {
    const { cluster, client, load } = await startUnderLoad({ shards: 1, copies: 5 });
    cluster.kill('n3');
    cluster.join('n4');
    await cluster.until(() => cluster.groupMembers('s0').includes('n4'), MOVE_TIMEOUT_MS);
    await makeLeader(cluster, 'n4', 's0');
    const written = client.cache().set('city', 'Bern', { durability: 'quorum' });
    expect(await cluster.result(written)).to.have.property('version', 1);
    await load.stop();
  });

  it('accepts operations of a newer release while the leader has not yet connected to a member that is being added', async () => {
    const { cluster, client, load } = await startUnderLoad({ shards: 1, copies: 5 });
    await makeLeader(cluster, 'n1', 's0');
    cluster.network.block('n1', 'n4');
    cluster.network.block('n4', 'n1');
    cluster.join('n4');
    await cluster.until(() => cluster.groupMembers('s0').includes('n4'), MOVE_TIMEOUT_MS);
    const written = client.cache().set('city', 'Bern', { durability: 'quorum' });
    expect(await cluster.result(written)).to.have.property('version', 1);
    await load.stop();
  });

  it('repairs a corrupt member without shard replicas, and uses it to replace a lost member', async () => {
    const { cluster, client, load } = await startUnderLoad({ shards: 1 });
    cluster.join('n4');
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4');
    expect(cluster.groupMembers('s0')).to.deep.equal(['n1', 'n2', 'n3']);
    await cluster.advance(1000);
    cluster.kill('n4');
    cluster.machine('n4').recordCorruption();
    cluster.machine('n4').erase('/n4/log');
    cluster.retire('n3');
    cluster.start('n4');
    await cluster.result(client.command('member.leave', ['n3'], { timeout_ms: 30_000 }));
    await waitForPlacement(cluster, 'n1', 'n2', 'n4');
    expect(cluster.faultCounts.get('repaired')).to.equal(1);
    await load.stop();
  });

  it('replaces a paused node even though its connections stay open', async () => {
    const { cluster } = await startUnderLoad({ nodeIds: ['n1', 'n2', 'n3', 'n4'], replace_ms: 3000 });
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4');
    const shards = () => cluster.groups.filter((group) => group !== 'c' && cluster.groupMembers(group).includes('n4'));
    expect(shards()).not.to.deep.equal([]);
    cluster.pause('n4');
    await cluster.until(() => shards().length === 0, MOVE_TIMEOUT_MS);
  });

  it('makes hasQuorumAfterLeave return false if lost and corruptible nodes would be a majority after the removal', async () => {
    const { cluster, load } = await startUnderLoad({ nodeIds: ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'] });
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4', 'n5', 'n6');
    const isHealthy = (id: string) => id !== 'n5' && !cluster.isRetired(id);
    expect(hasQuorumAfterLeave(cluster, 'n4', isHealthy)).to.equal(true);
    cluster.retire('n1');
    cluster.retire('n6');
    expect(hasQuorumAfterLeave(cluster, 'n4', isHealthy)).to.equal(false);
    await load.stop();
  });

  it("loses no member for good while the operator's request to remove a member is in flight", async () => {
    const { cluster, load } = await startUnderLoad({ nodeIds: ['n1', 'n2', 'n3', 'n4'] });
    await waitForPlacement(cluster, 'n1', 'n2', 'n3', 'n4');
    const countLostAfterFault = (isBusy: boolean) => {
      MEMBERSHIP_FAULTS['a member is lost for good']({
        cluster,
        config: { ...generateSeedConfig(1), corruptibleNode: '' },
        dice: new Dice(cluster.streams.get('fault')),
        clients: () => [],
        faultEventCount: () => 0,
        after: () => {},
        sendOperatorRequest: () => {},
        isOperatorBusy: () => isBusy,
      });
      return cluster.ids.filter((id) => cluster.isRetired(id)).length;
    };
    expect([true, false].map(countLostAfterFault)).to.deep.equal([0, 1]);
    await load.stop();
  });

  it('reassigns a shard if the node that it is moving to is lost', async () => {
    const { cluster, client, load } = await startUnderLoad();
    cluster.join('n4');
    const isMovingToN4 = () =>
      [...(cluster.map?.placements() ?? [])].some(
        (placement) => !placement.settled && placement.replicas.includes('n4'),
      );
    await cluster.until(isMovingToN4, STEP_TIMEOUT_MS);
    cluster.retire('n4');
    await cluster.result(client.command('member.leave', ['n4'], { timeout_ms: 30_000 }));
    await waitForPlacement(cluster, 'n1', 'n2', 'n3');
    await load.stop();
  });
});
