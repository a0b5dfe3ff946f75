/**
 * Keys and their values. The name of a key and a row of four numbers are always in memory; the values are messages in a store, whose bodies may be only in the
 * state store (services/messages).
 */

import { numberKey, stringKey, tupleKey } from '../keys.js';
import { CounterFloor, counterOf } from '../message-ids.js';
import { MessageStore } from '../messages/messages.js';
import { ROWS_VERSION } from '../part.js';
import { numberRow } from '../stored-table.js';
import { earliest, type SortedIndex, type Table } from '../table.js';
import type { Tables } from '../tables.js';
import { KEY_ROW, type KeyRow, type LastWrites, NO_WRITERS, VERSION_ROW } from './rows.js';

/** The name of the store of values among the tables of its group. */
export const VALUES_TABLE = 'cache.values';

/**
 * Each value is written behind the last one. The oldest values have to move when the places from the first to the last are more than this many times the number
 * of values...
 */
const SPAN_RATIO_MAX = 4;
/** ...and more than PLACES_MIN. Then each write moves MOVES of the first values behind the last, and the gaps are freed in chunks. */
const COMPACTED_SPAN_MIN = 4096;
const MOVES_PER_WRITE = 2;

/** Versions above this are renumbered. The rest of the range is left for owners, which count versions by themselves. */
const VERSION_MAX = 2 ** 52;
/** Renumbered versions start here: far above any that was reached by counting, so that none is used twice. */
const RENUMBERED_FROM = 2 ** 51;

/** The messages that hold the values. */
export class ValueStore extends MessageStore {
  override get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : 3;
  }
}

/** The new state of a key. */
export interface KeyUpdate {
  readonly value: Buffer | null;
  readonly version: number;
  readonly expires: number;
  readonly writers: LastWrites;
}

const EXPIRY_KEY = tupleKey('number', 'string');

export class KeyStore {
  readonly #table: SortedIndex<string, KeyRow>;
  /** counter -> the greatest version among the forgotten keys that share this counter. */
  readonly #deletedVersions: Table<number, number>;
  readonly #floor: CounterFloor;
  /** `last` -> the place that was given last. */
  readonly #positions: Table<string, number>;
  readonly #values: ValueStore;
  /** (date, key) of values that expire by themselves. Derived when the rows are from an earlier release, which did not store it. */
  readonly #expiring: SortedIndex<readonly [number, string], number> & { readonly hasStoredCount: boolean };

  constructor(tables: Tables, values: ValueStore) {
    this.#table = tables.openPaged('cache.keys', stringKey, KEY_ROW);
    this.#expiring = tables.openPaged('cache.expiring', EXPIRY_KEY, numberRow, true);
    this.#deletedVersions = tables.open('cache.versions', numberKey, VERSION_ROW);
    this.#floor = new CounterFloor(tables);
    this.#positions = tables.open('cache.places', stringKey, { ...numberRow, since: 3 });
    this.#values = values;
    tables.add(VALUES_TABLE, values);
  }

  /** `isKept`: true when the value of that key must not expire by itself now. */
  onRestored(isExpirySuspended: (key: string) => boolean): void {
    if (this.#expiring.hasStoredCount) return;
    for (const [key, { expires }] of this.#table.scan())
      if (expires > 0 && !isExpirySuspended(key)) this.#expiring.put([expires, key], 0);
  }

  get size(): number {
    return this.#table.size;
  }

  /** Bytes of all values. */
  get bytes(): number {
    return this.#values.bytes;
  }

  find(key: string): KeyRow | undefined {
    return this.#table.get(key);
  }

  /** Keys and their entries in order: those behind `after`, and none before `from`. */
  *scanAfter(after: string, from: string): IterableIterator<[string, KeyRow]> {
    for (const [key, entry] of this.#table.scan(after < from ? from : after)) if (key !== after) yield [key, entry];
  }

  /** The greatest version that the key can have had. */
  versionOf(key: string): number {
    return this.#table.get(key)?.version ?? this.#deletedVersions.get(counterOf(key)) ?? this.#floor.value;
  }

  /** The value, not to be changed nor kept beyond the current entry; null when there is no such key. */
  valueOf(key: string, entry = this.#table.get(key)): Buffer | null {
    const position = entry?.position ?? 0;
    return position === 0 ? null : this.#valueAt(position);
  }

  /** Keeps a row for a key without a value while a cache has its line, so that its version is not lost. */
  ensureRow(key: string): void {
    if (this.#table.get(key) !== undefined) return;
    this.#table.put(key, { position: 0, version: this.versionOf(key), expires: 0, writers: NO_WRITERS });
  }

  write(key: string, { value, version, expires, writers }: KeyUpdate): void {
    const previous = this.#table.get(key);
    // Append first: the new value may be a slice of the old one.
    const position = value === null ? 0 : this.#append(key, value);
    this.#removeValue(key, previous);
    this.#table.put(key, { position, version, expires, writers });
    if (expires > 0) this.#expiring.put([expires, key], 0);
    this.#compact();
  }

  /** Skips versions of a key that caches may have seen, but that are lost: none of them is given again. */
  skipVersions(key: string, count: number): void {
    const entry = this.#table.get(key);
    if (entry !== undefined) this.#table.put(key, { ...entry, version: entry.version + count });
  }

  /**
   * Lowers a version that is too close to the end of the range to be incremented. Only a cache that wrote back a version
   * it had not counted up to can cause this. Refusing writes instead would block all keys that share the counter.
   */
  renumber(key: string): void {
    const previous = this.versionOf(key);
    if (previous <= VERSION_MAX) return;
    const version = RENUMBERED_FROM + (previous % (RENUMBERED_FROM / 2));
    const entry = this.#table.get(key);
    if (entry === undefined) this.#deletedVersions.put(counterOf(key), version);
    else this.#table.put(key, { ...entry, version });
  }

  /** Stops the value from expiring by itself, or allows it again. */
  setExpirySuspended(key: string, isSuspended: boolean): void {
    const expires = this.#table.get(key)?.expires ?? 0;
    if (expires === 0) return;
    if (isSuspended) this.#expiring.delete([expires, key]);
    else this.#expiring.put([expires, key], 0);
  }

  /** Forgets a key without a value, except its version. */
  deleteIfEmpty(key: string): void {
    const entry = this.#table.get(key);
    if (entry === undefined || entry.position > 0) return;
    this.#table.delete(key);
    const counter = counterOf(key);
    if (entry.version > (this.#deletedVersions.get(counter) ?? 0)) this.#deletedVersions.put(counter, entry.version);
  }

  /** The key whose value expires next, and when. */
  nextToExpire(): readonly [date: number, key: string] | undefined {
    const [key] = this.#expiring.first() ?? [];
    return key;
  }

  get nextExpiry(): number {
    return earliest(this.#expiring);
  }

  #append(key: string, value: Buffer): number {
    const name = Buffer.from(key);
    const body = Buffer.allocUnsafe(2 + name.length + value.length);
    body.writeUInt16BE(name.length);
    name.copy(body, 2);
    value.copy(body, 2 + name.length);
    return this.#appendBody(body);
  }

  #appendBody(body: Buffer): number {
    const position = this.#lastPosition + 1;
    this.#positions.put('last', position);
    this.#values.getOrCreate('').append(position, body);
    return position;
  }

  get #lastPosition(): number {
    return this.#positions.get('last') ?? 0;
  }

  #valueAt(position: number): Buffer {
    const body = this.#values.find('')?.findBody(position);
    if (body === undefined) throw new Error(`the cache value at position ${position} is missing`);
    return body.subarray(2 + body.readUInt16BE());
  }

  #removeValue(key: string, entry: KeyRow | undefined): void {
    if (entry === undefined) return;
    if (entry.expires > 0) this.#expiring.delete([entry.expires, key]);
    if (entry.position > 0) this.#values.find('')?.remove(entry.position);
  }

  /** Moves some of the oldest values when there are large gaps between them. Uses only what is the same on all replicas. */
  #compact(): void {
    const backlog = this.#values.find('');
    for (let i = 0; i < MOVES_PER_WRITE; i++) {
      const first = backlog?.firstReady();
      if (backlog === undefined || first === undefined) return;
      if (this.#lastPosition - first.id < Math.max(COMPACTED_SPAN_MIN, SPAN_RATIO_MAX * backlog.size)) return;
      const body = Buffer.from(first.body);
      const key = body.toString('utf8', 2, 2 + body.readUInt16BE());
      const entry = this.#table.get(key);
      if (entry?.position !== first.id)
        throw new Error(`the cache value at position ${first.id} does not belong to its key`);
      const position = this.#appendBody(body);
      backlog.remove(first.id);
      this.#table.put(key, { ...entry, position });
    }
  }
}
