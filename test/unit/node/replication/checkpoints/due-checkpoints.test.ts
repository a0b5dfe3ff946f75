/** Tests which Raft group `Checkpoints.checkDue` serves. */
import { expect } from 'chai';
import type { StateStore } from '../../../../../node/environment/state-store.js';
import { Checkpoints, type CheckpointsHost } from '../../../../../node/replication/checkpoints/checkpoints.js';
import type { Replica } from '../../../../../node/replication/replicas/replica.js';
import { createCoordinationMachine } from '../../../../../node/state-machine/create-machines.js';
import type { SegmentPin } from '../../../../../node/storage/segment-inventory.js';
import type { WriteAheadLog } from '../../../../../node/storage/write-ahead-log.js';
import { stub } from '../../../../support/stub.js';

const BUDGET_BYTES = 1 << 20;

function createCheckpoints(
  replicas: readonly Replica[],
  pin: SegmentPin | null,
  now = () => 0,
  writtenBytes = 0,
): Checkpoints {
  const store = stub<StateStore>({
    spaces: () => [],
    begin: () => ({ add() {}, commit: (_, done) => done(null), abort() {} }),
  });
  const logLimits = stub<CheckpointsHost['reserve']['logLimits']>({ budgetBytes: BUDGET_BYTES, canRetain: true });
  const host = stub<CheckpointsHost>({
    reserve: { canStore: () => true, isRefusing: false, isRefusingKeys: false, hasBacklog: false, logLimits },
    now,
    replicas: () => replicas,
    replica: (group) => replicas.find(({ raft }) => raft.id === group),
    entriesNeededAfter: () => 0,
    entriesAwaitedAfter: () => 0,
    observe: () => undefined,
    isDelayed: () => false,
    onProgress() {},
  });
  const log = stub<WriteAheadLog>({
    usedBytes: () => BUDGET_BYTES,
    findSegmentPin: () => pin,
    hasRetiredSegments: false,
    writtenBytes,
  });
  return new Checkpoints(store, new Map(), log, { memory_budget: BUDGET_BYTES, log_budget: BUDGET_BYTES }, host);
}

function createReplica(applied: number, raft: Partial<Replica['raft']>): Replica {
  return stub<Replica>({
    applied,
    appliedBytes: applied,
    suspended: false,
    machine: createCoordinationMachine().machine,
    findOutdatedMember: () => '',
    raft: stub({
      term: 1,
      durableTerm: 1,
      log: stub({ termAt: () => 1, batchCount: 0 }),
      configurationAt: () => ({ voters: ['n1'], outgoing: [], learners: [] }),
      ...raft,
    }),
  });
}

describe('a Raft group that applies no further entries', () => {
  it('gets its overdue checkpoint after that of another group', () => {
    const replicas = ['s0', 's1'].map((id) => createReplica(5, { id }));
    for (const { machine } of replicas) Object.defineProperty(machine, 'dirtyBytes', { value: BUDGET_BYTES });
    const checkpoints = createCheckpoints(replicas, null);
    for (const _ of replicas) {
      checkpoints.checkDue();
      while (checkpoints.writeSlice());
    }
    expect([checkpoints.indexOf('s0'), checkpoints.indexOf('s1')]).to.deep.equal([5, 5]);
  });

  it('gets a checkpoint once other groups have written 16 MiB to the log, so that it pins no old segment', () => {
    const checkpointedIndexAfter = (writtenBytes: number) => {
      const checkpoints = createCheckpoints([createReplica(5, { id: 'c' })], null, () => 0, writtenBytes);
      checkpoints.checkDue();
      while (checkpoints.writeSlice());
      return checkpoints.indexOf('c');
    };
    expect([15 << 20, 17 << 20].map(checkpointedIndexAfter)).to.deep.equal([0, 5]);
  });

  function findRewriteLimits(isMember: boolean): number[] {
    const limits: number[] = [];
    const replica = createReplica(0, { id: 's0', isMember, rewriteUnapplied: (bytes) => void limits.push(bytes) });
    createCheckpoints([replica], stub({ group: 's0', index: 9, pinnedBytes: BUDGET_BYTES })).checkDue();
    return limits;
  }

  it('rewrites only an uncommitted tail that is too short to fill the log again', () => {
    expect(findRewriteLimits(true)).to.deep.equal([BUDGET_BYTES / 8]);
  });

  it('rewrites a longer uncommitted tail if the node has left the group', () => {
    expect(findRewriteLimits(false)).to.deep.equal([BUDGET_BYTES / 4]);
  });
});

describe('Raft groups that become due faster than their checkpoints are written', () => {
  it('take turns', () => {
    const replicas = ['s0', 's1', 's2'].map((id) => createReplica(0, { id }));
    let round = 0;
    const checkpoints = createCheckpoints(replicas, null, () => round);
    for (round = 1; round <= 6; round++) {
      for (const replica of replicas) Object.assign(replica, { applied: round, appliedBytes: round * BUDGET_BYTES });
      checkpoints.checkDue();
      while (checkpoints.writeSlice());
    }
    expect(replicas.map(({ raft }) => checkpoints.indexOf(raft.id))).to.deep.equal([4, 5, 6]);
  });
});
