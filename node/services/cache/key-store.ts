/** A shard's keys and values. Values are kept in a message store, so that they can be evicted from memory to disk. */

import { PRIORITY } from '../../../protocol/schema/services/queues/queue-model.js';
import { ROWS_VERSION } from '../../engine/tables/row-store.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import { lowestKeyElement, type SortedIndex, type Table } from '../../engine/tables/table.js';
import { numberKey, stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { CounterFloor, counterIndexOf } from '../messages/message-ids.js';
import { NEW_RECORD } from '../messages/message-page.js';
import { MessageStore, VALUES_TABLE } from '../messages/message-store.js';
import { ID_OFFSET_MAX } from '../messages/page-index.js';
import { EvictionOrder, toRankedKey } from './eviction-order.js';
import { KEY_ROW, type KeyRow, type LastWrites, NO_WRITERS, VERSION_ROW } from './rows.js';

/** The value store is compacted once its range of positions is this many times the number of live values. */
const COMPACTION_SPAN_RATIO = 4;
/** A shorter range of positions is not compacted. To compact, each write re-appends the oldest values. */
const COMPACTION_SPAN_MIN = 4096;
const COMPACTION_MOVES_PER_WRITE = 2;
/** The approximate disk space of a key's rows, apart from its message in the value store. */
const KEY_ROWS_BYTES = 100;

/** Key versions above this are renumbered, which leaves room for owning caches to increment them locally. */
export const VERSION_MAX = 2 ** 52;
/** Renumbered key versions start here, far above any version reached by incrementing, so that none is reused. */
const RENUMBERED_VERSION_MIN = 2 ** 51;

export class ValueStore extends MessageStore {
  override get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : 3;
  }
}

/** Splits a message of the `ValueStore`. The value shares its memory. */
export function splitStoredValue(body: Buffer): [key: string, value: Buffer] {
  const end = 2 + body.readUInt16BE();
  return [body.toString('utf8', 2, end), body.subarray(end)];
}

export interface KeyUpdate {
  readonly value: Buffer | null;
  /** True if `value` is the key's stored value, which then need not be copied. */
  readonly keepsValue?: boolean;
  readonly version: number;
  readonly expires: number;
  readonly writers: LastWrites;
  readonly isEvictable?: boolean;
}

const EXPIRY_KEY = tupleKey('number', 'string');

export class KeyStore {
  /** Called after a key's value is set or deleted. Must not change replicated state. */
  onWritten: ((key: string) => void) | undefined;
  readonly evictionOrder: EvictionOrder;
  readonly #table: SortedIndex<string, KeyRow>;
  /** Counter number -> the highest version of the deleted keys that hash to this counter. */
  readonly #deletedVersionByHash: Table<number, number>;
  readonly #versionFloor: CounterFloor;
  /** Has one row, `last`: the position of the most recently appended value in the value store. */
  readonly #positionCounter: Table<string, number>;
  readonly #values: ValueStore;
  /** Index of expiring values by (expiry time, key). Rebuilt if an older release wrote the rows without it. */
  readonly #expiring: SortedIndex<readonly [number, string], number> & { readonly hasStoredCount: boolean };

  constructor(tables: Tables, values: ValueStore) {
    this.#table = tables.openPaged('cache.keys', stringKey, KEY_ROW);
    this.#expiring = tables.openPaged('cache.expiring', EXPIRY_KEY, numberRow, true);
    this.#deletedVersionByHash = tables.open('cache.versions', numberKey, VERSION_ROW);
    this.#versionFloor = new CounterFloor(tables);
    this.#positionCounter = tables.open('cache.places', stringKey, { ...numberRow, since: 3 });
    this.evictionOrder = new EvictionOrder(tables);
    this.#values = values;
    tables.add(VALUES_TABLE, values);
  }

  onRestored(isExpirySuspended: (key: string) => boolean): void {
    if (this.#expiring.hasStoredCount) return;
    for (const [key, { expires }] of this.#table.scan())
      if (expires > 0 && !isExpirySuspended(key)) this.#expiring.put([expires, key], 0);
  }

  get size(): number {
    return this.#table.size;
  }

  get bytes(): number {
    return this.#values.bytes;
  }

  /** Estimates the disk space of all keys and values. */
  get storedBytes(): number {
    return this.bytes + this.size * KEY_ROWS_BYTES;
  }

  find(key: string): KeyRow | undefined {
    return this.#table.get(key);
  }

  /** Yields the keys that are greater than `after` and at least `from`, with their rows, in order. */
  *scanAfter(after: string, from: string): IterableIterator<[string, KeyRow]> {
    for (const [key, entry] of this.#table.scan(after < from ? from : after)) if (key !== after) yield [key, entry];
  }

  /** Yields all keys and values in the order of their storage, which reads each page of values once and caches none. */
  *entries(): Iterable<readonly [key: string, value: Buffer]> {
    for (const page of this.#values.find('')?.backlogOf(PRIORITY.normal)?.pages ?? [])
      for (const [, body] of page.messages()) yield splitStoredValue(body);
  }

  /** Returns the key's version or, if it has no row, the highest version that it can have had. */
  versionOf(key: string): number {
    return (
      this.#table.get(key)?.version ?? this.#deletedVersionByHash.get(counterIndexOf(key)) ?? this.#versionFloor.value
    );
  }

  /** Returns null if the key has no value. The buffer is read-only, and valid only during the current log entry. */
  valueOf(key: string, entry = this.#table.get(key)): Buffer | null {
    const position = entry?.position ?? 0;
    return position === 0 ? null : this.#valueAt(position);
  }

  /** Returns the size of the key's value without loading the value, or undefined if the key has none. */
  valueBytesOf(key: string): number | undefined {
    const location = this.#values.find('')?.find(this.#table.get(key)?.position ?? 0);
    return location && location.page.lengthAt(location.slot) - 2 - Buffer.byteLength(key);
  }

  stateOf(key: string, entry = this.#table.get(key)): { readonly value: Buffer | null; readonly version: number } {
    if (entry === undefined) return { value: null, version: this.versionOf(key) };
    return { value: this.valueOf(key, entry), version: entry.version };
  }

  /** Returns the time until the key expires. That is at least 1 ms, because 0 means that the key never expires. */
  ttlOf(key: string, date: number, entry = this.#table.get(key)): number {
    return entry === undefined || entry.expires === 0 ? 0 : Math.max(1, entry.expires - date);
  }

  /** Creates a row for a key without a value, so that its version is kept while a cache holds its cache line. */
  ensureRow(key: string): void {
    if (this.#table.get(key) !== undefined) return;
    this.#table.put(key, { position: 0, version: this.versionOf(key), expires: 0, writers: NO_WRITERS });
  }

  write(key: string, { value, keepsValue, version, expires, writers, isEvictable }: KeyUpdate): void {
    const previous = this.#table.get(key);
    // Append before removing, because the new value can share memory with the old value.
    const position = value === null ? 0 : keepsValue ? this.#reappend(previous as KeyRow) : this.#append(key, value);
    this.#removeValue(key, previous);
    const rank = isEvictable && value !== null ? this.evictionOrder.append(toRankedKey(key, value)) : undefined;
    this.#table.put(key, { position, version, expires, writers, rank });
    if (expires > 0) this.#expiring.put([expires, key], 0);
    this.#compact();
    this.onWritten?.(key);
  }

  /** Moves a key to the end of the eviction order. Returns false if no key has the rank. */
  renewRank(rank: number): boolean {
    const ranked = this.evictionOrder.remove(rank);
    if (ranked === undefined) return false;
    this.#table.put(ranked.key, {
      ...(this.#table.get(ranked.key) as KeyRow),
      rank: this.evictionOrder.append(ranked),
    });
    return true;
  }

  /** True if the key has left the eviction order and has not been written since, not even by a recalled owner. */
  isBeingEvicted(key: string): boolean {
    const rank = this.#table.get(key)?.rank;
    return rank !== undefined && !this.evictionOrder.has(rank);
  }

  /** Skips versions of a key that caches may have seen but that were lost, so that they are never reused. */
  skipVersions(key: string, count: number): void {
    const entry = this.#table.get(key);
    if (entry !== undefined) this.#table.put(key, { ...entry, version: entry.version + count });
  }

  /**
   * Lowers a key version that is too close to 2^53 to be incremented. Only a cache that wrote back a version which it
   * had not counted up to can cause this. Rejecting writes instead would block all keys that share the counter.
   */
  renumberHugeVersion(key: string): void {
    const previous = this.versionOf(key);
    if (previous <= VERSION_MAX) return;
    const version = RENUMBERED_VERSION_MIN + (previous % (RENUMBERED_VERSION_MIN / 2));
    const entry = this.#table.get(key);
    if (entry === undefined) this.#deletedVersionByHash.put(counterIndexOf(key), version);
    else this.#table.put(key, { ...entry, version });
  }

  setExpirySuspended(key: string, isSuspended: boolean): void {
    const expires = this.#table.get(key)?.expires ?? 0;
    if (expires === 0) return;
    if (isSuspended) this.#expiring.delete([expires, key]);
    else this.#expiring.put([expires, key], 0);
  }

  /** Deletes the row of a key that has no value. Its version is kept in `#deletedVersionByHash`. */
  deleteIfEmpty(key: string): void {
    const entry = this.#table.get(key);
    if (entry === undefined || entry.position > 0) return;
    this.#table.delete(key);
    const counter = counterIndexOf(key);
    if (entry.version > (this.#deletedVersionByHash.get(counter) ?? 0))
      this.#deletedVersionByHash.put(counter, entry.version);
  }

  /**
   * Deletes the keys that have moved to another shard, and yields after each key. The other values go to new pages,
   * because a page keeps the bytes of its removed values. No cache may hold a key.
   */
  *rewriteWithout(isMoved: (key: string) => boolean): Iterable<void> {
    const last = this.#lastPosition();
    const backlog = this.#values.find('');
    if (backlog === undefined) return;
    // No page can span this gap.
    this.#positionCounter.put('last', last + ID_OFFSET_MAX);
    for (let first = backlog.firstReady(); first !== undefined && first.id <= last; first = backlog.firstReady()) {
      const key = keyOf(first.body);
      const entry = this.#table.get(key) as KeyRow;
      if (isMoved(key)) {
        this.#removeValue(key, entry);
        this.#table.delete(key);
      } else this.#moveToEnd(key, entry);
      yield;
    }
  }

  nextToExpire(): readonly [date: number, key: string] | undefined {
    const [key] = this.#expiring.first() ?? [];
    return key;
  }

  get nextExpiry(): number {
    return lowestKeyElement(this.#expiring);
  }

  #append(key: string, value: Buffer): number {
    const name = Buffer.from(key);
    const body = Buffer.allocUnsafe(2 + name.length + value.length);
    body.writeUInt16BE(name.length);
    name.copy(body, 2);
    value.copy(body, 2 + name.length);
    return this.#appendBody(body);
  }

  /** Gives a stored value the next position. The caller must remove it from its old position. */
  #reappend({ position }: KeyRow): number {
    return this.#appendBody(this.#bodyAt(position), true);
  }

  #appendBody(body: Buffer, isImmutable = false): number {
    const position = this.#lastPosition() + 1;
    this.#positionCounter.put('last', position);
    this.#values.getOrCreate('').getOrCreateBacklog(PRIORITY.normal).append(position, body, NEW_RECORD, isImmutable);
    return position;
  }

  #lastPosition(): number {
    return this.#positionCounter.get('last') ?? 0;
  }

  #valueAt(position: number): Buffer {
    const body = this.#bodyAt(position);
    return body.subarray(2 + body.readUInt16BE());
  }

  #bodyAt(position: number): Buffer {
    const body = this.#values.find('')?.findBody(position);
    if (body === undefined) throw new Error(`the cache value at position ${position} is missing`);
    return body;
  }

  #removeValue(key: string, entry: KeyRow | undefined): void {
    if (entry === undefined) return;
    if (entry.expires > 0) this.#expiring.delete([entry.expires, key]);
    if (entry.rank !== undefined) this.evictionOrder.remove(entry.rank);
    if (entry.position > 0) this.#values.find('')?.remove(entry.position);
  }

  /** Re-appends the oldest values if the store has large gaps. Depends only on state that is equal on all replicas. */
  #compact(): void {
    const backlog = this.#values.find('');
    for (let i = 0; i < COMPACTION_MOVES_PER_WRITE; i++) {
      const first = backlog?.firstReady();
      if (backlog === undefined || first === undefined) return;
      if (this.#lastPosition() - first.id < Math.max(COMPACTION_SPAN_MIN, COMPACTION_SPAN_RATIO * backlog.size)) return;
      const key = keyOf(first.body);
      const entry = this.#table.get(key);
      if (entry?.position !== first.id)
        throw new Error(`the cache value at position ${first.id} does not belong to its key`);
      this.#moveToEnd(key, entry);
    }
  }

  #moveToEnd(key: string, entry: KeyRow): void {
    const position = this.#reappend(entry);
    this.#values.find('')?.remove(entry.position);
    this.#table.put(key, { ...entry, position });
  }
}

function keyOf(body: Buffer): string {
  return body.toString('utf8', 2, 2 + body.readUInt16BE());
}
