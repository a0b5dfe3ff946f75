/**
 * Tests that a state machine restored from a checkpoint behaves like the original, for all services. Checkpoints start
 * at random points, and are written in slices while entries continue to be applied.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  encodeCommandEntry,
  encodeFirstCommandEntry,
  encodeSweepEntry,
  encodeTickEntry,
  encodeTimestampEntry,
  encodeTokenFloorEntry,
} from '../../../../node/engine/log-entries.js';
import type { GroupResourceUsage } from '../../../../node/engine/service.js';
import type { CheckpointView } from '../../../../node/engine/tables/checkpoint-view.js';
import type { ClusterLockService } from '../../../../node/services/locks/locks.js';
import { createCoordinationMachine, createShardMachine } from '../../../../node/state-machine/create-machines.js';
import type { ApplyResult, GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { type ArgumentOf, OPERATIONS, type OperationName } from '../../../../protocol/schema/operations.js';
import { anyEntry, anyTimestampEntry } from '../../../support/services/entry-arbitraries.js';
import { anyLockSteps, lockEntries } from '../../../support/services/lock-entries.js';
import { anyMapSteps, mapEntries } from '../../../support/services/map-entries.js';
import { loadRows, StrictTables } from '../../../support/services/strict-tables.js';
import { commandEnvelope, positionAt, responseOf } from '../../../support/services/test-replica.js';

/** Log entries, each with the time that passes before it, in ms. */
type TimedEntries = readonly (readonly [Buffer, number])[];

type GroupName = 'c' | 's0';

/** The externally observable state of a state machine. */
interface ObservedState {
  readonly fingerprint: string;
  readonly deadline: number;
  readonly resourceUsage: GroupResourceUsage;
  /** The responses to a fixed set of reads, and in group `c` also the fencing token low-water mark. */
  readonly readResponses: readonly unknown[];
}

/** A flushed checkpoint: its rows, and the observable state when it was started. */
interface FlushedCheckpoint {
  readonly rows: ReadonlyMap<string, string>;
  /** Number of entries applied before the checkpoint. */
  readonly entryCount: number;
  readonly time: number;
  readonly observedState: ObservedState;
}

/** An action between two entries: start a checkpoint, write a slice of it, or restart. */
type CheckpointAction = { readonly do: 'cut' | 'restart' } | { readonly do: 'tell'; readonly bytes_max: number };

const anyCheckpointAction: fc.Arbitrary<CheckpointAction> = fc.oneof(
  { weight: 3, arbitrary: fc.constant<CheckpointAction>({ do: 'cut' }) },
  {
    weight: 6,
    arbitrary: fc.integer({ min: 1, max: 2000 }).map((bytes_max): CheckpointAction => ({ do: 'tell', bytes_max })),
  },
  { weight: 1, arbitrary: fc.constant<CheckpointAction>({ do: 'restart' }) },
);
const anyCheckpointPlan = fc.array(fc.tuple(fc.nat(120), anyCheckpointAction), { maxLength: 90, size: 'max' });

/** A replica that applies entries, writes checkpoints, and restarts from its last checkpoint and the log after it. */
class CheckpointedReplica {
  tables = new StrictTables();
  machine: GroupMachine;
  #lockService: ClusterLockService | undefined;
  readonly group: GroupName;
  /** Every log entry, with the result of applying it. */
  readonly log: { readonly entry: Buffer; readonly time: number; readonly applied: ApplyResult }[] = [];
  time = 0;
  #pendingCheckpoint:
    | {
        readonly rows: CheckpointView;
        readonly observedState: ObservedState;
        readonly count: number;
        readonly time: number;
      }
    | undefined;
  #lastCheckpoint: FlushedCheckpoint;

  constructor(group: GroupName) {
    this.group = group;
    this.machine = this.#createMachine();
    this.#lastCheckpoint = { rows: new Map(), entryCount: 0, time: 0, observedState: this.#observedState() };
    this.apply(encodeTimestampEntry(0, false), 0);
  }

  apply(entry: Buffer, ms: number): void {
    this.time += ms;
    const applied = this.machine.applyEntry(entry, positionAt(this.log.length + 1, this.time));
    this.log.push({ entry, time: this.time, applied });
  }

  runAction(action: CheckpointAction): void {
    switch (action.do) {
      case 'cut':
        this.#pendingCheckpoint ??= {
          observedState: this.#observedState(),
          rows: this.machine.beginCheckpoint(),
          count: this.log.length,
          time: this.time,
        };
        break;
      case 'tell':
        this.writeCheckpointSlice(action.bytes_max);
        break;
      case 'restart':
        this.restart();
        break;
    }
  }

  /**
   * Restores the last checkpoint and replays the log. Asserts that each entry's result and the final state are
   * unchanged.
   */
  restart(): void {
    const before = this.#observedState();
    const { rows, entryCount, time, observedState } = this.#lastCheckpoint;
    this.tables = new StrictTables();
    this.machine = this.#createMachine();
    loadRows(rows, this.machine);
    this.machine.onRestored(time);
    expect(this.#observedState()).to.deep.equal(observedState);
    expect(this.tables.dirtyBytes).to.equal(0);
    this.log.slice(entryCount).forEach(({ entry, time: at, applied }, i) => {
      expect(this.machine.applyEntry(entry, positionAt(entryCount + i + 1, at))).to.deep.equal(applied);
    });
    expect(this.#observedState()).to.deep.equal(before);
    this.#pendingCheckpoint = undefined;
  }

  writeCheckpointSlice(bytes_max: number): void {
    if (this.#pendingCheckpoint === undefined || this.#pendingCheckpoint.rows.next(bytes_max) !== null) return;
    const { rows, observedState, count: entryCount, time } = this.#pendingCheckpoint;
    rows.onFlushed();
    this.#lastCheckpoint = { rows: new Map(this.tables.store), observedState, entryCount, time };
    this.#pendingCheckpoint = undefined;
  }

  checkpointAndRestart(): void {
    while (this.#pendingCheckpoint !== undefined) this.writeCheckpointSlice(1000);
    this.runAction({ do: 'cut' });
    while (this.#pendingCheckpoint !== undefined) this.writeCheckpointSlice(1000);
    this.restart();
  }

  #createMachine(): GroupMachine {
    if (this.group === 's0') return createShardMachine('s0', this.tables);
    const { machine, locks } = createCoordinationMachine(this.tables);
    this.#lockService = locks;
    return machine;
  }

  #observedState(): ObservedState {
    const { machine } = this;
    const readResponses = READS_BY_GROUP[this.group].map(([name, argument]) => {
      return responseOf(machine.read(OPERATIONS[name].number, encode(argument)));
    });
    if (this.#lockService !== undefined) readResponses.push(this.#lockService.lowestHeldToken(INDEX_BEYOND_LOG));
    return {
      fingerprint: machine.fingerprint(),
      deadline: machine.deadline(),
      resourceUsage: machine.resourceUsage(),
      readResponses,
    };
  }
}

/** An index above that of any log entry. */
const INDEX_BEYOND_LOG = 2 ** 50;

const LOCK_NAMES = ['a', 'b', 'c'];
const READS_BY_GROUP: Readonly<Record<GroupName, readonly (readonly [OperationName, unknown])[]>> = {
  c: [
    ['session.list', []],
    ['lock.list', ['*', 0, 100]],
    ['lock.waits', [100]],
    ...LOCK_NAMES.map((name) => ['lock.find', [name]] as const),
    ...LOCK_NAMES.map((name) => ['sem.find', [name]] as const),
    ['member.list', []],
    ['shard.map', []],
  ],
  s0: [['queue.size', []]],
};

async function expectRestorable(group: GroupName, entries: fc.Arbitrary<TimedEntries>, runs: number): Promise<void> {
  await fc.assert(
    fc.property(entries, anyCheckpointPlan, (list, plan) => {
      const node = new CheckpointedReplica(group);
      list.forEach(([entry, ms], i) => {
        for (const [position, step] of plan) if (position === i) node.runAction(step);
        node.apply(entry, ms);
        if (i % 8 === 0) node.tables.check();
      });
      node.checkpointAndRestart();
    }),
    { numRuns: runs },
  );
}

/**
 * Generates shard entries: enqueues, dequeues, cancellations, confirmations, session sweeps and fences. Sequence
 * numbers are consecutive, except in cancellations.
 */
const anyShardEntries: fc.Arbitrary<TimedEntries> = (() => {
  const command = <N extends OperationName>(name: N, argument: fc.Arbitrary<ArgumentOf<N>>) =>
    argument.map((value) => ({ name: name as OperationName, value: value as unknown }));
  const body = fc.uint8Array({ maxLength: 60 }).map((bytes) => [Buffer.from(bytes)] as [Buffer]);
  const lanes = fc.array(fc.integer({ min: 1, max: 20 }), { maxLength: 12 });
  const commands = fc.oneof(
    { weight: 6, arbitrary: command('queue.enqueue', body) },
    { weight: 6, arbitrary: command('queue.dequeue', fc.tuple(fc.constantFrom(0, 5, 40, 1000))) },
    { weight: 6, arbitrary: command('queue.take', fc.tuple(fc.constantFrom(0, 5, 40, 1000))) },
    { weight: 1, arbitrary: command('lane.void', fc.constant([] as [])) },
    { weight: 2, arbitrary: command('lane.confirm', fc.tuple(lanes)) },
  );
  const fence = fc.oneof(
    { weight: 4, arbitrary: fc.constant('') },
    {
      weight: 1,
      arbitrary: fc.tuple(fc.constantFrom('a', 'b'), fc.integer({ min: 1, max: 9 })).map((of) => of.join(':')),
    },
  );
  const session = fc.constantFrom(1, 2, 3, 4);
  const anyStep = fc.oneof(
    { weight: 20, arbitrary: fc.record({ of: session, what: commands, fence }) },
    { weight: 1, arbitrary: fc.array(session, { maxLength: 2 }).map((swept) => ({ swept })) },
    { weight: 1, arbitrary: fc.nat(9).map((floor) => ({ floor })) },
    { weight: 1, arbitrary: anyTimestampEntry.map((date) => ({ date })) },
    { weight: 1, arbitrary: fc.constant(null) },
  );
  const list = fc.array(fc.tuple(anyStep, fc.constantFrom(0, 0, 0, 3, 9), fc.nat(4)), { maxLength: 120, size: 'max' });
  return list.map((all) => {
    const last = new Map<number, number>();
    return all.map(([step, ms, back], i): [Buffer, number] => {
      if (step === null) return [encodeTickEntry(), ms];
      if ('date' in step) return [step.date, ms];
      if ('floor' in step) return [encodeTokenFloorEntry(step.floor), ms];
      if ('swept' in step) {
        for (const ended of step.swept) last.delete(ended);
        return [encodeSweepEntry(i + 5, step.swept), ms];
      }
      const { of, what } = step;
      const before = last.get(of) ?? 0;
      const lane = what.name === 'lane.void' && before > 0 ? Math.max(1, before - back) : before + 1;
      last.set(of, Math.max(before, lane));
      const options = { confirmed: Math.max(0, lane - 1 - 4 * back), fence: step.fence };
      const envelope = commandEnvelope('s0', of, lane, what.name, what.value as never, options);
      return [before === 0 ? encodeFirstCommandEntry(1000, envelope) : encodeCommandEntry(envelope), ms];
    });
  });
})();

describe('state machine restored from a checkpoint', () => {
  it('behaves like the original for sessions, locks, semaphores, fences and lock events', async () => {
    await expectRestorable('c', anyLockSteps.map(lockEntries), 60);
  });

  it('behaves like the original for members and shard placements', async () => {
    const entries = anyMapSteps.map((list) => mapEntries(list).map((entry) => [entry, 0] as const));
    await expectRestorable('c', entries, 50);
  });

  it('behaves like the original for queues, waiters, cached responses, fences and session sweeps', async () => {
    await expectRestorable('s0', anyShardEntries, 60);
  });

  for (const group of ['c', 's0'] as const)
    it(`behaves like the original for arbitrary entries in group ${group}`, async () => {
      const entries = fc.array(fc.tuple(anyEntry(group), fc.constantFrom(0, 0, 3)), { maxLength: 120, size: 'max' });
      await expectRestorable(group, entries, 30);
    });
});
