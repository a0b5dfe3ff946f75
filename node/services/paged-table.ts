/**
 * A table that may outgrow memory. Its rows are in the state store; memory has the rows that have changed since the last cut, and a few that were read. A start
 * reads none of them.
 *
 * There are three layers, and an upper one hides the rows of those below: `recent` has the changes since the last cut, `frozen` those of the last cut while it
 * is being written, and the state store has the rest. To begin a cut takes no time: the upper layer becomes the middle one. That is why values must never
 * change in place.
 *
 * The number of rows is stored in a row of its own, under the empty key, which comes before all others. Older releases do not know this row, and read all rows
 * at a start. So it is written only after `countRows` has told that all members understand it; until then, this release counts the rows at each start too.
 */
import { decode, encode, encodeBorrowed } from '../../protocol/codec.js';
import { u53 } from '../../protocol/fields.js';
import type { KeyCodec } from './keys.js';
import { ROWS_VERSION, type RowSink, type RowStore } from './part.js';
import { ReadBudget, ReadCache } from './read-cache.js';
import type { StoredRows } from './rows-below.js';
import type { RowCodec } from './stored-table.js';
import { createIndex, type SortedIndex } from './table.js';

/** In a layer: the row is deleted, whatever the layers below have. */
const TOMBSTONE = Symbol('gone');
/** A changed row. It is modified in place while it is in `recent`. */
interface RowChange<V> {
  value: V | typeof TOMBSTONE;
  /** True if the layers below have a row with this key. */
  readonly existsBelow: boolean;
  /** The row's share of `dirty`. */
  bytes: number;
}
type Layer<K, V> = SortedIndex<K, RowChange<V>>;

/** Size of the read cache if the state store provides no shared budget. */
const READ_CACHE_BYTES_DEFAULT = 512 << 10;
/** Memory that a row takes besides its data, roughly. */
const ROW_OVERHEAD_BYTES = 120;
/** The version of rows that introduced the number of rows. */
export const ROW_COUNTS_SINCE = 4;
const COUNT_KEY = Buffer.alloc(0);

/** The format of a paged table's rows. */
export interface PagedRowCodec<K, V> extends RowCodec<K, V> {
  /** Memory that the row's strings, buffers and arrays take, roughly. Default: 0. */
  bytesOf?(key: K, value: V): number;
  /** Called for each loaded row if the state store has no derived tables yet, so that the caller can rebuild them. */
  index?(key: K, value: V): void;
  /** For tables whose row count is newer than COUNTED_SINCE: its version of rows, and whether it may be stored now. */
  readonly rowCount?: { readonly since: number; isAllowed(): boolean };
}

export interface PagedIndex<K, V> extends SortedIndex<K, V> {
  /** `isNew`: the caller guarantees that the table has no such row, which saves a read of the state store. */
  put(key: K, value: V, isNew?: boolean): void;
}

export class PagedTable<K, V> implements PagedIndex<K, V>, RowStore {
  readonly isDerived: boolean;
  size = 0;
  /** True when the state store had the number of rows, so that no other row has to be loaded. */
  hasStoredCount = false;
  readonly #keyCodec: KeyCodec<K>;
  readonly #rowCodec: PagedRowCodec<K, V>;
  readonly #storedRows: StoredRows;
  #recent: Layer<K, V>;
  #frozen: Layer<K, V>;
  readonly #readCache: ReadCache<K, V | typeof TOMBSTONE>;
  /** Sum of `bytes` in `recent`. */
  #recentBytes = 0;
  /** True when the number of rows is to be stored. */
  #isCountEnabled = false;
  /** The number of rows in the state store, or that it will have when the current cut is flushed; -1: it has none. */
  #storedCount = -1;
  /** True when the state store has no row of this table, and need not be asked. */
  #isStoreEmpty = true;
  #unwrittenRows: IterableIterator<[K, RowChange<V>]> | undefined;
  #isCountWritten = true;
  #checkpointSize = 0;
  /** Rises with each change, so that a scan knows when to start anew. */
  #changeCount = 0;
  /** The first row, while it is known. */
  #firstRow: { readonly row: [K, V] | undefined } | undefined;
  /** No row is before this key. A table that is consumed from the front would otherwise rescan all deleted rows. */
  #lowerBound: K | undefined;

  /** `derived`: the rows can be derived from those of other tables, as in earlier releases. They are stored only once rows are counted. */
  constructor(key: KeyCodec<K>, row: PagedRowCodec<K, V>, storedRows: StoredRows, derived = false) {
    this.#keyCodec = key;
    this.#rowCodec = row;
    this.isDerived = derived;
    this.#storedRows = storedRows;
    this.#recent = createIndex(key.compare);
    this.#frozen = createIndex(key.compare);
    this.#readCache = new ReadCache(key.compare, storedRows.budget ?? new ReadBudget(READ_CACHE_BYTES_DEFAULT));
  }

  get(key: K): V | undefined {
    const change = this.#recent.get(key);
    const value = change === undefined ? this.#getOlder(key, true) : change.value;
    return value === TOMBSTONE ? undefined : value;
  }

  put(key: K, value: V, isNew = false): void {
    const change = this.#recent.get(key) ?? this.#track(key, isNew ? TOMBSTONE : this.#getOlder(key, false));
    if (change.value === TOMBSTONE) this.size++;
    change.value = value;
    this.#setDirtyBytes(change, this.#bytesOf(key, value));
    this.#changeCount++;
    const top = this.#firstRow;
    const floor = this.#lowerBound;
    if (floor !== undefined && this.#keyCodec.compare(key, floor) < 0) this.#lowerBound = key;
    if (top !== undefined && (top.row === undefined || this.#keyCodec.compare(key, top.row[0]) <= 0))
      this.#firstRow = { row: [key, value] };
  }

  delete(key: K): boolean {
    const existing = this.#recent.get(key);
    const value = existing === undefined ? this.#getOlder(key, false) : existing.value;
    if (value === TOMBSTONE) return false;
    this.size--;
    const change = existing ?? this.#track(key, value);
    change.value = TOMBSTONE;
    // Scans must read past a deleted row until a checkpoint removes it, so it counts with its full size.
    this.#setDirtyBytes(change, change.existsBelow ? this.#bytesOf(key, value) : 0);
    // The state store never hears of a row that was added and deleted between two cuts.
    if (!change.existsBelow) this.#recent.delete(key);
    this.#changeCount++;
    if (this.#firstRow?.row !== undefined && this.#keyCodec.compare(key, this.#firstRow.row[0]) === 0) {
      this.#firstRow = undefined;
      this.#lowerBound = key;
    }
    return true;
  }

  first(): [K, V] | undefined {
    if (this.#firstRow === undefined) {
      const [row] = this.size === 0 ? [] : this.#scanMerged(this.#lowerBound, undefined);
      this.#firstRow = { row };
    }
    return this.#firstRow.row;
  }

  *scan(from?: K, to?: K): IterableIterator<[K, V]> {
    let last: K | undefined;
    for (let isDone = false; !isDone; ) {
      isDone = true;
      const changes = this.#changeCount;
      for (const row of this.#scanMerged(last ?? from ?? this.#lowerBound, to)) {
        if (last !== undefined && this.#keyCodec.compare(row[0], last) === 0) continue;
        last = row[0];
        yield row;
        isDone = changes === this.#changeCount;
        if (!isDone) break;
      }
    }
  }

  get dirtyBytes(): number {
    // Rows that are held back cannot be written, so they count only once the next checkpoint will release them.
    const isWaiting = this.#recentBytes > 0 && this.#isHeldBack && this.#rowCodec.rowCount?.isAllowed() !== true;
    return isWaiting ? 0 : this.#recentBytes;
  }

  get version(): number {
    if (this.#isCountEnabled) return this.#rowCodec.rowCount?.since ?? ROW_COUNTS_SINCE;
    return this.size === 0 || this.isDerived ? ROWS_VERSION.oldest : (this.#rowCodec.since ?? ROWS_VERSION.oldest);
  }

  /** All members understand the row with the number of rows, so it is stored from now on. */
  enableRowCounts(): void {
    this.#isCountEnabled ||= this.#rowCodec.rowCount?.isAllowed() ?? true;
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.scan()) yield [this.#keyCodec.encode(key), encode(this.#rowCodec.pack(value))];
  }

  beginCheckpoint(): void {
    if (this.#unwrittenRows !== undefined) throw new Error('a checkpoint view began while another was in progress');
    if (!this.#isHeldBack) {
      this.#frozen = this.#recent;
      this.#recent = createIndex(this.#keyCodec.compare);
      this.#recentBytes = 0;
    }
    this.#checkpointSize = this.size;
    this.#isCountWritten = !this.#isCountEnabled || this.size === this.#storedCount;
    this.#unwrittenRows = this.#frozen.scan();
  }

  write(out: RowSink): boolean {
    if (!this.#isCountWritten) {
      if (out.isFull) return false;
      out.put(COUNT_KEY, encode(this.#checkpointSize));
      this.#storedCount = this.#checkpointSize;
      this.#isCountWritten = true;
    }
    while (!out.isFull) {
      const next = this.#unwrittenRows?.next();
      if (next === undefined || next.done === true) return true;
      const [key, { value }] = next.value;
      if (value === TOMBSTONE) out.delete(this.#keyCodec.encode(key));
      else out.put(this.#keyCodec.encode(key), encodeBorrowed(this.#rowCodec.pack(value)));
    }
    return false;
  }

  onFlushed(): void {
    const frozen = this.#frozen;
    if (this.#storedRows.retain !== undefined)
      for (const [key, { value }] of frozen.scan())
        this.#storedRows.retain(
          this.#keyCodec.encode(key),
          value === TOMBSTONE ? null : encode(this.#rowCodec.pack(value)),
        );
    if (frozen.size > 0) {
      this.#isStoreEmpty = this.#checkpointSize === 0;
      this.#frozen = createIndex(this.#keyCodec.compare);
      this.#readCache.clear();
    }
    this.#unwrittenRows = undefined;
  }

  load(key: Buffer, value: Buffer): void {
    this.#firstRow = undefined;
    if (key.length === 0) {
      this.size = this.#storedCount = u53.check(decode(value));
      this.#isCountEnabled = this.hasStoredCount = true;
      this.#isStoreEmpty = this.size === 0;
      return;
    }
    this.#isStoreEmpty = false;
    // Decode the value once, so that damage shows at the start.
    const decoded = this.#keyCodec.decode(key);
    const unpacked = this.#rowCodec.unpack(decode(value), decoded);
    this.#storedRows.retain?.(key, value);
    if (this.hasStoredCount) return;
    this.size++;
    this.#rowCodec.index?.(decoded, unpacked);
  }

  /** True while the rows cannot be stored yet: they are derived from other rows at the next start. */
  get #isHeldBack(): boolean {
    return this.isDerived && !this.#isCountEnabled;
  }

  /** Adds a row to `recent`, with the value that it has below. */
  #track(key: K, value: V | typeof TOMBSTONE): RowChange<V> {
    const change: RowChange<V> = { value, existsBelow: value !== TOMBSTONE, bytes: 0 };
    this.#recent.put(key, change);
    return change;
  }

  #setDirtyBytes(change: RowChange<V>, bytes: number): void {
    this.#recentBytes += bytes - change.bytes;
    change.bytes = bytes;
  }

  #bytesOf(key: K, value: V): number {
    return ROW_OVERHEAD_BYTES + (this.#rowCodec.bytesOf?.(key, value) ?? 0);
  }

  /** What the layers below `recent` have for a key. `caches`: false if the row is about to change anyway. */
  #getOlder(key: K, shouldCache: boolean): V | typeof TOMBSTONE {
    const change = this.#frozen.get(key);
    if (change !== undefined) return change.value;
    if (this.#isStoreEmpty) return TOMBSTONE;
    const cached = this.#readCache.get(key);
    if (cached !== undefined) return cached;
    const encoded = this.#keyCodec.encode(key);
    const bytes = this.#storedRows.get(encoded);
    const value = bytes === undefined ? TOMBSTONE : this.#rowCodec.unpack(decode(bytes), key);
    if (shouldCache)
      this.#readCache.add(
        key,
        value,
        value === TOMBSTONE ? ROW_OVERHEAD_BYTES + encoded.length : this.#bytesOf(key, value),
      );
    return value;
  }

  /** All rows from `from` up to `to`, merged from all layers. Nothing may change meanwhile. */
  *#scanMerged(from: K | undefined, to: K | undefined): IterableIterator<[K, V]> {
    const { compare } = this.#keyCodec;
    const layers = [scanLayer(this.#recent, from, to), scanLayer(this.#frozen, from, to), this.#scanStored(from, to)];
    const heads = layers.map((layer) => layer.next());
    try {
      for (;;) {
        let lowest: [K, V | typeof TOMBSTONE] | undefined;
        for (const { done, value } of heads)
          if (done !== true && (lowest === undefined || compare(value[0], lowest[0]) < 0)) lowest = value;
        if (lowest === undefined) return;
        const [key, value] = lowest;
        for (let i = 0; i < layers.length; i++) {
          const head = heads[i];
          if (head?.done === false && compare(head.value[0], key) === 0)
            heads[i] = (layers[i] as (typeof layers)[0]).next();
        }
        if (value !== TOMBSTONE) yield [key, value];
      }
    } finally {
      layers[2]?.return?.();
    }
  }

  *#scanStored(from: K | undefined, to: K | undefined): IterableIterator<[K, V]> {
    if (this.#isStoreEmpty) return;
    const start = from === undefined ? COUNT_KEY : this.#keyCodec.encode(from);
    const first = from === undefined ? undefined : this.#storedRows.get(start);
    if (first !== undefined) yield [from as K, this.#rowCodec.unpack(decode(first), from as K)];
    for (const [bytes, value] of this.#storedRows.scanAfter(start)) {
      const key = this.#keyCodec.decode(bytes);
      if (to !== undefined && this.#keyCodec.compare(key, to) >= 0) return;
      yield [key, this.#rowCodec.unpack(decode(value), key)];
    }
  }
}

function* scanLayer<K, V>(layer: Layer<K, V>, from?: K, to?: K): IterableIterator<[K, V | typeof TOMBSTONE]> {
  for (const [key, { value }] of layer.scan(from, to)) yield [key, value];
}
