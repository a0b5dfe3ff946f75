/** Tests the "Rules for Servers" in figure 2 of the extended Raft paper. Each title quotes its rule and section. */
import { expect } from 'chai';
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import { formatLogEntries } from '../../../support/raft/golden/trace-format.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  ack,
  append,
  createFollower,
  entryBatch,
  grantVote,
  lastIndexIn,
  newLeader,
  RaftHarness,
  type RaftHarnessOptions,
  refuseVote,
  reject,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const ELECTION_TIMEOUT_MS = DEFAULT_RAFT_SETTINGS.election_ms;

/** Creates a candidate for the next term (term 1 by default). Its sent messages are cleared. */
function newCandidate(options: RaftHarnessOptions = {}): RaftHarness {
  const core = new RaftHarness(options).link('n2', 'n3').timeOut();
  const term = core.raft.term + 1;
  core.receive('n2', grantVote(term, true)).receive('n3', grantVote(term, true)).completeAllWrites();
  expect(core.role).to.equal('candidate');
  core.sent = [];
  return core;
}

describe('Raft paper figure 2, all servers', () => {
  it('"if commitIndex > lastApplied: apply log[lastApplied]" (5.3): commits the same entries on every node', () => {
    const cluster = new RaftCluster().start();
    cluster.until(() => cluster.hasConverged());
    for (const text of ['a', 'b', 'c']) cluster.propose(cluster.leader(), text);
    cluster.until(() => cluster.hasConverged());
    for (const id of cluster.ids) {
      const raft = cluster.group(id);
      expect(formatLogEntries(raft).slice(0, raft.commit)).to.deep.equal(['1/1 no-op', '2/1 a', '3/1 b', '4/1 c']);
    }
  });

  const higherTermMessages: readonly (readonly [string, (core: RaftHarness) => RaftHarness])[] = [
    ['an append', (core) => core.receive('n2', append(9, 0, 0))],
    ['an append reply', (core) => core.receive('n2', reject(9, 0, 0, 0))],
    ['a vote reply', (core) => core.receive('n2', refuseVote(9))],
    [
      'a heartbeat',
      (core) => {
        core.heartbeat('n2', 9);
        return core;
      },
    ],
    ['a heartbeat reply', (core) => core.replyToHeartbeat('n2', { round: core.startRound('n2').round, stray: 9 })],
    ['a vote request', (core) => core.receive('n2', voteRequest(9, 9, 8, { transfer: true }))],
  ];
  for (const [label, deliver] of higherTermMessages)
    it(`"if RPC request or response contains term T > currentTerm: set currentTerm = T, convert to follower" (5.1): ${label}`, () => {
      for (const core of [newLeader(), newCandidate(), createFollower('n3')])
        expect(deliver(core).raft.view()).to.include({ role: 'follower', term: 9 });
    });

  it('adopts the higher term of a vote request, unless it is in contact with a leader (5.1; 6: "disregard")', () => {
    expect(new RaftHarness().receive('n2', voteRequest(9, 0, 0)).raft.term).to.equal(9);
    expect(
      newCandidate()
        .receive('n3', voteRequest(9, 0, 0))
        .raft.view(),
    ).to.include({ role: 'follower', term: 9 });
    expect(createFollower('n3').receive('n2', voteRequest(9, 0, 0)).raft.term).to.equal(1);
    expect(
      createFollower('n3')
        .advance(ELECTION_TIMEOUT_MS)
        .receive('n2', voteRequest(9, 0, 0)).raft.term,
    ).to.equal(9);
  });
});

describe('Raft paper figure 2, followers (5.2)', () => {
  it('"respond to RPCs from candidates and leaders"', () => {
    const core = new RaftHarness();
    expect(
      core
        .receive('n2', voteRequest(1, 0, 0))
        .completeAllWrites()
        .takeOne('vote_reply', 'n2').granted,
    ).to.equal(true);
    expect(core.receive('n2', append(1, 0, 0)).takeOne('append_reply', 'n2')).to.deep.equal(ack(1, 0));
    expect(core.heartbeat('n2', 1), 'follows').to.equal(null);
    expect(core.take('append')).to.deep.equal([]);
    expect(core.role).to.equal('follower');
  });

  it('"if election timeout elapses without receiving AppendEntries RPC from current leader": starts an election', () => {
    const core = createFollower('n2').timeOut();
    expect(core.take('vote_request')).to.have.length(2);
  });

  it('"from current leader": resets the election timer on appends and heartbeats, except those of an earlier term', () => {
    const core = createFollower('n2', { hardState: { term: 2, vote: '' } });
    for (let i = 0; i < 10; i++) {
      core.advance(0.9 * ELECTION_TIMEOUT_MS).receive('n2', append(2, 0, 0));
      core.advance(0.9 * ELECTION_TIMEOUT_MS).heartbeat('n2', 2);
    }
    expect(core.role).to.equal('follower');
    const deadline = core.raft.deadline();
    core
      .advance(0.5 * ELECTION_TIMEOUT_MS)
      .receive('n3', append(1, 0, 0))
      .heartbeat('n3', 1);
    expect(core.raft.deadline()).to.equal(deadline);
  });

  it('"or granting vote to candidate": resets the election timer on a granted vote, but not on a refused one', () => {
    const core = new RaftHarness({ logTerms: [1] });
    const before = core.raft.deadline();
    core.advance(0.9 * ELECTION_TIMEOUT_MS).receive('n2', voteRequest(1, 0, 0));
    expect(core.raft.deadline(), 'refused').to.equal(before);
    core.receive('n2', voteRequest(1, 1, 1));
    expect(core.raft.deadline(), 'granted').to.be.at.least(core.now + ELECTION_TIMEOUT_MS);
  });

  it('"randomized election timeouts": waits 1 to 2 times the minimum, differently per node and reset (5.2)', () => {
    const waits = Array.from({ length: 50 }, (_, seed) => {
      const core = new RaftHarness({ seed: seed + 1 });
      const first = core.raft.deadline() - core.now;
      core.receive('n2', append(1, 0, 0));
      return [first, core.raft.deadline() - core.now];
    }).flat();
    for (const wait of waits) expect(wait).to.be.within(ELECTION_TIMEOUT_MS, 2 * ELECTION_TIMEOUT_MS);
    expect(new Set(waits.map((wait) => Math.floor(wait))).size).to.be.above(80);
    expect(Math.max(...waits) - Math.min(...waits)).to.be.above(0.8 * ELECTION_TIMEOUT_MS);
  });
});

describe('Raft paper figure 2, candidates (5.2)', () => {
  it('"on conversion to candidate: increment currentTerm, vote for self, reset election timer, send RequestVote RPCs"', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const core = new RaftHarness({ hardState: { term: 4, vote: 'n3' }, seed }).link('n2', 'n3').timeOut();
      core.take('vote_request');
      core.advance(0.9 * ELECTION_TIMEOUT_MS).receive('n2', grantVote(5, true));
      expect(core.raft.view()).to.include({ role: 'candidate', term: 5 });
      expect(core.raft.vote).to.equal('n1');
      expect(core.raft.deadline() - core.now).to.be.within(ELECTION_TIMEOUT_MS, 2 * ELECTION_TIMEOUT_MS);
      core.completeAllWrites();
      for (const to of ['n2', 'n3']) expect(core.takeOne('vote_request', to)).to.deep.equal(voteRequest(5, 0, 0));
    }
  });

  it('"if votes received from majority of servers: become leader", and not with fewer votes', () => {
    const members = ['n1', 'n2', 'n3', 'n4', 'n5'];
    const core = newCandidate({ members });
    expect(core.receive('n2', grantVote(1)).role, 'two of five').to.equal('candidate');
    expect(core.receive('n2', grantVote(1)).role, 'a duplicate vote').to.equal('candidate');
    expect(core.receive('n3', refuseVote(1)).role).to.equal('candidate');
    expect(core.receive('n4', grantVote(1)).role, 'three of five').to.equal('leader');
  });

  it('"if AppendEntries RPC received from new leader: convert to follower", unless its term is earlier', () => {
    expect(newCandidate({ logTerms: [1] }).receive('n3', append(1, 0, 0)).role).to.equal('candidate');
    expect(
      newCandidate({ logTerms: [1] })
        .receive('n3', append(2, 0, 0))
        .raft.view(),
    ).to.include({ role: 'follower', leader: 'n3' });
    const core = newCandidate();
    core.heartbeat('n3', 1);
    expect(core.raft.view()).to.include({ role: 'follower', term: 1, leader: 'n3' });
    expect(core.raft.vote, 'it keeps its vote for that term').to.equal('n1');
  });

  it('"if election timeout elapses: start new election", in the next term', () => {
    const core = newCandidate().timeOut();
    core.take('vote_request');
    core.receive('n3', grantVote(2, true)).completeAllWrites();
    expect(core.raft.view()).to.include({ role: 'candidate', term: 2 });
    expect(core.receive('n3', grantVote(1)).role, 'votes from the previous term are ignored').to.equal('candidate');
    expect(core.receive('n3', grantVote(2)).role).to.equal('leader');
  });
});

describe('Raft paper figure 2, leaders', () => {
  it('"upon election: send initial empty AppendEntries RPCs": sends the no-op entry of the new term (5.2, 8)', () => {
    const core = newCandidate({ logTerms: [1] }).receive('n3', grantVote(2));
    for (const to of ['n2', 'n3']) {
      const message = core.takeOne('append', to);
      expect(message).to.include({ term: 2, previousIndex: 1, previousTerm: 1 });
      expect(lastIndexIn(message)).to.equal(2);
    }
    expect(core.raft.isEstablishedLeader, 'no earlier entry is known to be committed yet (8)').to.equal(false);
    expect(core.completeAllWrites().receive('n2', ack(2, 2)).raft.isEstablishedLeader).to.equal(true);
  });

  it('"repeat during idle periods to prevent election timeouts": an idle leader keeps leading through heartbeats (5.2)', () => {
    const cluster = new RaftCluster().start();
    cluster.until(() => cluster.hasConverged());
    const { term } = cluster.group(cluster.leader());
    const leaderId = cluster.leader();
    cluster.advance(20 * ELECTION_TIMEOUT_MS);
    expect([cluster.leader(), cluster.group(leaderId).term]).to.deep.equal([leaderId, term]);
  });

  it('"if command received from client: append entry to local log, respond after entry applied": commits only with a majority (5.3)', () => {
    const core = settledLeader();
    const index = core.propose('a');
    expect([index, core.raft.log.last, core.raft.commit]).to.deep.equal([2, 2, 1]);
    core.completeAllWrites();
    expect(core.raft.commit).to.equal(1);
    expect(core.receive('n3', ack(1, 2)).raft.commit).to.equal(2);
  });

  it('"if last log index ≥ nextIndex for a follower: send AppendEntries RPC with log entries starting at nextIndex" (5.3)', () => {
    const core = settledLeader();
    core.propose('a', 'b');
    for (const to of ['n2', 'n3']) {
      const message = core.takeOne('append', to);
      expect([message.previousIndex, message.previousTerm, lastIndexIn(message)]).to.deep.equal([1, 1, 3]);
    }
    core.receive('n2', ack(1, 3));
    expect(core.take('append'), 'nothing is sent to a follower that is up to date').to.deep.equal([]);
  });

  it('"if successful: update nextIndex and matchIndex for follower" (5.3)', () => {
    const core = settledLeader();
    core.propose('a');
    core.receive('n2', ack(1, 2)).sent = [];
    expect(core.raft.matchIndexes()).to.deep.include({ n2: 2, n3: 1 });
    core.propose('b');
    expect(core.takeOne('append', 'n2').previousIndex).to.equal(2);
  });

  it('"if AppendEntries fails because of log inconsistency: decrement nextIndex and retry" (5.3), until the logs match', () => {
    const core = newLeader({ logTerms: [1, 1, 2, 2] });
    core.receive('n2', reject(3, 4, 3, 1)).completeLoads();
    const second = core.takeOne('append', 'n2');
    expect([second.previousIndex, second.previousTerm]).to.deep.equal([2, 1]);
    core.receive('n2', reject(3, 2, 0, 0)).completeLoads();
    const third = core.takeOne('append', 'n2');
    expect([third.previousIndex, third.previousTerm]).to.deep.equal([0, 0]);
    expect(
      core
        .receive('n2', ack(3, lastIndexIn(third)))
        .completeLoads()
        .takeOne('append', 'n2').previousIndex,
    ).to.equal(lastIndexIn(third));
  });

  it('"if there exists an N > commitIndex, a majority of matchIndex[i] ≥ N": counts the leader\'s durable entries too (5.3)', () => {
    const core = settledLeader({ members: ['n1', 'n2', 'n3', 'n4', 'n5'] });
    core.propose('a');
    core.propose('b');
    core.receive('n2', ack(1, 3)).receive('n3', ack(1, 2));
    expect(core.raft.commit, "two of five, and not yet on the leader's disk").to.equal(1);
    expect(core.completeAllWrites().raft.commit, 'three have entry 2').to.equal(2);
    core.receive('n4', ack(1, 3));
    expect(core.raft.commit, 'three have entry 3').to.equal(3);
  });

  it('"and log[N].term == currentTerm: set commitIndex = N" (5.4.2): commits earlier terms only with an entry of its own term', () => {
    const core = newLeader({ batches: [entryBatch(1, 1, ['a']), entryBatch(2, 2, ['b'])] });
    core.receive('n2', ack(3, 2)).receive('n3', ack(3, 2));
    expect(core.raft.commit, 'on all three').to.equal(0);
    core.receive('n2', ack(3, 3));
    expect(core.raft.commit).to.equal(3);
  });
});
