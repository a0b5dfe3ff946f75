/** Tests cluster time, which can lag behind real time but never runs ahead of it or decreases in the log. */
import { expect } from 'chai';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  append,
  createFollower,
  entryBatch,
  GROUP,
  grantVote,
  RaftHarness,
  settledLeader,
} from '../../../support/raft/raft-harness.js';

/** Makes `core` the leader by granting its pre-vote and vote from n2. */
function electAsLeader(core: RaftHarness): RaftHarness {
  core
    .link('n2', 'n3')
    .timeOut()
    .receive('n2', grantVote(core.raft.term + 1, true))
    .completeAllWrites();
  return core.receive('n2', grantVote(core.raft.term)).completeAllWrites();
}

describe('cluster time of a Raft group', () => {
  it('advances on the leader by the elapsed time', () => {
    const core = settledLeader();
    const before = core.time;
    for (let i = 0; i < 20; i++) {
      core.startRound('n2');
      core.advance(100).replyToHeartbeat('n2');
    }
    expect(core.time - before).to.equal(2000);
  });

  it('advances on an idle leader', () => {
    const core = new RaftHarness({ members: ['n1'] }).timeOut().completeAllWrites();
    const before = core.time;
    core.advance(60_000);
    expect(core.time - before).to.be.within(59_000, 60_000);
  });

  it('advances by at most 500 ms after a process stall of any length', () => {
    const core = settledLeader();
    const before = core.time;
    core.now += 3600_000;
    core.raft.tick(core.now);
    expect(core.time - before).to.be.at.most(500);
  });

  it('accumulates fractions of a millisecond', () => {
    const core = new RaftHarness({ members: ['n1'] }).timeOut().completeAllWrites();
    const before = core.time;
    for (let i = 0; i < 1000; i++) {
      core.now += 0.7;
      core.raft.tick(core.now);
      expect(core.time).to.equal(Math.floor(core.time));
    }
    expect(core.time - before).to.be.within(699, 700);
  });

  it('advances on a follower only with messages from the leader', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.heartbeat('n2', 1, 0, 5000);
    core.advance(900);
    expect(core.time).to.equal(5000);
    core.heartbeat('n2', 1, 0, 4000);
    expect(core.time, 'it does not decrease').to.equal(5000);
    core.receive('n2', append(1, 1, 1, [entryBatch(1, 2, ['a'], 7000)]));
    expect(core.time).to.equal(7000);
  });

  it('resumes on a new leader from the latest time received from the leader that wrote its last log entry', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.heartbeat('n2', 1, 0, 5000);
    core.unlink('n2');
    const electedAt = core.now;
    expect(electAsLeader(core).time).to.be.within(5000, 5000 + core.now - electedAt);
    expect(core.raft.log.batchAt(2)?.time).to.be.at.least(5000);
  });

  it('ignores a higher time from an earlier leader if a later leader has appended entries', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.heartbeat('n2', 1, 0, 5000);
    core.receive('n3', append(2, 1, 1, [entryBatch(2, 2, ['a'], 3000)]));
    expect(core.time).to.equal(3000);
    const electedAt = core.now;
    electAsLeader(core.unlink('n3'));
    expect(core.raft.log.batchAt(3)?.time).to.be.within(3000, 3000 + core.now - electedAt);
  });

  it('ignores the time sent by a leader from which no entry has arrived', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.heartbeat('n2', 1, 0, 3000);
    core.heartbeat('n3', 2, 0, 5000);
    const electedAt = core.now;
    electAsLeader(core.unlink('n3'));
    expect(core.raft.log.batchAt(2)?.time).to.be.within(3000, 3000 + core.now - electedAt);
  });

  it('ignores the times of truncated entries', () => {
    const core = createFollower('n2', { batches: [entryBatch(1, 1, ['a'], 1000), entryBatch(2, 2, ['b'], 5000)] });
    core.receive('n3', append(3, 1, 1, [entryBatch(1, 2, ['c'], 2000)]));
    const electedAt = core.now;
    electAsLeader(core.unlink('n3'));
    expect(core.raft.log.batchAt(3)?.time).to.be.within(2000, 2000 + core.now - electedAt);
  });

  it('continues after a restart from the highest time on disk', () => {
    const core = electAsLeader(new RaftHarness({ batches: [entryBatch(1, 1, ['a'], 9000)] }));
    expect(core.raft.log.batchAt(2)?.time).to.be.within(9000, 9001);
  });

  it('does not count the time without a leader', () => {
    const core = createFollower('n2', { logTerms: [1] });
    core.heartbeat('n2', 1, 0, 5000);
    core.advance(900).unlink('n2');
    electAsLeader(core);
    expect(core.time).to.be.below(5100);
  });

  it("is included in the leader's heartbeats and entries", () => {
    const core = settledLeader();
    core.advance(300);
    const { rows } = core.startRound('n2');
    expect(rows).to.deep.equal([[GROUP, 1, 1, core.time]]);
    core.propose('a');
    expect(core.raft.log.batchAt(2)?.time).to.equal(core.time);
  });

  it('never decreases between entries or runs ahead of real time across leader changes', () => {
    for (let seed = 1; seed <= 10; seed++) {
      const cluster = new RaftCluster({ seed }).start();
      for (let i = 0; i < 10; i++) {
        cluster.until(() => cluster.hasConverged());
        cluster.propose(cluster.leader(), `${i}`);
        cluster.advance(cluster.randomBelow(1000));
        const oldLeader = cluster.leader();
        cluster.crash(oldLeader);
        cluster.until(() => cluster.leader() !== '');
        cluster.start(oldLeader);
      }
      cluster.until(() => cluster.hasConverged());
      const { log } = cluster.group(cluster.leader());
      let time = 0;
      for (let index = 1; index <= log.last; index++) {
        const entryTime = log.batchAt(index)?.time ?? -1;
        expect(entryTime, `entry ${index}`).to.be.within(time, cluster.now);
        time = entryTime;
      }
      expect(time).to.be.greaterThan(0);
    }
  });
});
