/** Tests how a Raft leader changes the membership of its group (Raft thesis, chapter 4), one rule per test. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { nextConfiguration } from '../../../../node/raft/membership.js';
import type { Configuration, Members, NodeId } from '../../../../node/raft/types.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  ack,
  createFollower,
  grantVote,
  markRepairing,
  newLeader,
  RaftHarness,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const simpleConfiguration = (voters: NodeId[], learners: NodeId[] = []): Configuration => ({
  voters,
  outgoing: [],
  learners,
});
const configurationOf = (core: RaftHarness) => core.raft.view().configuration;

/** Makes the leader's whole log durable on its own disk and acknowledged by `peers`. */
function replicateTo(core: RaftHarness, ...peers: NodeId[]): RaftHarness {
  core.completeAllWrites();
  for (const peer of peers) core.receive(peer, ack(core.raft.term, core.raft.log.last));
  return core;
}

/** Sends a heartbeat round, and delivers the replies of `peers`. */
function exchangeHeartbeat(core: RaftHarness, ...peers: NodeId[]): RaftHarness {
  core.advance(1).startRound(...peers);
  for (const peer of peers) core.replyToHeartbeat(peer);
  return core;
}

/** Creates a leader of n1, n2 and n3 that is replacing n3 with n4. The entry that adds n4 as a learner is committed. */
function leaderWithLearner(): RaftHarness {
  return replicateTo(settledLeader().link('n4').setTarget(['n1', 'n2', 'n4']), 'n2', 'n3');
}

/** Creates a leader that is replacing n3 with n4, and has appended the joint configuration to its own log only. */
function leaderInJointConsensus(): RaftHarness {
  return exchangeHeartbeat(replicateTo(leaderWithLearner(), 'n4'), 'n2', 'n3', 'n4');
}

const JOINT_CONFIGURATION: Configuration = { voters: ['n1', 'n2', 'n4'], outgoing: ['n1', 'n2', 'n3'], learners: [] };

describe('Raft leader with a target membership', () => {
  it('first adds all new nodes as learners, in one entry (thesis 4.2.1)', () => {
    const core = settledLeader().link('n4', 'n5').setTarget(['n1', 'n2', 'n4', 'n5'], ['n6']);
    expect(configurationOf(core)).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n3'], ['n4', 'n5', 'n6']));
    expect(core.raft.log.last).to.equal(2);
    expect(core.takeOne('append', 'n4').previousIndex, 'new learners receive entries immediately').to.equal(1);
  });

  it('skips joint consensus if no voter changes', () => {
    const core = replicateTo(settledLeader().setTarget(['n1', 'n2', 'n3'], ['n4']), 'n2').setTarget(
      ['n3', 'n2', 'n1'],
      ['n5'],
    );
    expect(configurationOf(core)).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n3'], ['n5']));
    expect(replicateTo(core, 'n2').raft.view()).to.include({ targetMembers: null, last: 3 });
  });

  it('starts no change until an entry of its own term is committed (thesis erratum on single-server changes)', () => {
    const core = newLeader({ logTerms: [1, 1] }).setTarget(['n1', 'n2', 'n3'], ['n4']);
    expect(core.raft.log.last, 'only its no-op').to.equal(3);
    core.receive('n2', ack(2, 2));
    expect(core.raft.log.last).to.equal(3);
    core.receive('n2', ack(2, 3));
    expect(configurationOf(core).learners).to.deep.equal(['n4']);
  });

  it('starts no change until the previous configuration is committed (thesis 4.1)', () => {
    const core = settledLeader().setTarget(['n1', 'n2', 'n3'], ['n4']).setTarget(['n1', 'n2', 'n3'], ['n5']);
    expect(configurationOf(core).learners).to.deep.equal(['n4']);
    expect(configurationOf(replicateTo(core, 'n2')).learners).to.deep.equal(['n5']);
  });

  it('starts no change during a leadership transfer, and resumes if the transfer fails', () => {
    const core = settledLeader();
    core.transfer('n2');
    core.setTarget(['n1', 'n2', 'n3'], ['n4']);
    expect(core.raft.log.last).to.equal(1);
    for (let i = 0; i < 5; i++) exchangeHeartbeat(core, 'n2', 'n3').advance(250);
    expect(configurationOf(core).learners).to.deep.equal(['n4']);
  });

  it('ignores a target that equals the current membership or has no voters', () => {
    const core = settledLeader().setTarget(['n3', 'n1', 'n2', 'n1']).setTarget([], ['n1', 'n2', 'n3']);
    expect(core.raft.view()).to.deep.include({ last: 1, targetMembers: null });
  });

  it('switches to a new target while only learners have been added', () => {
    const core = leaderWithLearner().setTarget(['n1', 'n2', 'n3', 'n5']);
    expect(configurationOf(core)).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n3'], ['n5']));
    expect(configurationOf(replicateTo(core, 'n2').setTarget(['n1', 'n2', 'n3']))).to.deep.equal(
      simpleConfiguration(['n1', 'n2', 'n3']),
    );
  });

  it('drops the target on losing leadership, and ignores a target as a follower', () => {
    const core = leaderWithLearner();
    core.receive('n2', voteRequest(2, 9, 1, { transfer: true }));
    expect(core.raft.view()).to.include({ role: 'follower', targetMembers: null });
    expect(createFollower('n2').setTarget(['n1']).raft.view()).to.include({ last: 0, targetMembers: null });
  });

  it('reports the target and the learners that it is waiting for', () => {
    const core = leaderWithLearner();
    expect(core.raft.view()).to.deep.include({
      targetMembers: { voters: ['n1', 'n2', 'n4'], learners: [] },
      votersCatchingUp: ['n4'],
    });
    expect(leaderInJointConsensus().raft.view().votersCatchingUp).to.deep.equal([]);
  });

  it('signals a change when the target is reached, so that callers need not poll', () => {
    const core = settledLeader().setTarget(['n1', 'n2', 'n3'], ['n4']).completeAllWrites();
    const { stateChangeCount } = core;
    core.receive('n2', ack(1, 2));
    expect(core.raft.view().commit).to.equal(2);
    expect(core.stateChangeCount).to.equal(stateChangeCount + 1);
  });

  it('accepts proposals during a membership change', () => {
    expect([leaderWithLearner().propose('a'), leaderInJointConsensus().propose('b')]).to.deep.equal([3, 4]);
  });
});

describe('promotion of Raft learners (thesis 4.2.1)', () => {
  it('promotes a learner once it has caught up and replies to a heartbeat', () => {
    const core = replicateTo(leaderWithLearner(), 'n4');
    expect(configurationOf(core).outgoing, 'no heartbeat reply yet').to.deep.equal([]);
    expect(configurationOf(exchangeHeartbeat(core, 'n2', 'n4'))).to.deep.equal(JOINT_CONFIGURATION);
  });

  it('requires another catch-up round if a round took an election timeout or longer', () => {
    const core = leaderWithLearner();
    core.propose('a');
    for (let i = 0; i < 20; i++) exchangeHeartbeat(replicateTo(core, 'n2'), 'n2', 'n4').advance(99);
    core.receive('n4', ack(1, 2));
    expect(configurationOf(core).outgoing, 'the round was slow, and there are newer entries').to.deep.equal([]);
    expect(configurationOf(exchangeHeartbeat(core, 'n2', 'n4')).outgoing).to.deep.equal([]);
    expect(configurationOf(replicateTo(core, 'n4')).outgoing).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('promotes a learner after two slow rounds if all committed entries are in flight to it', () => {
    const core = leaderWithLearner();
    for (let round = 0; round < 2; round++) {
      expect(configurationOf(core).outgoing).to.deep.equal([]);
      const { last } = core.raft.log;
      core.propose('a');
      for (let i = 0; i < 20; i++) exchangeHeartbeat(replicateTo(core, 'n2'), 'n2', 'n4').advance(99);
      core.receive('n4', ack(1, last));
    }
    expect(configurationOf(core).outgoing).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('delays the change while a learner is unreachable, but keeps committing entries', () => {
    const core = leaderWithLearner().unlink('n4');
    for (let i = 0; i < 50; i++) {
      expect(core.propose(`${i}`)).to.equal(3 + i);
      exchangeHeartbeat(replicateTo(core, 'n2', 'n3'), 'n2', 'n3').advance(99);
    }
    expect(core.raft.view()).to.deep.include({
      commit: 52,
      configuration: simpleConfiguration(['n1', 'n2', 'n3'], ['n4']),
    });
  });

  it('does not promote a learner that is under repair', () => {
    const core = leaderWithLearner().completeAllWrites();
    core.receive('n4', markRepairing(ack(1, 2)));
    expect(configurationOf(exchangeHeartbeat(core, 'n2', 'n4')).outgoing).to.deep.equal([]);
    core.receive('n4', ack(1, 2));
    expect(configurationOf(core).outgoing).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('starts no voter change until a majority of the new voters is responsive', () => {
    const core = replicateTo(settledLeader().setTarget(['n1', 'n3']), 'n2');
    exchangeHeartbeat(core, 'n2');
    expect(configurationOf(core)).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n3']));
    expect(configurationOf(exchangeHeartbeat(core, 'n3')).voters).to.deep.equal(['n1', 'n3']);
  });
});

describe('Raft joint consensus (thesis 4.3)', () => {
  it('commits and confirms reads only with majorities of both the old and the new voters', () => {
    const core = leaderInJointConsensus().completeAllWrites().read(7);
    core.receive('n3', ack(1, 3));
    exchangeHeartbeat(core, 'n3');
    expect([core.raft.commit, core.reads.length]).to.deep.equal([2, 0]);
    core.receive('n4', ack(1, 3));
    exchangeHeartbeat(core, 'n4');
    expect([core.raft.commit, core.reads.length]).to.deep.equal([3, 1]);
  });

  it('switches to the new voters alone as soon as the joint configuration is committed', () => {
    const core = leaderInJointConsensus();
    expect(configurationOf(core)).to.deep.equal(JOINT_CONFIGURATION);
    expect(configurationOf(replicateTo(core, 'n2'))).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n4']));
    expect(core.raft.view(), 'the final configuration is appended').to.include({ commit: 3, last: 4 });
    expect(replicateTo(core, 'n4').raft.view()).to.include({ commit: 4, last: 4, targetMembers: null });
  });

  it('is completed by any leader, even one without a target membership', () => {
    const core = newLeader({ configuration: { ...JOINT_CONFIGURATION, learners: ['n5'] } });
    expect(configurationOf(core).outgoing).to.deep.equal(['n1', 'n2', 'n3']);
    core.receive('n2', ack(1, 1));
    expect(configurationOf(core)).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n4'], ['n5']));
  });

  it('completes before another membership change starts', () => {
    const core = replicateTo(leaderInJointConsensus().setTarget(['n1', 'n2', 'n3']), 'n2');
    expect(configurationOf(core)).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n4']));
    expect(configurationOf(replicateTo(core, 'n2'))).to.deep.equal(simpleConfiguration(['n1', 'n2', 'n4'], ['n3']));
  });

  it("counts votes by the candidate's configuration, because a new voter may not know of its promotion", () => {
    const core = new RaftHarness({ configuration: JOINT_CONFIGURATION }).link('n2', 'n3', 'n4').timeOut();
    core.receive('n3', grantVote(1, true));
    expect(core.role).to.equal('precandidate');
    expect(core.receive('n4', grantVote(1, true)).completeAllWrites().role).to.equal('candidate');
  });
});

describe('removal of the Raft leader (thesis 4.2.2)', () => {
  const leavingLeader = () => exchangeHeartbeat(settledLeader().setTarget(['n2', 'n3']), 'n2', 'n3');

  it('transfers leadership to a remaining voter once the joint configuration is committed', () => {
    const core = leavingLeader().completeAllWrites().receive('n3', ack(1, 2));
    expect(core.take('timeout_now')).to.deep.equal([]);
    core.receive('n2', ack(1, 2));
    expect(core.takeOne('timeout_now', 'n2').term).to.equal(1);
    expect(configurationOf(core).outgoing, 'the next leader appends the final configuration').to.deep.equal([
      'n1',
      'n2',
      'n3',
    ]);
    expect(core.propose('a')).to.equal('handing over');
  });

  it('skips a remaining voter that is behind', () => {
    const core = leavingLeader();
    core.peersBehind.add('n2');
    expect(replicateTo(core, 'n2', 'n3').take('timeout_now', 'n3')).to.have.length(1);
  });

  it('keeps leading for 30 election timeouts if all remaining voters are behind', () => {
    const core = leavingLeader();
    core.peersBehind.add('n2').add('n3');
    replicateTo(core, 'n2', 'n3');
    const transfersWithin = (ms: number) => {
      for (let i = 0; i < ms / 100; i++) exchangeHeartbeat(core, 'n2', 'n3').advance(100);
      return core.take('timeout_now').length;
    };
    expect([transfersWithin(28_000), transfersWithin(3000)]).to.deep.equal([0, 1]);
  });

  it('retries a failed transfer, and accepts proposals most of the time in between', () => {
    const core = replicateTo(leavingLeader(), 'n2', 'n3');
    core.take('timeout_now');
    let proposed = 0;
    for (let i = 0; i < 100; i++) {
      exchangeHeartbeat(core, 'n2', 'n3').advance(99);
      if (typeof core.propose('a') === 'number') proposed++;
      replicateTo(core, 'n2', 'n3');
    }
    expect(core.take('timeout_now')).to.have.length(2);
    expect(proposed).to.be.greaterThan(70);
  });

  it('never transfers leadership to a voter that is also leaving', () => {
    const core = newLeader({ configuration: JOINT_CONFIGURATION }).advance(400);
    expect(exchangeHeartbeat(core, 'n3').transferTarget).to.equal('');
    expect(exchangeHeartbeat(core, 'n2').transferTarget).to.equal('n2');
  });

  it('removes any leader within an election timeout, and the group keeps accepting proposals', () => {
    const ids = ['n1', 'n2', 'n3', 'n4'];
    const cluster = new RaftCluster({ ids, configuration: simpleConfiguration(['n1', 'n2', 'n3']) }).start();
    cluster.until(() => cluster.hasConverged());
    for (let i = 0; i < 4; i++) {
      const removed = cluster.leader();
      const voters = ids.filter((id) => id !== removed);
      const isRemoved = () => {
        cluster.setTarget({ voters, learners: [] });
        return cluster.hasConverged() && !cluster.members().includes(removed);
      };
      const took_ms = cluster.until(isRemoved);
      expect(took_ms, 'no election timeout is needed').to.be.lessThan(1000);
      expect(cluster.propose(cluster.leader(), 'a')).to.be.a('number');
    }
  });
});

describe('steps from one Raft configuration to another', () => {
  const anyNodeIds = (min: number) =>
    fc.uniqueArray(fc.constantFrom('n1', 'n2', 'n3', 'n4', 'n5', 'n6'), { minLength: min });
  const members = fc
    .tuple(anyNodeIds(1), anyNodeIds(0))
    .map(([voters, learners]): Members => ({ voters, learners: learners.filter((id) => !voters.includes(id)) }));
  const sorted = ({ voters, learners }: Members) => [[...voters].sort(), [...learners].sort()];

  it('reaches the target in at most four steps, each sharing a voter set with the previous one', async () => {
    await fc.assert(
      fc.property(members, members, (initial, target) => {
        let current: Configuration = { ...initial, outgoing: [] };
        for (let steps = 0; ; steps++) {
          const next = nextConfiguration(current, target, () => true);
          if (next === null) break;
          expect(steps).to.be.lessThan(4);
          expect(next.voters).to.not.have.length(0);
          // Consecutive configurations must both require a majority of the same voter set.
          const voterSets = [current.voters, current.outgoing].map(String);
          expect(
            [next.voters, next.outgoing].map(String).some((half) => half !== '' && voterSets.includes(half)),
          ).to.equal(true);
          current = next;
        }
        expect(current.outgoing).to.deep.equal([]);
        expect(sorted(current)).to.deep.equal(sorted(target));
      }),
    );
  });

  it('demotes a voter by removing it and then adding it as a learner', () => {
    const target = { voters: ['n1', 'n2'], learners: ['n3'] };
    const joint = nextConfiguration(simpleConfiguration(['n1', 'n2', 'n3']), target, () => true);
    expect(joint).to.deep.equal({ voters: ['n1', 'n2'], outgoing: ['n1', 'n2', 'n3'], learners: [] });
    expect(nextConfiguration(simpleConfiguration(['n1', 'n2']), target, () => true)?.learners).to.deep.equal(['n3']);
  });
});
