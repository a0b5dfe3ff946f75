/** The shard's side of the cache against the plainest one there can be, whatever is done to both; and replicas that come to the same state. */
import { expect } from 'chai';
import fc from 'fast-check';
import { encodeSweepEntry, encodeTimestampEntry } from '../../node/services/entry.js';
import type { ApplyResult } from '../../node/services/group-machine.js';
import { createShardMachine } from '../../node/services/machines.js';
import { Tables } from '../../node/services/tables.js';
import { decode, encode } from '../../protocol/codec.js';
import { TAKE_MODE } from '../../protocol/services/cache.js';
import { type Asked, LineModel } from './line-model.js';
import { answer, Replica } from './replica.js';
import { restless } from './restless-table.js';
import { feedRows, rowsOf } from './strict-tables.js';

const KEY = 'city';
const SESSIONS = [1, 2, 3, 4];
const EPOCH = 1_000_000;

type Step =
  | { readonly do: 'ask'; readonly of: number; readonly asked: Asked }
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
  /** The clocks of a majority are so far ahead of what was counted. */
  | { readonly do: 'date'; readonly ahead: number };

const session = fc.constantFrom(...SESSIONS);
const backup = fc.constantFrom(0, 0, ...SESSIONS);
const value = fc.option(fc.nat(9), { nil: null });
const asked: fc.Arbitrary<Asked> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom('S' as const, 'E' as const, 'X' as const), backup }) },
  fc.record({
    kind: fc.constant('write' as const),
    value,
    ifVersion: fc.option(fc.nat(3), { nil: null }),
    expire: fc.constantFrom(0, 5),
  }),
  fc.constant<Asked>({ kind: 'read' }),
);
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 5, arbitrary: fc.record({ do: fc.constant('ask' as const), of: session, asked }) },
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('give' as const),
      of: session,
      keep: fc.constantFrom(0 as const, 1 as const, 2 as const),
      backup,
      value: fc.option(value, { nil: undefined }),
      // What its backup has written down meanwhile may be newer.
      ahead: fc.constantFrom(1, 1, 1, 0, -1),
      stale: fc.integer({ min: 0, max: 9 }).map((n) => n === 0),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constant('save' as const), of: session, owner: session, ahead: fc.nat(3) }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constant('recover' as const), of: session, owner: session, ahead: fc.nat(2) }),
  },
  {
    weight: 1,
    arbitrary: fc.record({
      do: fc.constant('sweep' as const),
      sessions: fc.uniqueArray(session, { minLength: 1, maxLength: 2 }),
    }),
  },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('void' as const), at: fc.nat(9) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('wait' as const), ms: fc.integer({ min: 1, max: 6 }) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('date' as const), ahead: fc.nat(6) }) },
);

/** A value as numbers tell it. */
const bytesOf = (number: number | null): Buffer | null => (number === null ? null : encode(number));

/** An outcome with its values as numbers. */
function plain(outcome: unknown): unknown {
  if (Buffer.isBuffer(outcome)) return decode(outcome);
  return Array.isArray(outcome) ? outcome.map(plain) : outcome;
}

/** Both shards, and what their sessions have sent. */
class Pair {
  readonly real: Replica;
  readonly model = new LineModel();
  readonly #lanes = new Map<number, number>();
  /** Sessions are never used again: each of the four is another one after its end. */
  readonly #ids = new Map(SESSIONS.map((one) => [one, one]));
  #next = 5;
  /** What clocks say at counted time 0; 0 before anybody has told. */
  #wall = 0;
  #moved = 0;

  constructor(real: Replica) {
    this.real = real;
  }

  idOf(of: number): number {
    return this.#ids.get(of) ?? 0;
  }

  do(one: Step): void {
    const { real, model } = this;
    if (one.do === 'wait') real.time += one.ms;
    if (one.do === 'date' && this.#wall > 0 && one.ahead > 0) {
      this.#wall += one.ahead;
      this.#moved = real.index + 1;
    }
    if (one.do === 'date') this.#wall ||= EPOCH;
    model.begin(real.index + 1, real.time + Math.max(0, this.#wall - EPOCH), this.#moved);
    switch (one.do) {
      case 'ask':
        this.#ask(this.idOf(one.of), one.asked);
        break;
      case 'give': {
        const id = this.idOf(one.of);
        const held = model.holds.find((hold) => hold.session === id)?.grant ?? 1;
        const grant = one.stale ? held - 1 : held;
        const record = one.value === undefined ? null : ([one.value, Math.max(1, model.version + one.ahead)] as const);
        const told = record === null ? null : ([bytesOf(record[0]), record[1], 0, []] as const);
        const kept = this.idOf(one.backup);
        const applied = real.run(id, this.#lane(id), 'line.give', [[KEY, grant, one.keep, kept, told as never]]);
        this.#same(applied, [model.give(id, grant, one.keep, kept, record)]);
        break;
      }
      case 'save': {
        const [id, owner] = [this.idOf(one.of), this.idOf(one.owner)];
        const record = [8, model.version + one.ahead] as const;
        const told = [KEY, [encode(8), record[1], 0, []]] as const;
        const applied = real.run(id, this.#lane(id), 'line.save', [owner, [told as never]]);
        this.#same(applied, model.save(id, owner, record));
        break;
      }
      case 'recover': {
        const [id, owner] = [this.idOf(one.of), this.idOf(one.owner)];
        const record = [7, model.version + one.ahead] as const;
        const told = [KEY, [encode(7), record[1], 0, []]] as const;
        const applied = real.run(id, this.#lane(id), 'line.recover', [owner, true, [told as never]]);
        this.#same(applied, model.recover(id, owner, record));
        break;
      }
      case 'sweep': {
        const ended = one.sessions.map((of) => this.idOf(of));
        // Those without a lane here are swept only if somebody waits for their end.
        const known = new Set(real.machine.sessions());
        const applied = real.apply(encodeSweepEntry(1_000_000 + real.index, ended));
        model.sweep(ended.filter((id) => known.has(id)));
        for (const of of one.sessions) this.#ids.set(of, this.#next++);
        this.#same(applied, undefined);
        break;
      }
      case 'void': {
        const waiting = model.waiting[one.at];
        if (waiting === undefined || waiting.session === 0) return void this.#same(real.wait(0), undefined);
        const applied = real.run(waiting.session, waiting.lane, 'lane.void', []);
        model.abandon(waiting.session, waiting.lane);
        this.#same(applied, 'VOID');
        break;
      }
      case 'date':
        this.#same(real.apply(encodeTimestampEntry(this.#wall + real.time, false)), undefined);
        break;
      case 'wait':
        this.#same(real.wait(0), undefined);
        break;
    }
  }

  #ask(id: number, what: Asked): void {
    const { real, model } = this;
    const lane = this.#lane(id);
    const about = { name: KEY };
    const applied =
      what.kind === 'read'
        ? real.run(id, lane, 'line.read', [], about)
        : what.kind === 'write'
          ? real.run(
              id,
              lane,
              'line.write',
              [bytesOf(what.value), what.expire, what.ifVersion === null ? null : ['version', what.ifVersion]],
              about,
            )
          : real.run(id, lane, 'line.take', [TAKE_MODE[what.kind], this.idOf(what.backup)], about);
    const backed = 'backup' in what ? { ...what, backup: this.idOf(what.backup) } : what;
    this.#same(applied, model.ask(id, lane, backed));
  }

  #lane(id: number): number {
    const lane = (this.#lanes.get(id) ?? 0) + 1;
    this.#lanes.set(id, lane);
    return lane;
  }

  #same(applied: ApplyResult, expected: unknown): void {
    const { real, model } = this;
    expect(plain(answer(applied.outcome))).to.deep.equal(expected);
    expect(applied.settled.map(({ session: of, lane, outcome }) => [of, lane, plain(answer(outcome))])).to.deep.equal(
      model.settled,
    );
    const told = applied.notices.map((notice) =>
      'recall' in notice
        ? ['recall', notice.session, notice.recall[1], notice.recall[2]]
        : ['orphan', notice.session, notice.orphan[0]],
    );
    expect(told).to.deep.equal(model.told);
    const found = real.look('line.find', [], KEY) as unknown[] | null;
    if (found === null) expect(model.state).to.deep.equal([0, 0, 0, [], 0]);
    else {
      expect(found.slice(1, 6)).to.deep.equal(model.state);
      expect(found[0]).to.equal(model.version);
    }
  }
}

describe('shard cache service under random operations', () => {
  it('returns the same results as the reference model', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
        const pair = new Pair(new Replica(createShardMachine('s0')));
        for (const one of steps) pair.do(one);
      }),
      { numRuns: 150 },
    );
  });

  it('reaches the same state on all replicas, including one restored from rows', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60, size: 'max' }), fc.nat(60), (steps, restart) => {
        const log: [Buffer, number, ApplyResult][] = [];
        const first = new Replica(createShardMachine('s0'));
        const apply = first.apply.bind(first);
        first.apply = (entry) => {
          const applied = apply(entry);
          log.push([entry, first.time, applied]);
          return applied;
        };
        const pair = new Pair(first);
        for (const one of steps) pair.do(one);
        const stirred = createShardMachine('s0', new Tables(restless));
        let tables = new Tables();
        let restarted = createShardMachine('s0', tables);
        log.forEach(([entry, time, applied], i) => {
          if (i === restart) {
            const rows = rowsOf(tables);
            tables = new Tables();
            restarted = createShardMachine('s0', tables);
            feedRows(rows, tables);
            restarted.onRestored(log[i - 1]?.[1] ?? 0);
          }
          const at = { index: i + 1, term: 1, time };
          expect(stirred.applyEntry(entry, at)).to.deep.equal(applied);
          expect(restarted.applyEntry(entry, at)).to.deep.equal(applied);
        });
        for (const other of [stirred, restarted]) {
          expect(other.fingerprint()).to.equal(first.machine.fingerprint());
          expect(other.deadline()).to.equal(first.machine.deadline());
          expect(other.resourceUsage()).to.deep.equal(first.machine.resourceUsage());
        }
      }),
      { numRuns: 40 },
    );
  });
});
