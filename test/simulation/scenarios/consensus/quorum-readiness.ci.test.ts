/** Tests the check behind `/readyz/quorum`: it passes on exactly the nodes that count toward a quorum. */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import {
  EnqueueLoad,
  leaderOf,
  makeLeader,
  runUntilCompacted,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
} from '../scenario-helpers.js';

const FIVE_NODES = ['n1', 'n2', 'n3', 'n4', 'n5'];

describe('quorum readiness', () => {
  let cluster: SimulatedCluster;

  const isReady = (id: string) => cluster.machine(id).node?.notInQuorumReason() === null;
  const readyNodes = () => cluster.ids.filter(isReady);
  const waitUntilReady = (...ids: string[]) => cluster.until(() => ids.every(isReady), STEP_TIMEOUT_MS);

  async function start(options: SimulationOptions = {}): Promise<void> {
    cluster = await startCluster({ probesQuorum: true, ...options });
    await waitUntilReady(...cluster.ids);
  }

  /** Returns the reasons that the nodes give at any moment of the next `ms`. */
  async function reasonsDuring(ms: number, ids: readonly string[]): Promise<string[]> {
    const reasons = new Set<string>();
    cluster.onNodeActivity = (node, id) => {
      const reason = ids.includes(id) ? node.notInQuorumReason() : null;
      if (reason !== null) reasons.add(`${id}: ${reason}`);
    };
    await cluster.advance(ms);
    return [...reasons];
  }

  it('passes on a single node', async () => {
    await start({ nodeIds: ['n1'] });
    expect(await reasonsDuring(10_000, ['n1'])).to.deep.equal([]);
  });

  it('fails until all initial members have started', async () => {
    cluster = new SimulatedCluster(1, { probesQuorum: true });
    cluster.start('n1', 'n2');
    await cluster.advance(3000);
    expect(cluster.node('n1').notInQuorumReason()).to.contain('waiting for all initial members');
    cluster.start('n3');
    await waitUntilReady('n1', 'n2', 'n3');
  });

  it('passes after a full restart as soon as a majority is up', async () => {
    await start();
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start('n1');
    await cluster.advance(3000);
    expect(readyNodes()).to.deep.equal([]);
    cluster.start('n2');
    await waitUntilReady('n1', 'n2');
  });

  for (const id of ['n1', 'n3'])
    for (const way of ['both', 'in', 'out'])
      it(`fails only on a ${id === 'n1' ? 'leader' : 'follower'} that is cut off (direction: ${way})`, async () => {
        await start();
        const others = cluster.ids.filter((other) => other !== id);
        for (const other of others) {
          if (way !== 'in') cluster.network.block(id, other);
          if (way !== 'out') cluster.network.block(other, id);
        }
        expect(await reasonsDuring(10_000, others)).to.deep.equal([]);
        expect(cluster.node(id).notInQuorumReason()).to.contain('not in sync with a quorum of Raft group c');
        expect(cluster.node(id).notReadyReason(), '/readyz').to.equal(null);
        cluster.heal();
        await waitUntilReady(id);
      });

  it('keeps passing during a leadership transfer, and during the election after a leader hangs', async () => {
    await start();
    const reasons = new Set<string | null>();
    cluster.onNodeActivity = (node) => reasons.add(node.notInQuorumReason());
    await makeLeader(cluster, 'n2', 'c', 's0');
    expect([...reasons]).to.deep.equal([null]);
    cluster.pause('n2');
    expect(await reasonsDuring(10_000, ['n1', 'n3'])).to.deep.equal([]);
  });

  it('keeps passing on a follower whose disk takes 1 s per sync', async () => {
    await start();
    cluster.disk('n3').faults.slow({ operation: 'sync', ms: 1000 });
    new EnqueueLoad(cluster, await cluster.result(cluster.client('a')), { depth: 1, pause_ms: 995 });
    expect(await reasonsDuring(30_000, cluster.ids)).to.deep.equal([]);
  });

  it('fails on a restarted node until it has the entries that it missed', async () => {
    await start(SMALL_BUDGETS);
    const load = new EnqueueLoad(cluster, await cluster.result(cluster.client('a')));
    await load.waitForAcks();
    cluster.kill('n3');
    await runUntilCompacted(cluster, load, 'n3', cluster.replica('n1', 's0')?.raft.commit ?? 0);
    await load.stop();
    const missed = cluster.replica(leaderOf(cluster), 's0')?.raft.commit ?? Number.NaN;
    cluster.disk('n3').faults.slow({ operation: 'sync', path: '/base', ms: 3000 });
    cluster.start('n3');
    await cluster.until(() => isReady('n3'), 3 * STEP_TIMEOUT_MS);
    expect(cluster.replica('n3', 's0')?.applied).to.be.at.least(missed);
  });

  it('passes on each node of a rollout from an older release', async () => {
    cluster = new SimulatedCluster(1, { probesQuorum: true });
    for (const id of cluster.ids) cluster.machine(id).entriesVersion = OLDEST_PEER_ENTRY_VERSION;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n3', 'c', 's0');
    for (const id of cluster.ids.toReversed()) {
      cluster.stop(id);
      await cluster.until(() => !cluster.isUp(id), STEP_TIMEOUT_MS);
      cluster.machine(id).entriesVersion = NEWEST_ENTRY_VERSION;
      cluster.start(id);
      await waitUntilReady(id);
    }
  });

  it('passes on a restarted node while another node is down', async () => {
    await start();
    cluster.kill('n3');
    cluster.kill('n2');
    cluster.start('n2');
    await waitUntilReady('n1', 'n2');
  });

  describe('with a broken link between two running nodes', () => {
    async function restartWithBrokenLink(): Promise<void> {
      await start();
      cluster.kill('n3');
      cluster.network.block('n2', 'n3');
      cluster.start('n3');
      expect(await reasonsDuring(20_000, ['n1', 'n2'])).to.deep.equal([]);
      expect(cluster.node('n3').notInQuorumReason()).to.contain('no link to n2');
    }

    it('fails only on a restarted node, until it has the link', async () => {
      await restartWithBrokenLink();
      cluster.heal();
      await waitUntilReady('n3');
    });

    it('passes on the restarted node once the other node has died', async () => {
      await restartWithBrokenLink();
      cluster.kill('n2');
      await waitUntilReady('n3');
    });

    it('passes on the restarted node after a minute', async () => {
      await restartWithBrokenLink();
      await cluster.advance(41_000);
      expect(readyNodes()).to.deep.equal(cluster.ids);
    });

    it('passes on a restarted node whose Raft groups can lose another node', async () => {
      await start({ nodeIds: FIVE_NODES, copies: 5 });
      cluster.kill('n3');
      cluster.network.block('n2', 'n3');
      cluster.start('n3');
      await waitUntilReady('n3');
    });
  });

  it('passes on joining nodes with or without a shard, and keeps passing while shards move', async () => {
    await start();
    cluster.join('n4');
    cluster.join('n5');
    expect(await reasonsDuring(10_000, ['n1', 'n2', 'n3'])).to.deep.equal([]);
    expect(readyNodes()).to.deep.equal(FIVE_NODES);
  });

  it('keeps passing on three of five nodes, although a shard has lost its quorum', async () => {
    await start({ nodeIds: FIVE_NODES });
    await cluster.until(() => cluster.groupMembers('s0').length === 3, STEP_TIMEOUT_MS);
    const { voters } = cluster.raftChecker.configuration('c');
    const lost = cluster.groupMembers('s0').slice(0, 2);
    expect(voters).to.have.length(5);
    for (const id of lost) cluster.kill(id);
    expect(await reasonsDuring(10_000, FIVE_NODES)).to.deep.equal([]);
  });
});
