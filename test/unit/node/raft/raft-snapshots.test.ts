/** Tests snapshots for followers that need entries which the leader has compacted (Raft thesis, chapter 5). */
import { expect } from 'chai';
import { InvariantError } from '../../../../node/raft/types.js';
import { RaftCluster } from '../../../support/raft/raft-cluster.js';
import {
  compactedLeader,
  configurationBatch,
  JOINT_CONFIGURATION,
  SINGLE_VOTER,
} from '../../../support/raft/raft-compaction-helpers.js';
import {
  ack,
  append,
  createFollower,
  entryBatch,
  GROUP,
  lastIndexIn,
  markRepairing,
  newLeader,
  type RaftHarness,
  reject,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

describe('Raft leader whose follower needs compacted entries', () => {
  it('requests a snapshot transfer, and sends that follower no appends until it ends', () => {
    const core = compactedLeader(4).receive('n3', reject(2, 5, 2, 1));
    expect(core.snapshotRecipients).to.deep.equal(['n3']);
    core.propose('a');
    expect(core.take('append', 'n3')).to.deep.equal([]);
    expect(core.take('append', 'n2')).to.have.length(1);
  });

  it("resumes replication after the snapshot's index", () => {
    const core = compactedLeader(4)
      .receive('n3', reject(2, 5, 2, 1))
      .snapshotSent('n3', 5);
    expect(
      core.take('append', 'n3').map(({ previousIndex, previousTerm }) => [previousIndex, previousTerm]),
    ).to.deep.equal([[5, 1]]);
    core.receive('n3', ack(2, 6));
    expect(core.raft.matchIndexes()['n3']).to.equal(6);
  });

  it("sends no snapshot if the follower's log can match at the compaction point", () => {
    const core = compactedLeader(4)
      .receive('n3', reject(2, 5, 4, 1))
      .completeLoads();
    expect(
      core.take('append', 'n3').map(({ previousIndex, previousTerm }) => [previousIndex, previousTerm]),
    ).to.deep.equal([[4, 1]]);
    expect(core.snapshotRecipients).to.deep.equal([]);
  });

  it("sends a snapshot if the follower's entry at the compaction point has another term", () => {
    const core = newLeader({ logTerms: [1, 1, 3, 3], hardState: { term: 4, vote: '' } });
    core.receive('n2', ack(5, 5)).apply().compact(3);
    core.receive('n3', reject(5, 4, 4, 2));
    expect(core.snapshotRecipients).to.deep.equal(['n3']);
  });

  it('does not request a second snapshot because of a stale rejection', () => {
    const core = compactedLeader(4)
      .receive('n3', reject(2, 5, 2, 1))
      .receive('n3', reject(2, 5, 2, 1))
      .receive('n3', reject(2, 4, 1, 1));
    expect(core.snapshotRecipients).to.deep.equal(['n3']);
  });

  it('keeps waiting after an old acknowledgement, but resumes appends if the follower catches up without the snapshot', () => {
    const core = compactedLeader(4)
      .receive('n3', reject(2, 5, 2, 1))
      .receive('n3', ack(2, 2));
    expect(core.raft.matchIndexes()['n3']).to.equal(2);
    expect(core.take('append', 'n3')).to.deep.equal([]);
    core.propose('a');
    core.receive('n3', ack(2, 5));
    expect(core.take('append', 'n3').map(lastIndexIn), 'it caught up without the snapshot').to.deep.equal([7]);
  });

  it('probes again after a delay if a snapshot transfer fails', () => {
    const core = compactedLeader(4)
      .receive('n3', reject(2, 5, 2, 1))
      .snapshotFailed('n3');
    core.propose('a');
    core.startRound('n3');
    core.advance(200).replyToHeartbeat('n3');
    expect(core.take('append', 'n3')).to.deep.equal([]);
    core.advance(400).replyToHeartbeat('n3').completeLoads();
    expect(core.takeOne('append', 'n3').previousIndex).to.equal(4);
    core.receive('n3', reject(2, 4, 2, 1));
    expect(core.snapshotRecipients).to.deep.equal(['n3', 'n3']);
  });

  it('does not treat a long snapshot transfer as lost', () => {
    const core = compactedLeader(4).receive('n3', reject(2, 5, 2, 1));
    for (let i = 0; i < 20; i++) {
      core.startRound('n2', 'n3');
      core.advance(100).replyToHeartbeat('n2').replyToHeartbeat('n3');
    }
    expect([core.take('append', 'n3'), core.snapshotRecipients]).to.deep.equal([[], ['n3']]);
  });

  it('probes again after a reconnection, because the snapshot may or may not have arrived', () => {
    const core = compactedLeader(4)
      .receive('n3', reject(2, 5, 2, 1))
      .unlink('n3')
      .link('n3')
      .completeLoads();
    expect(core.takeOne('append', 'n3')).to.include({ previousIndex: 4, previousTerm: 1 });
    expect(core.receive('n3', reject(2, 4, 2, 1)).snapshotRecipients).to.deep.equal(['n3', 'n3']);
    core.unlink('n3').snapshotSent('n3', 5);
    expect(core.take('append', 'n3'), 'nothing while the link is down').to.deep.equal([]);
  });

  it('withdraws a snapshot request from the same loop iteration on a disconnection or resignation', () => {
    for (const end of [
      (core: RaftHarness) => core.raft.onDisconnected('n3', core.now),
      (core: RaftHarness) => core.raft.resign('enough', core.now),
    ]) {
      const core = compactedLeader(4);
      core.raft.receive('n3', reject(2, 5, 2, 1), 1, core.now);
      end(core);
      expect(core.link('n2').snapshotRecipients).to.deep.equal([]);
      core.snapshotSent('n3', 5).snapshotFailed('n3');
    }
  });

  it('probes at the new start of the log if it compacts during a probe', () => {
    const core = newLeader({ logTerms: [1, 1, 1, 1], hardState: { term: 1, vote: '' } });
    core.receive('n2', ack(2, 5)).apply();
    core.receive('n3', reject(2, 4, 1, 1)).completeLoads();
    expect(core.take('append', 'n3').at(-1)).to.include({ previousIndex: 1 });
    core.compact(4).receive('n3', ack(2, 2));
    expect(core.takeOne('append', 'n3')).to.include({ previousIndex: 4, previousTerm: 1 });
    core.receive('n3', reject(2, 4, 2, 1));
    expect(core.snapshotRecipients).to.deep.equal(['n3']);
  });

  it('sends a second snapshot if it compacts past the first during the transfer', () => {
    const core = compactedLeader(3).receive('n3', reject(2, 5, 2, 1));
    core.compact(5).snapshotSent('n3', 4);
    expect(core.takeOne('append', 'n3')).to.include({ previousIndex: 5 });
    core.receive('n3', reject(2, 5, 4, 1));
    expect(core.snapshotRecipients).to.deep.equal(['n3', 'n3']);
    core.snapshotSent('n3', 6);
    expect(core.takeOne('append', 'n3')).to.include({ previousIndex: 6, previousTerm: 2 });
  });

  it('ignores a pending disk read for entries that have since been compacted', () => {
    const core = newLeader({ logTerms: [1, 1, 1, 1], settings: { log_cache_bytes_max: 0, append_bytes_max: 1 } });
    core.receive('n2', ack(2, 5)).apply();
    core.receive('n3', reject(2, 4, 0, 0));
    const [reading] = core.requestedLoads.splice(0);
    core.compact(4).completeLoads();
    expect(core.takeOne('append', 'n3').previousIndex).to.equal(4);
    expect(reading !== undefined && core.raft.log.contains(reading)).to.equal(false);
    core.raft.onBatchLoaded(reading as never, Buffer.from('whatever'), core.now);
    core.receive('n3', ack(2, 5));
    expect(core.raft.matchIndexes()['n3']).to.equal(5);
  });

  it('chooses neither that follower nor one under repair as the target of a leadership transfer', () => {
    const core = compactedLeader(4)
      .unlink('n2')
      .receive('n3', reject(2, 5, 2, 1));
    expect(core.transferTarget).to.equal('');
    const other = settledLeader();
    other.receive('n3', markRepairing(ack(1, 1))).unlink('n2');
    expect(other.transferTarget).to.equal('');
    expect(other.transfer('n3')).to.equal(false);
  });
});

describe('Raft follower that receives a snapshot', () => {
  it('treats the snapshot as committed and applied, and adopts its configuration', () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    expect(core.installSnapshot(9, 1, { time: 700, configuration: JOINT_CONFIGURATION })).to.equal(true);
    expect(core.raft.view()).to.deep.include({
      commit: 9,
      checkpointIndex: 9,
      first: 10,
      last: 9,
      durable: 9,
      configuration: JOINT_CONFIGURATION,
    });
    expect(core.time).to.equal(700);
    core.receive('n2', append(1, 9, 1, [entryBatch(1, 10, ['x'])], 10)).completeAllWrites();
    expect(core.takeOne('append_reply')).to.deep.equal(ack(1, 10));
    expect(core.raft.commit).to.equal(10);
  });

  it('declines a snapshot at or below its commit index, and never installs one at or below its applied index', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1] });
    core.heartbeat('n2', 1, 2);
    expect([1, 2, 3].map((index) => core.raft.canInstall(index, 1))).to.deep.equal([false, false, true]);
    core.apply();
    expect([core.installSnapshot(1, 1), core.installSnapshot(2, 1)]).to.deep.equal([false, false]);
    expect(core.startWrite().pendingWrites).to.deep.equal([]);
    expect(core.raft.view()).to.include({ first: 1, checkpointIndex: 0, commit: 2 });
  });

  it('installs an accepted snapshot even if it committed those entries or became leader during the write', () => {
    const core = createFollower('n2', { logTerms: [1, 1, 1] });
    expect(core.raft.canInstall(2, 1)).to.equal(true);
    core.heartbeat('n2', 1, 3);
    expect(core.installSnapshot(2, 1)).to.equal(true);
    expect(core.raft.view()).to.include({ first: 3, checkpointIndex: 2, commit: 3, last: 3 });
    const elected = newLeader({ logTerms: [1, 1, 1] });
    expect(elected.installSnapshot(2, 1)).to.equal(true);
    expect(elected.raft.view()).to.include({ role: 'leader', first: 3, checkpointIndex: 2, commit: 2, last: 4 });
    elected.receive('n3', ack(2, 4));
    expect(elected.raft.commit).to.equal(4);
    expect(
      () => newLeader({ logTerms: [1, 1, 1] }).installSnapshot(9, 1),
      "a snapshot beyond the leader's own log",
    ).to.throw(InvariantError);
  });

  it('keeps the entries and configurations after the snapshot if its log matches', () => {
    const core = createFollower('n2').receive(
      'n2',
      append(1, 0, 0, [
        entryBatch(1, 1, ['a', 'b']),
        entryBatch(1, 3, ['c']),
        configurationBatch(1, 4, JOINT_CONFIGURATION),
      ]),
    );
    core.completeAllWrites();
    expect(core.installSnapshot(2, 1, { configuration: SINGLE_VOTER })).to.equal(true);
    expect(core.raft.view()).to.deep.include({
      first: 3,
      last: 4,
      durable: 4,
      commit: 2,
      configuration: JOINT_CONFIGURATION,
    });
    expect(core.raft.configurationAt(2)).to.deep.equal(SINGLE_VOTER);
    core.receive('n3', append(2, 3, 1, [entryBatch(2, 4, ['x'])]));
    expect(core.raft.view().configuration, 'uncommitted entries can still be truncated').to.deep.equal(SINGLE_VOTER);
  });

  it('discards its whole log, including later entries and configurations, if it conflicts with the snapshot', () => {
    const core = createFollower('n2', { hardState: { term: 2, vote: '' } });
    core.receive(
      'n2',
      append(2, 0, 0, [
        entryBatch(1, 1, ['a', 'b']),
        entryBatch(2, 3, ['c', 'd']),
        configurationBatch(2, 5, JOINT_CONFIGURATION),
        entryBatch(2, 6, ['e']),
      ]),
    );
    core.completeAllWrites().heartbeat('n3', 3);
    core.completeAllWrites();
    expect(core.installSnapshot(4, 3, { configuration: SINGLE_VOTER })).to.equal(true);
    expect(core.raft.view()).to.deep.include({ first: 5, last: 4, durable: 4, configuration: SINGLE_VOTER });
    expect(
      core
        .receive('n3', append(3, 5, 3))
        .take('append_reply')
        .at(-1),
      'no old entry after the snapshot remains',
    ).to.deep.equal(reject(3, 5, 4, 3));
  });

  it('persists the new start of the log before the entries that follow it', () => {
    const core = createFollower('n2').receive(
      'n2',
      append(1, 0, 0, [entryBatch(1, 1, ['a', 'b']), entryBatch(1, 3, ['c', 'd', 'e']), entryBatch(1, 6, ['f'])]),
    );
    expect(core.installSnapshot(4, 1)).to.equal(true);
    const [save] = core.startWrite().pendingWrites;
    expect(save?.start).to.deep.equal({ index: 4, term: 1 });
    expect(
      save?.batches.map(({ first, count }) => [first, count]),
      'entries in the snapshot are not written',
    ).to.deep.equal([
      [5, 1],
      [6, 1],
    ]);
    core.finishWrite();
    expect(core.raft.log.durable).to.equal(6);
    expect(core.raft.log.batchAt(5)?.location).not.to.equal(null);
  });

  it('does not mark new entries as durable when a write of the discarded log completes (ABA)', () => {
    const core = createFollower('n2', { logTerms: [1, 1], hardState: { term: 3, vote: '' } });
    core.receive('n2', append(3, 2, 1, [entryBatch(2, 3, ['c', 'd', 'e', 'f'])])).startWrite();
    // The new leader's entry 4 has term 3, so the follower's entries that matched the previous leader's log are now
    // stale.
    core.heartbeat('n3', 4);
    core.startWrite();
    expect(core.installSnapshot(4, 3)).to.equal(true);
    core.receive('n3', append(4, 4, 3, [entryBatch(4, 5, ['x', 'y'])])).finishWrite();
    expect(core.raft.log.durable, 'entries 5 and 6 on disk are the discarded ones').to.equal(4);
    expect(core.completeAllWrites().raft.log.durable).to.equal(6);
    expect(core.take('append_reply', 'n3').at(-1)).to.deep.equal(ack(4, 6));
  });

  it('does not write pending entries of the discarded log', () => {
    const core = createFollower('n2', { logTerms: [1, 1], hardState: { term: 3, vote: '' } });
    core.receive('n2', append(3, 2, 1, [entryBatch(2, 3, ['c', 'd', 'e', 'f'])])).heartbeat('n3', 4);
    expect(core.installSnapshot(4, 3)).to.equal(true);
    expect(core.startWrite().pendingWrites[0]).to.deep.include({ start: { index: 4, term: 3 }, batches: [] });
  });

  it("rejects a snapshot until the leader's term is durable", () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    core.heartbeat('n3', 5);
    expect(core.raft.canInstall(9, 5)).to.equal(false);
    expect(core.installSnapshot(9, 4, { leaderTerm: 5 })).to.equal(false);
    core.completeAllWrites();
    expect(core.raft.durableTerm).to.equal(5);
    expect(core.installSnapshot(9, 4, { leaderTerm: 5 })).to.equal(true);
  });

  it('can discard its state only if a majority without it has committed the offered entry', () => {
    const { raft } = createFollower('n2', { logTerms: [1, 1, 1] });
    expect(raft.canDiscardState({ index: 3, term: 1 }), 'its copy may be one of only two').to.equal(false);
    expect(raft.canDiscardState({ index: 4, term: 1 }), 'beyond its log').to.equal(true);
    expect(raft.canDiscardState({ index: 3, term: 2 }), 'its entry is another one').to.equal(true);
  });

  it('declines a snapshot if it is itself the leader', () => {
    expect(newLeader().raft.canInstall(9, 1)).to.equal(false);
  });

  it('installs a second snapshot before the first is persisted', () => {
    const core = createFollower('n2', { logTerms: [1, 1] });
    core.installSnapshot(5, 1);
    core.receive('n2', append(1, 5, 1, [entryBatch(1, 6, ['x'])]));
    expect(core.installSnapshot(9, 1, { configuration: JOINT_CONFIGURATION })).to.equal(true);
    const [save] = core.startWrite().pendingWrites;
    expect(save).to.deep.include({ start: { index: 9, term: 1 }, batches: [] });
    core.finishWrite();
    expect(core.startWrite().pendingWrites, 'once').to.deep.equal([]);
    expect(core.raft.view()).to.deep.include({
      first: 10,
      last: 9,
      durable: 9,
      commit: 9,
      configuration: JOINT_CONFIGURATION,
    });
  });

  it("uses the snapshot's index and term when voting and campaigning", () => {
    const core = createFollower('n2', { logTerms: [1, 1], hardState: { term: 4, vote: '' } });
    core.installSnapshot(9, 3, { leaderTerm: 4 });
    core.advance(3000);
    expect(core.take('vote_request').at(-1)).to.include({ lastIndex: 9, lastTerm: 3 });
    expect(
      core
        .receive('n2', voteRequest(9, 20, 2))
        .completeAllWrites()
        .take('vote_reply')
        .at(-1)?.granted,
    ).to.equal(false);
  });
});

describe('simulated Raft group with log compaction', () => {
  it('catches up a follower with one snapshot after a long outage, without an election', () => {
    const cluster = new RaftCluster({ settings: { log_cache_bytes_max: 300 } }).start();
    cluster.until(() => cluster.hasConverged());
    const [stopped = ''] = cluster.followers();
    cluster.crash(stopped);
    const initialTerm = cluster.group(cluster.leader()).term;
    for (let i = 0; i < 100; i++) {
      cluster.propose(cluster.leader(), `${i}`);
      cluster.advance(3);
      if (i % 30 === 29) for (const id of cluster.runningIds) cluster.checkpoint(id, 5);
    }
    cluster.start(stopped);
    cluster.until(() => cluster.hasConverged());
    expect(cluster.snapshotsSent).to.equal(1);
    expect(cluster.group(stopped).view().first).to.be.greaterThan(80);
    expect(cluster.group(cluster.leader()).term).to.equal(initialTerm);
    expect(cluster.machine(stopped).appliedEntries(GROUP)).to.deep.equal(
      cluster.machine(cluster.leader()).appliedEntries(GROUP),
    );
  });

  it('sends entries instead of a snapshot after a short outage', () => {
    const cluster = new RaftCluster().start();
    cluster.until(() => cluster.hasConverged());
    const [stopped = ''] = cluster.followers();
    cluster.crash(stopped);
    for (let i = 0; i < 20; i++) cluster.propose(cluster.leader(), `${i}`);
    cluster.advance(50);
    for (const id of cluster.runningIds) cluster.checkpoint(id, 25);
    cluster.advance(50);
    cluster.start(stopped);
    cluster.until(() => cluster.hasConverged());
    expect(cluster.snapshotsSent).to.equal(0);
  });

  it('recovers from checkpoints and compacted logs after all nodes restart', () => {
    const cluster = new RaftCluster().start();
    cluster.until(() => cluster.hasConverged());
    for (let i = 0; i < 20; i++) cluster.propose(cluster.leader(), `${i}`);
    cluster.until(() => cluster.hasConverged());
    for (const id of cluster.runningIds) cluster.checkpoint(id);
    cluster.advance(50);
    cluster.propose(cluster.leader(), 'behind it');
    cluster.until(() => cluster.hasConverged());
    for (const id of cluster.ids) cluster.crash(id);
    cluster.start();
    cluster.until(() => cluster.hasConverged());
    expect(cluster.machine('n1').appliedEntries(GROUP)).to.have.length.greaterThan(21);
    for (const id of cluster.ids)
      expect(cluster.machine(id).appliedEntries(GROUP)).to.deep.equal(cluster.machine('n1').appliedEntries(GROUP));
  });
});
