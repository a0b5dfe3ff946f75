/**
 * A test table that reorders its internal storage, to expose code that depends on the order in which rows were
 * inserted.
 */
import { StoredTable } from '../../../node/engine/tables/stored-table.js';
import type { TableFactory } from '../../../node/engine/tables/tables.js';

/**
 * Creates a table that reinserts its rows in reverse order after every fifth put, because a replica that is restored
 * from a snapshot also has a different insertion order. The table does not support checkpoints.
 */
export const rebuildingTable: TableFactory = (key, row) => {
  let inner = new StoredTable(key, row);
  let changes = 0;
  // Receives the same changes and is never rebuilt, so that observers see each change once.
  const observed = new StoredTable(key, row);
  const maybeRebuild = (): void => {
    if (++changes % 5 !== 0) return;
    const rows = [...inner.scan()].reverse();
    inner = new StoredTable(key, row);
    for (const [rowKey, value] of rows) inner.put(rowKey, value);
  };
  const unsupported = (): never => {
    throw new Error('a rebuilding table cannot be checkpointed');
  };
  return {
    get size() {
      return inner.size;
    },
    generation: 1,
    dirtyBytes: 0,
    get version() {
      return inner.version;
    },
    get: (rowKey) => inner.get(rowKey),
    touch: (rowKey) => observed.touch(rowKey),
    observe: (observer) => observed.observe(observer),
    put(rowKey, value) {
      inner.put(rowKey, value);
      observed.put(rowKey, value);
      maybeRebuild();
    },
    delete: (rowKey) => inner.delete(rowKey) && observed.delete(rowKey),
    first: () => inner.first(),
    scan: (from, to) => [...inner.scan(from, to)][Symbol.iterator](),
    rows: () => inner.rows(),
    load(rowKey, value) {
      inner.load(rowKey, value);
      observed.load(rowKey, value);
    },
    beginCheckpoint: unsupported,
    write: unsupported,
    onFlushed: unsupported,
  };
};
