/** Tests what a replica reports about its log's terms and its part in elections, in a simulated Raft group. */
import { expect } from 'chai';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';

const ELECTION_TIMEOUT_MS = 1000;

describe("a Raft replica's history", () => {
  function startCluster(seed = 1) {
    const cluster = new RaftCluster({ seed }).start();
    cluster.until(() => cluster.hasConverged());
    const first = cluster.leader();
    const [follower = '', other = ''] = cluster.followers();
    const historyOf = (id: string) => cluster.group(id).history();
    const awaitSuccessor = () => {
      cluster.until(() => ![first, ''].includes(cluster.leader()));
      return historyOf(cluster.leader()).campaign;
    };
    return { cluster, first, follower, other, historyOf, awaitSuccessor };
  }

  it('names the first election a bootstrap, and records the votes for its winner', () => {
    const { cluster, first, historyOf } = startCluster();
    expect(historyOf(first).campaign).to.deep.include({ term: 1, cause: 'bootstrap', voters: cluster.ids, won: true });
    expect(historyOf(first).campaign?.votes).to.include(first).and.have.length(2);
    for (const id of cluster.followers())
      expect(historyOf(id).ballots).to.deep.include({ candidate: first, term: 1, pre: false, refusal: null });
  });

  it('distinguishes a closed connection, missing heartbeats and a transfer as the cause of a campaign', () => {
    for (const cause of ['disconnected', 'timeout', 'transfer'] as const) {
      const { cluster, first, follower, awaitSuccessor } = startCluster();
      if (cause === 'disconnected') cluster.crash(first);
      else if (cause === 'timeout') cluster.isolate(first);
      else cluster.transferLeadership(first, follower);
      expect(awaitSuccessor()).to.include({ term: 2, cause, previous_leader: first, won: true });
    }
  });

  it('records that a voter refuses a pre-vote while it has a leader, and the round ends with the next heartbeat', () => {
    const { cluster, first, follower, other, historyOf } = startCluster();
    cluster.block(first, follower);
    cluster.advance(3 * ELECTION_TIMEOUT_MS);
    expect(historyOf(follower).pre_vote).to.include({ term: 2, cause: 'timeout' });
    expect(historyOf(other).ballots).to.deep.include({ candidate: follower, term: 2, pre: true, refusal: 'leader' });
    cluster.heal();
    cluster.until(() => cluster.hasConverged());
    expect(historyOf(follower).pre_vote).to.equal(null);
  });

  it('records that a voter refuses a candidate with a shorter log', () => {
    const { cluster, first, follower, other, historyOf } = startCluster();
    cluster.block(first, follower);
    cluster.propose(first, 'a');
    cluster.advance(3 * ELECTION_TIMEOUT_MS);
    // The voter cannot win, so it still has no leader when the candidate asks again.
    cluster.block(other, follower);
    cluster.crash(first);
    cluster.advance(3 * ELECTION_TIMEOUT_MS);
    expect(historyOf(other).ballots).to.deep.include({ candidate: follower, term: 2, pre: true, refusal: 'log' });
  });

  it('records the step-down of a cut-off leader, and the entries that it loses when the partition heals', () => {
    const { cluster, first, historyOf, awaitSuccessor } = startCluster();
    cluster.isolate(first);
    const lost = ['a', 'b'].map((text) => cluster.propose(first, text));
    awaitSuccessor();
    cluster.advance(2 * ELECTION_TIMEOUT_MS);
    expect(historyOf(first)).to.deep.include({
      step_down: { term: 1, reason: 'no majority answers' },
      discarded: null,
    });
    cluster.heal();
    cluster.until(() => cluster.hasConverged());
    expect(historyOf(first).discarded).to.deep.equal({ first: lost[0], last: lost[1], term: 2 });
  });

  it('lists the first index of the newest 8 terms of the log, also after a compaction', () => {
    const { cluster, historyOf } = startCluster();
    for (let round = 0; round < 12; round++) {
      for (let count = 0; count < round % 5; count++) cluster.propose(cluster.leader(), 'x');
      cluster.until(() => cluster.hasConverged());
      if (round === 2) cluster.checkpoint('n1');
      const leader = cluster.leader();
      cluster.transferLeadership(leader, cluster.followers()[0] ?? '');
      cluster.until(() => cluster.leader() !== leader && cluster.hasConverged());
      const { log } = cluster.group('n1');
      const oldest = Math.max(1, log.start.index);
      const starts = Array.from({ length: log.last - oldest + 1 }, (_, offset) => oldest + offset)
        .filter((index) => index === oldest || log.termAt(index) !== log.termAt(index - 1))
        .map((index) => ({ index, term: log.termAt(index) }));
      expect(historyOf('n1').terms).to.deep.equal(starts.slice(-8));
    }
    expect(cluster.group('n1').log.start.index).to.be.above(1);
  });

  it('does not change while entries are replicated, so that status updates do not carry it', () => {
    const { cluster, first, historyOf } = startCluster();
    const before = cluster.ids.map(historyOf);
    for (let count = 0; count < 20; count++) cluster.propose(first, 'x');
    cluster.advance(ELECTION_TIMEOUT_MS);
    expect(cluster.ids.map(historyOf)).to.deep.equal(before);
  });
});
