/**
 * Opens tables that release 0.2.0 kept in memory, and their derived indexes. Their rows have the same format as before,
 * so they are paged at once. Release 0.2.0 rejects row counts and derived rows in them, so those are stored only after
 * the rules switch. Until then each start reads all rows and rebuilds the derived tables in memory.
 */
import type { KeyCodec } from './keys.js';
import type { PagedIndex, PagedRowCodec } from './paged-table.js';
import type { Tables } from './tables.js';

const ROWS_V5 = 5;

/** `derived`: see `Part`. A derived table is filled by the `index` function of its source table's row. */
export function openPagedV5<K, V>(
  tables: Tables,
  name: string,
  key: KeyCodec<K>,
  row: PagedRowCodec<NoInfer<K>, V>,
  derived = false,
): PagedIndex<K, V> {
  // The switch writes the first row of version 5.
  const codec: PagedRowCodec<K, V> = {
    ...row,
    rowCount: { since: ROWS_V5, isAllowed: () => tables.version >= ROWS_V5 },
  };
  return tables.openPaged(name, key, codec, derived);
}
