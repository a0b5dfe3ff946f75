/** Tests the repair of a Raft replica that lost data: what it may do in each phase, and how the leader treats it. */
import { expect } from 'chai';
import { InvariantError } from '../../../../node/raft/types.js';
import {
  ack,
  append,
  entryBatch,
  GROUP,
  logOf,
  markRepairing,
  newLeader,
  RaftHarness,
  type RaftHarnessOptions,
  reject,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const replicaWithDataLoss = (options: RaftHarnessOptions = {}) =>
  new RaftHarness({ repairing: true, ...options }).link('n2', 'n3');

/** Creates a replica under repair that has entered term 5 and follows n2. The term is not yet durable. */
function resyncingReplica(options: RaftHarnessOptions = {}): RaftHarness {
  const core = replicaWithDataLoss(options).enterRepairTerm(5);
  core.heartbeat('n2', 5);
  core.sent = [];
  return core;
}

/** Replies to the read index request by which a replica under repair learns the log index that it must reach. */
function replyWithRepairTarget(core: RaftHarness, index: number, refused = false): RaftHarness {
  const { context, term } = core.takeOne('read_index', 'n2');
  return core.receive('n2', { kind: 'read_index_reply', group: GROUP, term, context, index, refused });
}

describe('Raft replica that lost data, before it learns the current term', () => {
  it('ignores all appends and vote requests', () => {
    const core = replicaWithDataLoss({ logTerms: [1, 1], hardState: { term: 2, vote: 'n3' } });
    const before = core.raft.view();
    core
      .receive('n2', append(3, 2, 1, [entryBatch(3, 3, ['x'])], 3))
      .receive('n2', voteRequest(4, 9, 3))
      .receive('n2', voteRequest(4, 9, 3, { pre: true }))
      .receive('n2', voteRequest(4, 9, 3, { transfer: true }))
      .receive('n2', { kind: 'timeout_now', group: GROUP, term: 2 });
    expect(core.sent).to.deep.equal([]);
    expect(core.raft.view()).to.deep.equal(before);
    expect(core.startWrite().pendingWrites).to.deep.equal([]);
  });

  it('reports that it does not follow the leader, so that no read or quorum check counts it', () => {
    const core = replicaWithDataLoss({ hardState: { term: 2, vote: '' } });
    expect([core.heartbeat('n2', 2), core.heartbeat('n2', 9)]).to.deep.equal([2, 2]);
    expect(core.raft.view()).to.include({ leader: '', term: 2 });
  });

  it('never campaigns, and rejects snapshots', () => {
    const core = replicaWithDataLoss().advance(30_000);
    expect([core.sent, core.role]).to.deep.equal([[], 'follower']);
    expect(core.installSnapshot(9, 0)).to.equal(false);
  });

  it('persists the highest term of its peers with a vote for itself, so that it cannot vote twice', () => {
    const core = replicaWithDataLoss({ logTerms: [1, 2], hardState: { term: 0, vote: '' } })
      .enterRepairTerm(5)
      .startWrite();
    expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 5, vote: 'n1' });
    expect(
      core
        .completeAllWrites()
        .receive('n2', voteRequest(5, 9, 5))
        .takeOne('vote_reply').granted,
    ).to.equal(false);
  });

  it("records a vote for itself in its own term if no peer's term is higher, because a vote may have been lost", () => {
    for (const vote of ['', 'n2']) {
      const core = replicaWithDataLoss({ hardState: { term: 7, vote } })
        .enterRepairTerm(5)
        .startWrite();
      expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 7, vote: 'n1' });
    }
  });

  it("adopts its peers' highest term only once, and ignores a second report", () => {
    const core = replicaWithDataLoss().enterRepairTerm(5).enterRepairTerm(9);
    expect(core.raft.term).to.equal(5);
  });

  it('uses the term of its last entry if its hard state is lost', () => {
    expect(
      replicaWithDataLoss({ logTerms: [1, 4], hardState: { term: 0, vote: '' } }).enterRepairTerm(2).raft.term,
    ).to.equal(4);
  });
});

describe('Raft replica under repair', () => {
  it('accepts entries, and acknowledges them once they and the term are durable', () => {
    const core = resyncingReplica().receive('n2', append(5, 0, 0, logOf([1, 5]), 2));
    expect(core.take('append_reply')).to.deep.equal([]);
    expect(core.completeAllWrites().takeOne('append_reply', 'n2')).to.deep.equal(markRepairing(ack(5, 2)));
    expect(core.raft.view()).to.include({ commit: 2, repairing: true, leader: 'n2' });
  });

  it('refuses all votes and pre-votes, even for an up-to-date candidate', () => {
    const core = resyncingReplica().completeAllWrites();
    expect(
      core.receive('n3', voteRequest(9, 99, 9, { pre: true, transfer: true })).takeOne('vote_reply').granted,
    ).to.equal(false);
    expect(
      core
        .receive('n3', voteRequest(9, 99, 9, { transfer: true }))
        .completeAllWrites()
        .takeOne('vote_reply'),
    ).to.include({ granted: false, term: 9 });
  });

  it('never campaigns, even as a transfer target', () => {
    const core = resyncingReplica()
      .completeAllWrites()
      .receive('n2', { kind: 'timeout_now', group: GROUP, term: 5 })
      .unlink('n2')
      .advance(20_000);
    expect(core.take('vote_request')).to.deep.equal([]);
    expect(core.role).to.equal('follower');
  });

  it('sets the repairing flag in its append replies', () => {
    const core = resyncingReplica({ logTerms: [1, 1], hardState: { term: 1, vote: '' } }).completeAllWrites();
    expect(core.receive('n2', append(5, 9, 5)).takeOne('append_reply')).to.deep.equal(
      markRepairing(reject(5, 9, 2, 1)),
    );
  });

  it("commits only entries that matched the leader's log since the repair began, whatever the leader's commit index", () => {
    const core = resyncingReplica({ logTerms: [1, 1, 1], hardState: { term: 1, vote: '' } });
    expect(core.heartbeat('n2', 5, 9)).to.equal(null);
    expect(core.raft.commit).to.equal(0);
    core.receive('n2', append(5, 2, 1)).heartbeat('n2', 5, 9);
    expect(core.raft.commit, "the third entry may differ from the leader's").to.equal(2);
  });

  it('accepts a snapshot', () => {
    const core = resyncingReplica().completeAllWrites();
    expect(core.installSnapshot(9, 5)).to.equal(true);
    expect(core.raft.view()).to.include({ commit: 9, repairing: true });
  });
});

describe("completion of a Raft replica's repair", () => {
  it('occurs when the durable log reaches a read index requested during the repair', () => {
    const core = resyncingReplica()
      .receive('n2', append(5, 0, 0, logOf([1, 5, 5])))
      .completeAllWrites();
    replyWithRepairTarget(core, 5);
    expect(core.repairCount).to.equal(0);
    core.receive('n2', append(5, 3, 5, logOf([5, 5], 4))).startWrite();
    expect(core.repairCount, 'not durable').to.equal(0);
    expect(core.finishWrite().repairCount).to.equal(1);
    expect(core.heartbeat('n2', 5)).to.equal(null);
    expect(core.repairCount, 'reported only once').to.equal(1);
  });

  it('allows voting only after the completion has been persisted', () => {
    const core = resyncingReplica()
      .receive('n2', append(5, 0, 0, logOf([1, 5])))
      .completeAllWrites();
    replyWithRepairTarget(core, 2);
    expect(core.repairCount).to.equal(1);
    expect(
      core
        .receive('n3', voteRequest(6, 9, 9, { transfer: true }))
        .completeAllWrites()
        .takeOne('vote_reply').granted,
    ).to.equal(false);
    core.endRepair();
    expect(core.raft.view().repairing).to.equal(false);
    expect(
      core
        .receive('n3', voteRequest(6, 9, 9))
        .completeAllWrites()
        .takeOne('vote_reply').granted,
    ).to.equal(true);
    expect(
      core
        .receive('n3', append(6, 2, 5))
        .take('append_reply')
        .at(-1)?.repairing,
    ).to.equal(false);
  });

  it('notifies the leader immediately, which can then promote the replica or transfer leadership to it', () => {
    const caughtUp = () => {
      const core = resyncingReplica()
        .receive('n2', append(5, 0, 0, logOf([1, 5])))
        .completeAllWrites();
      replyWithRepairTarget(core, 2).take('append_reply');
      return core;
    };
    expect(caughtUp().endRepair().takeOne('append_reply', 'n2')).to.include({ match: 2, repairing: false });
    const core = caughtUp();
    core.heartbeat('n3', 6);
    expect(core.completeAllWrites().endRepair().take('append_reply'), 'nothing is verified in this term').to.deep.equal(
      [],
    );
  });

  it('throws if repairDone is called before the replica has caught up', () => {
    expect(() => resyncingReplica().endRepair()).to.throw(InvariantError);
    expect(() => new RaftHarness().endRepair()).to.throw(InvariantError);
  });

  it('does not allow a vote in the term in which the repair began', () => {
    const core = resyncingReplica()
      .receive('n2', append(5, 0, 0, logOf([1, 5])))
      .completeAllWrites();
    replyWithRepairTarget(core, 2).endRepair();
    expect(core.receive('n3', voteRequest(5, 9, 9)).takeOne('vote_reply').granted).to.equal(false);
  });

  it('requests no read index until an append is accepted, because the leader may still count lost entries', () => {
    const core = resyncingReplica({ logTerms: [1, 1, 1], hardState: { term: 1, vote: '' } }).completeAllWrites();
    for (let i = 0; i < 20; i++) core.advance(100).heartbeat('n2', 5, 0);
    core.receive('n2', append(5, 9, 5));
    expect(core.take('read_index')).to.deep.equal([]);
    core.receive('n2', append(5, 3, 1));
    expect(core.take('read_index')).to.have.length(1);
  });

  it("requires the log to match the leader's and not only to be long enough, because surviving entries may be stale", () => {
    const core = resyncingReplica({ logTerms: [1, 1, 1, 2, 2], hardState: { term: 2, vote: '' } }).completeAllWrites();
    core.receive('n2', append(5, 3, 1));
    expect(replyWithRepairTarget(core, 5).repairCount).to.equal(0);
    core.receive('n2', append(5, 3, 1, [entryBatch(3, 4, ['x', 'y'])])).completeAllWrites();
    expect(core.repairCount).to.equal(1);
  });

  it('requires the term to be durable, because the next startup relies on it', () => {
    const core = resyncingReplica({ logTerms: [1, 1], hardState: { term: 1, vote: '' } });
    core.receive('n2', append(5, 2, 1));
    replyWithRepairTarget(core, 2);
    expect(core.raft.log.durable).to.equal(2);
    expect(core.repairCount).to.equal(0);
    expect(core.completeAllWrites().repairCount).to.equal(1);
  });

  it("requires an accepted append after a snapshot, because the leader's match index may still be too high", () => {
    const core = resyncingReplica().completeAllWrites();
    core.installSnapshot(9, 5);
    core.heartbeat('n2', 5, 9);
    expect(core.take('read_index')).to.deep.equal([]);
    core.receive('n2', append(5, 9, 5));
    expect(replyWithRepairTarget(core, 9).repairCount).to.equal(1);
  });

  it('retries the read index request if it is lost or rejected, and sends a new one in a new term', () => {
    const core = resyncingReplica()
      .completeAllWrites()
      .receive('n2', append(5, 0, 0, logOf([1])));
    const [first] = core.take('read_index');
    core.advance(300).heartbeat('n2', 5);
    expect(core.take('read_index'), 'no immediate retry').to.deep.equal([]);
    core.advance(300).heartbeat('n2', 5);
    replyWithRepairTarget(core.completeAllWrites(), 0, true);
    expect(core.repairCount, 'a rejection does not complete the repair').to.equal(0);
    core.advance(600).heartbeat('n2', 5);
    expect(core.take('read_index')).to.have.length(1);
    core.heartbeat('n3', 6);
    core.completeAllWrites().receive('n3', append(6, 1, 1));
    const [second] = core.take('read_index', 'n3');
    expect(second?.context).not.to.equal(first?.context);
    const late = { kind: 'read_index_reply' as const, group: GROUP, term: 5, index: 1, refused: false };
    expect(
      core.receive('n2', { ...late, context: first?.context ?? 0 }).repairCount,
      'a reply from the old leader',
    ).to.equal(0);
    expect(core.reads, 'repair reads are not reported as client reads').to.deep.equal([]);
    expect(core.receive('n3', { ...late, term: 6, context: second?.context ?? 0 }).repairCount).to.equal(1);
  });

  it('requires a new log match and a new read index after a leader change', () => {
    const core = resyncingReplica({ logTerms: [1, 1], hardState: { term: 1, vote: '' } }).completeAllWrites();
    core.receive('n2', append(5, 1, 1));
    expect(replyWithRepairTarget(core, 2).repairCount, 'only one of two entries is verified').to.equal(0);
    core.heartbeat('n3', 6);
    core.completeAllWrites().receive('n3', append(6, 2, 1));
    expect(core.completeAllWrites().repairCount).to.equal(0);
    expect(core.take('read_index', 'n3')).to.have.length(1);
  });
});

describe('Raft leader with a follower that lost acknowledged entries', () => {
  /** Creates a leader of term 1 with five entries that n2 has acknowledged. Node n2 has just reconnected. */
  function leaderWithStaleMatch(): RaftHarness {
    const core = settledLeader();
    core.propose('a', 'b', 'c', 'd');
    core.completeAllWrites().receive('n2', ack(1, 5)).unlink('n2').link('n2');
    expect(core.raft.commit).to.equal(5);
    expect(core.take('append', 'n2').at(-1)?.previousIndex, 'it probes at the stale match index').to.equal(5);
    return core;
  }

  it("resets the match index, and probes for the end of the follower's log", () => {
    const core = leaderWithStaleMatch().receive('n2', markRepairing(reject(1, 5, 2, 1)));
    expect(core.raft.matchIndexes()['n2']).to.equal(0);
    expect(core.takeOne('append', 'n2').previousIndex).to.equal(2);
    core.receive('n2', markRepairing(ack(1, 5)));
    expect(core.raft.matchIndexes()['n2']).to.equal(5);
  });

  it('ignores a rejection of already acknowledged entries as stale unless the follower is under repair', () => {
    const core = leaderWithStaleMatch().receive('n2', reject(1, 5, 2, 1));
    expect(core.raft.matchIndexes()['n2']).to.equal(5);
  });

  it('does not count the lost entries towards a commit', () => {
    const core = leaderWithStaleMatch();
    core.unlink('n3').receive('n2', markRepairing(reject(1, 5, 0, 0)));
    core.propose('e');
    core.completeAllWrites();
    expect(core.raft.commit, 'the commit index does not decrease').to.equal(5);
    core.receive('n2', markRepairing(ack(1, 4)));
    expect(core.raft.commit).to.equal(5);
    core.receive('n2', markRepairing(ack(1, 6)));
    expect(core.raft.commit, 'entries acknowledged during the repair count').to.equal(6);
  });

  it('sends a snapshot if the missing entries are compacted', () => {
    const core = leaderWithStaleMatch()
      .apply()
      .compact(4)
      .receive('n2', markRepairing(reject(1, 5, 0, 0)));
    expect(core.snapshotRecipients).to.deep.equal(['n2']);
    expect(core.raft.matchIndexes()['n2']).to.equal(0);
    core.snapshotSent('n2', 5);
    expect(core.takeOne('append', 'n2').previousIndex).to.equal(5);
  });

  it('never sends timeout_now to a replica under repair', () => {
    const core = newLeader().receive('n2', markRepairing(ack(1, 1)));
    expect(core.transfer('n2')).to.equal(false);
    expect(core.transfer('n3')).to.equal(true);
    core.receive('n3', markRepairing(ack(1, 1)));
    expect(core.take('timeout_now')).to.deep.equal([]);
  });
});
