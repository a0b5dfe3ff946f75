/** Tests that a shard drops the names of deleted queues and keys while their clients stay connected. */
import { expect } from 'chai';
import { RULES_V10 } from '../../../../node/engine/rules.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../../protocol/schema/operations.js';
import { fromPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { HELD_LINE_STATE, TAKE_MODE } from '../../../../protocol/schema/services/cache.js';
import type { WatchCursor } from '../../../../protocol/schema/services/watches.js';
import { responseOf, TestReplica } from '../../../support/services/test-replica.js';

const [APP, OPERATOR] = [1, 2];
const WORK_ROWS = 8;

describe('the names of deleted data in a shard', () => {
  let tables: Tables;
  let shard: TestReplica;
  let lastSequences: number[];

  function start(rules?: number): void {
    tables = new Tables();
    shard = new TestReplica(createShardMachine('s0', tables, { work_rows_max: WORK_ROWS }), rules);
    lastSequences = [];
  }
  beforeEach(() => start());

  function run<N extends OperationName>(session: number, operation: N, argument: ArgumentOf<N>, name = '') {
    const confirmed = lastSequences[session] ?? 0;
    lastSequences[session] = confirmed + 1;
    return shard.run(session, confirmed + 1, operation, argument, { name, confirmed });
  }

  function isStored(name: string): boolean {
    while (shard.machine.hasDueWork) shard.advance(0);
    return [...tables.rows()].some(([key, value]) => key.includes(name) || value.includes(name));
  }

  /** Follows the cursors, and returns what each command has caused. */
  function runPages(operation: 'watch.trim' | 'line.recall_absent') {
    const pages = [];
    for (let from: string | null = ''; from !== null;) {
      const page = run(OPERATOR, operation, [from]);
      from = responseOf(page.outcome) as string | null;
      pages.push(page);
    }
    return pages;
  }

  describe('of a queue with job events', () => {
    const keep = (keep_ms: number) => run(APP, 'queue.configure', [[['keep_ms', keep_ms]]], 'ada');
    const follow = (after: number) => shard.query('queue.follow', [['after', after]], 'ada');

    function recordEvent(): void {
      const id = responseOf(run(APP, 'queue.enqueue', [encode(1)], 'ada').outcome) as number;
      run(APP, 'queue.discard', [id], 'ada');
    }

    it('go with its last event, and its event numbers continue', () => {
      keep(1000);
      recordEvent();
      recordEvent();
      keep(0);
      expect(isStored('ada')).to.equal(false);
      expect(fromPairs(follow(1) as ResultOf<'queue.follow'>)).to.include({ last: 2, missed: 1 });
      keep(1000);
      recordEvent();
      expect(fromPairs(follow(2) as ResultOf<'queue.follow'>)).to.include({ last: 3, missed: 0 });
    });

    it('stay under rules 10, and go at the rules switch', () => {
      start(RULES_V10);
      keep(1000);
      keep(0);
      expect(isStored('ada')).to.equal(true);
      shard.switchRules();
      expect(isStored('ada')).to.equal(false);
    });
  });

  describe('in the changes of watched prefixes', () => {
    const read = (cursor: WatchCursor | null) =>
      shard.query('watch.changes', ['p0:', true, cursor]) as NonNullable<ResultOf<'watch.changes'>>;

    function setAndDelete(key: string): void {
      for (const value of [encode(1), null]) run(APP, 'line.write', [value, 0, null], key);
    }

    it('go in steps of the work budget', () => {
      for (let i = 0; i < 3 * WORK_ROWS; i++) {
        run(APP, 'watch.open', [i, `p${i}:`, true]);
        setAndDelete(`p${i}:ada`);
      }
      expect(isStored('ada')).to.equal(true);
      expect(runPages('watch.trim').length).to.be.at.least(3);
      expect(isStored('ada')).to.equal(false);
    });

    it('go even if the watch ends before their deletion does', () => {
      run(APP, 'watch.open', [1, 'p0:', true]);
      for (let i = 0; i < 5 * WORK_ROWS; i++) setAndDelete('p0:ada');
      runPages('watch.trim');
      setAndDelete('p0:ada');
      run(APP, 'watch.close', [1]);
      expect(isStored('ada')).to.equal(false);
    });

    it('make only a watcher that is behind list the keys again', () => {
      run(APP, 'watch.open', [1, 'p0:', true]);
      const [behind] = read(null);
      setAndDelete('p0:ada');
      const [current] = read(behind);
      runPages('watch.trim');
      run(APP, 'line.write', [encode(1), 0, null], 'p0:bob');
      const describePage = ([, startsListing, rows]: ReturnType<typeof read>) => [
        startsListing,
        rows.map(([key]) => key),
      ];
      expect([read(behind), read(current)].map(describePage)).to.deep.equal([
        [true, ['p0:bob']],
        [false, ['p0:bob']],
      ]);
    });
  });

  it('are recalled from caches in steps of the work budget, unlike the keys that have a value', () => {
    const caches = Array.from({ length: 3 * WORK_ROWS }, (_, i) => 10 + i);
    run(APP, 'line.write', [encode(1), 0, null], 'kept');
    for (const cache of caches) for (const key of ['ada', 'kept']) run(cache, 'line.take', [TAKE_MODE.S, 0], key);
    const pages = runPages('line.recall_absent');
    const recalls = pages.flatMap(({ notices }) => notices).flatMap((notice) => ('recall' in notice ? [notice] : []));
    expect(pages.length).to.be.at.least(3);
    expect(recalls.map(({ session, recall: [key] }) => [session, key])).to.deep.equal(caches.map((id) => [id, 'ada']));
    expect(isStored('ada')).to.equal(true);
    for (const { session, recall } of recalls) {
      const [key, grant] = recall;
      run(session, 'line.give', [[key, grant, HELD_LINE_STATE.I, 0, null]]);
    }
    expect([isStored('ada'), isStored('kept')]).to.deep.equal([false, true]);
  });
});
