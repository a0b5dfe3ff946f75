/** Tests Raft elections on a single replica. Section numbers refer to the Raft paper and thesis. */
import { expect } from 'chai';
import {
  append,
  createFollower,
  entryBatch,
  grantVote,
  newLeader,
  RaftHarness,
  refuseVote,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const ELECTION_TIMEOUT_MS = 1000;

describe('Raft pre-vote (thesis 9.6)', () => {
  it('precedes an election, and requests the next term without incrementing the current one', () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } }).link('n2', 'n3').timeOut();
    expect(core.role).to.equal('precandidate');
    expect(core.take('vote_request')).to.deep.equal([
      voteRequest(5, 0, 0, { pre: true }),
      voteRequest(5, 0, 0, { pre: true }),
    ]);
    expect(core.raft.term).to.equal(4);
    expect(core.raft.takeWrite(core.now), 'nothing needs to be persisted').to.equal(null);
  });

  it("does not change the voter's term, vote or election timer", () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: 'n3' } });
    const before = { ...core.raft.view(), deadline: core.raft.deadline() };
    core.receive('n2', voteRequest(9, 0, 0, { pre: true }));
    expect({ ...core.raft.view(), deadline: core.raft.deadline() }).to.deep.equal(before);
    expect(core.raft.takeWrite(core.now)).to.equal(null);
    expect(core.takeOne('vote_reply', 'n2')).to.deep.equal(grantVote(9, true));
  });

  it('is granted even if the voter has voted for another node in its current term', () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } })
      .receive('n2', voteRequest(5, 0, 0))
      .completeAllWrites();
    core.take('vote_reply');
    expect(core.receive('n3', voteRequest(6, 0, 0, { pre: true })).takeOne('vote_reply', 'n3').granted).to.equal(true);
  });

  it("is refused, with the voter's term, if the requested term is not higher", () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } });
    for (const term of [3, 4])
      expect(core.receive('n2', voteRequest(term, 9, 4, { pre: true })).takeOne('vote_reply')).to.deep.equal(
        refuseVote(4, true),
      );
  });

  it('does not count as a real vote for a candidate', () => {
    const core = new RaftHarness().link('n2', 'n3').timeOut();
    core.receive('n2', grantVote(1, true)).completeAllWrites();
    expect(core.role).to.equal('candidate');
    core.receive('n2', grantVote(1, true)).receive('n3', grantVote(1, true)).receive('n3', grantVote(2, true));
    expect(core.role).to.equal('candidate');
  });

  it('ignores real votes, and pre-votes granted for another term', () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } }).link('n2', 'n3').timeOut();
    core
      .receive('n2', grantVote(4))
      .receive('n2', grantVote(5))
      .receive('n3', grantVote(4, true))
      .receive('n3', grantVote(6, true));
    expect(core.role).to.equal('precandidate');
    expect(core.receive('n2', grantVote(5, true)).role).to.equal('candidate');
  });

  it('is refused by the leader, and by a follower in contact with the leader', () => {
    const core = createFollower('n2', { logTerms: [1] });
    expect(core.receive('n3', voteRequest(9, 9, 9, { pre: true })).takeOne('vote_reply').granted).to.equal(false);
    core.advance(ELECTION_TIMEOUT_MS - 1);
    expect(core.receive('n3', voteRequest(9, 9, 9, { pre: true })).takeOne('vote_reply').granted).to.equal(false);
    expect(
      newLeader()
        .receive('n3', voteRequest(9, 9, 9, { pre: true }))
        .takeOne('vote_reply').granted,
    ).to.equal(false);
  });

  it('is granted once the leader has been unresponsive for an election timeout', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.now += ELECTION_TIMEOUT_MS;
    expect(core.receive('n3', voteRequest(9, 9, 9, { pre: true })).takeOne('vote_reply').granted).to.equal(true);
  });
});

describe('Raft voting (paper 5.2)', () => {
  it('persists a vote before sending it', () => {
    const core = new RaftHarness()
      .receive('n2', voteRequest(3, 0, 0))
      .startWrite()
      .receive('n2', voteRequest(3, 0, 0));
    expect(core.take('vote_reply')).to.deep.equal([]);
    expect(core.pendingWrites[0]?.hardState).to.deep.equal({ term: 3, vote: 'n2' });
    expect(core.finishWrite().takeOne('vote_reply', 'n2')).to.deep.equal(grantVote(3));
  });

  it('grants one vote per term, and repeats it only to the same candidate', () => {
    const core = new RaftHarness().receive('n2', voteRequest(3, 0, 0)).completeAllWrites();
    core.take('vote_reply');
    expect(core.receive('n3', voteRequest(3, 0, 0)).takeOne('vote_reply', 'n3')).to.deep.equal(refuseVote(3));
    expect(core.receive('n2', voteRequest(3, 0, 0)).takeOne('vote_reply', 'n2')).to.deep.equal(grantVote(3));
  });

  it('remembers a vote across a restart', () => {
    const core = new RaftHarness({ hardState: { term: 3, vote: 'n2' } });
    expect(core.receive('n3', voteRequest(3, 9, 9)).takeOne('vote_reply').granted).to.equal(false);
    expect(core.receive('n2', voteRequest(3, 0, 0)).takeOne('vote_reply').granted).to.equal(true);
  });

  it('never sends a vote if the term advanced before the vote was persisted', () => {
    const core = new RaftHarness().receive('n2', voteRequest(3, 0, 0)).startWrite();
    core.receive('n3', voteRequest(4, 0, 0)).finishWrite();
    expect(core.take('vote_reply', 'n2')).to.deep.equal([]);
    expect(core.completeAllWrites().takeOne('vote_reply')).to.deep.equal(grantVote(4));
  });

  it('sends one reply to repeated vote requests that arrive while the disk hangs', () => {
    const core = new RaftHarness();
    for (let i = 0; i < 100; i++) core.receive('n2', voteRequest(3, 0, 0));
    expect(core.completeAllWrites().take('vote_reply')).to.have.length(1);
  });

  it("sends vote requests only after the candidate's own vote is durable", () => {
    const core = new RaftHarness().link('n2', 'n3').timeOut();
    core.receive('n2', grantVote(1, true)).startWrite();
    core.take('vote_request');
    core.link('n3');
    expect(core.take('vote_request')).to.deep.equal([]);
    expect(core.role).to.equal('candidate');
    core.finishWrite();
    expect(core.take('vote_request')).to.have.length(2);
    expect(core.receive('n2', grantVote(1)).role, 'two votes, including its own').to.equal('leader');
  });

  it('lets a learner vote, because the candidate may already count it as a voter', () => {
    const core = new RaftHarness({ configuration: { voters: ['n2', 'n3'], outgoing: [], learners: ['n1'] } });
    expect(
      core
        .receive('n2', voteRequest(3, 0, 0))
        .completeAllWrites()
        .takeOne('vote_reply').granted,
    ).to.equal(true);
    expect(core.advance(5000).role, 'the learner does not campaign').to.equal('learner');
  });

  it("aborts the voter's own pre-vote and resets its election timer when it grants a vote", () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } }).link('n2', 'n3').timeOut();
    expect(core.role).to.equal('precandidate');
    core.receive('n2', voteRequest(4, 0, 0)).completeAllWrites();
    expect(core.role).to.equal('follower');
    core.receive('n3', grantVote(5, true));
    expect(core.raft.term, 'a late pre-vote grant must not depose the candidate that got the vote').to.equal(4);
    expect(core.raft.deadline() - core.now).to.be.at.least(ELECTION_TIMEOUT_MS);
  });

  it("resets a follower's election timer when it grants a vote", () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } });
    core
      .advance(core.raft.deadline() - core.now - 1)
      .receive('n2', voteRequest(4, 0, 0))
      .completeAllWrites();
    expect(core.raft.deadline() - core.now).to.be.at.least(ELECTION_TIMEOUT_MS);
  });

  it('refuses a vote request for the term that the voter itself leads', () => {
    const core = newLeader();
    expect(core.receive('n2', voteRequest(core.raft.term, 99, 99)).takeOne('vote_reply').granted).to.equal(false);
  });
});

describe('Raft election restriction: up-to-date log (paper 5.4.1)', () => {
  const cases: [string, number, number, boolean][] = [
    ["the candidate's last term is higher, even with a shorter log", 1, 4, true],
    ["the candidate's last term is lower, even with a longer log", 99, 2, false],
    ["the last terms are equal and the candidate's log is longer", 4, 3, true],
    ['the logs are equal', 3, 3, true],
    ["the last terms are equal and the candidate's log is shorter", 2, 3, false],
  ];
  for (const pre of [true, false])
    for (const [condition, lastIndex, lastTerm, granted] of cases)
      it(`${granted ? 'grants the vote if' : 'refuses the vote if'} ${condition}${pre ? ' (pre-vote)' : ''}`, () => {
        const core = new RaftHarness({ logTerms: [1, 2, 3] })
          .receive('n2', voteRequest(9, lastIndex, lastTerm, { pre }))
          .completeAllWrites();
        expect(core.takeOne('vote_reply').granted).to.equal(granted);
      });

  it("compares the candidate's log with the voter's durable entries only", () => {
    const core = createFollower('n3', { logTerms: [1] });
    core
      .receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['a', 'b'])]))
      .startWrite()
      .unlink('n3');
    expect(core.raft.log.last).to.equal(3);
    expect(
      core
        .receive('n2', voteRequest(3, 1, 1))
        .completeAllWrites()
        .takeOne('vote_reply').granted,
    ).to.equal(true);
  });

  it("advertises only the candidate's durable entries in a vote request", () => {
    const core = createFollower('n3', { logTerms: [1] });
    core
      .receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['a', 'b'])]))
      .unlink('n3')
      .timeOut();
    expect(core.take('vote_request')[0]).to.include({ lastIndex: 1, lastTerm: 1 });
    expect(core.completeAllWrites().timeOut().take('vote_request')[0]).to.include({ lastIndex: 3, lastTerm: 2 });
  });

  it('adopts the higher term of a candidate even if it refuses the vote', () => {
    const core = new RaftHarness({ logTerms: [1, 2, 3] }).receive('n2', voteRequest(9, 1, 1));
    expect(core.raft.term).to.equal(9);
    expect(core.completeAllWrites().takeOne('vote_reply')).to.deep.equal(refuseVote(9));
  });
});

describe('Raft election with slow disks', () => {
  const SYNC_MS = 5000;

  it('keeps the candidate in its term for as long as a vote takes to become durable', () => {
    const core = new RaftHarness().link('n2', 'n3').timeOut();
    core.receive('n2', grantVote(1, true)).startWrite().advance(SYNC_MS);
    expect(core.raft.view()).to.include({ role: 'candidate', term: 1 });
    core.finishWrite().advance(2 * SYNC_MS);
    expect(core.raft.view(), 'the voters also need time to persist their votes').to.include({
      role: 'candidate',
      term: 1,
    });
    expect(core.receive('n3', grantVote(1)).role).to.equal('leader');
  });

  it("makes a candidate that can still win ignore a pre-vote request, unless the requester's log is newer", () => {
    const core = new RaftHarness().link('n2', 'n3').timeOut();
    core.receive('n2', grantVote(1, true));
    const requestPreVote = (last = 0) =>
      core.receive('n3', voteRequest(2, last, last, { pre: true })).take('vote_reply');
    expect(requestPreVote(), 'its own vote is being persisted').to.deep.equal([]);
    core.completeAllWrites();
    expect(requestPreVote(), 'it waits for the other voters').to.deep.equal([]);
    expect(requestPreVote(1), 'a node with a newer log may win instead').to.deep.equal([grantVote(2, true)]);
    core.receive('n2', refuseVote(1)).receive('n3', refuseVote(1));
    expect(requestPreVote()).to.deep.equal([grantVote(2, true)]);
  });

  it('requests votes with the log position that is durable at the time of sending', () => {
    const core = createFollower('n3', { logTerms: [1] });
    core.receive('n3', append(1, 1, 1, [entryBatch(1, 2, ['a'])])).startWrite();
    core.unlink('n3').timeOut().receive('n2', grantVote(2, true));
    core.take('vote_request');
    expect(core.finishWrite().completeAllWrites().take('vote_request')[0]).to.include({ lastIndex: 2, pre: false });
  });

  it('does not reveal a new term to the old leader before that term is durable', () => {
    const core = createFollower('n2').receive('n3', voteRequest(5, 0, 0, { transfer: true }));
    const beat = () => core.raft.onHeartbeat('n2', 1, 0, 0, core.now);
    expect(beat()).to.equal(1);
    expect(core.receive('n2', append(1, 0, 0, [])).take('append_reply')).to.deep.equal([]);
    core.completeAllWrites();
    expect(beat()).to.equal(5);
    expect(core.takeOne('append_reply')).to.include({ rejected: true, term: 5 });
  });
});

describe('Raft node in contact with a leader', () => {
  it('refuses votes, and stays in its term', () => {
    const core = createFollower('n2', { logTerms: [1] });
    expect(core.receive('n3', voteRequest(9, 9, 9)).takeOne('vote_reply')).to.deep.equal(refuseVote(1));
    expect(core.raft.view()).to.include({ term: 1, leader: 'n2' });
  });

  it('grants a vote for a leadership transfer', () => {
    const core = createFollower('n2', { logTerms: [1] });
    expect(
      core
        .receive('n3', voteRequest(2, 9, 1, { transfer: true }))
        .completeAllWrites()
        .takeOne('vote_reply'),
    ).to.deep.equal(grantVote(2));
  });

  it('grants a vote as soon as its link to the leader closes, without waiting for a timeout', () => {
    const core = createFollower('n2', { logTerms: [1] }).unlink('n2');
    expect(core.raft.leader).to.equal('');
    expect(
      core
        .receive('n3', voteRequest(2, 9, 1))
        .completeAllWrites()
        .takeOne('vote_reply'),
    ).to.deep.equal(grantVote(2));
  });

  it('does not step down for a candidate if it is itself the leader', () => {
    const core = newLeader();
    expect(core.receive('n3', voteRequest(9, 9, 9)).takeOne('vote_reply').granted).to.equal(false);
    expect(core.role).to.equal('leader');
  });

  it('forgets the leader when a new term begins', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.receive('n3', voteRequest(2, 9, 1, { transfer: true }));
    expect(core.raft.leader).to.equal('');
  });
});

describe('Raft node without a known leader', () => {
  it('campaigns early once a majority is connected, and otherwise waits for the election timeout', () => {
    const core = new RaftHarness({ members: ['n1', 'n2', 'n3', 'n4', 'n5'] }).link('n2');
    expect(core.raft.deadline() - core.now).to.be.at.least(ELECTION_TIMEOUT_MS);
    expect(core.link('n3').raft.deadline() - core.now).to.be.at.most(ELECTION_TIMEOUT_MS / 10);
  });

  it('campaigns early when a peer reconnects, even if it had a leader before', () => {
    const core = createFollower('n2', { logTerms: [1] })
      .receive('n3', voteRequest(2, 1, 1, { transfer: true }))
      .completeAllWrites();
    expect(core.raft.view()).to.include({ role: 'follower', leader: '' });
    expect(core.raft.deadline() - core.now).to.be.at.least(ELECTION_TIMEOUT_MS);
    core.unlink('n3').link('n3');
    expect(core.raft.deadline() - core.now).to.be.at.most(ELECTION_TIMEOUT_MS / 10);
  });

  it('does not campaign early on a reconnection while it has a leader', () => {
    const core = createFollower('n2', { logTerms: [1] })
      .unlink('n3')
      .link('n3');
    expect(core.raft.deadline() - core.now).to.be.at.least(ELECTION_TIMEOUT_MS);
  });
});

describe('Raft election that has not been won', () => {
  const candidate = (term = 1) => {
    const core = new RaftHarness({ hardState: { term: term - 1, vote: '' } }).link('n2', 'n3').timeOut();
    core.receive('n2', grantVote(term, true)).completeAllWrites();
    core.sent = [];
    return core;
  };

  it('continues while a connected voter can still grant its vote', () => {
    const core = candidate()
      .receive('n3', refuseVote(1))
      .advance(ELECTION_TIMEOUT_MS / 2);
    expect(core.role).to.equal('candidate');
    expect(core.receive('n2', grantVote(1)).role).to.equal('leader');
  });

  it('is retried early if no connected voter can still grant its vote', () => {
    const core = candidate().unlink('n3').receive('n2', refuseVote(1));
    expect(core.raft.deadline() - core.now).to.be.below(ELECTION_TIMEOUT_MS / 4);
    const late = candidate().receive('n2', refuseVote(1)).unlink('n3');
    expect(late.raft.deadline() - late.now).to.be.below(ELECTION_TIMEOUT_MS / 4);
  });

  it('is retried early if it failed because of a stale term', () => {
    const core = new RaftHarness({ hardState: { term: 4, vote: '' } })
      .link('n2', 'n3')
      .timeOut()
      .receive('n2', refuseVote(7, true));
    expect(core.raft.view()).to.include({ term: 7, role: 'follower' });
    expect(core.raft.deadline() - core.now).to.be.below(ELECTION_TIMEOUT_MS / 4);
  });

  it('is retried with randomized, increasing backoff', () => {
    const core = candidate();
    let longest = 0;
    for (let i = 0; i < 12; i++) {
      core.receive('n2', refuseVote(1, true)).receive('n3', refuseVote(1, true));
      longest = Math.max(longest, core.raft.deadline() - core.now);
      core.timeOut();
    }
    expect(longest).to.be.within(ELECTION_TIMEOUT_MS / 4, 2 * ELECTION_TIMEOUT_MS);
  });

  it('resends the vote request to a voter that reconnects', () => {
    const core = candidate().unlink('n3').link('n3');
    expect(core.takeOne('vote_request', 'n3')).to.deep.equal(voteRequest(1, 0, 0));
    expect(core.take('vote_request', 'n2')).to.deep.equal([]);
    expect(core.receive('n3', grantVote(1)).role).to.equal('leader');
  });

  it('ends when a heartbeat from a leader of that term arrives', () => {
    const core = candidate();
    core.heartbeat('n3', 1);
    expect(core.raft.view()).to.include({ role: 'follower', leader: 'n3', term: 1 });
    expect(core.receive('n2', grantVote(1)).role).to.equal('follower');
  });
});

describe('Raft group with a single voter', () => {
  it('elects itself without delay, once its vote is durable', () => {
    const core = new RaftHarness({ members: ['n1'] }).timeOut();
    expect(core.now).to.equal(10_000);
    expect(core.role).to.equal('candidate');
    core.completeAllWrites();
    expect(core.raft.view()).to.include({ role: 'leader', commit: 1 });
  });

  it('commits entries once they are on its own disk, and serves reads immediately', () => {
    const core = new RaftHarness({ members: ['n1'] }).timeOut().completeAllWrites();
    expect(core.propose('a')).to.equal(2);
    expect(core.startWrite().raft.commit).to.equal(1);
    expect(core.finishWrite().raft.commit).to.equal(2);
    core.read(7);
    expect(core.reads).to.deep.equal([{ context: 7, index: 2, refused: false }]);
  });
});
