/**
 * Tests read-index reads (Raft thesis 6.4): a result is never stale, and no read waits for a reply that cannot arrive.
 */
import { expect } from 'chai';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  ack,
  append,
  createFollower,
  GROUP,
  grantVote,
  newLeader,
  RaftHarness,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const readIndexReply = (context: number, index: number, refused = false, term = 1) => ({
  kind: 'read_index_reply' as const,
  group: GROUP,
  term,
  context,
  index,
  refused,
});
const readIndexRequest = (context: number, term = 1) => ({ kind: 'read_index' as const, group: GROUP, term, context });

describe('read index request on the Raft leader', () => {
  it('succeeds once a majority replies to a heartbeat round sent after the read arrived', () => {
    const core = settledLeader().read(7);
    expect(core.reads).to.deep.equal([]);
    core.startRound('n2', 'n3');
    expect(core.reads).to.deep.equal([]);
    core.replyToHeartbeat('n3');
    expect(core.reads).to.deep.equal([{ context: 7, index: 1, refused: false }]);
  });

  it('is not confirmed by a heartbeat round sent before the read arrived', () => {
    const core = settledLeader();
    core.startRound('n2', 'n3');
    core.read(7).replyToHeartbeat('n2').replyToHeartbeat('n3');
    expect(core.reads).to.deep.equal([]);
    expect(core.raft.needsHeartbeatRound(2), 'it requests the next round').to.equal(true);
  });

  it('does not trigger a heartbeat round if it is not urgent, and is confirmed by the next round', () => {
    const core = settledLeader();
    core.raft.requestReadIndex(7, 1, core.now, false);
    expect(core.raft.needsHeartbeatRound(1)).to.equal(false);
    core.startRound('n2', 'n3');
    expect(core.replyToHeartbeat('n2').reads).to.deep.equal([{ context: 7, index: 1, refused: false }]);
  });

  it('is not confirmed by a node that does not follow the leader', () => {
    const core = settledLeader().read(7);
    core.startRound('n2', 'n3');
    core.replyToHeartbeat('n2', { stray: 0 });
    expect(core.reads).to.deep.equal([]);
    expect(core.role).to.equal('leader');
  });

  it('counts repeated replies from one voter only once', () => {
    const core = settledLeader({ members: ['n1', 'n2', 'n3', 'n4', 'n5'] }).read(7);
    core.startRound('n2', 'n3');
    core.replyToHeartbeat('n2').replyToHeartbeat('n2');
    expect(core.reads).to.deep.equal([]);
    expect(core.replyToHeartbeat('n3').reads).to.have.length(1);
  });

  it('waits until an entry of the leader’s own term is committed', () => {
    const core = newLeader({ logTerms: [1] })
      .receive('n2', ack(2, 1))
      .read(7);
    core.startRound('n2');
    core.replyToHeartbeat('n2');
    expect(core.reads).to.deep.equal([]);
    core.receive('n2', ack(2, 2));
    expect(core.reads).to.deep.equal([{ context: 7, index: 2, refused: false }]);
  });

  it('returns at least the commit index at the time of the request', () => {
    const core = settledLeader();
    core.propose('a');
    core.completeAllWrites().receive('n2', ack(1, 2)).read(7).startRound('n2');
    expect(core.replyToHeartbeat('n2').reads[0]?.index).to.equal(2);
  });

  it("is not confirmed by a reply from a peer that was not sent this group's heartbeat", () => {
    const core = settledLeader().read(7);
    core.startRound('n2');
    expect(core.replyToHeartbeat('n3').reads).to.deep.equal([]);
  });

  it('is not confirmed by replies to heartbeat rounds of an earlier term', () => {
    const core = settledLeader();
    core.startRound('n2', 'n3');
    core.startRound('n2', 'n3');
    // The node loses and regains leadership before the replies arrive.
    core
      .receive('n2', voteRequest(2, 9, 9, { transfer: true }))
      .completeAllWrites()
      .timeOut();
    for (const pre of [true, false]) core.receive('n3', grantVote(3, pre)).completeAllWrites();
    expect(core.raft.view()).to.include({ role: 'leader', term: 3 });
    core.receive('n2', ack(3, core.raft.log.last)).read(7);
    core.replyToHeartbeat('n2', { round: 1 }).replyToHeartbeat('n2', { round: 2 });
    expect(core.reads).to.deep.equal([]);
    core.startRound('n2');
    expect(core.replyToHeartbeat('n2').reads).to.have.length(1);
  });

  it('is rejected if the leader is deposed or resigns', () => {
    const core = settledLeader()
      .read(7)
      .receive('n2', readIndexRequest(8))
      .receive('n2', append(5, 0, 0));
    expect(core.reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
    expect(core.takeOne('read_index_reply', 'n2')).to.include({ context: 8, refused: true });
    const resigned = settledLeader().read(7);
    resigned.raft.resign('full', resigned.now);
    expect(resigned.raft.takeOutbox().readResults).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });

  it('is rejected once timeout_now has been sent to a transfer target', () => {
    const core = settledLeader();
    expect(core.transfer('n2')).to.equal(true);
    core.read(7);
    expect(core.reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });

  it('is rejected if reads_max reads are already waiting', () => {
    const core = settledLeader({ settings: { reads_max: 2 } })
      .read(1)
      .read(2)
      .read(3);
    expect(core.reads).to.deep.equal([{ context: 3, index: 0, refused: true }]);
  });
});

describe('read index request on a Raft follower', () => {
  it("is forwarded to the leader, and returns the leader's index", () => {
    const core = createFollower('n2').read(7);
    expect(core.takeOne('read_index', 'n2')).to.deep.equal(readIndexRequest(7));
    core.receive('n2', readIndexReply(7, 5));
    expect(core.reads).to.deep.equal([{ context: 7, index: 5, refused: false }]);
  });

  it('is rejected immediately if no leader is known', () => {
    expect(new RaftHarness().read(7).reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });

  it('is rejected as soon as the link to the leader closes', () => {
    expect(createFollower('n2').read(7).unlink('n2').reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });

  it('is rejected if the leader changes or the election timer fires', () => {
    const core = createFollower('n2').read(7);
    core.heartbeat('n3', 2);
    expect(core.reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
    expect(createFollower('n2').read(7).timeOut().reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });

  it('is resent, oldest first and at most once per resend_ms, if an active leader has not replied', () => {
    const core = createFollower('n2', { settings: { resend_ms: 500, election_ms: 10_000 } }).read(7);
    core.advance(400).read(8).sent = [];
    const forwarded = () =>
      core.sent.splice(0).map(({ message }) => ('context' in message ? message.context : message.kind));
    core.advance(101).heartbeat('n2', 1);
    expect(forwarded()).to.deep.equal([7]);
    core.advance(400).heartbeat('n2', 1);
    expect(forwarded()).to.deep.equal([8]);
    core.heartbeat('n2', 1);
    expect(forwarded()).to.deep.equal([]);
    core.receive('n2', readIndexReply(7, 5)).advance(1000).heartbeat('n2', 1);
    expect(forwarded()).to.deep.equal([8]);
    expect(core.reads).to.deep.equal([{ context: 7, index: 5, refused: false }]);
  });

  it('completes only once, and ignores late or duplicate replies', () => {
    const core = createFollower('n2').read(7).unlink('n2').link('n2');
    core.heartbeat('n2', 1);
    core.reads = [];
    expect(core.receive('n2', readIndexReply(7, 5)).reads).to.deep.equal([]);
    core.read(8).receive('n2', readIndexReply(8, 5)).receive('n2', readIndexReply(8, 6));
    expect(core.reads).to.deep.equal([{ context: 8, index: 5, refused: false }]);
  });

  it('is rejected if reads_max reads are already waiting', () => {
    const core = createFollower('n2', { settings: { reads_max: 2 } })
      .read(1)
      .read(2)
      .read(3);
    expect(core.reads).to.deep.equal([{ context: 3, index: 0, refused: true }]);
  });
});

describe('read index request forwarded by a follower', () => {
  it('gets a reply once a majority confirms the leader', () => {
    const core = settledLeader().receive('n2', readIndexRequest(7));
    expect(core.take('read_index_reply')).to.deep.equal([]);
    core.startRound('n3');
    expect(core.replyToHeartbeat('n3').takeOne('read_index_reply', 'n2')).to.deep.equal(readIndexReply(7, 1));
  });

  it('is rejected if it is from another term', () => {
    const core = settledLeader();
    for (const term of [0, 2])
      expect(core.receive('n2', readIndexRequest(7, term)).takeOne('read_index_reply').refused).to.equal(true);
  });

  it('is rejected by a node that is not the leader', () => {
    expect(createFollower('n2').receive('n3', readIndexRequest(7)).takeOne('read_index_reply', 'n3').refused).to.equal(
      true,
    );
  });

  it('is dropped if the follower disconnects, because a restarted follower reuses read contexts', () => {
    const core = settledLeader().receive('n2', readIndexRequest(1)).unlink('n2');
    core.propose('a');
    core.link('n2').completeAllWrites().receive('n2', ack(1, 2)).receive('n2', readIndexRequest(1));
    core.startRound('n2', 'n3');
    core.replyToHeartbeat('n2').replyToHeartbeat('n3');
    expect(core.takeOne('read_index_reply', 'n2'), 'not the old index').to.include({ index: 2, refused: false });
  });
});

describe('read index request in a simulated Raft group of three', () => {
  const startCluster = () => {
    const cluster = new RaftCluster({ seed: 2 }).start();
    cluster.until(() => cluster.hasConverged());
    return cluster;
  };

  it('succeeds on every node without waiting for the next regular heartbeat', () => {
    const cluster = startCluster();
    cluster.advance(1000);
    const reads = cluster.ids.map((id) => cluster.read(id));
    expect(cluster.until(() => reads.every(({ result }) => result?.refused === false))).to.be.below(10);
  });

  it('is rejected on an isolated leader, and on followers that forwarded it to that leader', () => {
    const cluster = startCluster();
    const oldLeader = cluster.leader();
    cluster.isolate(oldLeader);
    const reads = cluster.ids.map((id) => cluster.read(id));
    cluster.until(() => reads.every(({ result }) => result !== null), 5000);
    expect(reads.every(({ result }) => result?.refused)).to.equal(true);
  });

  it('sees all earlier commits on a follower that has just restarted', () => {
    for (let seed = 1; seed <= 50; seed++) {
      const cluster = new RaftCluster({ seed }).start();
      cluster.until(() => cluster.hasConverged());
      const leaderId = cluster.leader();
      const [restarted = '', stopped = ''] = cluster.followers();
      cluster.crash(stopped);
      // The follower crashes while its read is still pending on the leader.
      cluster.read(restarted);
      cluster.advance(1.5);
      cluster.crash(restarted);
      cluster.start(restarted);
      cluster.advance(cluster.randomBelow(4));
      cluster.propose(leaderId, 'written');
      const before = cluster.checker.commitIndex('g');
      cluster.until(() => cluster.checker.commitIndex('g') > before);
      const pendingRead = cluster.read(restarted);
      cluster.until(() => pendingRead.result !== null);
    }
  });
});
