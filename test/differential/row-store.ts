/** The in-memory state store from which differential test runs rebuild a replica. */
import { createIndex } from '../../node/engine/tables/table.js';
import { forEachPackedRow } from '../../node/environment/packed-rows.js';
import type { StoredRow } from '../../node/environment/state-store.js';
import type { GroupId } from '../../node/raft/types.js';
import type { GroupRowSource } from '../../node/replication/groups/group-rows.js';

export type Row = readonly [key: Buffer, value: Buffer];

/** An in-memory state store for one Raft group. Like the real store, it returns copies and only committed rows. */
export class RowStore implements GroupRowSource {
  readonly #rows = createIndex<Buffer, Buffer>(Buffer.compare);

  constructor(rows: Iterable<Row> = []) {
    for (const [key, value] of rows) this.#rows.put(key, Buffer.from(value));
  }

  /** Applies the slices of a checkpoint as one transaction. */
  commit(slices: readonly Buffer[]): void {
    for (const slice of slices)
      forEachPackedRow(slice, (key, value) => {
        if (value === null) this.#rows.delete(key);
        else this.#rows.put(Buffer.from(key), Buffer.from(value));
      });
  }

  readRow(_group: GroupId, key: Buffer): Buffer | undefined {
    const value = this.#rows.get(key);
    return value && Buffer.from(value);
  }

  *rowsAfter(_group: GroupId, after: Buffer): IterableIterator<StoredRow> {
    for (const [key, value] of this.#rows.scan(after)) if (!key.equals(after)) yield { key, value: Buffer.from(value) };
  }
}
