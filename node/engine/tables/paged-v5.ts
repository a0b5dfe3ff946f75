/**
 * Opens, as paged tables, the tables that release 0.2.0 kept in memory, and their derived indexes. Their row format is
 * unchanged, so paging starts immediately. Release 0.2.0 rejects row counts and derived rows, so those are stored only
 * after the switch to `RULES_V4`. Until then, each startup reads all rows and rebuilds the derived tables.
 */

import type { PagedIndex, PagedRowCodec } from './paged-table.js';
import type { KeyCodec } from './table-keys.js';
import type { Tables } from './tables.js';

const ROW_FORMAT_V5 = 5;

/** A `derived` table (see `RowStore`) is filled by an observer of its source table (see `indexes.ts`). */
export function openPagedV5<K, V>(
  tables: Tables,
  name: string,
  key: KeyCodec<K>,
  row: PagedRowCodec<NoInfer<K>, V>,
  derived = false,
): PagedIndex<K, V> {
  // The switch to `RULES_V4` writes the first row of format version 5, which raises `tables.version`.
  const codec: PagedRowCodec<K, V> = {
    ...row,
    rowCount: { since: ROW_FORMAT_V5, isAllowed: () => tables.version >= ROW_FORMAT_V5 },
  };
  return tables.openPaged(name, key, codec, derived);
}
