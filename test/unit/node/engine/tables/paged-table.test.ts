/** Tests that a table whose rows stay in the state store behaves as a sorted map across checkpoints and restarts. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { PagedTable } from '../../../../../node/engine/tables/paged-table.js';
import { ReadBudget } from '../../../../../node/engine/tables/read-cache.js';
import { InMemoryRows } from '../../../../../node/engine/tables/stored-rows.js';
import { numberRow } from '../../../../../node/engine/tables/stored-table.js';
import type { SortedIndex } from '../../../../../node/engine/tables/table.js';
import { compareStrings, stringKey } from '../../../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { forEachPackedRow } from '../../../../../node/environment/packed-rows.js';

const TABLE_NAME = 'many';

/** A state store that counts its reads. */
class CountingStore {
  readonly rows = new InMemoryRows();
  readCount = 0;
  /** Number of rows that scans have read. */
  scannedRowCount = 0;
  readonly #readBudget: ReadBudget;

  constructor(budget = new ReadBudget(1 << 20)) {
    this.#readBudget = budget;
  }

  /** The read-only interface through which a table accesses this store. */
  get view() {
    return {
      budget: this.#readBudget,
      get: (key: Buffer) => {
        this.readCount++;
        return this.rows.get(key);
      },
      scanAfter: (after: Buffer) => this.#countedScanAfter(after),
    };
  }

  *#countedScanAfter(after: Buffer) {
    for (const row of this.rows.scanAfter(after)) {
      this.scannedRowCount++;
      yield row;
    }
  }
}

/** A paged table with its state store, and methods to checkpoint and reload it. */
class TableFixture {
  store = new CountingStore();
  tables = new Tables(undefined, () => this.store.view);
  table: SortedIndex<string, number> = this.tables.openPaged(TABLE_NAME, stringKey, numberRow);

  /**
   * Writes a checkpoint. `duringWrite` runs before the rows reach the state store. Returns the written rows: '+key' for
   * a put, '-key' for a delete and '#' for the row count.
   */
  checkpoint(duringWrite = () => {}): string[] {
    const written: string[] = [];
    const cut = this.tables.beginCheckpoint();
    duringWrite();
    const rows: [Buffer, Buffer | null][] = [];
    for (let slice = cut.next(20); slice !== null; slice = cut.next(20))
      forEachPackedRow(slice, (key, value) => {
        const tableKey = Buffer.from(key.subarray(TABLE_NAME.length + 1));
        written.push(tableKey.length === 0 ? '#' : `${value === null ? '-' : '+'}${stringKey.decode(tableKey)}`);
        rows.push([tableKey, value && Buffer.from(value)]);
      });
    for (const [key, value] of rows) this.store.rows.retain(key, value);
    cut.onFlushed();
    return written;
  }

  /** Makes the table store its row count, as a large table does. */
  enableRowCounts(): void {
    if (!(this.table instanceof PagedTable)) throw new Error('the table is not paged');
    this.table.enableRowCounts();
  }

  /** Simulates a restart: feeds stored rows to a new table until it needs no more. Returns the number of rows fed. */
  restart(): number {
    this.tables = new Tables(undefined, () => this.store.view);
    this.table = this.tables.openPaged(TABLE_NAME, stringKey, numberRow);
    let fed = 0;
    const all = [...this.store.rows.scanAfter(Buffer.alloc(0))];
    const count = this.store.rows.get(Buffer.alloc(0));
    if (count !== undefined) all.unshift([Buffer.alloc(0), count]);
    for (const [key, value] of all) {
      fed++;
      if (this.tables.loadRow(Buffer.concat([Buffer.from(`${TABLE_NAME}\0`), key]), value) !== undefined) break;
    }
    return fed;
  }
}

describe('paged table (rows kept in the state store)', () => {
  it('checkpoints only changed rows, and omits a row added and deleted since the last checkpoint', () => {
    const fixture = new TableFixture();
    for (const key of ['a', 'b', 'c']) fixture.table.put(key, 1);
    fixture.table.delete('b');
    expect(fixture.checkpoint()).to.deep.equal(['+a', '+c']);
    fixture.table.put('c', 2);
    fixture.table.delete('a');
    expect(fixture.checkpoint()).to.deep.equal(['-a', '+c']);
    expect(fixture.checkpoint()).to.deep.equal([]);
  });

  it("keeps the previous release's format while the table is small", () => {
    const fixture = new TableFixture();
    for (let i = 0; i < 100; i++) fixture.table.put(`${i}`, i);
    fixture.tables.enableRowCounts();
    expect(fixture.checkpoint()).to.have.length(100);
    expect(fixture.restart()).to.equal(100);
  });

  it('loads only the row count at startup if the table is large and all members support row counts', () => {
    const fixture = new TableFixture();
    for (let i = 0; i < 5001; i++) fixture.table.put(`${i}`, i);
    fixture.checkpoint();
    expect(fixture.restart(), 'stored in the format of earlier releases').to.equal(5001);
    fixture.tables.enableRowCounts();
    expect(fixture.checkpoint()).to.deep.equal(['#']);
    expect(fixture.restart()).to.equal(1);
    expect(fixture.table.size).to.equal(5001);
    expect(fixture.table.get('77')).to.equal(77);
  });

  it('reads the state store once for repeated lookups of a key, whether or not it exists', () => {
    const fixture = new TableFixture();
    fixture.table.put('a', 1);
    fixture.checkpoint();
    fixture.store.readCount = 0;
    for (let i = 0; i < 10; i++) expect([fixture.table.get('a'), fixture.table.get('b')]).to.deep.equal([1, undefined]);
    expect(fixture.store.readCount).to.equal(2);
  });

  it('deletes a stored row without reading it if the caller supplies its value', () => {
    const fixture = new TableFixture();
    fixture.table.put('a', 0);
    fixture.checkpoint();
    expect((fixture.table as PagedTable<string, number>).delete('a', 0)).to.equal(true);
    expect([fixture.store.readCount, fixture.table.size, fixture.checkpoint()]).to.eql([0, 0, ['-a']]);
  });

  it('empties the read caches of all tables when they exceed their shared budget', () => {
    const budget = new ReadBudget(1000);
    const [one, other] = [new TableFixture(), new TableFixture()];
    for (const fixture of [one, other]) {
      fixture.store = new CountingStore(budget);
      fixture.restart();
      for (let i = 0; i < 10; i++) fixture.table.put(`${i}`, i);
      fixture.checkpoint();
    }
    one.table.get('0');
    for (let i = 0; i < 5; i++) other.table.get(`${i}`);
    one.table.get('0');
    expect(one.store.readCount).to.equal(1);
    for (let i = 5; i < 10; i++) other.table.get(`${i}`);
    one.table.get('0');
    expect(one.store.readCount).to.equal(2);
  });

  it('does not rescan deleted rows when it is consumed from the front', () => {
    const fixture = new TableFixture();
    const { table } = fixture;
    for (let i = 0; i < 200; i++) table.put(`${i}`, i);
    fixture.checkpoint();
    for (let first = table.first(); first !== undefined; first = table.first()) table.delete(first[0]);
    expect(fixture.store.scannedRowCount).to.be.at.most(2 * 200);
  });

  it('continues a scan after the last returned row, even if the table changed during the scan', () => {
    const fixture = new TableFixture();
    const { table } = fixture;
    for (const key of ['a', 'b', 'c', 'd']) table.put(key, 1);
    fixture.checkpoint();
    const seen: string[] = [];
    for (const [key] of table.scan()) {
      seen.push(key);
      if (key !== 'b') continue;
      table.delete('c');
      table.put('cc', 1);
      table.put('a', 2);
    }
    expect(seen).to.deep.equal(['a', 'b', 'cc', 'd']);
  });

  it('behaves as a sorted map under random puts, deletes, checkpoints and restarts', async () => {
    const key = fc.constantFrom(...'abcdefgh');
    const step = fc.oneof(
      { weight: 6, arbitrary: fc.tuple(fc.constant('put'), key) },
      { weight: 4, arbitrary: fc.tuple(fc.constant('delete'), key) },
      { weight: 2, arbitrary: fc.tuple(fc.constant('cut'), key) },
      { weight: 1, arbitrary: fc.tuple(fc.constant('count'), key) },
      { weight: 1, arbitrary: fc.tuple(fc.constant('restart'), key) },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const fixture = new TableFixture();
        const model = new Map<string, number>();
        steps.forEach(([action, one], n) => {
          const put = (name: string) => {
            fixture.table.put(name, n);
            model.set(name, n);
          };
          if (action === 'put') put(one);
          else if (action === 'delete') expect(fixture.table.delete(one)).to.equal(model.delete(one));
          else if (action === 'count') fixture.enableRowCounts();
          else if (action === 'cut')
            fixture.checkpoint(() => {
              put(one);
              fixture.table.delete('a');
              model.delete('a');
            });
          else {
            fixture.checkpoint();
            fixture.restart();
          }
          const rows = [...model].sort(([a], [b]) => compareStrings(a, b));
          expect([...fixture.table.scan()]).to.deep.equal(rows);
          expect([...fixture.table.scan('c', 'f')]).to.deep.equal(rows.filter(([a]) => a >= 'c' && a < 'f'));
          expect(fixture.table.first()).to.deep.equal(rows[0]);
          expect(fixture.table.size).to.equal(model.size);
          expect(fixture.table.get(one)).to.equal(model.get(one));
        });
      }),
      { numRuns: 300 },
    );
  });
});
