/**
 * Zeroes the bodies of removed messages in stored rows. A removal changes only its page's states row, so the body stays
 * in the bodies row for as long as the page has other messages. The row keeps its format and length, and nothing reads
 * a removed slot, so every release loads the result as the same state.
 */
import { keyPrefixOf } from '../../engine/tables/checkpoint-view.js';
import type { RowReader, StoredRow } from '../../environment/state-store.js';
import { DEDUP_IDS_TABLE, MESSAGES_TABLE, VALUES_TABLE } from './message-store.js';
import { BodiesRow, decodeStatesRow, type PageRowKind, ROW_KIND } from './row-formats.js';
import { REMOVED_BITS } from './state-bits.js';

const PAGE_PREFIXES = [MESSAGES_TABLE, VALUES_TABLE, DEDUP_IDS_TABLE].map(keyPrefixOf);

/** True if `key`, which includes the table name, is that of a page's row of this kind. */
export function isPageRow(key: Buffer, kind: PageRowKind): boolean {
  return key.at(-1) === kind && PAGE_PREFIXES.some((prefix) => prefix.equals(key.subarray(0, prefix.length)));
}

/** Returns the key of another row of the same page. `key` can have any prefix. */
export function withRowKind(key: Buffer, kind: PageRowKind): Buffer {
  return Buffer.from(key).fill(kind, key.length - 1);
}

/** Returns a copy of a bodies row without the bytes of the messages that `states` marks as removed. */
export function zeroRemovedBodies(bodies: Buffer, states: Buffer): Buffer {
  const zeroed = Buffer.from(bodies);
  try {
    const row = new BodiesRow(zeroed);
    let offset = 0;
    decodeStatesRow(states, row.count, (slot, bits) => {
      const start = offset;
      offset += row.bodyLengthAt(slot);
      if (bits === REMOVED_BITS) row.bodies.fill(0, start, offset);
    });
    return zeroed;
  } catch {
    // A malformed page stops its replica when it is loaded. Until then, a copy must preserve it for the repair.
    return bodies;
  }
}

/** Wraps a reader of a Raft group's rows. A page's states row directly follows its bodies row. */
export function withoutRemovedBodies(reader: RowReader): RowReader {
  /** A bodies row that waits for the next row. */
  let held: StoredRow | undefined;
  return {
    next(bytes_max) {
      const rows: StoredRow[] = [];
      do {
        const batch = reader.next(bytes_max);
        for (const row of batch) {
          if (held !== undefined) {
            const isSamePage = row.key.equals(withRowKind(held.key, ROW_KIND.states));
            rows.push(isSamePage ? { key: held.key, value: zeroRemovedBodies(held.value, row.value) } : held);
          }
          held = isPageRow(row.key, ROW_KIND.bodies) ? row : undefined;
          if (held === undefined) rows.push(row);
        }
        if (batch.length === 0 && held !== undefined) {
          rows.push(held);
          held = undefined;
        }
      } while (rows.length === 0 && held !== undefined);
      return rows;
    },
    close: () => reader.close(),
  };
}
