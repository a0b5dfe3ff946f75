/** Tests how `concord-node recover` chooses a surviving replica, and how it replays entries that throw. */
import { expect } from 'chai';
import { encodeCommandEntry } from '../../../../../node/engine/log-entries.js';
import { isCurrentReplica, rankReplicas } from '../../../../../node/process/recover/cluster-recovery.js';
import { replayReplica } from '../../../../../node/process/recover/replay-replica.js';
import type { SurvivingReplica } from '../../../../../node/process/recover/survivor.js';
import { createRealEnvironment } from '../../../../../node/process/startup/real-environment.js';
import { encodeEntryBatch } from '../../../../../node/raft/entry-batch.js';
import { toProposal } from '../../../../../node/replication/replicas/replica.js';
import { SessionService } from '../../../../../node/services/sessions/sessions.js';
import { GroupMachine } from '../../../../../node/state-machine/group-machine.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { encodeEnvelope } from '../../../../../protocol/wire/envelope.js';
import { stub } from '../../../../support/stub.js';

describe('recover: choice of a surviving replica', () => {
  const replica = (lastTerm: number, lastIndex: number, index = 0) => ({ lastTerm, lastIndex, checkpoint: { index } });
  const voters = (...ids: string[]) => ({ voters: ids, outgoing: [], learners: [] });

  it('prefers a higher last term to a longer log, and then the newer checkpoint', () => {
    const ranked = [replica(3, 5), replica(2, 90, 80), replica(2, 90), replica(2, 89, 89)];
    expect(rankReplicas(ranked.toReversed())).to.deep.equal(ranked);
  });

  it('rejects a replica that its own log has removed, even if the shard is moving back to its node', () => {
    expect(isCurrentReplica('n1', voters('n2'), { replicas: ['n1'], settled: false })).to.equal(false);
  });

  it('rejects a replica that was down while the shard moved away', () => {
    expect(isCurrentReplica('n1', voters('n1'), { replicas: ['n2'], settled: true })).to.equal(false);
  });

  it('accepts both the old voter and the learner of an unfinished shard move', () => {
    const moving = { ...voters('n1'), learners: ['n2'] };
    for (const node of ['n1', 'n2'])
      expect(isCurrentReplica(node, moving, { replicas: ['n2'], settled: false })).to.equal(true);
  });
});

describe('recover: replay of a surviving log', () => {
  const { applyEntry } = GroupMachine.prototype;
  afterEach(() => {
    GroupMachine.prototype.applyEntry = applyEntry;
  });

  /**
   * Replays 20 entries that each open a session. An entry for which `throws` returns true throws after taking effect.
   */
  function replaySessionOpens(throws: (index: number) => boolean) {
    GroupMachine.prototype.applyEntry = function (entry, at) {
      const applied = applyEntry.call(this, entry, at);
      if (throws(at.index)) throw new Error('a bug');
      return applied;
    };
    const header = {
      group: 'c',
      session: 0,
      lane: 0,
      confirmed: 0,
      deadline_ms: 0,
      name: '',
      fence: '',
      principal: '',
    };
    const open = { ...header, operation: OPERATIONS['session.open'].number, body: encode(['client', 10_000]) };
    const proposals = Array.from({ length: 20 }, () => toProposal(encodeCommandEntry(encodeEnvelope(open))));
    const run = encodeEntryBatch('c', 1, 1, 0, proposals);
    const replica = stub<SurvivingReplica>({
      survivor: stub({
        identity: stub({ shards: 1 }),
        scratchStore: stub({ begin: () => stub({ add() {}, commit: (_, done) => done(null) }) }),
        readEntryBatch: async () => run.bytes as Buffer,
      }),
      group: 'c',
      configuration: stub(),
      batches: [{ ...run, configuration: null, location: stub() }],
      checkpoint: stub({ space: 1, index: 0 }),
    });
    return replayReplica(createRealEnvironment(), replica, () => false);
  }

  it('skips and reports an entry that throws, discards its effect, and applies the later entries', async () => {
    const { metadata, machine, faultyEntries } = await replaySessionOpens((index) => index === 2);
    expect(faultyEntries).to.deep.equal([{ index: 2, operation: 'session.open', error: 'a bug' }]);
    expect([1, 2, 20].map((session) => machine.service(SessionService)?.isOpen(session))).to.deep.equal([
      true,
      false,
      true,
    ]);
    expect(metadata.index).to.equal(20);
  });

  it('fails if every entry throws', async () => {
    expect(await replaySessionOpens(() => true).catch((error: Error) => error.message)).to.equal('a bug');
  });
});
