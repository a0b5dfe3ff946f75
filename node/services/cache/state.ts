/** The lines of a shard, and indexes derived from them: holds, waiting requests, and backups that are asked. What happens to a line is decided in lines.ts. */
import { stringKey, tupleKey } from '../keys.js';
import { numberRow } from '../stored-table.js';
import { createIndex, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { Entries, type Values } from './entries.js';
import { type Hold, holdOf, LINE_ROW, type Line, RECALL, type Request } from './rows.js';

/** The session of a request that nobody made. */
const NOBODY = 0;
const BY_SESSION = tupleKey('number', 'string').compare;

/** An index by (session, key). */
type BySession<V> = SortedIndex<readonly [session: number, key: string], V>;

export class LineState {
  readonly entries: Entries;
  readonly lines: Table<string, Line>;
  /**
   * Owned keys whose record the backup has written, with the version of that record. The backup may have forgotten the record since, and an older one of the
   * owner may still arrive.
   */
  readonly saved: Table<string, number>;
  /** All holds. */
  readonly #holds: BySession<null> = createIndex(BY_SESSION);
  /** Waiting requests, with the number of each session. */
  readonly #waiters: BySession<number> = createIndex(BY_SESSION);
  /** Orphaned lines, by the session of their backup. */
  readonly #orphans: BySession<null> = createIndex(BY_SESSION);
  /**
   * For each session, the keys of its recalled holds, oldest first, with the cluster time of the recall in ms. The times
   * and their order are not stored and differ between replicas, so applying an entry must not depend on them.
   */
  readonly #recalledAt = new Map<number, Map<string, number>>();
  /** The recalled holds, in an order that is the same on all replicas. */
  readonly #recalled: BySession<null> = createIndex(BY_SESSION);
  /** Bytes of all waiting requests. */
  waitingBytes = 0;

  constructor(tables: Tables, values: Values) {
    this.entries = new Entries(tables, values);
    this.lines = tables.open('cache.lines', stringKey, LINE_ROW);
    this.saved = tables.open('cache.saved', stringKey, { ...numberRow, since: 4 });
  }

  restored(time: number): void {
    for (const [key, line] of this.lines.scan()) {
      for (const hold of line.holds) {
        this.#holds.put([hold.session, key], null);
        if (hold.recall !== RECALL.none) this.#indexRecall(key, hold.session, time);
      }
      for (const request of line.waiting) this.#count(key, request, 1);
      if (line.orphan) this.#orphans.put([line.backup, key], null);
    }
    this.entries.restored((key) => this.#isKept(key));
  }

  get holdCount(): number {
    return this.#holds.size;
  }

  get orphanCount(): number {
    return this.#orphans.size;
  }

  /** Keys of the lines that a session has. */
  heldBy(session: number, most?: number): string[] {
    return keysOf(this.#holds, session, most);
  }

  recalledFrom(session: number, most: number): string[] {
    return keysOf(this.#recalled, session, most);
  }

  /** Each session that has a recalled hold, with the cluster time of its oldest recall in ms. */
  *oldestRecalls(): IterableIterator<readonly [session: number, time: number]> {
    for (const [session, times] of this.#recalledAt) yield [session, times.values().next().value ?? 0];
  }

  waitedForBy(session: number): string[] {
    return keysOf(this.#waiters, session);
  }

  orphansOf(session: number, most?: number): string[] {
    return keysOf(this.#orphans, session, most);
  }

  /** Keys that requests wait for, each once. */
  get waitedFor(): ReadonlySet<string> {
    return new Set([...this.#waiters.scan()].map(([[, key]]) => key));
  }

  /** Sessions of backups that are being asked, each once. */
  *backups(): IterableIterator<number> {
    let last = 0;
    for (;;) {
      const [next] = this.#orphans.scan([last + 1, '']);
      if (next === undefined) return;
      [[last]] = next;
      yield last;
    }
  }

  /** True when the value must not expire by itself: a cache owns the line and lets it expire, or copies have to come back first. */
  #isKept(key: string): boolean {
    return (this.lines.get(key)?.owner ?? 0) > 0 || this.isExpiring(key);
  }

  /** True when the value has expired and waits for its copies. */
  isExpiring(key: string): boolean {
    return this.#waiters.get([NOBODY, key]) !== undefined;
  }

  // ---- changes

  /** Called when the value of a key, its owner or its line have changed: updates whether the value expires by itself. */
  dated(key: string): void {
    if ((this.entries.find(key)?.expires ?? 0) > 0) this.entries.hold(key, this.#isKept(key));
  }

  /** Adds a hold behind the others, so that holds are in the order of their grants. */
  hold(key: string, line: Line, hold: Hold): void {
    const others = without(line, hold.session);
    // An array that grows gets room for 17 at once. Most lines have one hold.
    line.holds = others.length === 0 ? [hold] : [...others, hold];
    this.#holds.put([hold.session, key], null);
    this.#forgetRecall(key, hold.session);
  }

  /** Marks a hold as recalled. A stronger demand keeps the time of the first, so that a partial return gains no time. */
  recall(key: string, hold: Hold, demand: number, time: number): void {
    if (hold.recall === RECALL.none) this.#indexRecall(key, hold.session, time);
    hold.recall = demand;
  }

  release(key: string, line: Line, session: number): void {
    line.holds = without(line, session);
    this.#holds.delete([session, key]);
    this.#forgetRecall(key, session);
  }

  /** The owner is gone, and its backup is being asked. */
  orphan(key: string, line: Line): void {
    line.orphan = true;
    this.#orphans.put([line.backup, key], null);
  }

  /** No cache owns the line any more. */
  disown(key: string, line: Line): void {
    if (line.orphan) this.#orphans.delete([line.backup, key]);
    const hold = holdOf(line, line.owner);
    if (hold?.recall === RECALL.share) {
      hold.recall = RECALL.none;
      this.#forgetRecall(key, hold.session);
    }
    line.owner = 0;
    line.backup = 0;
    line.orphan = false;
    this.saved.delete(key);
    this.dated(key);
  }

  /** Adds a request to those that wait for the line. */
  join(key: string, line: Line, request: Request): void {
    this.lines.touch(key);
    line.waiting.push(request);
    this.#count(key, request, 1);
  }

  /** Removes the first waiting request, because it is being served. */
  shift(key: string, line: Line): void {
    const request = line.waiting.shift();
    if (request !== undefined) this.#count(key, request, -1);
  }

  /** Removes waiting requests; false when there were none of these. */
  leave(key: string, line: Line, isOut: (request: Request) => boolean): boolean {
    const out = line.waiting.filter(isOut);
    if (out.length === 0) return false;
    this.lines.touch(key);
    const stay = line.waiting.filter((request) => !isOut(request));
    line.waiting.splice(0, line.waiting.length, ...stay);
    for (const request of out) this.#count(key, request, -1);
    return true;
  }

  /** Removes the row of a line that no cache has and no request waits for. */
  rest(key: string): void {
    const line = this.lines.get(key);
    if (line !== undefined) {
      if (line.holds.length > 0 || line.waiting.length > 0) return;
      this.lines.delete(key);
    }
    this.entries.forget(key);
  }

  #indexRecall(key: string, session: number, time: number): void {
    this.#recalledAt.set(session, (this.#recalledAt.get(session) ?? new Map()).set(key, time));
    this.#recalled.put([session, key], null);
  }

  #forgetRecall(key: string, session: number): void {
    const times = this.#recalledAt.get(session);
    if (!times?.delete(key)) return;
    if (times.size === 0) this.#recalledAt.delete(session);
    this.#recalled.delete([session, key]);
  }

  #count(key: string, { session, body }: Request, by: 1 | -1): void {
    const requests = (this.#waiters.get([session, key]) ?? 0) + by;
    if (requests === 0) this.#waiters.delete([session, key]);
    else this.#waiters.put([session, key], requests);
    this.waitingBytes += by * body.length;
  }
}

function without({ holds }: Line, session: number): readonly Hold[] {
  return holds.filter((hold) => hold.session !== session);
}

function keysOf<V>(index: BySession<V>, session: number, most = Number.POSITIVE_INFINITY): string[] {
  const keys: string[] = [];
  for (const [[, key]] of index.scan([session, ''], [session + 1, ''])) {
    if (keys.length >= most) break;
    keys.push(key);
  }
  return keys;
}
