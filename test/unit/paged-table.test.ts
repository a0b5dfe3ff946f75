/** A table whose rows stay in the state store: whatever is done to it, and however it is cut and started again, it is a sorted map. */
import { expect } from 'chai';
import fc from 'fast-check';
import { compareStrings, stringKey } from '../../node/services/keys.js';
import { ReadBudget } from '../../node/services/read-cache.js';
import { InMemoryRows } from '../../node/services/rows-below.js';
import { numberRow } from '../../node/services/stored-table.js';
import type { SortedIndex } from '../../node/services/table.js';
import { Tables } from '../../node/services/tables.js';
import { forEachPackedRow } from '../../node/world/packed-rows.js';

const NAME = 'many';

/** A state store that counts how often it is read. */
class Store {
  readonly rows = new InMemoryRows();
  reads = 0;
  /** Rows that scans have read. */
  scanned = 0;
  readonly #budget: ReadBudget;

  constructor(budget = new ReadBudget(1 << 20)) {
    this.#budget = budget;
  }

  /** What a table sees of it, which writes nothing itself. */
  get view() {
    return {
      budget: this.#budget,
      get: (key: Buffer) => {
        this.reads++;
        return this.rows.get(key);
      },
      scanAfter: (after: Buffer) => this.#behind(after),
    };
  }

  *#behind(after: Buffer) {
    for (const row of this.rows.scanAfter(after)) {
      this.scanned++;
      yield row;
    }
  }
}

/** A table over a state store, and how it is written down. */
class Subject {
  store = new Store();
  tables = new Tables(undefined, () => this.store.view);
  table: SortedIndex<string, number> = this.tables.openPaged(NAME, stringKey, numberRow);

  /** Tells all that has changed; `meanwhile` happens before it stands in the state store. Returns what was told: '+key' or '-key', '#' for the number of rows. */
  cut(meanwhile = () => {}): string[] {
    const told: string[] = [];
    const cut = this.tables.beginCheckpoint();
    meanwhile();
    const rows: [Buffer, Buffer | null][] = [];
    for (let slice = cut.next(20); slice !== null; slice = cut.next(20))
      forEachPackedRow(slice, (key, value) => {
        const own = Buffer.from(key.subarray(NAME.length + 1));
        told.push(own.length === 0 ? '#' : `${value === null ? '-' : '+'}${stringKey.decode(own)}`);
        rows.push([own, value && Buffer.from(value)]);
      });
    for (const [key, value] of rows) this.store.rows.retain(key, value);
    cut.onFlushed();
    return told;
  }

  /** As if there were many. */
  countRows(): void {
    (this.table as unknown as { countRows(): void }).countRows();
  }

  /** A new process: rows are fed until it says that it needs no more. Returns how many were. */
  restart(): number {
    this.tables = new Tables(undefined, () => this.store.view);
    this.table = this.tables.openPaged(NAME, stringKey, numberRow);
    let fed = 0;
    const all = [...this.store.rows.scanAfter(Buffer.alloc(0))];
    const count = this.store.rows.get(Buffer.alloc(0));
    if (count !== undefined) all.unshift([Buffer.alloc(0), count]);
    for (const [key, value] of all) {
      fed++;
      if (this.tables.loadRow(Buffer.concat([Buffer.from(`${NAME}\0`), key]), value) !== undefined) break;
    }
    return fed;
  }
}

describe('paged table (rows kept in the state store)', () => {
  it('checkpoints only changed rows, and omits a row added and deleted since the last checkpoint', () => {
    const subject = new Subject();
    for (const key of ['a', 'b', 'c']) subject.table.put(key, 1);
    subject.table.delete('b');
    expect(subject.cut()).to.deep.equal(['+a', '+c']);
    subject.table.put('c', 2);
    subject.table.delete('a');
    expect(subject.cut()).to.deep.equal(['-a', '+c']);
    expect(subject.cut()).to.deep.equal([]);
  });

  it("keeps the previous release's format while the table is small", () => {
    const subject = new Subject();
    for (let i = 0; i < 100; i++) subject.table.put(`${i}`, i);
    subject.tables.enableRowCounts();
    expect(subject.cut()).to.have.length(100);
    expect(subject.restart()).to.equal(100);
  });

  it('loads only the row count at startup if the table is large and all members support row counts', () => {
    const subject = new Subject();
    for (let i = 0; i < 5001; i++) subject.table.put(`${i}`, i);
    subject.cut();
    expect(subject.restart(), 'stored in the format of earlier releases').to.equal(5001);
    subject.tables.enableRowCounts();
    expect(subject.cut()).to.deep.equal(['#']);
    expect(subject.restart()).to.equal(1);
    expect(subject.table.size).to.equal(5001);
    expect(subject.table.get('77')).to.equal(77);
  });

  it('reads the state store once for repeated lookups of a key, whether or not it exists', () => {
    const subject = new Subject();
    subject.table.put('a', 1);
    subject.cut();
    subject.store.reads = 0;
    for (let i = 0; i < 10; i++) expect([subject.table.get('a'), subject.table.get('b')]).to.deep.equal([1, undefined]);
    expect(subject.store.reads).to.equal(2);
  });

  it('empties the read caches of all tables when they exceed their shared budget', () => {
    const budget = new ReadBudget(1000);
    const [one, other] = [new Subject(), new Subject()];
    for (const subject of [one, other]) {
      subject.store = new Store(budget);
      subject.restart();
      for (let i = 0; i < 10; i++) subject.table.put(`${i}`, i);
      subject.cut();
    }
    one.table.get('0');
    for (let i = 0; i < 5; i++) other.table.get(`${i}`);
    one.table.get('0');
    expect(one.store.reads).to.equal(1);
    for (let i = 5; i < 10; i++) other.table.get(`${i}`);
    one.table.get('0');
    expect(one.store.reads).to.equal(2);
  });

  it('does not rescan deleted rows when it is consumed from the front', () => {
    const subject = new Subject();
    const { table } = subject;
    for (let i = 0; i < 200; i++) table.put(`${i}`, i);
    subject.cut();
    for (let first = table.first(); first !== undefined; first = table.first()) table.delete(first[0]);
    expect(subject.store.scanned).to.be.at.most(2 * 200);
  });

  it('continues a scan after the last returned row, even if the table changed during the scan', () => {
    const subject = new Subject();
    const { table } = subject;
    for (const key of ['a', 'b', 'c', 'd']) table.put(key, 1);
    subject.cut();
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

  it('behaves as a sorted map under random puts, deletes, checkpoints and restarts', () => {
    const key = fc.constantFrom(...'abcdefgh');
    const step = fc.oneof(
      { weight: 6, arbitrary: fc.tuple(fc.constant('put'), key) },
      { weight: 4, arbitrary: fc.tuple(fc.constant('delete'), key) },
      { weight: 2, arbitrary: fc.tuple(fc.constant('cut'), key) },
      { weight: 1, arbitrary: fc.tuple(fc.constant('count'), key) },
      { weight: 1, arbitrary: fc.tuple(fc.constant('restart'), key) },
    );
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const subject = new Subject();
        const model = new Map<string, number>();
        steps.forEach(([what, one], n) => {
          const put = (name: string) => {
            subject.table.put(name, n);
            model.set(name, n);
          };
          if (what === 'put') put(one);
          else if (what === 'delete') expect(subject.table.delete(one)).to.equal(model.delete(one));
          else if (what === 'count') subject.countRows();
          else if (what === 'cut')
            subject.cut(() => {
              put(one);
              subject.table.delete('a');
              model.delete('a');
            });
          else {
            subject.cut();
            subject.restart();
          }
          const rows = [...model].sort(([a], [b]) => compareStrings(a, b));
          expect([...subject.table.scan()]).to.deep.equal(rows);
          expect([...subject.table.scan('c', 'f')]).to.deep.equal(rows.filter(([a]) => a >= 'c' && a < 'f'));
          expect(subject.table.first()).to.deep.equal(rows[0]);
          expect(subject.table.size).to.equal(model.size);
          expect(subject.table.get(one)).to.equal(model.get(one));
        });
      }),
      { numRuns: 300 },
    );
  });
});
