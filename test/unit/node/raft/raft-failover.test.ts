/** Tests elections in a simulated Raft group: leader crashes, returning nodes and one-way partitions. */
import { expect } from 'chai';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';

const ELECTION_TIMEOUT_MS = 1000;

describe('failover in a simulated Raft group', () => {
  const startCluster = (seed: number): RaftCluster => {
    const cluster = new RaftCluster({ seed }).start();
    cluster.until(() => cluster.hasConverged());
    return cluster;
  };

  it('elects a leader before the election timeout once a majority is connected', () => {
    for (let seed = 1; seed <= 30; seed++) {
      const cluster = new RaftCluster({ seed }).start('n1', 'n2');
      expect(
        cluster.until(() => cluster.hasConverged()),
        `seed ${seed}`,
      ).to.be.below(ELECTION_TIMEOUT_MS / 2);
    }
  });

  it('replaces a leader within 20 ms and one term if its connections close', () => {
    for (let seed = 1; seed <= 50; seed++) {
      const cluster = startCluster(seed);
      const { term } = cluster.group(cluster.leader());
      cluster.crash(cluster.leader());
      const ms = cluster.until(() => cluster.leader() !== '');
      expect(ms, `seed ${seed}`).to.be.below(20);
      expect(cluster.group(cluster.leader()).term, `seed ${seed}`).to.equal(term + 1);
    }
  });

  it('replaces a crashed leader quickly in a group of five, even if the first node due to campaign is paused', () => {
    for (let pausedIndex = 0; pausedIndex < 4; pausedIndex++) {
      const cluster = new RaftCluster({ ids: ['n1', 'n2', 'n3', 'n4', 'n5'] }).start();
      cluster.until(() => cluster.hasConverged());
      cluster.pause(cluster.followers()[pausedIndex] ?? '');
      cluster.crash(cluster.leader());
      expect(cluster.until(() => cluster.leader() !== '')).to.be.below(ELECTION_TIMEOUT_MS / 4);
    }
  });

  it('spreads the Raft groups of a crashed leader evenly over the remaining nodes', () => {
    const groups = ['a', 'b', 'c', 'd'];
    const cluster = new RaftCluster({ groups }).start();
    const leaders = () => groups.map((group) => cluster.leader(group));
    cluster.until(() => groups.every((group) => cluster.hasConverged(group)));
    for (const group of groups) {
      if (cluster.leader(group) !== 'n1') cluster.transferLeadership(cluster.leader(group), 'n1', group);
      cluster.until(() => cluster.leader(group) === 'n1' && cluster.hasConverged(group));
    }
    cluster.crash('n1');
    cluster.until(() => !leaders().includes(''));
    expect(leaders().sort()).to.deep.equal(['n2', 'n2', 'n3', 'n3']);
  });

  it('replaces an isolated leader, which then steps down', () => {
    const cluster = startCluster(1);
    const oldLeader = cluster.leader();
    cluster.isolate(oldLeader);
    cluster.until(() => cluster.leader() !== oldLeader && cluster.leader() !== '');
    cluster.until(() => !cluster.group(oldLeader).isLeader);
    expect(cluster.group(oldLeader).leader, 'the old leader knows no leader').to.equal('');
  });

  it('resolves split votes', () => {
    for (let seed = 1; seed <= 50; seed++) {
      const cluster = startCluster(seed);
      const [a = '', b = ''] = cluster.followers();
      cluster.crash(cluster.leader());
      // Both followers time out simultaneously, three times, so only randomized timeouts can break the tie.
      for (let i = 0; i < 3; i++) for (const id of [a, b]) cluster.group(id).tick(cluster.group(id).deadline());
      cluster.until(() => cluster.leader() !== '', 10 * ELECTION_TIMEOUT_MS);
    }
  });

  it('elects a leader if disks are slow to persist votes', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const cluster = startCluster(seed);
      for (const id of cluster.ids) cluster.setDiskLatency(id, ELECTION_TIMEOUT_MS / 4);
      cluster.crash(cluster.leader());
      cluster.until(() => cluster.leader() !== '', 10 * ELECTION_TIMEOUT_MS);
    }
  });

  it('keeps the leader and term when a follower returns after a long partition or a restart', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const cluster = startCluster(seed);
      const leaderId = cluster.leader();
      const { term } = cluster.group(leaderId);
      const [isolated = ''] = cluster.followers();
      cluster.isolate(isolated);
      cluster.advance(30 * ELECTION_TIMEOUT_MS);
      expect(cluster.group(isolated).term, 'an isolated node does not increment its term').to.equal(term);
      cluster.heal();
      cluster.until(() => cluster.hasConverged());
      cluster.crash(isolated);
      cluster.advance(ELECTION_TIMEOUT_MS);
      cluster.start(isolated);
      cluster.until(() => cluster.hasConverged());
      cluster.advance(5 * ELECTION_TIMEOUT_MS);
      expect([cluster.leader(), cluster.group(leaderId).term]).to.deep.equal([leaderId, term]);
    }
  });

  it('keeps the leader and term if a follower can send but not receive', () => {
    const cluster = startCluster(3);
    const leaderId = cluster.leader();
    const { term } = cluster.group(leaderId);
    const [deaf = ''] = cluster.followers();
    for (const id of cluster.ids) cluster.block(id, deaf);
    cluster.advance(30 * ELECTION_TIMEOUT_MS);
    expect([cluster.leader(), cluster.group(leaderId).term]).to.deep.equal([leaderId, term]);
  });

  it('keeps the leader and term if a follower is disconnected from the leader only', () => {
    const cluster = startCluster(4);
    const leaderId = cluster.leader();
    const { term } = cluster.group(leaderId);
    const [disconnected = ''] = cluster.followers();
    cluster.sever(leaderId, disconnected);
    cluster.advance(30 * ELECTION_TIMEOUT_MS);
    expect([cluster.leader(), cluster.group(leaderId).term]).to.deep.equal([leaderId, term]);
    expect(cluster.group(disconnected).leader).to.equal('');
  });

  it('elects a new leader if the old leader can receive but not send', () => {
    const cluster = startCluster(5);
    const mute = cluster.leader();
    for (const id of cluster.ids) cluster.block(mute, id);
    cluster.until(() => cluster.leader() !== mute && cluster.leader() !== '');
    cluster.until(() => !cluster.group(mute).isLeader);
  });

  it('elects only a node that has all committed entries', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const cluster = startCluster(seed);
      const [behind = '', ahead = ''] = cluster.followers();
      cluster.isolate(behind);
      cluster.propose(cluster.leader(), 'committed');
      cluster.until(() => cluster.checker.commitIndex('g') === cluster.group(cluster.leader()).log.last);
      const oldLeader = cluster.leader();
      cluster.heal();
      cluster.sever(oldLeader, behind);
      cluster.crash(oldLeader);
      cluster.until(() => cluster.leader() !== '');
      expect(cluster.leader()).to.equal(ahead);
    }
  });

  it('keeps committed entries after all nodes crash together', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const cluster = startCluster(seed);
      for (let i = 0; i < 20; i++) cluster.propose(cluster.leader(), `${i}`);
      cluster.advance(cluster.randomBelow(5));
      for (const id of cluster.ids) cluster.crash(id);
      cluster.start();
      cluster.until(() => cluster.hasConverged());
      expect(cluster.group('n1').commit).to.be.at.least(cluster.checker.commitIndex('g'));
    }
  });
});
