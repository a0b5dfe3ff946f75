/** Tests the shard's side of the coherent cache: cache lines are granted, recalled, relinquished and recovered. */
import { expect } from 'chai';
import { encodeSweepEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V9 } from '../../../../../node/engine/rules.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { createRowTransform } from '../../../../../node/process/startup/new-cluster.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { CoherenceService } from '../../../../../node/services/cache/coherence-service.js';
import { ValueStore } from '../../../../../node/services/cache/key-store.js';
import { CACHE_LINE_LIMITS } from '../../../../../node/services/cache/limits.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { decode, encode } from '../../../../../protocol/encoding/codec.js';
import { LOSS_REPORTED_MS } from '../../../../../protocol/schema/cache-losses.js';
import type { ArgumentOf } from '../../../../../protocol/schema/operations.js';
import {
  CACHE_SERVICE,
  HELD_LINE_STATE,
  LINE_OWNERSHIP,
  TAKE_MODE,
} from '../../../../../protocol/schema/services/cache.js';
import { loadRows, rowsOf } from '../../../../support/services/strict-tables.js';
import { responseOf, TestReplica } from '../../../../support/services/test-replica.js';

/** Session IDs of three caches, and of a client that writes through the Raft log. */
const [N1, N2, N3, CLIENT] = [1, 2, 3, 4] as const;

type FlushedRecord = NonNullable<ArgumentOf<'line.give'>[number][4]>;

describe('cache lines in a shard', () => {
  let shard: TestReplica;
  let lastSequenceBySession: Map<number, number>;

  beforeEach(() => {
    shard = new TestReplica(createShardMachine('s0'));
    lastSequenceBySession = new Map();
  });

  const nextSequence = (session: number): number => {
    lastSequenceBySession.set(session, (lastSequenceBySession.get(session) ?? 0) + 1);
    return lastSequenceBySession.get(session) ?? 0;
  };
  const take = (session: number, mode: keyof typeof TAKE_MODE, backup = 0, key = 'city') =>
    shard.run(session, nextSequence(session), 'line.take', [TAKE_MODE[mode], backup], { name: key });
  const give = (
    session: number,
    grant: number,
    keep: keyof typeof HELD_LINE_STATE,
    record: FlushedRecord | null = null,
    backup = 0,
  ) => shard.run(session, nextSequence(session), 'line.give', [['city', grant, HELD_LINE_STATE[keep], backup, record]]);
  const write = (content: unknown, condition: ArgumentOf<'line.write'>[2] = null, expire_ms = 0, name = 'city') => {
    const number = nextSequence(CLIENT);
    const body = content === null ? null : encode(content);
    return shard.run(CLIENT, number, 'line.write', [body, expire_ms, condition], { name, confirmed: number - 1 });
  };
  const sweep = (...sessions: number[]) => shard.apply(encodeSweepEntry(1000, sessions));
  const find = (key = 'city') => shard.query('line.find', [], key) as unknown[] | null;
  const value = (key = 'city'): unknown => {
    const [bytes] = shard.execute(CLIENT, nextSequence(CLIENT), 'line.read', [], { name: key }) as [Buffer | null];
    return bytes === null ? null : decode(bytes);
  };
  const recordOf = (text: string, version: number): FlushedRecord => [encode(text), version, 0, []];

  it("grants the first reader exclusive access, then shares the owner's written value with later readers", () => {
    expect(responseOf(take(N1, 'E').outcome)).to.deep.equal([1, HELD_LINE_STATE.E, [null, 0, 0, []], 0]);
    const request = take(N2, 'E');
    expect(responseOf(request.outcome)).to.equal('PENDING');
    expect(request.notices).to.deep.equal([{ session: N1, recall: ['city', 1, HELD_LINE_STATE.S] }]);
    const relinquished = give(N1, 1, 'S', recordOf('Balikpapan', 1));
    expect(responseOf(relinquished.settled[0]?.outcome)).to.deep.equal([
      3,
      HELD_LINE_STATE.S,
      recordOf('Balikpapan', 1),
      0,
    ]);
    expect(find()?.slice(0, 5)).to.deep.equal([1, LINE_OWNERSHIP.shared, 0, 0, [N1, N2]]);
  });

  it('accepts keys with zero-width joiners in emoji and scripts, and rejects other invisible characters', () => {
    const names = ['👨\u200d👩\u200d👧', '❤️\u200d🔥', 'می\u200cخواهم', 'क्\u200dष'];
    for (const name of names) {
      expect(responseOf(write(5, null, 0, name).outcome), name).to.deep.equal([1]);
      expect([value(name), find(name)?.[0]], name).to.deep.equal([5, 1]);
    }
    for (const name of ['', 'a\nb', 'a\u200db', 'é\u200d', '\u200dé', 'é\u200d\u200dé', 'é\u202eé', 'é\u200bé'])
      expect(
        [responseOf(write(5, null, 0, name).outcome), responseOf(take(N1, 'E', 0, name).outcome)],
        name,
      ).to.deep.equal(['INVALID', 'INVALID']);
  });

  it('recalls all copies before granting a write, and serves requests in order', () => {
    take(N1, 'S');
    take(N2, 'S');
    expect(take(N3, 'X').notices.map(({ session }) => session)).to.deep.equal([N1, N2]);
    expect(responseOf(take(N1, 'S').outcome), 'behind the writer').to.equal('PENDING');
    expect(give(N1, 1, 'I').settled).to.deep.equal([]);
    const last = give(N2, 2, 'I');
    expect(last.settled.map(({ session }) => session)).to.deep.equal([N3]);
    expect(last.notices, 'the reader behind the writer triggers an immediate recall').to.deep.equal([
      { session: N3, recall: ['city', 6, HELD_LINE_STATE.S] },
    ]);
  });

  it('predicts the recalls of a request before the request is committed', () => {
    const predictRecalls = (session: number, mode: keyof typeof TAKE_MODE) => {
      const operation = CACHE_SERVICE.operations['line.take'].number;
      return shard.machine.predictNotices({ operation, session, name: 'city', body: encode([TAKE_MODE[mode], 0]) });
    };
    expect(predictRecalls(N1, 'X')).to.deep.equal([]);
    take(N1, 'X');
    expect(predictRecalls(N1, 'X'), 'the requester is the owner').to.deep.equal([]);
    expect(predictRecalls(N2, 'S')).to.deep.equal(predictRecalls(N3, 'S'));
    expect(predictRecalls(N2, 'S')).to.deep.equal(take(N2, 'S').notices);
    expect(predictRecalls(N3, 'X'), 'the request would be queued').to.deep.equal([]);
  });

  it('reports a recall on every `line.watch` until the cache relinquishes the cache line', () => {
    take(N1, 'X');
    take(N2, 'S');
    for (let i = 0; i < 2; i++)
      expect(shard.query('line.watch', [N1])).to.deep.equal([[['city', 1, HELD_LINE_STATE.S]], []]);
    give(N1, 1, 'S');
    expect(shard.query('line.watch', [N1])).to.deep.equal([[], []]);
  });

  it("ignores a cache's release (`line.give`) that refers to an earlier grant of the cache line", () => {
    take(N1, 'E');
    give(N1, 1, 'I');
    take(N1, 'E');
    expect(responseOf(give(N1, 1, 'I', recordOf('late', 9)).outcome)).to.deep.equal([false]);
    expect(find()?.slice(0, 3)).to.deep.equal([0, LINE_OWNERSHIP.owned, N1]);
  });

  it("waits for the backup replica to supply newer writes after the owner's session ends", () => {
    take(N1, 'X', N2);
    take(N3, 'S');
    expect(sweep(N1).notices).to.deep.equal([{ session: N2, orphan: [N1, 'city'] }]);
    expect(find()?.slice(1, 4)).to.deep.equal([LINE_OWNERSHIP.orphan, N1, N2]);
    expect(shard.query('line.watch', [N2])).to.deep.equal([[], [[N1, 'city']]]);
    const recovered = shard.run(N2, nextSequence(N2), 'line.recover', [N1, true, [['city', recordOf('Samarinda', 5)]]]);
    expect(responseOf(recovered.outcome)).to.equal(1);
    expect(responseOf(recovered.settled[0]?.outcome)).to.deep.equal([
      4,
      HELD_LINE_STATE.S,
      recordOf('Samarinda', 5),
      0,
    ]);
  });

  it('reverts to the last flushed value and raises its version by 2^32 if the owner and its backup replica both fail', () => {
    take(N1, 'X', N2);
    give(N1, 1, 'E', recordOf('flushed', 1), N2);
    sweep(N1);
    expect(
      [...shard.machine.sessions()],
      "the shard tracks a backup replica's session even if it has no lane",
    ).to.include(N2);
    sweep(N2);
    expect(value()).to.equal('flushed');
    expect(find()?.[0]).to.equal(1 + 2 ** 32);
  });

  describe('the record of a loss', () => {
    const latestLoss = () => shard.machine.service(CoherenceService)?.losses.latest;

    function own(version: number): void {
      shard.version = version;
      take(N1, 'X', N2);
      give(N1, shard.index, 'E', recordOf('flushed', 1), N2);
    }

    function lose(version = NEWEST_ENTRY_VERSION): void {
      own(version);
      sweep(N1, N2);
      sweep(N2);
    }

    it('loses the name of a deleted key, and keeps the count', () => {
      lose();
      write('again');
      expect(latestLoss()).to.deep.include({ count: 1, keys: ['city'] });
      write(null);
      expect(latestLoss()).to.deep.include({ count: 1, keys: [] });
    });

    it('keeps its names under rules 9', () => {
      lose(RULES_V9);
      write(null);
      shard.advance(LOSS_REPORTED_MS);
      expect(latestLoss()?.keys).to.eql(['city']);
    });

    for (const [condition, version] of [
      ['', NEWEST_ENTRY_VERSION],
      [', even if written under rules 9', RULES_V9],
    ] as const)
      it(`loses its names after 24 hours${condition}`, () => {
        lose(version);
        shard.switchRules();
        shard.advance(LOSS_REPORTED_MS - 1);
        expect(latestLoss()?.keys).to.eql(['city']);
        shard.advance(1);
        expect(latestLoss()?.keys).to.eql([]);
      });

    it('is absent after a restore, also if a cache owned a key during the backup', () => {
      const [before, after] = [new Tables(), new Tables()];
      shard = new TestReplica(createShardMachine('s0', before));
      lose();
      take(N3, 'X', 5);
      const { index } = shard;
      shard = Object.assign(new TestReplica(createShardMachine('s0', after)), { index });
      const transform = createRowTransform(
        { cluster: 'c', node: 'm', address: '', incarnation: '', lowestToken: 1 },
        1,
      );
      for (const row of before.rows()) {
        const restored = transform(...row);
        if (restored !== null) shard.machine.loadRow(...restored);
      }
      shard.machine.onRestored(0);
      sweep(N3, 5);
      sweep(5);
      expect([latestLoss(), value()]).to.eql([undefined, 'flushed']);
      expect(find()?.[0]).to.be.above(2 ** 40);
    });
  });

  it('frees a cache line immediately if the failed owner had no backup replica', () => {
    take(N1, 'X');
    sweep(N1);
    expect(find()).to.equal(null);
  });

  it('applies a conditional write through the Raft log, or returns the current value on a conflict', () => {
    expect(responseOf(write('a', ['version', 0]).outcome)).to.deep.equal([1]);
    const rejection = write('b', ['version', 0]).outcome;
    expect(rejection).to.deep.include({ code: 'CONFLICT', details: { version: 1, value: encode('a') } });
    expect(responseOf(write('b', ['value', encode('a')]).outcome)).to.deep.equal([2]);
    expect(responseOf(write(null).outcome)).to.deep.equal([3]);
    expect(responseOf(write(null).outcome), 'deleting a missing key does not change the version').to.deep.equal([3]);
    expect(find(), 'the key has no row').to.equal(null);
    expect(responseOf(write('c').outcome), 'the version continues').to.deep.equal([4]);
  });

  it('expires a value in cluster time, but leaves the expiry of an owned cache line to the owner', () => {
    write('a', null, 50);
    expect(shard.machine.deadline()).to.equal(50);
    shard.advance(49);
    expect(value()).to.equal('a');
    take(N1, 'X');
    shard.advance(10);
    expect(find()?.[6], 'bytes').to.equal(encode('a').length);
    give(N1, 4, 'I', [null, 2, 0, []]);
    expect(value()).to.equal(null);
    write('b', null, 10);
    shard.advance(10);
    expect(find()).to.equal(null);
    expect(shard.machine.deadline()).to.equal(Number.POSITIVE_INFINITY);
  });

  it('restores a value whose expiry time exceeds the largest safe integer', () => {
    const tables = new Tables();
    shard = new TestReplica(createShardMachine('s0', tables));
    shard.advance(10);
    write('a', null, Number.MAX_SAFE_INTEGER);
    const [grant] = responseOf(take(N1, 'X').outcome) as [number];
    give(N1, grant, 'I', [encode('b'), 2, Number.MAX_SAFE_INTEGER, []]);
    const rows = rowsOf(tables);
    const copy = new Tables();
    shard = new TestReplica(createShardMachine('s0', copy));
    loadRows(rows, copy);
    shard.machine.onRestored(10);
    expect(value()).to.equal('b');
  });

  it('returns the value uncached at the limit of sharers, and rejects new keys at the key limit', () => {
    const tightLimits = { ...CACHE_LINE_LIMITS, cache_keys_max: 2, cache_holds_max: 2, sharers_max: 1 };
    shard = new TestReplica(createShardMachine('s0', new Tables(), { cacheLines: tightLimits }));
    write('a');
    take(N1, 'S');
    expect(responseOf(take(N2, 'S').outcome)).to.deep.equal([0, HELD_LINE_STATE.S, recordOf('a', 1), 0]);
    take(N1, 'X', 0, 'other');
    expect(responseOf(write('c', null, 0, 'third').outcome)).to.equal('KEY_LIMIT');
    expect(responseOf(take(N2, 'X', 0, 'third').outcome)).to.equal('KEY_LIMIT');
  });

  it("lets a sharer upgrade to write access even at the shard's limit of cache line holders", () => {
    shard = new TestReplica(
      createShardMachine('s0', new Tables(), { cacheLines: { ...CACHE_LINE_LIMITS, cache_holds_max: 1 } }),
    );
    take(N1, 'S');
    expect(responseOf(take(N2, 'X', 0, 'other').outcome)).to.equal('KEY_LIMIT');
    expect(responseOf(take(N1, 'X').outcome)).to.deep.equal([3, HELD_LINE_STATE.E, [null, 0, 0, []], 0]);
  });

  it('lists keys in pages', () => {
    for (const key of ['b', 'a', 'ab', 'c']) write(1, null, 0, key);
    take(N1, 'X', 0, 'ab');
    expect(shard.query('line.list', ['a*', '', 10])).to.deep.equal([
      ['a', 1, LINE_OWNERSHIP.free, 0, 0, 0],
      ['ab', 1, LINE_OWNERSHIP.owned, N1, 0, 0],
    ]);
    expect((shard.query('line.list', ['', 'ab', 1]) as unknown[][])[0]?.[0]).to.equal('b');
  });

  it("lists keys by prefix, and marks the existence of an owned key's value as unknown", () => {
    for (const key of ['b', 'a', 'ab', 'ac']) write(1, null, 0, key);
    take(N1, 'X', 0, 'ab');
    write(null, null, 0, 'ac');
    take(N1, 'X', 0, 'ad');
    expect(shard.query('line.keys', ['a', '', 10])).to.deep.equal([
      ['a', true],
      ['ab', null],
      ['ad', null],
    ]);
    expect(shard.query('line.keys', ['a', 'a', 1])).to.deep.equal([['ab', null]]);
    expect(shard.query('line.keys', ['c', '', 10])).to.deep.equal([]);
  });

  it('compacts the value store by moving old values that lie among many overwritten values', () => {
    const values = new ValueStore();
    shard = new TestReplica(createShardMachine('s0', new Tables(), {}, undefined, values));
    for (let i = 0; i < 6000; i++) write(i, null, 0, i % 100 === 0 ? `kept ${i}` : 'hot');
    const first = values.find('')?.firstReady()?.id ?? 0;
    expect(first).to.be.above(6000 - 4200);
    expect(value('kept 0')).to.equal(0);
    expect(value('kept 5900')).to.equal(5900);
    expect(value('hot')).to.equal(5999);
  });
});
