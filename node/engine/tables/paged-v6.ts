/** Opens the paged tables that release 0.4.0 introduced. */

import type { PagedIndex, PagedRowCodec } from './paged-table.js';
import type { KeyCodec } from './table-keys.js';
import type { Tables } from './tables.js';

const ROW_FORMAT_V6 = 6;

/** Release 0.3.0 rejects any row of an unknown table, so not even the row count is stored before `RULES_V5`. */
export function openPagedV6<K, V>(
  tables: Tables,
  name: string,
  key: KeyCodec<K>,
  row: PagedRowCodec<NoInfer<K>, V>,
): PagedIndex<K, V> {
  const rowCount = { since: ROW_FORMAT_V6, isAllowed: () => tables.version >= ROW_FORMAT_V6 };
  const codec: PagedRowCodec<K, V> = { ...row, since: ROW_FORMAT_V6, rowCount };
  return tables.openPaged(name, key, codec);
}
