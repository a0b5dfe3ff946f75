/** A shard's coherence directory: its cache line rows and their indexes. `LineArbiter` serves the requests. */

import { getOrInsert } from '../../../protocol/util/maps.js';
import { DeferredWaiters } from '../../engine/deferred-waiters.js';
import type { CommandId } from '../../engine/service.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../../engine/tables/table.js';
import { compareStrings, stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import type { WorkBudget } from '../../engine/tables/work-budget.js';
import { KeyBindings } from './key-bindings.js';
import { KeyStore, type KeyUpdate, type ValueStore } from './key-store.js';
import type { CacheLineLimits } from './limits.js';
import { LoadLeases } from './load-leases.js';
import { LossRecord } from './loss-record.js';
import { holdOf, LINE_ROW, type LineHold, type LineRow, RECALL_LEVEL, type WaitingRequest } from './rows.js';
import { type KeyRequest, WaiterIndex } from './waiter-index.js';
import { WatchTargets } from './watch-targets.js';

/** Identifies the internal requests that expire values. */
const EXPIRY_COMMAND: CommandId = { session: 0, lane: 0 };
/** Up to this many requests are removed from a wait queue one by one. */
const SINGLE_REMOVALS_MAX = 8;
/** Copying this many of a cache line's holds counts as one row of work. */
const HOLDS_PER_ROW = 128;
const compareSessionKeys = tupleKey('number', 'string').compare;

type SessionKeyIndex<V> = SortedIndex<readonly [session: number, key: string], V>;

export class CoherenceDirectory {
  readonly keys: KeyStore;
  readonly lines: Table<string, LineRow>;
  readonly targets: WatchTargets;
  readonly bindings: KeyBindings;
  readonly loads: LoadLeases;
  readonly losses: LossRecord;
  /**
   * Owned keys whose record the backup replica has flushed -> that record's version. The backup replica may have
   * dropped the record since, and an older record from the owner can still arrive.
   */
  readonly backupFlushedVersions: Table<string, number>;
  readonly deferred: DeferredWaiters;
  /** Cache lines change in place, so their table does not count the work. */
  readonly work: WorkBudget;
  /** Excludes orphaned cache lines, so that the cleanup of an ended session reads each key once. */
  readonly #heldKeysBySession: SessionKeyIndex<null> = createIndex(compareSessionKeys);
  readonly #orphanedKeysByOwner: SessionKeyIndex<null> = createIndex(compareSessionKeys);
  readonly waiters = new WaiterIndex();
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
    this.loads = new LoadLeases(tables, limits);
    this.losses = new LossRecord(tables);
    this.keys = new KeyStore(tables, values);
    this.lines = tables.open('cache.lines', stringKey, LINE_ROW);
    this.backupFlushedVersions = tables.open('cache.saved', stringKey, { ...numberRow, since: 4 });
    this.deferred = new DeferredWaiters(tables, 'cache.deferred');
    this.work = tables.work;
  }

  onRestored(time: number): void {
    for (const [key, line] of this.lines.scan()) {
      for (const hold of line.holds) {
        this.#heldKeysBySession.put([hold.session, key], null);
        if (hold.recallLevel !== RECALL_LEVEL.none) this.#indexRecall(key, hold.session, time);
      }
      for (const request of line.waiting) this.#indexRequest(key, request);
      if (line.isOrphaned) this.markOrphaned(key, line);
    }
    this.keys.onRestored((key) => this.#isExpirySuspended(key));
  }

  /** True if no cache can own the key, because the shard must see each of its changes. */
  isWriteThrough(key: string): boolean {
    return this.bindings.has(key) || this.loads.has(key) || this.targets.isWatched(key);
  }

  /** Stores a new version of a key. `deletion` is the cause that watchers get if the update has no value. */
  writeKey(key: string, update: KeyUpdate, deletion: 'deleted' | 'expired' = 'deleted'): void {
    this.keys.write(key, update);
    this.loads.end(key);
    if (update.value === null) {
      this.bindings.delete(key);
      this.losses.forget(key);
    }
    if (update.expires > 0 && this.bindings.has(key)) this.updateExpiry(key);
    this.targets.recordChange(key, update.value === null ? deletion : 'set');
  }

  get holdCount(): number {
    return this.#heldKeysBySession.size + this.#orphanedKeysByOwner.size;
  }

  get orphanedLineCount(): number {
    return this.#orphanedKeysByBackup.size;
  }

  keysHeldBy(session: number, count_max?: number, from = ''): string[] {
    return [this.#heldKeysBySession, this.#orphanedKeysByOwner]
      .flatMap((index) => keysOf(index, session, count_max, from))
      .sort(compareStrings)
      .slice(0, count_max);
  }

  /** Yields the keys that the session holds, except orphaned ones. The holds can change during the loop. */
  *unorphanedKeysOf(session: number, from = ''): Iterable<string> {
    for (const [[, key]] of this.#heldKeysBySession.scan([session, from], [session + 1, ''])) yield key;
  }

  *keysRecalledFrom(session: number): Iterable<string> {
    for (const [[, key]] of this.#recalledHolds.scan([session, ''], [session + 1, ''])) yield key;
  }

  /** Yields each session that has an outstanding recall, with the cluster time of its oldest recall in ms. */
  *oldestRecalls(): IterableIterator<readonly [session: number, time: number]> {
    for (const [session, times] of this.#recallTimesBySession) yield [session, times.values().next().value ?? 0];
  }

  orphanedKeysOf(session: number, count_max?: number): string[] {
    return keysOf(this.#orphanedKeysByBackup, session, count_max);
  }

  get contendedKeys(): ReadonlySet<string> {
    return this.waiters.keys();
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
    return this.waiters.has(key, EXPIRY_COMMAND);
  }

  /** Must be called after a key's value, owner or cache line changes. Updates whether the shard expires the value. */
  updateExpiry(key: string): void {
    if ((this.keys.find(key)?.expires ?? 0) > 0) this.keys.setExpirySuspended(key, this.#isExpirySuspended(key));
  }

  /** Appends the hold, so that a cache line's holds stay in order of grant. */
  addHold(key: string, line: LineRow, hold: LineHold): void {
    this.work.spend(1 + line.holds.length / HOLDS_PER_ROW);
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
    this.work.spend(1);
  }

  removeHold(key: string, line: LineRow, session: number): void {
    this.work.spend(1 + line.holds.length / HOLDS_PER_ROW);
    line.holds = holdsExcept(line, session);
    if (!this.#heldKeysBySession.delete([session, key])) this.#orphanedKeysByOwner.delete([session, key]);
    this.#clearRecall(key, session);
  }

  markOrphaned(key: string, line: LineRow): void {
    line.isOrphaned = true;
    this.#heldKeysBySession.delete([line.owner, key]);
    this.#orphanedKeysByOwner.put([line.owner, key], null);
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
    this.#indexRequest(key, request);
  }

  dequeue(key: string, line: LineRow): void {
    this.lines.touch(key);
    const request = line.waiting.shift();
    if (request !== undefined) this.#unindexRequest(key, request);
  }

  /** Removes waiting requests, with one pass over the wait queue of each key. */
  removeWaiters(requests: readonly KeyRequest[]): void {
    const removedByKey = new Map<string, WaitingRequest[]>();
    for (const [key, request] of requests) {
      getOrInsert(removedByKey, key, () => []).push(request);
      this.#unindexRequest(key, request);
    }
    for (const [key, removed] of removedByKey) {
      this.lines.touch(key);
      removeAll((this.lines.get(key) as LineRow).waiting, removed);
    }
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

  #indexRequest(key: string, request: WaitingRequest): void {
    this.waiters.add(key, request);
    this.waitingBytes += request.body.length;
  }

  #unindexRequest(key: string, request: WaitingRequest): void {
    this.waiters.delete(key, request);
    this.work.spend(1);
    this.waitingBytes -= request.body.length;
  }
}

function removeAll(waiting: WaitingRequest[], removed: readonly WaitingRequest[]): void {
  // Each cancellation is a log entry of its own. `indexOf` is a hundred times faster than a pass with a set.
  if (removed.length <= SINGLE_REMOVALS_MAX) {
    for (const request of removed) waiting.splice(waiting.indexOf(request), 1);
    return;
  }
  const isRemoved = new Set(removed);
  let length = 0;
  for (const request of waiting) if (!isRemoved.has(request)) waiting[length++] = request;
  waiting.length = length;
}

function holdsExcept({ holds }: LineRow, session: number): readonly LineHold[] {
  return holds.filter((hold) => hold.session !== session);
}

function keysOf<V>(
  index: SessionKeyIndex<V>,
  session: number,
  count_max = Number.POSITIVE_INFINITY,
  from = '',
): string[] {
  const keys: string[] = [];
  for (const [[, key]] of index.scan([session, from], [session + 1, ''])) {
    if (keys.length >= count_max) break;
    keys.push(key);
  }
  return keys;
}
