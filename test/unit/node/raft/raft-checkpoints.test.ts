/** Tests log compaction up to a checkpoint, and starting from a checkpoint (Raft thesis, chapter 5). */
import { expect } from 'chai';
import { InvariantError } from '../../../../node/raft/types.js';
import { Replica, type ReplicaHost } from '../../../../node/replication/replicas/replica.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { ReplicaCounts } from '../../../../node/stats/replica-counts.js';
import {
  compactedLeader,
  configurationBatch,
  JOINT_CONFIGURATION,
  SINGLE_VOTER,
} from '../../../support/raft/raft-compaction-helpers.js';
import {
  ack,
  append,
  checkpoint,
  createFollower,
  entryBatch,
  logOf,
  newLeader,
  RaftHarness,
  reject,
  settledLeader,
  voteRequest,
} from '../../../support/raft/raft-harness.js';

describe('Raft log compaction', () => {
  it('discards entries up to the given index, and reports the new first index', () => {
    const core = compactedLeader(4);
    expect(core.raft.view()).to.include({ first: 5, checkpointIndex: 4, last: 6, commit: 6 });
    expect(core.logTerms).to.deep.equal([1, 2]);
    expect([3, 4, 5].map((index) => core.raft.log.termAt(index))).to.deep.equal([undefined, 1, 1]);
  });

  it('rejects compaction beyond the checkpoint, and a checkpoint beyond the applied index', () => {
    const core = settledLeader();
    core.propose('a');
    core.completeAllWrites().receive('n2', ack(1, 2));
    expect(() => core.raft.compact(2, 2)).to.throw(InvariantError, 'exceeds applied index 1');
    expect(() => core.raft.compact(1, 0)).to.throw(InvariantError, 'past the checkpoint at entry 0');
    expect(core.raft.view().first).to.equal(1);
  });

  it('writes the unapplied entries to disk again in one write, so that older log segments can be deleted', () => {
    const core = settledLeader();
    core.propose('a');
    core.completeAllWrites().propose('b');
    core.completeAllWrites().raft.rewriteUnapplied(1000, core.now);
    core.startWrite();
    expect(core.pendingWrites.map(({ batches }) => batches.map(({ first }) => first))).to.deep.equal([[2, 3]]);
    core.raft.rewriteUnapplied(1000, core.now);
    expect(core.startWrite().pendingWrites, 'no second rewrite while the first is in flight').to.have.length(1);
    expect(core.raft.log.durable, 'durable entries stay durable').to.equal(3);
    core.finishWrite();
    expect(core.logTerms).to.deep.equal([1, 1, 1]);
    core.raft.rewriteUnapplied(10, core.now);
    expect(core.startWrite().pendingWrites, 'no rewrite above the byte limit').to.have.length(0);
  });

  it('keeps entries in memory while they wait to be written to disk again, even if they are applied first', () => {
    const core = settledLeader({ settings: { log_cache_bytes_max: 0 } });
    core.propose('a');
    core.completeAllWrites().raft.rewriteUnapplied(1000, core.now);
    core.receive('n2', ack(1, 2)).raft.onApplied(2);
    core.raft.evictUnapplied();
    expect(
      core.startWrite().pendingWrites.map(({ batches }) => batches.map(({ bytes }) => bytes !== null)),
    ).to.deep.equal([[true]]);
  });

  it('loads entries that were evicted from memory before writing them to disk again', () => {
    const core = settledLeader({ settings: { log_cache_bytes_max: 0 } });
    core.propose('a');
    core.completeAllWrites().raft.evictUnapplied();
    core.raft.rewriteUnapplied(1000, core.now);
    core.startRound('n2');
    core.replyToHeartbeat('n2');
    expect(core.startWrite().pendingWrites).to.have.length(0);
    core.completeLoads().raft.rewriteUnapplied(1000, core.now);
    expect(core.startWrite().pendingWrites).to.have.length(1);
  });

  it("uses the checkpoint's last term and index in elections if the log is empty", () => {
    const core = new RaftHarness({ checkpoint: checkpoint(7, 3), hardState: { term: 3, vote: '' } });
    expect(core.link('n2', 'n3').timeOut().take('vote_request')[0]).to.include({ lastIndex: 7, lastTerm: 3 });
    expect(
      core
        .completeAllWrites()
        .receive('n2', voteRequest(5, 9, 2))
        .completeAllWrites()
        .takeOne('vote_reply').granted,
    ).to.equal(false);
    expect(
      core
        .receive('n2', voteRequest(6, 7, 3))
        .completeAllWrites()
        .takeOne('vote_reply').granted,
    ).to.equal(true);
  });

  it('lets the leader continue after the whole log is compacted, including its no-op entry', () => {
    const core = compactedLeader(6);
    expect(core.raft.view()).to.include({ first: 7, last: 6 });
    expect(core.propose('a')).to.equal(7);
    core.completeAllWrites().receive('n2', ack(2, 7));
    expect(core.raft.commit).to.equal(7);
    expect(
      core.take('append', 'n2').map(({ previousIndex, previousTerm }) => [previousIndex, previousTerm]),
    ).to.deep.equal([[6, 2]]);
  });

  it('keeps the configuration at the compaction point, and reports it for every later index', () => {
    const core = createFollower('n2').receive(
      'n2',
      append(
        1,
        0,
        0,
        [
          entryBatch(1, 1, ['a']),
          configurationBatch(1, 2, JOINT_CONFIGURATION),
          configurationBatch(1, 3, SINGLE_VOTER),
        ],
        3,
      ),
    );
    core.completeAllWrites().apply();
    expect(core.raft.configurationAt(1).voters).to.deep.equal(['n1', 'n2', 'n3']);
    core.compact(2);
    expect(core.raft.configurationAt(2)).to.deep.equal(JOINT_CONFIGURATION);
    expect(core.raft.view().configuration).to.deep.equal(SINGLE_VOTER);
    expect(() => core.raft.configurationAt(1)).to.throw(InvariantError, 'compacted');
    core.compact(3);
    expect(core.raft.configurationAt(3)).to.deep.equal(SINGLE_VOTER);
  });
});

describe('Raft replica that starts from a checkpoint', () => {
  it('treats the checkpoint as committed and applied, and continues with the entries after it', () => {
    const core = new RaftHarness({
      checkpoint: checkpoint(4, 2, { time: 900, configuration: JOINT_CONFIGURATION }),
      batches: logOf([2, 3], 5),
      hardState: { term: 3, vote: '' },
    });
    expect(core.raft.view()).to.deep.include({
      commit: 4,
      checkpointIndex: 4,
      first: 5,
      last: 6,
      durable: 6,
      configuration: JOINT_CONFIGURATION,
    });
    expect(core.time).to.equal(900);
    core.heartbeat('n2', 3, 6);
    expect(core.apply().raft.commit).to.equal(6);
  });

  it('applies only the configuration entries after the checkpoint', () => {
    const options = {
      hardState: { term: 2, vote: '' },
      batches: [
        configurationBatch(1, 1, SINGLE_VOTER),
        entryBatch(1, 2, ['a']),
        configurationBatch(2, 3, JOINT_CONFIGURATION),
      ],
    };
    const found = [
      { index: 1, configuration: SINGLE_VOTER },
      { index: 3, configuration: JOINT_CONFIGURATION },
    ];
    const before = { ...SINGLE_VOTER, voters: ['n1', 'n9'] };
    const core = new RaftHarness({
      ...options,
      configurations: found,
      checkpoint: checkpoint(2, 1, { configuration: before }),
    });
    expect(core.raft.view().configuration).to.deep.equal(JOINT_CONFIGURATION);
    expect(core.raft.configurationAt(2)).to.deep.equal(before);
  });

  it('keeps entries before the checkpoint for slightly lagging followers', () => {
    const core = newLeader({ logTerms: [1, 1, 1, 1], checkpoint: checkpoint(3, 1), hardState: { term: 1, vote: '' } });
    core.receive('n2', reject(2, 4, 1, 1)).completeLoads();
    expect(core.take('append', 'n2').map(({ previousIndex }) => previousIndex)).to.deep.equal([1]);
  });

  it("first persists the new start of the log if the log does not contain the checkpoint's entry", () => {
    const core = new RaftHarness({ checkpoint: checkpoint(7, 3), hardState: { term: 3, vote: '' } }).startWrite();
    expect(core.pendingWrites[0]).to.deep.include({ start: { index: 7, term: 3 }, hardState: null, batches: [] });
    const consistent = new RaftHarness({
      checkpoint: checkpoint(2, 1),
      logTerms: [1, 1, 1],
      hardState: { term: 1, vote: '' },
    }).startWrite();
    expect(consistent.pendingWrites).to.deep.equal([]);
  });
});

describe("Raft append that overlaps the follower's compacted entries", () => {
  const core = () =>
    createFollower('n2', { checkpoint: checkpoint(5, 2), batches: logOf([2, 2], 6), hardState: { term: 2, vote: '' } });

  it('acknowledges the checkpoint index, so that the leader continues after it', () => {
    expect(
      core()
        .receive('n2', append(2, 2, 1))
        .takeOne('append_reply'),
    ).to.deep.equal(ack(2, 5));
    expect(
      core()
        .receive('n2', append(2, 0, 0, logOf([1, 1, 2])))
        .takeOne('append_reply'),
    ).to.deep.equal(ack(2, 5));
  });

  it('appends the new entries, and truncates no existing entry', () => {
    const replica = core();
    replica.receive('n2', append(2, 3, 2, [entryBatch(2, 4, ['d', 'e', '6', '7', 'h'])], 8)).completeAllWrites();
    expect(replica.takeOne('append_reply')).to.deep.equal(ack(2, 8));
    expect(replica.logTerms).to.deep.equal([2, 2, 2]);
    expect(replica.raft.commit).to.equal(8);
    replica.receive('n2', append(2, 0, 0, logOf([1, 1, 2, 2, 2, 2, 2]))).receive('n2', append(2, 4, 2, logOf([2], 5)));
    expect(replica.logTerms, 'delayed appends change nothing').to.deep.equal([2, 2, 2]);
  });

  it('truncates conflicting entries after the checkpoint', () => {
    const replica = core()
      .receive('n3', append(4, 3, 2, [entryBatch(2, 4, ['d', 'e']), entryBatch(3, 6, ['x'])]))
      .completeAllWrites();
    expect(replica.logTerms).to.deep.equal([3]);
  });

  it('throws if the append conflicts with an applied entry', () => {
    expect(() => core().receive('n3', append(4, 3, 1, [entryBatch(3, 4, ['d', 'e', 'f'])]))).to.throw(
      InvariantError,
      'applied',
    );
  });
});

describe('Raft replica with a paused state machine', () => {
  it('keeps entries in memory that are not yet written', () => {
    const core = settledLeader({ settings: { log_cache_bytes_max: 0 } });
    core.propose('a');
    core.completeAllWrites().raft.rewriteUnapplied(1000, core.now);
    const replica = new Replica(core.raft, createShardMachine('s0'), 1, {} as ReplicaCounts, {} as ReplicaHost);
    replica.deferApply();
    expect(
      core.startWrite().pendingWrites.map(({ batches }) => batches.map(({ bytes }) => bytes !== null)),
    ).to.deep.equal([[true]]);
  });

  it('evicts unapplied entries above the log cache limit', () => {
    const core = createFollower('n2', { settings: { log_cache_bytes_max: 200 } });
    for (let index = 1; index <= 50; index++)
      core
        .receive('n2', append(1, index - 1, index > 1 ? 1 : 0, [entryBatch(1, index, ['0123456789'])], index))
        .completeAllWrites();
    expect(core.raft.log.cachedBytes).to.be.greaterThan(2000);
    core.raft.evictUnapplied();
    expect(core.raft.log.cachedBytes).to.be.at.most(200);
    const first = core.raft.log.batchAt(1);
    expect(first?.bytes).to.equal(null);
    core.raft.onApplied(50);
  });
});
