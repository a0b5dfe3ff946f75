/**
 * Tests nodes that pause, like a stopped process or a suspended machine, and receive all buffered input when they
 * resume.
 */
import { expect } from 'chai';
import type { Role } from '../../../../node/raft/types.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  type LoadedCluster,
  leaderOf,
  STEP_TIMEOUT_MS,
  startClusterUnderLoad,
  waitForConvergence,
  waitForLeader,
} from '../scenario-helpers.js';

describe('paused nodes', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: LoadedCluster['load'];
  let term: number | undefined;

  beforeEach(async () => {
    ({ cluster, client, load, term } = await startClusterUnderLoad());
  });

  afterEach(async () => {
    await load.waitForAcks(20);
    await load.stop();
    const bodies = (await drainQueue(cluster, client.queue())) as number[];
    expect(new Set(bodies).size, 'nothing twice').to.equal(bodies.length);
    expect(bodies, 'nothing lost').to.include.members(load.acknowledged);
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  });

  it('does not start an election when a follower resumes with expired timers and a buffered heartbeat', async () => {
    for (const ms of [300, 1500, 5000]) {
      cluster.pause('n3');
      await cluster.advance(ms);
      const traceLength = cluster.trace.length;
      cluster.resume('n3');
      await cluster.advance(500);
      expect(
        cluster.trace.slice(traceLength + 1).filter((line) => line.includes('candidate' satisfies Role)),
      ).to.deep.equal([]);
    }
    expect(cluster.replica('n3', 's0')?.raft.term).to.equal(term);
    expect(load.failures).to.deep.equal([]);
  });

  it('replaces a paused leader, which becomes a follower when it resumes', async () => {
    cluster.pause('n1');
    const newLeader = await waitForLeader(cluster, 's0', 'n1');
    await load.waitForAcks(20);
    cluster.resume('n1');
    await cluster.until(() => cluster.replica('n1', 's0')?.raft.leader === newLeader, STEP_TIMEOUT_MS);
    expect(leaderOf(cluster)).to.equal(newLeader);
    expect(load.failures).to.deep.equal([]);
  });

  it('keeps a leader that pauses for less than the election timeout', async () => {
    cluster.pause('n1');
    await cluster.advance(700);
    cluster.resume('n1');
    await cluster.advance(3000);
    expect(leaderOf(cluster)).to.equal('n1');
    expect(cluster.replica('n1', 's0')?.raft.term).to.equal(term);
  });

  it('continues without a failed command after all nodes pause together', async () => {
    for (const id of cluster.ids) cluster.pause(id);
    await cluster.advance(3000);
    for (const id of cluster.ids) cluster.resume(id);
    await load.waitForAcks(20);
    expect(load.failures).to.deep.equal([]);
  });

  it('continues without a failed command while the nodes pause in rotation', async () => {
    for (let round = 0; round < 6; round++) {
      const id = cluster.ids[round % 3] ?? 'n1';
      cluster.pause(id);
      await cluster.advance(2500);
      cluster.resume(id);
      await load.waitForAcks(10);
    }
    expect(load.failures).to.deep.equal([]);
  });
});
