/**
 * Opens, as paged tables, the tables that release 0.2.0 kept in memory, and their derived indexes. Their row format is
 * unchanged, so paging starts immediately. Release 0.2.0 rejects row counts and derived rows, so those are stored only
 * after the switch to `RULES_V4`. Until then, each startup reads all rows and rebuilds the derived tables.
 *
 * A release also rejects the row count of a table that it does not have. A table whose rows are `since` a later format
 * version therefore stores nothing before the switch to that version.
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
  const since = Math.max(row.since ?? 0, ROW_FORMAT_V5);
  // A switch of the rules writes the first row of the new format version, which raises `tables.version`.
  const codec: PagedRowCodec<K, V> = { ...row, rowCount: { since, isAllowed: () => tables.version >= since } };
  return tables.openPaged(name, key, codec, derived);
}
