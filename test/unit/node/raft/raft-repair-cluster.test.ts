/** Tests that a replica that lost data is resynced from its peers, and that no committed entry is lost. */
import { expect } from 'chai';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import { DATA_LOSS_KINDS } from '../../../support/raft/raft-disk.js';
import { checkpoint, GROUP, RaftHarness } from '../../../support/raft/raft-harness.js';

describe('Raft group with a replica that lost data', () => {
  for (const damage of DATA_LOSS_KINDS)
    it(`resyncs the replica after it has lost ${damage === 'all' ? 'everything' : `its ${damage}`}`, () => {
      const cluster = new RaftCluster().start();
      cluster.until(() => cluster.hasConverged());
      const [victim = ''] = cluster.followers();
      for (let i = 0; i < 30; i++) {
        cluster.propose(cluster.leader(), `${i}`);
        cluster.advance(5);
        if (i === 15) for (const id of cluster.ids) cluster.checkpoint(id, 3);
      }
      cluster.until(() => cluster.hasConverged());
      cluster.crash(victim);
      expect(cluster.loseData(victim, damage, 22)).to.equal(true);
      cluster.start(victim);
      expect(cluster.group(victim).isRepairing).to.equal(true);
      cluster.until(() => cluster.start().hasConverged());
      expect(cluster.repairsCompleted).to.equal(1);
      expect(cluster.machine(victim).appliedEntries(GROUP)).to.deep.equal(
        cluster.machine(cluster.leader()).appliedEntries(GROUP),
      );
    });

  // After one replica loses its data, a committed entry remains on one of three nodes (the leader), or on two of five.
  for (const size of [3, 5])
    it(`elects no leader that lacks an entry which the replica acknowledged before the data loss (${size} nodes)`, () => {
      for (let seed = 1; seed <= 20; seed++) {
        const ids = ['n1', 'n2', 'n3', 'n4', 'n5'].slice(0, size);
        const cluster = new RaftCluster({ ids, seed }).start();
        cluster.until(() => cluster.hasConverged());
        const oldLeader = cluster.leader();
        const [victim = '', ...rest] = cluster.followers();
        const behind = rest.slice(0, size >> 1);
        for (const id of behind) cluster.block(oldLeader, id);
        cluster.propose(oldLeader, 'acknowledged');
        cluster.until(() => cluster.group(oldLeader).commit === cluster.group(oldLeader).log.last);
        cluster.crash(victim);
        cluster.loseData(victim, 'all');
        cluster.start(victim);
        cluster.until(() => cluster.group(victim).term > 0);
        cluster.crash(oldLeader);
        cluster.advance(3000);
        expect(rest.filter((id) => !behind.includes(id))).to.include.members(
          cluster.leader() === '' ? [] : [cluster.leader()],
        );
        cluster.heal();
        cluster.start(oldLeader);
        cluster.until(() => cluster.start().hasConverged());
        expect(cluster.machine(victim).appliedEntries(GROUP).join()).to.include(
          Buffer.from('\u0010acknowledged').toString('base64'),
        );
      }
    });

  it('keeps the replica from following a leader until all peers have reported their terms', () => {
    const cluster = new RaftCluster().start();
    cluster.until(() => cluster.hasConverged());
    const [victim = '', other = ''] = cluster.followers();
    cluster.crash(victim);
    cluster.crash(other);
    cluster.loseData(victim, 'log');
    cluster.start(victim);
    cluster.advance(5000);
    expect(cluster.group(victim).view()).to.include({ repairing: true, leader: '', last: 0 });
    cluster.until(() => cluster.start().hasConverged());
    expect(cluster.repairsCompleted).to.equal(1);
  });

  it("keeps the replica's checkpoint if it is intact", () => {
    const core = new RaftHarness({ repairing: true, checkpoint: checkpoint(4, 1), hardState: { term: 1, vote: '' } });
    expect(core.raft.view()).to.include({ commit: 4, first: 5, repairing: true });
  });
});
