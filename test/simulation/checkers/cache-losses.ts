/**
 * Finds the cache lines that reverted to their last flushed value because both the owner and the backup replica failed.
 * Only such lines may lose acknowledged writes.
 */

import { decodeEntry } from '../../../node/engine/log-entries.js';
import { numberRow } from '../../../node/engine/tables/stored-table.js';
import { numberKey, stringKey } from '../../../node/engine/tables/table-keys.js';
import { Tables } from '../../../node/engine/tables/tables.js';
import type { Node } from '../../../node/process/server/node.js';
import { ValueStore } from '../../../node/services/cache/key-store.js';
import { KEY_ROW, LINE_ROW } from '../../../node/services/cache/rows.js';
import { counterIndexOf } from '../../../node/services/messages/message-ids.js';
import { MessageStore } from '../../../node/services/messages/message-store.js';
import { createShardMachine, ServiceCounts } from '../../../node/state-machine/create-machines.js';
import { InvariantViolation } from './invariant-violation.js';
import type { CommittedEntry } from './log-replay.js';

/** Log entries with a lower kind byte belong to the Raft core, not to the state machine. */
const FIRST_APPLICATION_KIND = 16;
/** Number of versions that a key skips after a data loss, because clients may have seen some of them. */
export const VERSION_JUMP_AFTER_LOSS = 2 ** 32;

export interface CacheLoss {
  readonly key: string;
  /** Index of the log entry that reverted the cache line. */
  readonly index: number;
  /** The stored value to which the key reverted, as MessagePack, or null if it had none. */
  readonly value: Buffer | null;
  readonly version: number;
  /** Session ID of the owning cache. `backup` is the session ID of its backup replica. */
  readonly owner: number;
  readonly backup: number;
}

/** Replays a shard's committed entries, and returns the data losses that they caused. */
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
    // Only a log entry that sweeps ended sessions can cause a cache data loss.
    if (decodeEntry(entry)?.kind === 'sweep')
      for (const [key, { owner, backup }] of lines.scan()) {
        const { position = 0, version = 0 } = rows.get(key) ?? {};
        if (owner > 0 && backup > 0)
          owned.push({ key, index: at.index, value: copyValue(values, position), version, owner, backup });
      }
    const before = counts.cacheLines.lostLines;
    machine.applyEntry(entry, at);
    // A key without a value has no row, so its version comes from the version counter.
    const versionOf = (key: string) => rows.get(key)?.version ?? counters.get(counterIndexOf(key)) ?? 0;
    if (counts.cacheLines.lostLines > before)
      losses.push(...owned.filter(({ key, version }) => versionOf(key) >= version + VERSION_JUMP_AFTER_LOSS));
  }
  return losses;
}

/** An owner has outlived a backup replica after this many samples. Counting them excludes the time of a pause. */
const OUTLIVED_SAMPLES = 8;
const SAMPLE_INTERVAL_MS = 250;

/** Detects reports of a loss although the owner had flushed the key and outlived the backup replica. */
export class FalseLossChecker {
  readonly #keys: readonly string[];
  readonly #cacheSessions = new Set<number>();
  /** `counts` has the consecutive samples in which a key was clean and a cache had ended, by `owner/backup/key`. */
  readonly #samples = new WeakMap<Node, { readonly at: number; readonly counts: Map<string, number> }>();
  readonly #outlived = new Set<string>();

  constructor(keys: readonly string[]) {
    this.#keys = keys;
  }

  sample(node: Node, now: number): void {
    const last = this.#samples.get(node);
    if (last !== undefined && now - last.at < SAMPLE_INTERVAL_MS) return;
    const { host } = node.cache;
    const open = [...node.groups.sessions.all()];
    for (const { id, client } of open) if (client.startsWith('cache:')) this.#cacheSessions.add(id);
    // A lagging node has not seen the newest sessions open.
    const newest = Math.max(0, ...open.map(({ id }) => id));
    const ended = [...this.#cacheSessions].filter((id) => id < newest && !open.some((session) => session.id === id));
    const clean = this.#keys.filter((key) => host.controller.stateOf(key) === 'E' && !host.isGiving(key));
    const names = clean.flatMap((key) => ended.map((backup) => `${host.session.id}/${backup}/${key}`));
    const counts = new Map(
      host.controller.hasLease ? names.map((name) => [name, (last?.counts.get(name) ?? 0) + 1]) : [],
    );
    for (const [name, count] of counts) if (count >= OUTLIVED_SAMPLES) this.#outlived.add(name);
    this.#samples.set(node, { at: now, counts });
  }

  /** @throws InvariantViolation */
  check({ key, owner, backup }: CacheLoss): void {
    if (this.#outlived.has(`${owner}/${backup}/${key}`))
      throw new InvariantViolation(`${key} was reported lost, but its owner ${owner} had outlived backup ${backup}`);
  }
}

/** Returns a copy of a stored value, because the store keeps changing. Skips the key that precedes the value. */
function copyValue(values: ValueStore, slot: number): Buffer | null {
  const body = slot === 0 ? undefined : values.find('')?.findBody(slot);
  return body === undefined ? null : Buffer.from(body.subarray(2 + body.readUInt16BE()));
}
