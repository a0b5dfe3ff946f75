import { toOwned } from '../../../protocol/encoding/owned-bytes.js';

/**
 * Returns the row to retain: a buffer in its own memory, or the same record after its buffer fields have got theirs.
 * A service can therefore store a view of its log entry. It must apply `toOwned` to a buffer that is nested deeper.
 */
export function toOwnedRow<V>(row: V): V {
  if (typeof row !== 'object' || row === null || Array.isArray(row)) return row;
  if (row instanceof Buffer) return toOwned(row) as V;
  const record = row as Record<string, unknown>;
  for (const name in record) {
    const field = record[name];
    if (field instanceof Buffer) record[name] = toOwned(field);
  }
  return row;
}
