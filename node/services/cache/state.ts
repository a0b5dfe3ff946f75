/** The lines of a shard, and indexes derived from them: holds, waiting requests, and backups that are asked. What happens to a line is decided in lines.ts. */
import { stringKey, tupleKey } from '../keys.js';
import { numberRow } from '../stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { KeyStore, type ValueStore } from './entries.js';
import { holdOf, LINE_ROW, type LineHold, type LineRow, RECALL, type WaitingRequest } from './rows.js';

/** The session of a request that nobody made. */
const NO_SESSION = 0;
const BY_SESSION = tupleKey('number', 'string').compare;

/** An index by (session, key). */
type SessionKeyIndex<V> = SortedIndex<readonly [session: number, key: string], V>;

export class CoherenceDirectory {
  readonly keys: KeyStore;
  readonly lines: Table<string, LineRow>;
  /**
   * Owned keys whose record the backup has written, with the version of that record. The backup may have forgotten the record since, and an older one of the
   * owner may still arrive.
   */
  readonly savedVersions: Table<string, number>;
  /** All holds. */
  readonly #holds: SessionKeyIndex<null> = createIndex(BY_SESSION);
  /** Waiting requests, with the number of each session. */
  readonly #waiters: SessionKeyIndex<number> = createIndex(BY_SESSION);
  /** Orphaned lines, by the session of their backup. */
  readonly #orphans: SessionKeyIndex<null> = createIndex(BY_SESSION);
  /**
   * For each session, the keys of its recalled holds, oldest first, with the cluster time of the recall in ms. The times
   * and their order are not stored and differ between replicas, so applying an entry must not depend on them.
   */
  readonly #recalledAt = new Map<number, Map<string, number>>();
  /** The recalled holds, in an order that is the same on all replicas. */
  readonly #recalled: SessionKeyIndex<null> = createIndex(BY_SESSION);
  /** Bytes of all waiting requests. */
  waitingBytes = 0;

  constructor(tables: Tables, values: ValueStore) {
    this.keys = new KeyStore(tables, values);
    this.lines = tables.open('cache.lines', stringKey, LINE_ROW);
    this.savedVersions = tables.open('cache.saved', stringKey, { ...numberRow, since: 4 });
  }

  onRestored(time: number): void {
    for (const [key, line] of this.lines.scan()) {
      for (const hold of line.holds) {
        this.#holds.put([hold.session, key], null);
        if (hold.recall !== RECALL.none) this.#indexRecall(key, hold.session, time);
      }
      for (const request of line.waiting) this.#countRequest(key, request, 1);
      if (line.isOrphaned) this.#orphans.put([line.backup, key], null);
    }
    this.keys.onRestored((key) => this.#isExpirySuspended(key));
  }

  get holdCount(): number {
    return this.#holds.size;
  }

  get orphanCount(): number {
    return this.#orphans.size;
  }

  /** Keys of the lines that a session has. */
  keysHeldBy(session: number, count_max?: number): string[] {
    return keysOf(this.#holds, session, count_max);
  }

  keysRecalledFrom(session: number, count_max: number): string[] {
    return keysOf(this.#recalled, session, count_max);
  }

  /** Each session that has a recalled hold, with the cluster time of its oldest recall in ms. */
  *oldestRecalls(): IterableIterator<readonly [session: number, time: number]> {
    for (const [session, times] of this.#recalledAt) yield [session, times.values().next().value ?? 0];
  }

  keysAwaitedBy(session: number): string[] {
    return keysOf(this.#waiters, session);
  }

  orphansOf(session: number, count_max?: number): string[] {
    return keysOf(this.#orphans, session, count_max);
  }

  /** Keys that requests wait for, each once. */
  get contendedKeys(): ReadonlySet<string> {
    return new Set([...this.#waiters.scan()].map(([[, key]]) => key));
  }

  /** Sessions of backups that are being asked, each once. */
  *recoveringBackups(): IterableIterator<number> {
    let last = 0;
    for (;;) {
      const [next] = this.#orphans.scan([last + 1, '']);
      if (next === undefined) return;
      [[last]] = next;
      yield last;
    }
  }

  /** True when the value must not expire by itself: a cache owns the line and lets it expire, or copies have to come back first. */
  #isExpirySuspended(key: string): boolean {
    return (this.lines.get(key)?.owner ?? 0) > 0 || this.isExpiring(key);
  }

  /** True when the value has expired and waits for its copies. */
  isExpiring(key: string): boolean {
    return this.#waiters.get([NO_SESSION, key]) !== undefined;
  }

  // ---- changes

  /** Called when the value of a key, its owner or its line have changed: updates whether the value expires by itself. */
  updateExpiry(key: string): void {
    if ((this.keys.find(key)?.expires ?? 0) > 0) this.keys.setExpirySuspended(key, this.#isExpirySuspended(key));
  }

  /** Adds a hold behind the others, so that holds are in the order of their grants. */
  addHold(key: string, line: LineRow, hold: LineHold): void {
    const others = holdsExcept(line, hold.session);
    // An array that grows gets room for 17 at once. Most lines have one hold.
    line.holds = others.length === 0 ? [hold] : [...others, hold];
    this.#holds.put([hold.session, key], null);
    this.#clearRecall(key, hold.session);
  }

  /** Marks a hold as recalled. A stronger demand keeps the time of the first, so that a partial return gains no time. */
  markRecalled(key: string, hold: LineHold, level: number, time: number): void {
    if (hold.recall === RECALL.none) this.#indexRecall(key, hold.session, time);
    hold.recall = level;
  }

  removeHold(key: string, line: LineRow, session: number): void {
    line.holds = holdsExcept(line, session);
    this.#holds.delete([session, key]);
    this.#clearRecall(key, session);
  }

  /** The owner is gone, and its backup is being asked. */
  markOrphaned(key: string, line: LineRow): void {
    line.isOrphaned = true;
    this.#orphans.put([line.backup, key], null);
  }

  /** No cache owns the line any more. */
  clearOwner(key: string, line: LineRow): void {
    if (line.isOrphaned) this.#orphans.delete([line.backup, key]);
    const hold = holdOf(line, line.owner);
    if (hold?.recall === RECALL.share) {
      hold.recall = RECALL.none;
      this.#clearRecall(key, hold.session);
    }
    line.owner = 0;
    line.backup = 0;
    line.isOrphaned = false;
    this.savedVersions.delete(key);
    this.updateExpiry(key);
  }

  /** Adds a request to those that wait for the line. */
  enqueue(key: string, line: LineRow, request: WaitingRequest): void {
    this.lines.touch(key);
    line.waiting.push(request);
    this.#countRequest(key, request, 1);
  }

  /** Removes the first waiting request, because it is being served. */
  dequeue(key: string, line: LineRow): void {
    const request = line.waiting.shift();
    if (request !== undefined) this.#countRequest(key, request, -1);
  }

  /** Removes waiting requests; false when there were none of these. */
  removeWaiters(key: string, line: LineRow, matches: (request: WaitingRequest) => boolean): boolean {
    const removed = line.waiting.filter(matches);
    if (removed.length === 0) return false;
    this.lines.touch(key);
    const remaining = line.waiting.filter((request) => !matches(request));
    line.waiting.splice(0, line.waiting.length, ...remaining);
    for (const request of removed) this.#countRequest(key, request, -1);
    return true;
  }

  /** Removes the row of a line that no cache has and no request waits for. */
  deleteIfUnused(key: string): void {
    const line = this.lines.get(key);
    if (line !== undefined) {
      if (line.holds.length > 0 || line.waiting.length > 0) return;
      this.lines.delete(key);
    }
    this.keys.deleteIfEmpty(key);
  }

  #indexRecall(key: string, session: number, time: number): void {
    this.#recalledAt.set(session, (this.#recalledAt.get(session) ?? new Map()).set(key, time));
    this.#recalled.put([session, key], null);
  }

  #clearRecall(key: string, session: number): void {
    const times = this.#recalledAt.get(session);
    if (!times?.delete(key)) return;
    if (times.size === 0) this.#recalledAt.delete(session);
    this.#recalled.delete([session, key]);
  }

  #countRequest(key: string, { session, body }: WaitingRequest, delta: 1 | -1): void {
    const requests = (this.#waiters.get([session, key]) ?? 0) + delta;
    if (requests === 0) this.#waiters.delete([session, key]);
    else this.#waiters.put([session, key], requests);
    this.waitingBytes += delta * body.length;
  }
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
