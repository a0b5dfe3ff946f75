/** A table with the rows of a plain one and another history: what depends on history shows. */
import { StoredTable } from '../../node/services/stored-table.js';
import type { TableFactory } from '../../node/services/tables.js';

/**
 * A table that is made anew, its rows put in backwards, every few changes: as replicas built from snapshots differ in history. It is
 * to be looked at, and cannot be cut.
 */
export const rebuildingTable: TableFactory = (key, row) => {
  let inner = new StoredTable(key, row);
  let changes = 0;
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
    touch: (rowKey) => inner.touch(rowKey),
    put(rowKey, value) {
      inner.put(rowKey, value);
      maybeRebuild();
    },
    delete: (rowKey) => inner.delete(rowKey),
    first: () => inner.first(),
    scan: (from, to) => [...inner.scan(from, to)][Symbol.iterator](),
    rows: () => inner.rows(),
    load: (rowKey, value) => inner.load(rowKey, value),
    beginCheckpoint: unsupported,
    write: unsupported,
    onFlushed: unsupported,
  };
};
