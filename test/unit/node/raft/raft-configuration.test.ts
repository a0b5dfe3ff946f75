/** Tests Raft configurations: joint majorities, learners, and which configuration is active (Raft paper, section 6). */
import { expect } from 'chai';
import { encodeConfiguration } from '../../../../node/raft/configuration.js';
import { type EntryBatch, encodeEntryBatch } from '../../../../node/raft/entry-batch.js';
import { CONFIGURATION_ENTRY, type Configuration } from '../../../../node/raft/types.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  ack,
  append,
  createFollower,
  entryBatch,
  GROUP,
  grantVote,
  newLeader,
  RaftHarness,
  reject,
  settledLeader,
} from '../../../support/raft/raft-harness.js';

const jointConfiguration: Configuration = { voters: ['n1', 'n2', 'n3'], outgoing: ['n1', 'n4', 'n5'], learners: [] };

const configurationBatch = (term: number, first: number, configuration: Configuration): EntryBatch =>
  encodeEntryBatch(GROUP, term, first, 0, [{ kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(configuration) }]);

describe('joint Raft configuration', () => {
  it('elects a leader only with majorities of both the old and the new voters', () => {
    const core = new RaftHarness({ configuration: jointConfiguration }).link('n2', 'n3', 'n4', 'n5').timeOut();
    core.receive('n2', grantVote(1, true)).receive('n3', grantVote(1, true));
    expect(core.role).to.equal('precandidate');
    expect(core.receive('n4', grantVote(1, true)).completeAllWrites().role).to.equal('candidate');
    core.receive('n4', grantVote(1)).receive('n5', grantVote(1));
    expect(core.role).to.equal('candidate');
    expect(core.receive('n3', grantVote(1)).role).to.equal('leader');
  });

  it('commits only with majorities of both the old and the new voters', () => {
    const core = newLeader({ configuration: jointConfiguration });
    core.receive('n2', ack(1, 1)).receive('n3', ack(1, 1));
    expect(core.raft.commit).to.equal(0);
    core.receive('n5', ack(1, 1));
    expect(core.raft.commit).to.equal(1);
  });

  it('confirms leadership for a read only with majorities of both the old and the new voters', () => {
    const core = newLeader({ configuration: jointConfiguration }).read(7);
    for (let i = 0; i < 12; i++) {
      core.startRound('n2', 'n3');
      core.replyToHeartbeat('n2').replyToHeartbeat('n3').advance(100);
    }
    expect(core.reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
    expect(core.role).to.equal('follower');
  });

  it('elects no leader until both voter sets have a majority, and then completes the change', () => {
    for (const missing of ['n2', 'n4']) {
      const cluster = new RaftCluster({ ids: ['n1', 'n2', 'n3', 'n4', 'n5'], configuration: jointConfiguration });
      cluster.start(...cluster.ids.filter((id) => id !== 'n1' && id !== missing)).advance(5000);
      expect(cluster.leader(), `without ${missing}`).to.equal('');
      cluster
        .start(missing)
        .until(() => cluster.hasConverged() && cluster.members().join() === jointConfiguration.voters.join());
    }
  });
});

describe('Raft learner', () => {
  it('receives entries but does not count towards commits or reads', () => {
    const core = newLeader({ configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: ['n4', 'n5'] } });
    core.receive('n4', ack(1, 1)).receive('n5', ack(1, 1)).read(7);
    core.startRound('n4', 'n5');
    core.replyToHeartbeat('n4').replyToHeartbeat('n5');
    expect(core.raft.commit).to.equal(0);
    expect(core.reads).to.deep.equal([]);
    core.propose('a');
    expect(core.take('append', 'n4')).to.have.length(1);
  });

  it('receives no vote request', () => {
    const core = new RaftHarness({ configuration: { voters: ['n1', 'n2'], outgoing: [], learners: ['n3'] } }).timeOut();
    expect(core.take('vote_request', 'n2')).to.have.length(1);
    expect(core.take('vote_request', 'n3')).to.deep.equal([]);
    expect(core.link('n3').take('vote_request', 'n3'), 'not after connecting either').to.deep.equal([]);
  });
});

describe('configuration entry in the Raft log', () => {
  const next: Configuration = { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: ['n4'] };

  it('takes effect as soon as it is appended, before it is committed', () => {
    const core = createFollower('n2').receive('n2', append(1, 0, 0, [configurationBatch(1, 1, next)]));
    expect(core.raft.view()).to.deep.include({ configuration: next, commit: 0 });
  });

  it('signals a configuration change when the entry is appended and when it is truncated', () => {
    const { raft, now } = createFollower('n2');
    const changes = [append(1, 0, 0, [entryBatch(1, 1, ['a'])]), append(1, 1, 1, [configurationBatch(1, 2, next)])].map(
      (message) => {
        raft.receive('n2', message, 1, now);
        return raft.takeOutbox().hasStateChanged;
      },
    );
    expect(changes).to.deep.equal([false, true]);
    raft.receive('n2', append(2, 1, 1), 1, now);
    raft.takeOutbox();
    raft.receive('n2', append(2, 1, 1, [entryBatch(2, 2, ['b'])]), 1, now);
    expect(raft.takeOutbox().hasStateChanged).to.equal(true);
  });

  it('reverts to the previous configuration when the entry is truncated', () => {
    const core = createFollower('n2');
    const previous = core.raft.view().configuration;
    core.receive(
      'n2',
      append(1, 0, 0, [
        entryBatch(1, 1, ['a']),
        configurationBatch(1, 2, next),
        configurationBatch(1, 3, jointConfiguration),
      ]),
    );
    expect(core.raft.view().configuration).to.deep.equal(jointConfiguration);
    core.receive('n3', append(2, 2, 1, [entryBatch(2, 3, ['x'])]));
    expect(core.raft.view().configuration).to.deep.equal(next);
    core.receive('n2', append(3, 1, 1, [entryBatch(3, 2, ['y'])]));
    expect(core.raft.view().configuration).to.deep.equal(previous);
  });

  it('is recovered at startup, and determines whether the node is the only voter', () => {
    const alone: Configuration = { voters: ['n1'], outgoing: [], learners: [] };
    const threeVoters = { ...alone, voters: ['n1', 'n2', 'n3'] };
    const options = { configuration: alone, batches: [configurationBatch(1, 1, threeVoters)] };
    const core = new RaftHarness({ ...options, configurations: [{ index: 1, configuration: threeVoters }] });
    expect(core.raft.view().configuration).to.deep.equal(threeVoters);
    expect(core.raft.deadline(), 'it waits for the other voters').to.be.greaterThan(core.now);
    expect(new RaftHarness({ configuration: alone }).raft.deadline()).to.equal(core.now);
  });

  it('makes the leader replicate to a new member from the start of the log', () => {
    const core = settledLeader();
    core.propose('a');
    core.link('n4').setTarget(next.voters, next.learners);
    expect(core.take('append', 'n4').map(({ previousIndex }) => previousIndex)).to.deep.equal([2]);
    core.receive('n4', reject(1, 2, 0, 0));
    expect(core.take('append', 'n4').map(({ previousIndex }) => previousIndex)).to.deep.equal([0]);
  });
});
