/** Finds lines that were opened as of their last flush, because owner and backup were lost together: only there may a cluster have lost writes. */
import { ValueStore } from '../../node/services/cache/entries.js';
import { KEY_ROW, LINE_ROW } from '../../node/services/cache/rows.js';
import { decodeEntry } from '../../node/services/entry.js';
import { numberKey, stringKey } from '../../node/services/keys.js';
import { createShardMachine, ServiceCounts } from '../../node/services/machines.js';
import { counterOf } from '../../node/services/message-ids.js';
import { MessageStore } from '../../node/services/messages/messages.js';
import { numberRow } from '../../node/services/stored-table.js';
import { Tables } from '../../node/services/tables.js';
import type { CommittedEntry } from './shadow.js';

/** Entries of lower kinds belong to the core. */
const FIRST_APPLICATION_KIND = 16;
/** Versions that are skipped after a loss, because clients may have seen some of them. */
export const LOST_VERSIONS = 2 ** 32;

export interface CacheLoss {
  readonly key: string;
  /** Index of the entry that opened the line. */
  readonly index: number;
  /** The value in the row at that time: a MessagePack value, or null. */
  readonly value: Buffer | null;
  readonly version: number;
  /** The sessions of the owner and of the backup. */
  readonly owner: number;
  readonly backup: number;
}

/** The losses in a shard with these committed `entries`. */
export function findCacheLosses(group: string, entries: readonly CommittedEntry[]): CacheLoss[] {
  const tables = new Tables();
  const values = new ValueStore();
  const counts = new ServiceCounts();
  const machine = createShardMachine(group, tables, {}, new MessageStore(), values, counts);
  const rows = tables.open('cache.keys', stringKey, KEY_ROW);
  const lines = tables.open('cache.lines', stringKey, LINE_ROW);
  const counters = tables.open('cache.versions', numberKey, numberRow);
  const losses: CacheLoss[] = [];
  for (const { entry, at } of entries) {
    if ((entry[0] ?? 0) < FIRST_APPLICATION_KIND) continue;
    const owned: CacheLoss[] = [];
    // Only the end of sessions can cause a loss.
    if (decodeEntry(entry)?.kind === 'sweep')
      for (const [key, { owner, backup }] of lines.scan()) {
        const { position = 0, version = 0 } = rows.get(key) ?? {};
        if (owner > 0 && backup > 0)
          owned.push({ key, index: at.index, value: copyValue(values, position), version, owner, backup });
      }
    const before = counts.lines.losses;
    machine.applyEntry(entry, at);
    // Of a key without a value, only the version is stored.
    const versionOf = (key: string) => rows.get(key)?.version ?? counters.get(counterOf(key)) ?? 0;
    if (counts.lines.losses > before)
      losses.push(...owned.filter(({ key, version }) => versionOf(key) >= version + LOST_VERSIONS));
  }
  return losses;
}

/** Copies a value, because the store goes on changing. The body has the key before the value. */
function copyValue(values: ValueStore, slot: number): Buffer | null {
  const body = slot === 0 ? undefined : values.find('')?.findBody(slot);
  return body === undefined ? null : Buffer.from(body.subarray(2 + body.readUInt16BE()));
}
