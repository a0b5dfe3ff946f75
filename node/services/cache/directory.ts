/** A shard's coherence directory: its cache line rows and their indexes. `LineArbiter` serves the requests. */

import type { CommandId } from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { KeyBindings } from './key-bindings.js';
import { KeyStore, type KeyUpdate, type ValueStore } from './key-store.js';
import type { CacheLineLimits } from './limits.js';
import { holdOf, LINE_ROW, type LineHold, type LineRow, RECALL_LEVEL, type WaitingRequest } from './rows.js';
import { WatchTargets } from './watch-targets.js';

/** The session ID of the internal request that expires a value. */
const NO_SESSION = 0;
const compareSessionKeys = tupleKey('number', 'string').compare;

type SessionKeyIndex<V> = SortedIndex<readonly [session: number, key: string], V>;

export class CoherenceDirectory {
  readonly keys: KeyStore;
  readonly lines: Table<string, LineRow>;
  readonly targets: WatchTargets;
  readonly bindings: KeyBindings;
  /**
   * Owned keys whose record the backup replica has flushed -> that record's version. The backup replica may have
   * dropped the record since, and an older record from the owner can still arrive.
   */
  readonly backupFlushedVersions: Table<string, number>;
  readonly #heldKeysBySession: SessionKeyIndex<null> = createIndex(compareSessionKeys);
  /** (session, key) -> the number of that session's requests that wait for the key. */
  readonly #waiterCounts: SessionKeyIndex<number> = createIndex(compareSessionKeys);
  /** (session, sequence number, key) -> the number of that command's requests that wait for the key. */
  readonly #commandWaiterCounts: SortedIndex<readonly [session: number, lane: number, key: string], number> =
    createIndex(tupleKey('number', 'number', 'string').compare);
  readonly #orphanedKeysByBackup: SessionKeyIndex<null> = createIndex(compareSessionKeys);
  /**
   * For each session, the keys of its recalled holds, oldest first, with the cluster time of the recall in ms. The
   * times and their order are not stored and differ between replicas, so applying an entry must not depend on them.
   */
  readonly #recallTimesBySession = new Map<number, Map<string, number>>();
  /** The recalled holds by (session, key), an order that is the same on all replicas. */
  readonly #recalledHolds: SessionKeyIndex<null> = createIndex(compareSessionKeys);
  waitingBytes = 0;

  constructor(tables: Tables, values: ValueStore, limits: CacheLineLimits) {
    this.targets = new WatchTargets(tables, limits);
    this.bindings = new KeyBindings(tables);
    this.keys = new KeyStore(tables, values);
    this.lines = tables.open('cache.lines', stringKey, LINE_ROW);
    this.backupFlushedVersions = tables.open('cache.saved', stringKey, { ...numberRow, since: 4 });
  }

  onRestored(time: number): void {
    for (const [key, line] of this.lines.scan()) {
      for (const hold of line.holds) {
        this.#heldKeysBySession.put([hold.session, key], null);
        if (hold.recallLevel !== RECALL_LEVEL.none) this.#indexRecall(key, hold.session, time);
      }
      for (const request of line.waiting) this.#countRequest(key, request, 1);
      if (line.isOrphaned) this.#orphanedKeysByBackup.put([line.backup, key], null);
    }
    this.keys.onRestored((key) => this.#isExpirySuspended(key));
    this.targets.onRestored();
    this.bindings.onRestored();
  }

  /** True if no cache can own the key, because the shard must see each of its changes. */
  isWriteThrough(key: string): boolean {
    return this.bindings.has(key) || this.targets.isWatched(key);
  }

  /** Stores a new version of a key. `deletion` is the cause that watchers get if the update has no value. */
  writeKey(key: string, update: KeyUpdate, deletion: 'deleted' | 'expired' = 'deleted'): void {
    this.keys.write(key, update);
    if (update.value === null) this.bindings.delete(key);
    if (update.expires > 0 && this.bindings.has(key)) this.updateExpiry(key);
    this.targets.recordChange(key, update.value === null ? deletion : 'set');
  }

  get holdCount(): number {
    return this.#heldKeysBySession.size;
  }

  get orphanedLineCount(): number {
    return this.#orphanedKeysByBackup.size;
  }

  keysHeldBy(session: number, count_max?: number): string[] {
    return keysOf(this.#heldKeysBySession, session, count_max);
  }

  keysRecalledFrom(session: number, count_max: number): string[] {
    return keysOf(this.#recalledHolds, session, count_max);
  }

  /** Yields each session that has an outstanding recall, with the cluster time of its oldest recall in ms. */
  *oldestRecalls(): IterableIterator<readonly [session: number, time: number]> {
    for (const [session, times] of this.#recallTimesBySession) yield [session, times.values().next().value ?? 0];
  }

  keysAwaitedBy(session: number): string[] {
    return keysOf(this.#waiterCounts, session);
  }

  /** Returns the keys for which a command waits, in ascending order. */
  keysAwaitedByCommand({ session, lane }: CommandId): string[] {
    return Array.from(
      this.#commandWaiterCounts.scan([session, lane, ''], [session, lane + 1, '']),
      ([[, , key]]) => key,
    );
  }

  orphanedKeysOf(session: number, count_max?: number): string[] {
    return keysOf(this.#orphanedKeysByBackup, session, count_max);
  }

  get contendedKeys(): ReadonlySet<string> {
    return new Set([...this.#waiterCounts.scan()].map(([[, key]]) => key));
  }

  /** Yields the session of each backup replica that must recover an orphaned cache line, once. */
  *recoveringBackups(): IterableIterator<number> {
    let last = 0;
    for (;;) {
      const [next] = this.#orphanedKeysByBackup.scan([last + 1, '']);
      if (next === undefined) return;
      [[last]] = next;
      yield last;
    }
  }

  /** True if the shard must not expire the value: a cache owns the key, or cached copies are being recalled. */
  #isExpirySuspended(key: string): boolean {
    return (this.lines.get(key)?.owner ?? 0) > 0 || this.isExpiring(key);
  }

  /** True if the key's value has expired or lost its session, and its cached copies are being recalled. */
  isExpiring(key: string): boolean {
    return this.#waiterCounts.get([NO_SESSION, key]) !== undefined;
  }

  /** Must be called after a key's value, owner or cache line changes. Updates whether the shard expires the value. */
  updateExpiry(key: string): void {
    if ((this.keys.find(key)?.expires ?? 0) > 0) this.keys.setExpirySuspended(key, this.#isExpirySuspended(key));
  }

  /** Appends the hold, so that a cache line's holds stay in order of grant. */
  addHold(key: string, line: LineRow, hold: LineHold): void {
    const others = holdsExcept(line, hold.session);
    // Growing an array allocates 17 slots, and most cache lines have one hold.
    line.holds = others.length === 0 ? [hold] : [...others, hold];
    this.#heldKeysBySession.put([hold.session, key], null);
    this.#clearRecall(key, hold.session);
  }

  /** Marks a hold as recalled. A stronger recall keeps the time of the first, so the time limit is not extended. */
  markRecalled(key: string, hold: LineHold, level: number, time: number): void {
    if (hold.recallLevel === RECALL_LEVEL.none) this.#indexRecall(key, hold.session, time);
    hold.recallLevel = level;
  }

  removeHold(key: string, line: LineRow, session: number): void {
    line.holds = holdsExcept(line, session);
    this.#heldKeysBySession.delete([session, key]);
    this.#clearRecall(key, session);
  }

  markOrphaned(key: string, line: LineRow): void {
    line.isOrphaned = true;
    this.#orphanedKeysByBackup.put([line.backup, key], null);
  }

  clearOwner(key: string, line: LineRow): void {
    if (line.isOrphaned) this.#orphanedKeysByBackup.delete([line.backup, key]);
    const hold = holdOf(line, line.owner);
    if (hold?.recallLevel === RECALL_LEVEL.share) {
      hold.recallLevel = RECALL_LEVEL.none;
      this.#clearRecall(key, hold.session);
    }
    line.owner = 0;
    line.backup = 0;
    line.isOrphaned = false;
    this.backupFlushedVersions.delete(key);
    this.updateExpiry(key);
    // A watch's listing may be waiting for the end of this ownership.
    this.targets.feed.report(key);
  }

  enqueue(key: string, line: LineRow, request: WaitingRequest): void {
    this.lines.touch(key);
    line.waiting.push(request);
    this.#countRequest(key, request, 1);
  }

  dequeue(key: string, line: LineRow): void {
    this.lines.touch(key);
    const request = line.waiting.shift();
    if (request !== undefined) this.#countRequest(key, request, -1);
  }

  /** Removes the matching waiting requests of a cache line. Returns false if none matched. */
  removeWaiters(key: string, line: LineRow, matches: (request: WaitingRequest) => boolean): boolean {
    const removed = line.waiting.filter(matches);
    if (removed.length === 0) return false;
    this.lines.touch(key);
    const remaining = line.waiting.filter((request) => !matches(request));
    line.waiting.splice(0, line.waiting.length, ...remaining);
    for (const request of removed) this.#countRequest(key, request, -1);
    return true;
  }

  deleteIfUnused(key: string): void {
    const line = this.lines.get(key);
    if (line !== undefined) {
      if (line.holds.length > 0 || line.waiting.length > 0) return;
      this.lines.delete(key);
    }
    this.keys.deleteIfEmpty(key);
  }

  #indexRecall(key: string, session: number, time: number): void {
    this.#recallTimesBySession.set(session, (this.#recallTimesBySession.get(session) ?? new Map()).set(key, time));
    this.#recalledHolds.put([session, key], null);
  }

  #clearRecall(key: string, session: number): void {
    const times = this.#recallTimesBySession.get(session);
    if (!times?.delete(key)) return;
    if (times.size === 0) this.#recallTimesBySession.delete(session);
    this.#recalledHolds.delete([session, key]);
  }

  #countRequest(key: string, { session, lane, body }: WaitingRequest, delta: 1 | -1): void {
    addToCount(this.#waiterCounts, [session, key], delta);
    addToCount(this.#commandWaiterCounts, [session, lane, key], delta);
    this.waitingBytes += delta * body.length;
  }
}

function addToCount<K>(counts: SortedIndex<K, number>, key: K, delta: number): void {
  const count = (counts.get(key) ?? 0) + delta;
  if (count === 0) counts.delete(key);
  else counts.put(key, count);
}

function holdsExcept({ holds }: LineRow, session: number): readonly LineHold[] {
  return holds.filter((hold) => hold.session !== session);
}

function keysOf<V>(index: SessionKeyIndex<V>, session: number, count_max = Number.POSITIVE_INFINITY): string[] {
  const keys: string[] = [];
  for (const [[, key]] of index.scan([session, ''], [session + 1, ''])) {
    if (keys.length >= count_max) break;
    keys.push(key);
  }
  return keys;
}
