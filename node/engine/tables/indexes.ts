/**
 * Declares what is derived from a table's rows. `put`, `delete` and loading a checkpoint all maintain it, so it equals
 * on every replica what the rows imply. The functions that derive it must read only their arguments and constants.
 */
import { addCount } from '../../../protocol/util/maps.js';
import type { PagedIndex } from './paged-table.js';
import { createIndex, type ReadonlyIndex, type Table } from './table.js';
import type { KeyCodec } from './table-keys.js';

/** Returns a row's key in an index, which no other row may share, or undefined to leave the row out. */
type IndexKeyOf<K, V, I> = (key: K, row: V) => I | undefined;

/** Returns the rows of an in-memory table, sorted by another key. */
export function indexBy<K, V, I>(
  table: Table<K, V>,
  { compare }: KeyCodec<I>,
  indexKeyOf: IndexKeyOf<K, V, NoInfer<I>>,
): ReadonlyIndex<I, V> {
  const index = createIndex<I, V>(compare);
  maintainIndex(table, index, indexKeyOf, (_, row) => row);
  return index;
}

/** Returns the total amount of each group of rows (default: 1 per row), in no fixed order. Omits totals of 0. */
export function totalsBy<K, V, G>(
  table: Table<K, V>,
  groupOf: (key: K) => G,
  amountOf: (row: V) => number = () => 1,
): ReadonlyMap<G, number> {
  const totals = new Map<G, number>();
  table.observe((key, previous, row) => {
    const delta = changeOf(amountOf, previous, row);
    if (delta !== 0) addCount(totals, groupOf(key), delta);
  });
  return totals;
}

/** Returns the total amount of all rows of an in-memory table. */
export function totalOf<K, V>(table: Table<K, V>, amountOf: (row: V) => number): { readonly value: number } {
  const total = { value: 0 };
  table.observe((_, previous, row) => {
    total.value += changeOf(amountOf, previous, row);
  });
  return total;
}

/** Maintains `index`. If `table` is paged, `index` must be a derived table, because startup may read no rows. */
export function maintainIndex<K, V, I, W>(
  table: Pick<Table<K, V>, 'observe'>,
  index: Pick<PagedIndex<I, W>, 'put' | 'delete'>,
  indexKeyOf: IndexKeyOf<K, V, NoInfer<I>>,
  indexRowOf: (key: K, row: V) => NoInfer<W>,
): void {
  table.observe((key, previous, row) => {
    const oldKey = previous === undefined ? undefined : indexKeyOf(key, previous);
    if (oldKey !== undefined) index.delete(oldKey);
    if (row === undefined) return;
    const newKey = indexKeyOf(key, row);
    if (newKey !== undefined) index.put(newKey, indexRowOf(key, row), true);
  });
}

/** Maintains the number of rows in each group of a paged table, in the derived table `counts`. */
export function maintainCounts<K, V, G>(
  table: PagedIndex<K, V>,
  counts: PagedIndex<G, number>,
  groupOf: (key: K) => NoInfer<G>,
): void {
  table.observe((key, previous, row) => {
    if (previous !== undefined && row !== undefined) return;
    const group = groupOf(key);
    const count = (counts.get(group) ?? 0) + (row === undefined ? -1 : 1);
    if (count === 0) counts.delete(group);
    else counts.put(group, count);
  });
}

function changeOf<V>(amountOf: (row: V) => number, previous: V | undefined, row: V | undefined): number {
  return (row === undefined ? 0 : amountOf(row)) - (previous === undefined ? 0 : amountOf(previous));
}
