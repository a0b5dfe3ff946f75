/** Tests the state and RPC rules in figure 2 of the extended Raft paper. Each title quotes its rule and section. */
import { expect } from 'chai';
import { InvariantError } from '../../../../node/raft/types.js';
import {
  ack,
  append,
  createFollower,
  entryBatch,
  grantVote,
  lastIndexIn,
  newLeader,
  RaftHarness,
  refuseVote,
  reject,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

describe('Raft paper figure 2, persistent state: "updated on stable storage before responding to RPCs"', () => {
  it('currentTerm "initialized to 0 on first boot, increases monotonically"', () => {
    const core = new RaftHarness();
    expect(core.raft.term).to.equal(0);
    core
      .receive('n2', append(5, 0, 0))
      .receive('n3', append(3, 0, 0))
      .receive('n3', voteRequest(4, 9, 9))
      .receive('n3', grantVote(2));
    expect(core.raft.term).to.equal(5);
  });

  it('currentTerm, votedFor: sends a vote only after both are on disk', () => {
    const core = new RaftHarness().receive('n2', voteRequest(3, 0, 0)).startWrite();
    expect(core.take('vote_reply')).to.deep.equal([]);
    expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 3, vote: 'n2' });
    expect(core.finishWrite().takeOne('vote_reply', 'n2')).to.deep.equal(grantVote(3));
  });

  it('votedFor: persists a vote before sending it, even if the term is already on disk', () => {
    const core = new RaftHarness({ hardState: { term: 3, vote: '' } }).receive('n2', voteRequest(3, 0, 0)).startWrite();
    expect(core.take('vote_reply')).to.deep.equal([]);
    expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 3, vote: 'n2' });
    expect(core.finishWrite().takeOne('vote_reply', 'n2')).to.deep.equal(grantVote(3));
  });

  it("currentTerm, votedFor: requests votes only after the candidate's term and own vote are on disk", () => {
    const core = new RaftHarness().link('n2', 'n3').timeOut();
    core.take('vote_request');
    core.receive('n2', grantVote(1, true)).startWrite();
    expect(core.take('vote_request')).to.deep.equal([]);
    expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 1, vote: 'n1' });
    expect(core.finishWrite().take('vote_request')).to.have.length(2);
  });

  it('votedFor "candidateId that received vote in current term (or null if none)": is cleared in a new term', () => {
    const core = new RaftHarness({ hardState: { term: 3, vote: 'n2' } });
    expect(core.receive('n3', voteRequest(3, 0, 0)).takeOne('vote_reply')).to.deep.equal(refuseVote(3));
    core.receive('n2', append(4, 0, 0)).startWrite();
    expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 4, vote: '' });
  });

  it('log[]: acknowledges entries only after they are on disk', () => {
    const core = createFollower('n2')
      .receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a', 'b'])]))
      .startWrite();
    expect(core.take('append_reply')).to.deep.equal([]);
    expect(core.pendingWrites[0]?.batches.map(({ first, count }) => [first, count])).to.deep.equal([[1, 2]]);
    core.receive('n2', append(1, 2, 1, [entryBatch(1, 3, ['c'])]));
    expect(core.finishWrite().takeOne('append_reply', 'n2'), 'only the durable entries are acknowledged').to.deep.equal(
      ack(1, 2),
    );
    expect(core.completeAllWrites().takeOne('append_reply', 'n2')).to.deep.equal(ack(1, 3));
  });

  it('log[]: "term when entry was received by leader (first index is 1)"', () => {
    const core = settledLeader({ hardState: { term: 6, vote: '' } });
    expect(core.propose('a')).to.equal(2);
    expect(core.logTerms).to.deep.equal([7, 7]);
  });
});

describe('Raft paper figure 2, volatile state', () => {
  it('commitIndex "initialized to 0, increases monotonically"', () => {
    expect(new RaftHarness({ logTerms: [1, 1] }).raft.commit).to.equal(0);
    const core = createFollower('n2', { logTerms: [1, 1, 1] }).receive('n2', append(1, 3, 1, [], 3));
    core.receive('n2', append(1, 3, 1, [], 1)).heartbeat('n2', 1, 2);
    expect(core.raft.commit).to.equal(3);
  });

  it('lastApplied: never exceeds commitIndex', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1] }).receive('n2', append(1, 3, 1, [], 2));
    core.raft.onApplied(2);
    core.raft.checkInvariants();
    core.raft.onApplied(3);
    expect(() => core.raft.checkInvariants()).to.throw(InvariantError, 'applied');
  });

  it('nextIndex[] "initialized to leader last log index + 1"', () => {
    const core = new RaftHarness({ logTerms: [1, 1, 2] }).link('n2', 'n3').timeOut();
    core.receive('n2', grantVote(3, true)).completeAllWrites().receive('n2', grantVote(3));
    for (const { previousIndex, previousTerm } of core.take('append'))
      expect([previousIndex, previousTerm]).to.deep.equal([3, 2]);
  });

  it('matchIndex[] "initialized to 0, increases monotonically", and is "reinitialized after election"', () => {
    const core = settledLeader();
    core.propose('a');
    core.receive('n2', ack(1, 2)).receive('n2', ack(1, 1));
    expect(core.raft.matchIndexes()['n2']).to.equal(2);
    core
      .receive('n3', append(2, 0, 0))
      .completeAllWrites()
      .timeOut();
    core.receive('n3', grantVote(3, true)).completeAllWrites().receive('n3', grantVote(3));
    expect(core.raft.matchIndexes()).to.deep.include({ n2: 0, n3: 0 });
  });
});

describe('Raft paper figure 2, AppendEntries RPC', () => {
  it('leaderId: "so follower can redirect clients"', () => {
    const core = new RaftHarness();
    expect(core.raft.leader).to.equal('');
    expect(core.receive('n3', append(1, 0, 0)).raft.leader).to.equal('n3');
    expect(core.propose('a')).to.equal('not leader');
    core.receive('n2', voteRequest(2, 0, 0));
    expect(core.raft.leader, 'a vote request does not displace an active leader').to.equal('n3');
    expect(core.receive('n2', append(2, 0, 0)).raft.leader).to.equal('n2');
  });

  it('results, term: "currentTerm, for leader to update itself"', () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } });
    expect(core.receive('n2', append(3, 0, 0)).takeOne('append_reply').term).to.equal(4);
    expect(core.receive('n2', append(5, 7, 3)).takeOne('append_reply').term).to.equal(5);
    expect(newLeader().receive('n2', reject(9, 0, 0, 0)).raft.term).to.equal(9);
  });

  it('receiver 1: "reply false if term < currentTerm" (5.1), and ignores its contents', () => {
    const core = new RaftHarness({ logTerms: [1, 1], hardState: { term: 4, vote: '' } });
    const deadline = core.raft.deadline();
    core.advance(100).receive('n2', append(3, 2, 1, [entryBatch(3, 3, ['x'])], 2));
    expect(core.takeOne('append_reply', 'n2')).to.deep.include({ rejected: true, term: 4 });
    expect(core.raft.view()).to.deep.include({ term: 4, leader: '', last: 2, commit: 0 });
    expect(core.raft.deadline(), 'the election timer is not reset').to.equal(deadline);
  });

  for (const [label, index, term] of [
    ['the log is shorter', 4, 2],
    ['the entry has a higher term', 3, 1],
    ['the entry has a lower term', 2, 2],
  ] as const)
    it(`receiver 2: "reply false if log doesn't contain an entry at prevLogIndex whose term matches" (5.3): ${label}`, () => {
      const core = new RaftHarness({ logTerms: [1, 1, 2], hardState: { term: 4, vote: '' } });
      core.receive('n2', append(4, index, term, [entryBatch(4, index + 1, ['x'])], 3));
      expect(core.takeOne('append_reply', 'n2')).to.deep.include({ rejected: true, match: index });
      expect(core.logTerms).to.deep.equal([1, 1, 2]);
      expect(core.raft.commit).to.equal(0);
    });

  it('receiver 3: "if an existing entry conflicts with a new one, delete the existing entry and all that follow it" (5.3)', () => {
    const core = new RaftHarness({ logTerms: [1, 1, 2, 2, 2], hardState: { term: 2, vote: '' } });
    core.receive('n2', append(3, 1, 1, [entryBatch(1, 2, ['b']), entryBatch(3, 3, ['x'])])).completeAllWrites();
    expect(core.logTerms).to.deep.equal([1, 1, 3]);
    expect(core.takeOne('append_reply')).to.deep.equal(ack(3, 3));
  });

  it('receiver 3: keeps later entries if there is no conflict, because the message may be delayed (5.3)', () => {
    const core = new RaftHarness({ logTerms: [1, 1, 2, 2, 2], hardState: { term: 2, vote: '' } });
    core.receive('n2', append(3, 1, 1, [entryBatch(1, 2, ['b']), entryBatch(2, 3, ['c'])])).completeAllWrites();
    expect(core.logTerms).to.deep.equal([1, 1, 2, 2, 2]);
  });

  it('receiver 4: "append any new entries not already in the log"', () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    core.receive('n2', append(1, 0, 0, [entryBatch(1, 1, ['a', 'b', 'c', 'd'])])).startWrite();
    expect(core.logTerms).to.deep.equal([1, 1, 1, 1]);
    expect(core.pendingWrites[0]?.batches.map(({ first, count }) => [first, count])).to.deep.equal([[3, 2]]);
  });

  for (const [label, commit, expected] of [
    ['leaderCommit', 2, 2],
    ['the last new entry', 5, 3],
  ] as const)
    it(`receiver 5: "set commitIndex = min(leaderCommit, index of last new entry)" if ${label} is lower`, () => {
      const core = createFollower('n2', { logTerms: [1, 1, 1, 1, 1] });
      core.receive('n2', append(1, 1, 1, [entryBatch(1, 2, ['b', 'c'])], commit));
      expect(core.raft.commit).to.equal(expected);
    });

  it('entries[] "may send more than one for efficiency", in order after prevLogIndex', () => {
    const core = newLeader({ batches: [entryBatch(1, 1, ['a', 'b', 'c'])] })
      .receive('n2', reject(2, 3, 0, 0))
      .completeLoads();
    const message = core.takeOne('append', 'n2');
    expect([message.previousIndex, message.previousTerm, lastIndexIn(message)]).to.deep.equal([0, 0, 4]);
  });
});

describe('Raft paper figure 2, RequestVote RPC', () => {
  it('arguments: contains the term, and the index and term of the candidate’s last log entry (5.4)', () => {
    const core = new RaftHarness({ logTerms: [1, 1, 2], hardState: { term: 4, vote: '' } }).link('n2', 'n3').timeOut();
    core.take('vote_request');
    const [asked] = core.receive('n2', grantVote(5, true)).completeAllWrites().take('vote_request', 'n3');
    expect(asked).to.deep.equal(voteRequest(5, 3, 2));
  });

  it('results, term: "currentTerm, for candidate to update itself"', () => {
    const core = new RaftHarness().link('n2', 'n3').timeOut().receive('n2', grantVote(1, true)).completeAllWrites();
    core.receive('n3', refuseVote(7));
    expect(core.raft.view()).to.include({ role: 'follower', term: 7 });
  });

  it('receiver 1: "reply false if term < currentTerm" (5.1)', () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } });
    expect(core.receive('n2', voteRequest(3, 9, 9)).takeOne('vote_reply', 'n2')).to.deep.equal(refuseVote(4));
    expect(core.raft.vote).to.equal('');
  });

  it('receiver 2: "if votedFor is null": grants the vote only to the first candidate in a term (5.2)', () => {
    const core = new RaftHarness()
      .receive('n2', voteRequest(1, 0, 0))
      .receive('n3', voteRequest(1, 5, 1))
      .completeAllWrites();
    expect(core.takeOne('vote_reply', 'n2').granted).to.equal(true);
    expect(core.takeOne('vote_reply', 'n3').granted).to.equal(false);
  });

  it('receiver 2: "or candidateId": grants the vote again, because the reply may have been lost (5.2)', () => {
    const core = new RaftHarness({ hardState: { term: 1, vote: 'n2' } });
    expect(core.receive('n2', voteRequest(1, 0, 0)).takeOne('vote_reply', 'n2').granted).to.equal(true);
  });

  it('receiver 2: "candidate’s log is at least as up-to-date": compares last terms, then log lengths (5.4.1)', () => {
    const asked = (lastIndex: number, lastTerm: number) =>
      new RaftHarness({ logTerms: [1, 2, 2], hardState: { term: 3, vote: '' } })
        .receive('n2', voteRequest(4, lastIndex, lastTerm))
        .completeAllWrites()
        .takeOne('vote_reply', 'n2').granted;
    expect(asked(1, 3), 'a later term').to.equal(true);
    expect(asked(9, 1), 'an earlier term, even with a longer log').to.equal(false);
    expect(asked(4, 2), 'the same term, longer').to.equal(true);
    expect(asked(3, 2), 'an equal log').to.equal(true);
    expect(asked(2, 2), 'the same term, shorter').to.equal(false);
  });
});
