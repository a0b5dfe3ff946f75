/** Tests when a Raft leader steps down or transfers leadership. Section numbers refer to the Raft thesis. */
import { expect } from 'chai';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import { ack, append, createFollower, GROUP, newLeader, settledLeader } from '../../../support/raft/raft-harness.js';

const ELECTION_TIMEOUT_MS = 1000;
const timeoutNowMessage = (term: number) => ({ kind: 'timeout_now' as const, group: GROUP, term });

describe("Raft leader's quorum check (thesis 6.2)", () => {
  it('steps down and reports no leader after an election timeout without replies from a majority', () => {
    const core = settledLeader().advance(1.5 * ELECTION_TIMEOUT_MS);
    expect(core.raft.view()).to.include({ role: 'follower', leader: '', term: 1 });
    expect(core.raft.takeOutbox().stepDownReason).to.equal('');
  });

  it('keeps leading while a majority replies to heartbeats', () => {
    const core = settledLeader();
    for (let i = 0; i < 50; i++) {
      core.startRound('n2');
      core.advance(100).replyToHeartbeat('n2');
    }
    expect(core.role).to.equal('leader');
  });

  it('measures contact from when a heartbeat was sent, not from when its reply arrived', () => {
    const core = settledLeader();
    core.startRound('n2');
    const sentAt = core.now;
    core.advance(0.9 * ELECTION_TIMEOUT_MS).replyToHeartbeat('n2', { sentAt });
    expect(core.advance(0.5 * ELECTION_TIMEOUT_MS).role).to.equal('follower');
  });

  it('ignores replies from learners, and from nodes that do not follow this leader', () => {
    const core = newLeader({ configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: ['n4'] } });
    for (let i = 0; i < 15; i++) {
      core.startRound('n2', 'n4');
      core.advance(100).replyToHeartbeat('n2', { stray: 0 }).replyToHeartbeat('n4');
    }
    expect(core.role).to.equal('follower');
  });

  it('gives a new leader a full election timeout before the first check', () => {
    const core = newLeader({ seed: 7 });
    expect(core.advance(0.95 * ELECTION_TIMEOUT_MS).role).to.equal('leader');
  });
});

describe('Raft leader and slow disks', () => {
  const runHeartbeats = (core: ReturnType<typeof settledLeader>, ms: number, ...responders: string[]) => {
    for (let i = 0; i < ms / 100; i++) {
      core.startRound(...responders);
      for (const id of responders) core.replyToHeartbeat(id);
      core.advance(100);
    }
    return core;
  };

  it('transfers leadership if only its own disk has not synced for an election timeout', () => {
    const core = settledLeader();
    core.propose('a');
    core.startWrite().receive('n2', ack(1, 2)).receive('n3', ack(1, 2));
    runHeartbeats(core, 2 * ELECTION_TIMEOUT_MS, 'n2', 'n3');
    expect(core.raft.commit).to.equal(2);
    expect(core.take('timeout_now')).to.deep.equal([timeoutNowMessage(1)]);
  });

  it('does not transfer leadership while its disk keeps syncing', () => {
    const core = settledLeader();
    for (let i = 0; i < 30; i++) {
      core.propose(`${i}`);
      core.completeAllWrites().receive('n2', ack(1, core.raft.log.last));
      runHeartbeats(core, 100, 'n2', 'n3');
    }
    expect(core.take('timeout_now')).to.deep.equal([]);
  });

  it('does not transfer leadership if a majority needs its slow disk', () => {
    const core = settledLeader();
    core.propose('a');
    runHeartbeats(core.startWrite().receive('n2', ack(1, 2)), 2 * ELECTION_TIMEOUT_MS, 'n2');
    expect(core.take('timeout_now')).to.deep.equal([]);
  });

  it('does not transfer leadership if all disks are equally slow', () => {
    const core = settledLeader();
    core.propose('a');
    runHeartbeats(core.startWrite(), 3 * ELECTION_TIMEOUT_MS, 'n2', 'n3');
    core.receive('n2', ack(1, 2)).receive('n3', ack(1, 2));
    runHeartbeats(core, 3 * ELECTION_TIMEOUT_MS, 'n2', 'n3');
    expect(core.propose('b')).to.equal(3);
    expect(core.take('timeout_now')).to.deep.equal([]);
  });

  it("rules out a quick leadership transfer if the leader's or the target's disk is slow", () => {
    const core = settledLeader();
    expect(core.raft.canTransferQuickly('n2', core.now)).to.equal(true);
    core.propose('a');
    runHeartbeats(core.startWrite().receive('n2', ack(1, 2)), ELECTION_TIMEOUT_MS / 2, 'n2', 'n3');
    expect(core.raft.canTransferQuickly('n2', core.now), 'its own disk').to.equal(false);
    core.finishWrite();
    expect([core.raft.canTransferQuickly('n2', core.now), core.raft.canTransferQuickly('n3', core.now)]).to.deep.equal([
      true,
      false,
    ]);
  });

  it('allows a quick leadership transfer to a formerly slow member after a period without writes', () => {
    const core = settledLeader();
    core.propose('a');
    runHeartbeats(core.completeAllWrites(), ELECTION_TIMEOUT_MS / 2, 'n2', 'n3')
      .receive('n2', ack(1, 2))
      .receive('n3', ack(1, 2));
    expect(core.raft.canTransferQuickly('n2', core.now)).to.equal(false);
    runHeartbeats(core, 3000, 'n2', 'n3');
    expect(core.raft.canTransferQuickly('n2', core.now)).to.equal(true);
  });

  it('rules out a quick leadership transfer to a member that lacks committed entries', () => {
    const core = settledLeader();
    core.propose('a');
    core.completeAllWrites().receive('n3', ack(1, 2));
    expect([core.raft.canTransferQuickly('n2', core.now), core.raft.canTransferQuickly('n3', core.now)]).to.deep.equal([
      false,
      true,
    ]);
    core.receive('n2', ack(1, 2));
    expect(core.raft.canTransferQuickly('n2', core.now)).to.equal(true);
  });

  it('does not transfer leadership while idle', () => {
    expect(runHeartbeats(settledLeader(), 10 * ELECTION_TIMEOUT_MS, 'n2', 'n3').propose('a')).to.equal(2);
  });

  it('is replaced if its disk hangs, without losing the entries that it had sent', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const cluster = new RaftCluster({ seed }).start();
      cluster.until(() => cluster.hasConverged());
      const oldLeader = cluster.leader();
      cluster.setDiskLatency(oldLeader, Number.POSITIVE_INFINITY);
      const index = cluster.propose(oldLeader, 'a') as number;
      cluster.until(() => cluster.leader() !== oldLeader && cluster.leader() !== '', 10 * ELECTION_TIMEOUT_MS);
      expect(cluster.checker.commitIndex('g')).to.be.at.least(index);
      cluster.propose(cluster.leader(), 'b');
      cluster.until(() => cluster.checker.commitIndex('g') > index + 1);
      cluster.heal();
      cluster.until(() => cluster.hasConverged());
    }
  });
});

describe('Raft leadership transfer (thesis 3.10)', () => {
  it('sends timeout_now once the target has caught up', () => {
    const core = settledLeader();
    core.propose('a');
    expect(core.transfer('n2')).to.equal(true);
    expect(core.take('timeout_now')).to.deep.equal([]);
    core.receive('n2', ack(1, 2));
    expect(core.takeOne('timeout_now', 'n2')).to.deep.equal(timeoutNowMessage(1));
  });

  it('sends timeout_now immediately, and only once, if the target is already caught up', () => {
    const core = settledLeader();
    core.transfer('n2');
    core.receive('n2', ack(1, 1));
    expect(core.take('timeout_now', 'n2')).to.have.length(1);
  });

  it('rejects proposals during the transfer', () => {
    const core = settledLeader();
    core.transfer('n2');
    expect(core.propose('a')).to.equal('handing over');
  });

  it('aborts if the target has not won within an election timeout', () => {
    const core = settledLeader();
    core.transfer('n2');
    for (let i = 0; i < 10; i++) {
      core.startRound('n2');
      core.advance(100).replyToHeartbeat('n2');
    }
    expect(core.propose('a')).to.equal(2);
    core.startRound('n3');
    core.replyToHeartbeat('n3');
    expect(core.transfer('n3'), 'another transfer can start').to.equal(true);
  });

  it('aborts if the link to the target closes before timeout_now is sent', () => {
    const core = settledLeader();
    core.propose('a');
    core.transfer('n2');
    core.unlink('n2');
    expect(core.propose('b')).to.equal(3);
  });

  it('continues if the link closes after timeout_now is sent, because the target may be campaigning', () => {
    const core = settledLeader();
    core.transfer('n2');
    core.unlink('n2');
    expect(core.propose('a')).to.equal('handing over');
    core.read(7);
    expect(core.reads[0]?.refused).to.equal(true);
  });

  it('ends when the leader steps down, so that it accepts proposals if re-elected', () => {
    const cluster = new RaftCluster({ seed: 3 }).start();
    cluster.until(() => cluster.hasConverged());
    const oldLeader = cluster.leader();
    const [transferTarget = ''] = cluster.followers();
    cluster.block(oldLeader, transferTarget);
    cluster.transferLeadership(oldLeader, transferTarget);
    for (const id of cluster.ids) cluster.block(id, oldLeader);
    cluster.until(() => !cluster.group(oldLeader).isLeader);
    cluster.heal();
    cluster.until(() => cluster.hasConverged());
    if (cluster.leader() !== oldLeader) {
      cluster.transferLeadership(cluster.leader(), oldLeader);
      cluster.until(() => cluster.leader() === oldLeader && cluster.hasConverged());
    }
    expect(cluster.propose(oldLeader, 'a')).to.be.a('number');
  });

  it('refuses a target that has not replied to recent heartbeats', () => {
    const core = settledLeader();
    core.advance(400);
    expect([core.transfer('n2'), core.transfer('n3')]).to.deep.equal([false, false]);
    core.startRound('n3');
    core.replyToHeartbeat('n3');
    expect([core.transfer('n2'), core.transfer('n3')]).to.deep.equal([false, true]);
  });

  it('refuses the leader itself, a learner, a non-member, a disconnected node and a second concurrent transfer', () => {
    const core = newLeader({ configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: ['n4'] } }).unlink(
      'n3',
    );
    for (const to of ['n1', 'n3', 'n4', 'n9', '']) expect(core.transfer(to), to).to.equal(false);
    expect(core.transfer('n2')).to.equal(true);
    expect(core.transfer('n2')).to.equal(false);
    expect(createFollower('n2').transfer('n3'), 'a follower cannot start a transfer').to.equal(false);
  });

  it('makes the target skip the pre-vote and set the transfer flag in its vote requests', () => {
    const core = createFollower('n2', { logTerms: [1] })
      .receive('n2', timeoutNowMessage(1))
      .completeAllWrites();
    expect(core.raft.view()).to.include({ role: 'candidate', term: 2 });
    expect(core.take('vote_request', 'n3')[0]).to.include({ pre: false, transfer: true, term: 2 });
  });

  it("falls back to a normal pre-vote if the target's first election times out", () => {
    const core = createFollower('n2', { logTerms: [1] })
      .receive('n2', timeoutNowMessage(1))
      .completeAllWrites();
    core.sent = [];
    core.timeOut();
    expect(core.take('vote_request', 'n3')[0]).to.include({ pre: true, transfer: false });
  });

  it('ignores timeout_now from an old term or from a node that is not the leader', () => {
    const core = createFollower('n2', { logTerms: [1, 2] });
    core.receive('n2', timeoutNowMessage(1)).receive('n3', timeoutNowMessage(2));
    expect(core.role).to.equal('follower');
  });

  it('ignores timeout_now on a learner', () => {
    const core = createFollower('n2', {
      logTerms: [1],
      configuration: { voters: ['n2', 'n3'], outgoing: [], learners: ['n1'] },
    });
    expect(core.receive('n2', timeoutNowMessage(1)).role).to.equal('learner');
  });

  it('completes within a few round trips, without losing earlier proposals', () => {
    for (let seed = 1; seed <= 20; seed++) {
      const cluster = new RaftCluster({ seed }).start();
      cluster.until(() => cluster.hasConverged());
      const index = cluster.propose(cluster.leader(), 'a') as number;
      const [transferTarget = ''] = cluster.followers();
      cluster.transferLeadership(cluster.leader(), transferTarget);
      expect(cluster.until(() => cluster.leader() === transferTarget)).to.be.below(20);
      cluster.until(() => cluster.hasConverged());
      expect(cluster.group(transferTarget).commit).to.be.greaterThan(index);
    }
  });

  it('chooses the connected voter with the longest durable log as the default target', () => {
    const core = newLeader({ configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: ['n4'] } });
    core.receive('n4', ack(1, 1)).receive('n3', ack(1, 1));
    expect(core.transferTarget).to.equal('n3');
    expect(core.unlink('n3').transferTarget).to.equal('n2');
    expect(core.unlink('n2').transferTarget).to.equal('');
  });

  it('never chooses a connected voter that has stopped replying to heartbeats', () => {
    const core = newLeader().receive('n3', ack(1, 1));
    const runRound = (...ids: string[]) => {
      core.startRound('n2', 'n3');
      for (const id of ids) core.replyToHeartbeat(id);
      return core.advance(100);
    };
    for (let i = 0; i < 3; i++)
      expect(runRound('n2').transferTarget, 'a few missed replies are tolerated').to.equal('n3');
    expect(runRound('n2').transferTarget).to.equal('n2');
    expect(runRound('n2', 'n3').transferTarget).to.equal('n3');
    for (let i = 0; i < 4; i++) runRound();
    expect(core.transferTarget).to.equal('');
  });
});

describe('Raft leader resignation', () => {
  it('steps down, reports the reason, and then follows the next leader', () => {
    const core = settledLeader();
    core.raft.resign('the disk is full', core.now);
    expect(core.raft.takeOutbox()).to.include({ hasStateChanged: true, stepDownReason: 'the disk is full' });
    expect(core.role).to.equal('follower');
    expect(core.receive('n2', append(2, 1, 1)).raft.leader).to.equal('n2');
  });
});
