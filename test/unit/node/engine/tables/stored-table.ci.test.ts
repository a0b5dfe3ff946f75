/**
 * Tests checkpoint views of tables: a view returns rows as of its creation, and only changes that the state store
 * lacks.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import type { CheckpointView } from '../../../../../node/engine/tables/checkpoint-view.js';
import { numberRow, type RowCodec } from '../../../../../node/engine/tables/stored-table.js';
import type { Table } from '../../../../../node/engine/tables/table.js';
import { numberKey, stringKey, tupleKey } from '../../../../../node/engine/tables/table-keys.js';
import { BadRow, Tables } from '../../../../../node/engine/tables/tables.js';
import { u32 } from '../../../../../protocol/encoding/fields.js';
import { loadRows, StrictTables, unpackRows } from '../../../../support/services/strict-tables.js';

/** A value that is modified in place. */
interface MutableBox {
  value: number;
}

const BOX_CODEC: RowCodec<unknown, MutableBox> = {
  pack: ({ value }) => value,
  unpack: (packed) => ({ value: u32.check(packed) }),
};

/**
 * Creates one table, with helpers that list a checkpoint view's rows as '+key' for a write and '-key' for a deletion.
 */
function createBoxTable(tables: Tables = new StrictTables()) {
  const table = tables.open('boxes', numberKey, BOX_CODEC);
  const readView = (cut: CheckpointView, bytes_max = 1 << 20): string[] => {
    const changes: string[] = [];
    for (let slice = cut.next(bytes_max); slice !== null; slice = cut.next(bytes_max))
      for (const [key, value] of unpackRows(slice)) {
        const number = numberKey.decode(Buffer.from(key, 'hex').subarray('boxes'.length + 1));
        changes.push(`${value === null ? '-' : '+'}${number}`);
      }
    return changes;
  };
  return {
    tables,
    table,
    readView,
    /** Creates a checkpoint view, reads it completely and marks it as flushed. */
    cut: (): string[] => {
      const cut = tables.beginCheckpoint();
      const changes = readView(cut);
      cut.onFlushed();
      return changes;
    },
    change: (key: number, n: number) => {
      const box = table.get(key);
      if (box === undefined) return;
      table.touch(key);
      box.value = n;
    },
  };
}

describe('checkpoint view of a table', () => {
  it('includes each new row only once', () => {
    const { table, cut } = createBoxTable();
    for (const key of [3, 1, 2]) table.put(key, { value: key });
    expect(cut()).to.deep.equal(['+1', '+2', '+3']);
    expect(cut()).to.deep.equal([]);
    table.put(4, { value: 4 });
    expect(cut()).to.deep.equal(['+4']);
  });

  it('includes rows that were replaced or modified in place', () => {
    const { table, cut, change } = createBoxTable();
    for (const key of [1, 2, 3]) table.put(key, { value: key });
    cut();
    table.put(1, { value: 9 });
    change(3, 9);
    expect(cut()).to.deep.equal(['+1', '+3']);
  });

  it('includes a deletion only if the state store has the row', () => {
    const { table, cut } = createBoxTable();
    table.put(1, { value: 1 });
    table.put(2, { value: 2 });
    table.delete(2);
    expect(cut()).to.deep.equal(['+1']);
    table.put(3, { value: 3 });
    table.delete(3);
    table.delete(1);
    expect(cut()).to.deep.equal(['-1']);
    expect(cut()).to.deep.equal([]);
  });

  it('includes only the final state of a row that was deleted and inserted again', () => {
    const { table, cut } = createBoxTable();
    table.put(1, { value: 1 });
    cut();
    table.delete(1);
    table.put(1, { value: 2 });
    expect(cut()).to.deep.equal(['+1']);
    table.delete(1);
    table.put(1, { value: 3 });
    table.delete(1);
    expect(cut()).to.deep.equal(['-1']);
  });

  it("returns each row as of the view's creation, even if the row changes before it is read", () => {
    const { tables, table, readView, cut, change } = createBoxTable();
    for (const key of [1, 2, 3, 4]) table.put(key, { value: key });
    cut();
    for (const key of [1, 2, 3]) change(key, 10);
    table.delete(4);
    const openView = tables.beginCheckpoint();
    change(1, 11);
    table.delete(2);
    table.put(3, { value: 11 });
    table.put(4, { value: 11 });
    table.put(5, { value: 11 });
    expect(readView(openView)).to.deep.equal(['+1', '+2', '+3', '-4']);
    openView.onFlushed();
    expect(cut()).to.deep.equal(['+1', '-2', '+3', '+4', '+5']);
  });

  it('includes the deletion of a row in the next view if the row is deleted while the current view is read', () => {
    const { tables, table, readView, cut } = createBoxTable();
    table.put(1, { value: 1 });
    const openView = tables.beginCheckpoint();
    table.delete(1);
    table.put(2, { value: 2 });
    table.delete(2);
    expect(readView(openView)).to.deep.equal(['+1']);
    openView.onFlushed();
    expect(cut()).to.deep.equal(['-1']);
  });

  it('allows one view at a time, which must be read completely before it is flushed', () => {
    const { tables, table, readView } = createBoxTable();
    table.put(1, { value: 1 });
    const cut = tables.beginCheckpoint();
    expect(() => tables.beginCheckpoint()).to.throw('before the previous one was flushed');
    expect(() => cut.onFlushed()).to.throw('before all its rows were read');
    readView(cut);
    cut.onFlushed();
    tables.beginCheckpoint();
  });

  it('keeps the state store consistent under random operations and slice sizes', async () => {
    const key = fc.nat(40);
    const step = fc.oneof(
      { weight: 5, arbitrary: fc.tuple(fc.constant('put'), key) },
      { weight: 4, arbitrary: fc.tuple(fc.constant('change'), key) },
      { weight: 4, arbitrary: fc.tuple(fc.constant('delete'), key) },
      { weight: 1, arbitrary: fc.tuple(fc.constant('cut'), key) },
      { weight: 3, arbitrary: fc.tuple(fc.constant('next'), fc.integer({ min: 1, max: 90 })) },
      { weight: 1, arbitrary: fc.tuple(fc.constant('restart'), key) },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
        let strict = new StrictTables();
        let group = createBoxTable(strict);
        let cut: CheckpointView | undefined;
        steps.forEach(([action, n], i) => {
          if (action === 'put') group.table.put(n, { value: i });
          else if (action === 'change') group.change(n, i);
          else if (action === 'delete') group.table.delete(n);
          else if (action === 'cut') cut ??= strict.beginCheckpoint();
          else if (action === 'next' && cut?.next(n) === null) {
            cut.onFlushed();
            cut = undefined;
          } else if (action === 'restart') {
            const { store } = strict;
            strict = new StrictTables();
            group = createBoxTable(strict);
            loadRows(store, strict);
            cut = undefined;
          }
        });
        if (cut !== undefined) {
          while (cut.next(64) !== null);
          cut.onFlushed();
        }
        const last = strict.beginCheckpoint();
        while (last.next(64) !== null);
      }),
      { numRuns: 300 },
    );
  });

  it('returns slices of about the requested size, with at least one row', () => {
    const tables = new Tables();
    const table = tables.open('rows', numberKey, { pack: (v: Buffer) => v, unpack: (v) => v as Buffer });
    for (let key = 0; key < 1000; key++) table.put(key, Buffer.alloc(key === 500 ? 100_000 : 100));
    const sizes: number[] = [];
    const cut = tables.beginCheckpoint();
    for (let slice = cut.next(4096); slice !== null; slice = cut.next(4096)) {
      expect(slice.byteOffset, 'each slice has its own buffer').to.equal(0);
      sizes.push(slice.length);
    }
    expect(sizes.filter((size) => size > 4096 + 130)).to.have.length(1);
    expect(sizes.slice(0, -1).every((size) => size >= 4096)).to.equal(true);
  });

  for (const insertCount of [0, 300])
    it(`stays correct when the table's row blocks split and merge, with ${insertCount} rows inserted while the view is read`, () => {
      const { table, tables, cut, change, readView } = createBoxTable();
      for (let key = 0; key < 1000; key++) table.put(10 * key, { value: key });
      cut();
      change(20, 1);
      change(9980, 1);
      // Insert rows between the changed and the unchanged rows.
      for (let key = 0; key < 600; key++) table.put(10 * key + 5, { value: key });
      cut();
      change(9980, 2);
      for (let key = 3; key < 990; key++) table.delete(10 * key);
      for (let key = 0; key < 600; key++) table.delete(10 * key + 5);
      const openView = tables.beginCheckpoint();
      for (let key = 0; key < insertCount; key++) table.put(10 * key + 5, { value: key });
      expect(readView(openView, 1000)).to.include('+9980');
      openView.onFlushed();
      expect(cut()).to.have.length(insertCount);
    });

  it('scans a large table incrementally, and skips unchanged blocks', () => {
    const { tables, table, readView, cut, change } = createBoxTable(new Tables());
    for (let key = 0; key < 100_000; key++) table.put(key, { value: 0 });
    cut();
    change(99_999, 1);
    expect(readView(tables.beginCheckpoint()), 'clean blocks are skipped in one call').to.deep.equal(['+99999']);
    const other = createBoxTable(new Tables());
    for (let key = 0; key < 100_000; key++) other.table.put(key, { value: 0 });
    other.cut();
    other.change(99_999, 1);
    const openView = other.tables.beginCheckpoint();
    // Changes after the view's creation make the blocks dirty, but do not belong to the view.
    for (let key = 0; key < 99_999; key++) other.change(key, 2);
    let empty = 0;
    while (openView.next(1 << 20)?.length === 0) empty++;
    expect(empty).to.be.within(2, 20);
  });

  it('tracks the row count and the approximate size of changed rows', () => {
    const { tables, table, cut, change } = createBoxTable();
    expect([table.size, tables.dirtyBytes]).to.deep.equal([0, 0]);
    for (let key = 0; key < 100; key++) table.put(key, { value: 1_000_000 });
    expect(table.size).to.equal(100);
    expect(tables.dirtyBytes).to.be.greaterThan(100);
    cut();
    expect(tables.dirtyBytes).to.equal(0);
    change(1, 2);
    const single = tables.dirtyBytes;
    expect(single).to.be.greaterThan(0);
    change(1, 3);
    expect(tables.dirtyBytes, 'counted once').to.equal(single);
    table.delete(1);
    table.delete(2);
    expect(tables.dirtyBytes).to.equal(2 * single);
    table.put(200, { value: 1 });
    table.delete(200);
    expect(tables.dirtyBytes, 'left no trace').to.equal(2 * single);
    table.put(1, { value: 1 });
    expect(tables.dirtyBytes, 'a row that is deleted and inserted again counts once').to.equal(2 * single);
  });
});

describe('tables of a Raft group', () => {
  const open = (tables: Tables, ...names: string[]): Table<string, number>[] =>
    names.map((name) => tables.open(name, stringKey, numberRow));

  it('are checkpointed in order of table name and key, regardless of the order in which they were opened', () => {
    const tables = new StrictTables();
    for (const table of open(tables, 'b.c', 'a', 'b')) {
      table.put('y', 1);
      table.put('x', 1);
    }
    const slice = tables.beginCheckpoint().next(1000) ?? Buffer.alloc(0);
    const keys = unpackRows(slice).map(([key]) => Buffer.from(key, 'hex').toString('latin1'));
    expect(keys).to.deep.equal(['a\0x\0', 'a\0y\0', 'b\0x\0', 'b\0y\0', 'b.c\0x\0', 'b.c\0y\0']);
  });

  it('have equal fingerprints exactly if they have equal rows', () => {
    const tables = [new Tables(), new Tables()] as const;
    const [a, b] = tables.map((single) => open(single, 'a', 'b')) as [Table<string, number>[], Table<string, number>[]];
    const haveSameFingerprint = (): boolean => tables[0].fingerprint() === tables[1].fingerprint();
    a[0]?.put('x', 1);
    expect(haveSameFingerprint()).to.equal(false);
    b[1]?.put('x', 1);
    expect(haveSameFingerprint(), 'in another table').to.equal(false);
    b[1]?.delete('x');
    b[0]?.put('x', 2);
    expect(haveSameFingerprint(), 'another value').to.equal(false);
    b[0]?.put('x', 1);
    expect(haveSameFingerprint()).to.equal(true);
  });

  it('load stored rows without marking them as changed', () => {
    const before = new StrictTables();
    const keyFormat = tupleKey('string', 'number');
    before.open('t', keyFormat, numberRow).put(['a', 1], 7);
    const cut = before.beginCheckpoint();
    while (cut.next(1000) !== null);
    cut.onFlushed();
    const after = new StrictTables();
    const table = after.open('t', keyFormat, numberRow);
    loadRows(before.store, after);
    expect(table.get(['a', 1])).to.equal(7);
    expect(after.fingerprint()).to.equal(before.fingerprint());
    expect(after.dirtyBytes).to.equal(0);
    expect(after.beginCheckpoint().next(1000)).to.equal(null);
  });

  it('reject a malformed row or a row of an unknown table with an explanatory error', () => {
    const tables = new Tables();
    open(tables, 't');
    const row = (key: string, value: number[]) => () => tables.loadRow(Buffer.from(key, 'latin1'), Buffer.from(value));
    for (const bad of [
      row('u\0x\0', [1]),
      row('t', [1]),
      row('t\0x', [1]),
      row('t\0x\0', [0xff]),
      row('t\0x\0', [1, 1]),
    ])
      expect(bad).to.throw(BadRow, 'a bug in Concord and not disk corruption');
    row('t\0x\0', [1])();
  });
});
