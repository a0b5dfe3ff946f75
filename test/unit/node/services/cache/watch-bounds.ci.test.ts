/** Tests that one log entry or response does a bounded amount of work for watches and ephemeral keys. */
import { expect } from 'chai';
import { encodeSweepEntry } from '../../../../../node/engine/log-entries.js';
import { RULES_V5 } from '../../../../../node/engine/rules.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { WORK_ROWS_MAX } from '../../../../../node/engine/tables/work-budget.js';
import { NEWEST_ENTRY_VERSION } from '../../../../../node/raft/entry-batch.js';
import { CACHE_LINE_LIMITS } from '../../../../../node/services/cache/limits.js';
import { createShardMachine } from '../../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../../protocol/schema/operations.js';
import { TAKE_MODE } from '../../../../../protocol/schema/services/cache.js';
import type { WatchCursor } from '../../../../../protocol/schema/services/watches.js';
import { TestReplica } from '../../../../support/services/test-replica.js';

const [WRITER, WATCHER] = [1, 2];

describe('bounds of watches and ephemeral keys', () => {
  let tables: Tables;
  let shard: TestReplica;
  let lastSequences: number[];

  beforeEach(() => {
    tables = new Tables();
    shard = new TestReplica(createShardMachine('s0', tables));
    lastSequences = [];
  });

  function run<N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = '') {
    const confirmed = lastSequences[session] ?? 0;
    lastSequences[session] = confirmed + 1;
    return shard.run(session, confirmed + 1, operation, argument, { name, confirmed });
  }
  const readChanges = (cursor: WatchCursor | null) =>
    shard.query('watch.changes', ['k', true, cursor]) as NonNullable<ResultOf<'watch.changes'>>;
  const hasDueWork = () => shard.machine.deadline(shard.time) <= shard.time;
  /** Counts the rows of watches, targets, changes and bindings. A table's empty key holds its row count. */
  const countRows = () =>
    [...tables.rows()].filter(([key]) =>
      /^cache\.(watches|targets|changes|bindings)[^\0]*\0./s.test(key.toString('latin1')),
    ).length;

  it('recalls 100,000 owned cache lines in steps of the work budget', () => {
    for (let i = 0; i < 100_000; i++) run(WRITER, 'line.take', [TAKE_MODE.X, 0], `k${i}`);
    const recalls = [run(WATCHER, 'watch.open', [1, 'k', true]).notices.length];
    while (hasDueWork()) recalls.push(shard.advance(0).notices.length);
    expect([Math.max(...recalls), recalls.reduce((sum, count) => sum + count)]).to.deep.equal([WORK_ROWS_MAX, 100_000]);
  });

  it('recalls 10,000 owned cache lines in steps of 1,000 under rules 5', () => {
    shard.version = RULES_V5;
    for (let i = 0; i < 10_000; i++) run(WRITER, 'line.take', [TAKE_MODE.X, 0], `k${i}`);
    const recalls = [run(WATCHER, 'watch.open', [1, 'k', true]).notices.length];
    while (hasDueWork()) recalls.push(shard.advance(0).notices.length);
    expect(recalls).to.deep.equal(Array(10).fill(1000));
  });

  it('deletes 20,000 ephemeral keys in steps of the work budget, and leaves no binding', () => {
    const { ephemeral_keys_max } = CACHE_LINE_LIMITS;
    const keyCount = () => shard.machine.resourceUsage().cache_keys?.held;
    for (let i = 0; i < ephemeral_keys_max; i++) run(WRITER, 'line.bind', [encode(i), 0, null], `k${i}`);
    shard.apply(encodeSweepEntry(10, [WRITER]));
    for (let left = ephemeral_keys_max; hasDueWork(); shard.advance(0)) {
      const before = left;
      left = keyCount() ?? 0;
      expect(before - left).to.be.within(1, WORK_ROWS_MAX);
    }
    expect([keyCount(), countRows()]).to.deep.equal([0, 0]);
  });

  it('deletes 20,000 ephemeral keys in steps of 1,000, and leaves no binding under rules 5', () => {
    shard.version = RULES_V5;
    const { ephemeral_keys_max } = CACHE_LINE_LIMITS;
    const keyCount = () => shard.machine.resourceUsage().cache_keys?.held;
    for (let i = 0; i < ephemeral_keys_max; i++) run(WRITER, 'line.bind', [encode(i), 0, null], `k${i}`);
    shard.apply(encodeSweepEntry(10, [WRITER]));
    for (let left = ephemeral_keys_max - 1000; left >= 0; left -= 1000) {
      expect(keyCount()).to.equal(left);
      shard.advance(0);
    }
    expect([countRows(), hasDueWork()]).to.deep.equal([0, false]);
  });

  for (const [condition, rules, rowCounts] of [
    ['', NEWEST_ENTRY_VERSION, [2016, 1531, 1046, 561, 76, 0]],
    [' under rules 5', RULES_V5, [501, 0]],
  ] as const)
    it(`returns a long list of changes in pages, and discards it in steps after the last watch has closed${condition}`, () => {
      shard.version = rules;
      run(WATCHER, 'watch.open', [1, 'k', true]);
      let [cursor] = readChanges(null);
      for (let i = 0; i < 2500; i++) run(WRITER, 'line.write', [encode(i), 0, null], `k${i}`);
      for (const length of [1000, 1000, 500, 0]) {
        const [next, startsListing, rows] = readChanges(cursor);
        expect([startsListing, rows.length]).to.deep.equal([false, length]);
        cursor = next;
      }
      run(WATCHER, 'watch.close', [1]);
      const remaining: number[] = [];
      while (hasDueWork()) {
        shard.advance(0);
        remaining.push(countRows());
      }
      expect(remaining).to.deep.equal(rowCounts);
    });

  it('refuses a prefix that would put one key under more than 8 watched prefixes', () => {
    const canWatch = (prefix: string, id: number) => {
      run(WATCHER, 'watch.open', [id, prefix, true]);
      return shard.query('watch.changes', [prefix, true, null]) !== null;
    };
    const chain = [2, 3, 4, 5, 7, 8, 9, 10].map((length) => 'a'.repeat(length));
    expect([...chain, 'ab', 'aaab'].map(canWatch)).to.not.include(false);
    const tooDeep = ['', 'a'.repeat(6), 'a'.repeat(11)];
    expect(tooDeep.map((prefix) => canWatch(prefix, 20))).to.deep.equal([false, false, false]);
    expect(['aa', 'aaaaab', 'b'.repeat(11)].map((prefix) => canWatch(prefix, 20))).to.not.include(false);
  });

  it('reports a change of a listed key during a listing, also if UTF-8 and UTF-16 order the keys differently', () => {
    const keys = ['k\u{1f600}', 'k\uff21', 'k\u{1f601}', 'k\uff22'];
    run(WATCHER, 'watch.open', [1, 'k', true]);
    // Each value fills a page.
    for (const key of keys) run(WRITER, 'line.write', [encode(Buffer.alloc(140_000)), 0, null], key);
    const versions = new Map<string, number>();
    let cursor: WatchCursor | null = null;
    for (let page = 0; page < 10; page++) {
      const [next, , rows] = readChanges(cursor);
      cursor = next;
      for (const [key, version] of rows) versions.set(key, version);
      if (page === 2) for (const key of keys) run(WRITER, 'line.write', [encode(1), 0, null], key);
    }
    expect(keys.map((key) => versions.get(key))).to.deep.equal([2, 2, 2, 2]);
  });
});
