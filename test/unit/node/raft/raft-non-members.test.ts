/** Tests Raft replicas that are not yet or no longer in the configuration, and how a leader treats them. */
import { expect } from 'chai';
import { encodeConfiguration } from '../../../../node/raft/configuration.js';
import { type EntryBatch, encodeEntryBatch } from '../../../../node/raft/entry-batch.js';
import { CONFIGURATION_ENTRY, type Configuration, type NodeId } from '../../../../node/raft/types.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  ack,
  append,
  entryBatch,
  GROUP,
  grantVote,
  lastIndexIn,
  newLeader,
  RaftHarness,
  reject,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

const simpleConfiguration = (voters: NodeId[], learners: NodeId[] = []): Configuration => ({
  voters,
  outgoing: [],
  learners,
});
const configurationBatch = (term: number, first: number, configuration: Configuration): EntryBatch =>
  encodeEntryBatch(GROUP, term, first, 0, [{ kind: CONFIGURATION_ENTRY, payload: encodeConfiguration(configuration) }]);

describe('Raft replica outside the configuration', () => {
  const nonMember = (logTerms: number[] = []) => new RaftHarness({ id: 'n4', logTerms }).link('n1', 'n2', 'n3');

  it('acts as a learner and never campaigns, even without a leader', () => {
    const core = nonMember([1, 1]).advance(30_000);
    expect(core.role).to.equal('learner');
    expect(core.sent).to.deep.equal([]);
    core.receive('n1', { kind: 'timeout_now', group: GROUP, term: 1 });
    expect(core.role).to.equal('learner');
  });

  it('votes by its own term, vote and log, because the candidate may have a newer configuration (thesis 4.1)', () => {
    const core = nonMember([1, 1]);
    expect(
      core
        .receive('n1', voteRequest(2, 1, 1))
        .completeAllWrites()
        .takeOne('vote_reply'),
    ).to.include({ granted: false, term: 2 });
    expect(
      core
        .receive('n2', voteRequest(2, 2, 1))
        .completeAllWrites()
        .takeOne('vote_reply'),
    ).to.include({ granted: true, term: 2 });
    expect(core.receive('n3', voteRequest(2, 9, 1)).takeOne('vote_reply')).to.include({ granted: false, term: 2 });
  });

  it('accepts entries, and becomes a voter when a configuration entry includes it', () => {
    const core = nonMember().receive('n1', append(1, 0, 0, [entryBatch(1, 1, ['a'])], 1));
    expect(core.raft.view()).to.include({ role: 'learner', leader: 'n1', commit: 1 });
    core.receive('n1', append(1, 1, 1, [configurationBatch(1, 2, simpleConfiguration(['n1', 'n2', 'n4']))]));
    expect(core.role).to.equal('follower');
    core.receive('n2', append(2, 1, 1, [entryBatch(2, 2, ['b'])]));
    expect(core.role, 'the configuration entry was truncated').to.equal('learner');
  });

  it("accepts a snapshot, and takes its role from the snapshot's configuration", () => {
    const core = nonMember();
    core.heartbeat('n1', 1);
    core.completeAllWrites();
    expect(core.installSnapshot(9, 1, { configuration: simpleConfiguration(['n1', 'n4']) })).to.equal(true);
    expect(core.role).to.equal('follower');
  });

  it('forgets an unresponsive leader, and rejects the reads that it had forwarded', () => {
    const core = nonMember();
    core.heartbeat('n1', 1);
    core.read(7).advance(2000);
    expect(core.raft.view().leader).to.equal('');
    expect(core.reads).to.deep.equal([{ context: 7, index: 0, refused: true }]);
  });
});

describe('Raft member that is being removed', () => {
  /** Creates leader n1, which has appended a configuration without n3. No other node has that entry yet. */
  const leaderRemovingN3 = () => {
    const core = settledLeader().setTarget(['n1', 'n2']).advance(1);
    core.startRound('n2', 'n3');
    core
      .replyToHeartbeat('n2')
      .replyToHeartbeat('n3')
      .completeAllWrites()
      .receive('n2', ack(1, 2))
      .receive('n3', ack(1, 2))
      .completeAllWrites();
    expect(core.raft.view()).to.deep.include({ commit: 2, last: 3, configuration: simpleConfiguration(['n1', 'n2']) });
    return core;
  };

  it('receives its removal only after the commit, because its vote may still be needed (thesis 4.2.2, figure 4.6)', () => {
    const core = leaderRemovingN3();
    const removalAppends = () => core.take('append', 'n3').filter((message) => lastIndexIn(message) >= 3);
    core.propose('a');
    expect(removalAppends()).to.deep.equal([]);
    expect(core.startRound('n3').rows[0], 'it still receives heartbeats').to.not.equal(null);
    core.receive('n2', ack(1, 3));
    expect(removalAppends().map(({ commit }) => commit)).to.deep.equal([3]);
  });

  it('is dropped by the leader once it has acknowledged its removal', () => {
    const core = leaderRemovingN3().receive('n2', ack(1, 3));
    expect(core.raft.matchIndexes()).to.have.keys('n1', 'n2');
    core.receive('n3', ack(1, 3)).take('append');
    core.propose('a');
    expect(core.take('append', 'n3')).to.deep.equal([]);
    expect(core.startRound('n3').rows).to.deep.equal([null]);
  });

  it('is dropped by the leader if it disconnects or would need a snapshot', () => {
    const reconnected = leaderRemovingN3().unlink('n3').link('n3').receive('n2', ack(1, 3));
    expect(reconnected.startRound('n3').rows).to.deep.equal([null]);
    const compacted = newLeader({ configuration: simpleConfiguration(['n1', 'n2']) })
      .receive('n2', ack(1, 1))
      .apply()
      .link('n3');
    compacted.compact(1);
    compacted.receive('n3', voteRequest(2, 0, 0, { pre: true })).receive('n3', reject(1, 1, 0, 0));
    expect(compacted.snapshotRecipients).to.deep.equal([]);
    expect(compacted.startRound('n3').rows).to.deep.equal([null]);
  });

  it('has its reads rejected, because it may never receive the entries up to the read index', () => {
    const core = leaderRemovingN3();
    core.receive('n3', { kind: 'read_index', group: GROUP, term: 1, context: 7 });
    expect(core.takeOne('read_index_reply', 'n3').refused).to.equal(true);
  });

  it('can still help elect a leader if the old leader crashes before replicating the removal', () => {
    const ids = ['n1', 'n2', 'n3', 'n4', 'n5'];
    const cluster = new RaftCluster({
      ids,
      configuration: simpleConfiguration(['n1', 'n4', 'n5'], ['n2', 'n3']),
    }).start();
    cluster.until(() => cluster.hasConverged());
    if (cluster.leader() !== 'n1') cluster.transferLeadership(cluster.leader(), 'n1');
    cluster.until(() => cluster.leader() === 'n1' && cluster.hasConverged());
    const outgoing = (id: string) => cluster.group(id).view().configuration.outgoing.length;
    cluster.setTarget({ voters: ['n1', 'n2', 'n3'], learners: [] });
    cluster.until(() => ids.every((id) => outgoing(id) > 0));
    // The final configuration reaches none of the new voters.
    cluster.block('n1', 'n2');
    cluster.block('n1', 'n3');
    cluster.until(() => outgoing('n1') === 0);
    cluster.advance(20);
    cluster.crash('n1');
    cluster.until(() => cluster.hasConverged() && cluster.members().join() === 'n1,n2,n3');
  });
});

describe('Raft member that was removed while partitioned', () => {
  const ids = ['n1', 'n2', 'n3', 'n4'];

  /**
   * Isolates one of four nodes, removes it from the group, and heals the partition. If `tail` >= 0, the other nodes
   * compact their logs to `tail` entries.
   */
  function removeIsolatedNode(
    wasLeader: boolean,
    tail = -1,
  ): { cluster: RaftCluster; removedId: NodeId; term: number } {
    const cluster = new RaftCluster({ ids }).start();
    cluster.until(() => cluster.hasConverged());
    const removedId = wasLeader ? cluster.leader() : (cluster.followers()[0] ?? '');
    cluster.isolate(removedId);
    cluster.propose(removedId, 'an unreplicated entry');
    const voters = ids.filter((id) => id !== removedId);
    cluster.until(() => {
      cluster.setTarget({ voters, learners: [] });
      return cluster.leader() !== removedId && cluster.members().join() === voters.join() && cluster.hasConverged();
    });
    for (const id of voters) if (tail >= 0) cluster.checkpoint(id, tail);
    cluster.advance(5000).heal();
    return { cluster, removedId, term: cluster.group(cluster.leader()).term };
  }

  it('causes no election, learns of its removal from the leader, and stops campaigning (thesis 4.2.3)', () => {
    for (const wasLeader of [false, true]) {
      const { cluster, removedId, term } = removeIsolatedNode(wasLeader);
      cluster.advance(10_000);
      expect(cluster.group(cluster.leader()).term).to.equal(term);
      expect(cluster.group(removedId).view()).to.include({ role: 'learner', leader: '' });
    }
  });

  it('causes no election even if the leader has compacted the removal entry', () => {
    const { cluster, removedId, term } = removeIsolatedNode(false, 0);
    cluster.advance(10_000);
    expect(cluster.group(cluster.leader()).term).to.equal(term);
    expect(cluster.group(removedId).view().configuration.voters).to.include(removedId);
    expect(cluster.snapshotsSent).to.equal(0);
  });

  it('can be added again, even with conflicting entries in its log', () => {
    for (const tail of [-1, 0]) {
      const { cluster } = removeIsolatedNode(true, tail);
      cluster.until(() => {
        // The simulation can crash a node after it installs a snapshot, so restart any stopped node.
        cluster.start();
        cluster.setTarget({ voters: ids, learners: [] });
        return cluster.members().length === 4 && cluster.hasConverged();
      });
      expect(new Set(ids.map((id) => cluster.machine(id).appliedEntries(GROUP).join())).size).to.equal(1);
    }
  });

  it('is sent no appends if it is in a later term, because its reply would depose the leader', () => {
    const core = newLeader({ configuration: simpleConfiguration(['n1', 'n2']) })
      .receive('n2', ack(1, 1))
      .link('n3');
    core.receive('n3', voteRequest(2, 0, 0)).receive('n3', voteRequest(3, 0, 0, { pre: true }));
    expect(core.take('append', 'n3')).to.deep.equal([]);
    core.receive('n3', voteRequest(2, 0, 0, { pre: true }));
    expect(core.take('append', 'n3')).to.have.length(1);
    expect([core.role, core.raft.term]).to.deep.equal(['leader', 1]);
    expect(core.receive('n3', grantVote(1)).role).to.equal('leader');
  });
});
