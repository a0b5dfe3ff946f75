/**
 * Compares a shard's cache service with a reference model under random operations, and checks that replicas converge.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeSweepEntry, encodeTimestampEntry } from '../../../../../node/engine/log-entries.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import type { ApplyResult } from '../../../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../../protocol/schema/operations.js';
import { TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import { CacheLineModel, type LineRequest } from '../../../../support/cache/cache-line-model.js';
import { rebuildingTable } from '../../../../support/services/rebuilding-table.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { positionAt, responseOf, startMachine, TestReplica } from '../../../../support/services/test-replica.js';

const CACHE_KEY = 'city';
const SESSION_SLOTS = [1, 2, 3, 4];
const START_TIME_MS = 1_000_000;

type CacheStep =
  | { readonly do: 'ask'; readonly of: number; readonly asked: LineRequest }
  | {
      readonly do: 'give';
      readonly of: number;
      readonly keep: 0 | 1 | 2;
      readonly backup: number;
      readonly value: number | null | undefined;
      readonly ahead: number;
      readonly stale: boolean;
    }
  | { readonly do: 'save'; readonly of: number; readonly owner: number; readonly ahead: number }
  | { readonly do: 'recover'; readonly of: number; readonly owner: number; readonly ahead: number }
  | { readonly do: 'sweep'; readonly sessions: readonly number[] }
  | { readonly do: 'void'; readonly at: number }
  | { readonly do: 'wait'; readonly ms: number }
  /** A timestamp entry whose wall-clock time is `ahead` ms later than the shard's own estimate. */
  | { readonly do: 'date'; readonly ahead: number };

const anySessionSlot = fc.constantFrom(...SESSION_SLOTS);
const anyBackupSlot = fc.constantFrom(0, 0, ...SESSION_SLOTS);
const anyValue = fc.option(fc.nat(9), { nil: null });
const anyLineRequest: fc.Arbitrary<LineRequest> = fc.oneof(
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constantFrom('S' as const, 'E' as const, 'X' as const), backup: anyBackupSlot }),
  },
  fc.record({
    kind: fc.constant('write' as const),
    value: anyValue,
    ifVersion: fc.option(fc.nat(3), { nil: null }),
    expire: fc.constantFrom(0, 5),
  }),
  fc.constant<LineRequest>({ kind: 'read' }),
);
const anyCacheStep: fc.Arbitrary<CacheStep> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant('ask' as const), of: anySessionSlot, asked: anyLineRequest }) },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('give' as const),
      of: anySessionSlot,
      keep: fc.constantFrom(0 as const, 1 as const, 2 as const),
      backup: anyBackupSlot,
      value: fc.option(anyValue, { nil: undefined }),
      // Offset of the written version from the shard's version. It can be 0 or less if the backup replica has saved a
      // newer write.
      ahead: fc.constantFrom(1, 1, 1, 0, -1),
      stale: fc.integer({ min: 0, max: 9 }).map((n) => n === 0),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant('save' as const),
      of: anySessionSlot,
      owner: anySessionSlot,
      ahead: fc.nat(3),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant('recover' as const),
      of: anySessionSlot,
      owner: anySessionSlot,
      ahead: fc.nat(2),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      do: fc.constant('sweep' as const),
      sessions: fc.uniqueArray(anySessionSlot, { minLength: 1, maxLength: 2 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('void' as const), at: fc.nat(9) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('wait' as const), ms: fc.integer({ min: 1, max: 6 }) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('date' as const), ahead: fc.nat(6) }) },
);

const encodeValue = (number: number | null): Buffer | null => (number === null ? null : encode(number));
const encodeRecord = (value: number | null, version: number): [Buffer | null, number, number, []] => [
  encodeValue(value),
  version,
  0,
  [],
];

/** Decodes the values in an outcome to numbers. */
function decodeOutcome(outcome: unknown): unknown {
  if (Buffer.isBuffer(outcome)) return decode(outcome);
  return Array.isArray(outcome) ? outcome.map(decodeOutcome) : outcome;
}

/** Applies each step to both the real shard and the model, and compares the results. */
class ShardAndModel {
  readonly replica: TestReplica;
  readonly model = new CacheLineModel();
  readonly #lastSequenceBySession = new Map<number, number>();
  /** Maps each of the four session slots to its current session ID. A slot gets a new ID when its session ends. */
  readonly #sessionIdBySlot = new Map(SESSION_SLOTS.map((item) => [item, item]));
  #nextSessionId = 5;
  /** Wall-clock time at cluster time 0, or 0 before the first timestamp entry. */
  #wallOffset_ms = 0;
  #lastClockJumpIndex = 0;

  constructor(real: TestReplica) {
    this.replica = real;
  }

  sessionIdInSlot(of: number): number {
    return this.#sessionIdBySlot.get(of) ?? 0;
  }

  applyStep(item: CacheStep): void {
    const { replica, model } = this;
    if (item.do === 'wait') replica.time += item.ms;
    if (item.do === 'date' && this.#wallOffset_ms > 0 && item.ahead > 0) {
      this.#wallOffset_ms += item.ahead;
      this.#lastClockJumpIndex = replica.index + 1;
    }
    if (item.do === 'date') this.#wallOffset_ms ||= START_TIME_MS;
    model.beginEntry(
      replica.index + 1,
      replica.time + Math.max(0, this.#wallOffset_ms - START_TIME_MS),
      this.#lastClockJumpIndex,
    );
    switch (item.do) {
      case 'ask':
        this.#submit(this.sessionIdInSlot(item.of), item.asked);
        break;
      case 'give': {
        const id = this.sessionIdInSlot(item.of);
        const held = model.holds.find((hold) => hold.session === id)?.grantIndex ?? 1;
        const grant = item.stale ? held - 1 : held;
        const record =
          item.value === undefined ? null : ([item.value, Math.max(1, model.version + item.ahead)] as const);
        const payload = record === null ? null : encodeRecord(...record);
        const backupId = this.sessionIdInSlot(item.backup);
        const applied = replica.run(id, this.#nextSequence(id), 'line.give', [
          [CACHE_KEY, grant, item.keep, backupId, payload],
        ]);
        this.#expectMatchesModel(applied, [model.relinquish(id, grant, item.keep, backupId, record)]);
        break;
      }
      case 'save': {
        const [id, owner] = [this.sessionIdInSlot(item.of), this.sessionIdInSlot(item.owner)];
        const record = [8, model.version + item.ahead] as const;
        const payload = [CACHE_KEY, encodeRecord(...record)] as const;
        const applied = replica.run(id, this.#nextSequence(id), 'line.save', [owner, [payload]]);
        this.#expectMatchesModel(applied, model.save(id, owner, record));
        break;
      }
      case 'recover': {
        const [id, owner] = [this.sessionIdInSlot(item.of), this.sessionIdInSlot(item.owner)];
        const record = [7, model.version + item.ahead] as const;
        const payload = [CACHE_KEY, encodeRecord(...record)] as const;
        const applied = replica.run(id, this.#nextSequence(id), 'line.recover', [owner, true, [payload]]);
        this.#expectMatchesModel(applied, model.recover(id, owner, record));
        break;
      }
      case 'sweep': {
        const ended = item.sessions.map((of) => this.sessionIdInSlot(of));
        // The leader removes (sweeps) an ended session only if that session has sent a command to this shard, or the
        // shard is waiting for it.
        const known = new Set(replica.machine.sessions());
        const applied = replica.apply(encodeSweepEntry(1_000_000 + replica.index, ended));
        model.removeSessions(ended.filter((id) => known.has(id)));
        for (const of of item.sessions) this.#sessionIdBySlot.set(of, this.#nextSessionId++);
        this.#expectMatchesModel(applied, undefined);
        break;
      }
      case 'void': {
        const waiting = model.waiting[item.at];
        if (waiting === undefined || waiting.session === 0)
          return void this.#expectMatchesModel(replica.advance(0), undefined);
        const applied = replica.run(waiting.session, waiting.lane, 'lane.void', []);
        model.abandon(waiting.session, waiting.lane);
        this.#expectMatchesModel(applied, 'VOID');
        break;
      }
      case 'date':
        this.#expectMatchesModel(
          replica.apply(encodeTimestampEntry(this.#wallOffset_ms + replica.time, false)),
          undefined,
        );
        break;
      case 'wait':
        this.#expectMatchesModel(replica.advance(0), undefined);
        break;
    }
  }

  #submit(id: number, request: LineRequest): void {
    const { replica, model } = this;
    const lane = this.#nextSequence(id);
    const target = { name: CACHE_KEY };
    const applied =
      request.kind === 'read'
        ? replica.run(id, lane, 'line.read', [], target)
        : request.kind === 'write'
          ? replica.run(
              id,
              lane,
              'line.write',
              [
                encodeValue(request.value),
                request.expire,
                request.ifVersion === null ? null : ['version', request.ifVersion],
              ],
              target,
            )
          : replica.run(id, lane, 'line.take', [TAKE_MODE[request.kind], this.sessionIdInSlot(request.backup)], target);
    const resolved = 'backup' in request ? { ...request, backup: this.sessionIdInSlot(request.backup) } : request;
    this.#expectMatchesModel(applied, model.submit(id, lane, resolved));
  }

  #nextSequence(id: number): number {
    const lane = (this.#lastSequenceBySession.get(id) ?? 0) + 1;
    this.#lastSequenceBySession.set(id, lane);
    return lane;
  }

  #expectMatchesModel(applied: ApplyResult, expected: unknown): void {
    const { replica, model } = this;
    expect(decodeOutcome(responseOf(applied.outcome))).to.deep.equal(expected);
    expect(
      applied.settled.map(({ session: of, lane, outcome }) => [of, lane, decodeOutcome(responseOf(outcome))]),
    ).to.deep.equal(model.settledWaiters);
    const payload = applied.notices.map((notice) =>
      'recall' in notice
        ? ['recall', notice.session, notice.recall[1], notice.recall[2]]
        : ['orphan', notice.session, notice.orphan[0]],
    );
    expect(payload).to.deep.equal(model.notifications);
    const row = OPERATIONS['line.find'].result.check(replica.query('line.find', [], CACHE_KEY));
    if (row === null) expect(model.state).to.deep.equal([0, 0, 0, [], 0]);
    else {
      expect(row.slice(1, 6)).to.deep.equal(model.state);
      expect(row[0]).to.equal(model.version);
    }
  }
}

describe('shard cache service under random operations', () => {
  it('returns the same results as the reference model', async () => {
    await fc.assert(
      fc.property(fc.array(anyCacheStep, { maxLength: 60, size: 'max' }), (steps) => {
        const pair = new ShardAndModel(new TestReplica(createShardMachine('s0')));
        for (const item of steps) pair.applyStep(item);
      }),
      { numRuns: 150 },
    );
  });

  it('reaches the same state on all replicas, including one restored from rows', async () => {
    await fc.assert(
      fc.property(fc.array(anyCacheStep, { maxLength: 60, size: 'max' }), fc.nat(60), (steps, restart) => {
        const log: [Buffer, number, ApplyResult][] = [];
        const first = new TestReplica(startMachine(createShardMachine('s0')));
        const apply = first.apply.bind(first);
        first.apply = (entry) => {
          const applied = apply(entry);
          log.push([entry, first.time, applied]);
          return applied;
        };
        const pair = new ShardAndModel(first);
        for (const item of steps) pair.applyStep(item);
        const shuffled = startMachine(createShardMachine('s0', new Tables(rebuildingTable)));
        let tables = new Tables();
        let restarted = startMachine(createShardMachine('s0', tables));
        log.forEach(([entry, time, applied], i) => {
          if (i === restart) {
            const rows = rowsOf(tables);
            tables = new Tables();
            restarted = createShardMachine('s0', tables);
            loadRows(rows, tables);
            restarted.onRestored(log[i - 1]?.[1] ?? 0);
          }
          const at = positionAt(i + 1, time);
          expect(shuffled.applyEntry(entry, at)).to.deep.equal(applied);
          expect(restarted.applyEntry(entry, at)).to.deep.equal(applied);
        });
        for (const other of [shuffled, restarted]) {
          expect(other.fingerprint()).to.equal(first.machine.fingerprint());
          expect(other.deadline()).to.equal(first.machine.deadline());
          expect(other.resourceUsage()).to.deep.equal(first.machine.resourceUsage());
        }
      }),
      { numRuns: 40 },
    );
  });
});
