/** Tests that what a table declares as derived from its rows always equals what the rows imply. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  indexBy,
  maintainCounts,
  maintainIndex,
  totalOf,
  totalsBy,
} from '../../../../../node/engine/tables/indexes.js';
import { numberRow, recordRow } from '../../../../../node/engine/tables/stored-table.js';
import { numberKey, pairKey } from '../../../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../../../node/engine/tables/tables.js';
import { forEachPackedRow } from '../../../../../node/environment/packed-rows.js';
import { FieldError, flag, u53 } from '../../../../../protocol/encoding/fields.js';
import { loadRows } from '../../../../support/services/strict-tables.js';

const GROUP_COUNT = 3;
const groupOf = (key: number) => key % GROUP_COUNT;
const indexKeyOf = (key: number, row: number) => (row === 0 ? undefined : ([row, key] as const));

/** An in-memory table and a paged table with the same rows, and each kind of index. */
function openTables() {
  const tables = new Tables();
  const table = tables.open('memory', numberKey, numberRow);
  const paged = tables.openPaged('paged', numberKey, numberRow);
  const pagedIndex = tables.openPaged('paged.index', pairKey, numberRow, true);
  const pagedCounts = tables.openPaged('paged.counts', numberKey, numberRow, true);
  maintainIndex(paged, pagedIndex, indexKeyOf, (_, row) => row);
  maintainCounts(paged, pagedCounts, groupOf);
  const index = indexBy(table, pairKey, indexKeyOf);
  const counts = totalsBy(table, groupOf);
  const sums = totalsBy(table, groupOf, (row) => row);
  const total = totalOf(table, (row) => row);
  return { tables, table, paged, pagedIndex, pagedCounts, index, counts, sums, total };
}

/** Applies a checkpoint to `store`, whose keys and values are in hex. */
function checkpoint(tables: Tables, store: Map<string, string>): void {
  const view = tables.beginCheckpoint();
  for (let slice = view.next(1000); slice !== null; slice = view.next(1000))
    forEachPackedRow(slice, (key, value) => {
      if (value === null) store.delete(key.toString('hex'));
      else store.set(key.toString('hex'), value.toString('hex'));
    });
  view.onFlushed();
}

function expectIndexesOf(rows: ReadonlyMap<number, number>, opened: ReturnType<typeof openTables>): void {
  const indexed = [...rows]
    .filter(([, row]) => row > 0)
    .sort(([keyA, rowA], [keyB, rowB]) => rowA - rowB || keyA - keyB)
    .map(([key, row]) => [[row, key], row]);
  const [counts, sums] = [new Map<number, number>(), new Map<number, number>()];
  for (const [key, row] of rows) {
    counts.set(groupOf(key), (counts.get(groupOf(key)) ?? 0) + 1);
    if (row > 0) sums.set(groupOf(key), (sums.get(groupOf(key)) ?? 0) + row);
  }
  for (const index of [opened.index, opened.pagedIndex]) {
    expect([...index.scan()]).to.deep.equal(indexed);
    expect(index.size).to.equal(indexed.length);
  }
  expect(opened.counts).to.deep.equal(counts);
  expect(new Map(opened.pagedCounts.scan())).to.deep.equal(counts);
  expect(opened.sums).to.deep.equal(sums);
  expect(opened.total.value).to.equal([...rows.values()].reduce((sum, row) => sum + row, 0));
}

describe('declared indexes', () => {
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.record({ key: fc.nat(8), row: fc.option(fc.nat(3), { freq: 3 }) }) },
    { weight: 1, arbitrary: fc.constantFrom('checkpoint', 'reload', 'store derived tables') },
  );

  it('equal the indexes that the rows imply after random puts, deletes, checkpoints and reloads', async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 50, size: 'max' }), (steps) => {
        const rows = new Map<number, number>();
        const store = new Map<string, string>();
        let opened = openTables();
        for (const step of steps) {
          if (step === 'store derived tables')
            for (const name of ['paged', 'paged.index', 'paged.counts'])
              opened.tables.lookUp(name).store?.enableRowCounts?.();
          else if (typeof step === 'string') checkpoint(opened.tables, store);
          else if (step.row === null) for (const table of [rows, opened.table, opened.paged]) table.delete(step.key);
          else {
            rows.set(step.key, step.row);
            for (const table of [opened.table, opened.paged]) table.put(step.key, step.row);
          }
          if (step === 'reload') {
            opened = openTables();
            loadRows(store, opened.tables);
          }
          expectIndexesOf(rows, opened);
        }
      }),
    );
  });

  it('include the existing rows of a table that is opened again', () => {
    const { tables, table } = openTables();
    table.put(1, 5);
    const index = indexBy(tables.open('memory', numberKey, numberRow), pairKey, indexKeyOf);
    table.put(2, 4);
    expect(Array.from(index.scan(), ([[, key]]) => key)).to.deep.equal([2, 1]);
  });

  it('forbid changing a row in place', () => {
    const { table } = openTables();
    table.put(1, 5);
    expect(() => table.touch(1)).to.throw('must not change in place');
  });
});

describe('record row', () => {
  const codec = recordRow({ size: u53, isOpen: flag }, (name: string) => ({ name }));

  it('stores the declared fields in their order, and takes the other fields from the key', () => {
    const record = { name: 'a', isOpen: true, size: 7 };
    expect(codec.pack(record)).to.deep.equal([7, true]);
    expect(codec.unpack([7, true], 'a')).to.deep.equal(record);
  });

  it('rejects a row with a missing, extra or invalid field', () => {
    for (const packed of [[7], [7, true, 0], [true, 7]]) expect(() => codec.unpack(packed, 'a')).to.throw(FieldError);
  });
});
