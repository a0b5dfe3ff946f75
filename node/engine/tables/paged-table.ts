/**
 * A table that can outgrow memory. Its rows are in the state store, and are not read at startup. Memory holds only the
 * rows that changed since the last checkpoint, and a read cache.
 *
 * There are three layers, each of which hides the rows below it: `recent` has the changes since the last checkpoint
 * began, `frozen` has those that are being checkpointed, and the state store has the rest. Beginning a checkpoint only
 * turns `recent` into `frozen`, so values must never change in place.
 *
 * The row count is stored under the empty key, which sorts first. Older releases cannot read that row, so it is written
 * only after `enableRowCounts`. Until then, each startup reads all rows to count them.
 */
import { decode, encode, encodeBorrowed } from '../../../protocol/encoding/codec.js';
import { u53 } from '../../../protocol/encoding/fields.js';
import { toOwnedRow } from './owned-row.js';
import { ReadBudget, ReadCache } from './read-cache.js';
import { ROWS_VERSION, type RowSink, type RowStore } from './row-store.js';
import type { StoredRows } from './stored-rows.js';
import type { RowCodec } from './stored-table.js';
import { createIndex, type RowObserver, type SortedIndex } from './table.js';
import type { KeyCodec } from './table-keys.js';
import type { WorkBudget } from './work-budget.js';

/** Marks a row as deleted in one layer, and hides its value in the layers below. */
const TOMBSTONE = Symbol('gone');
/** A row that changed since the last checkpoint. It is modified in place while it is in the `recent` layer. */
interface ChangedRow<V> {
  value: V | typeof TOMBSTONE;
  /** True if an older layer or the state store has a row with this key. */
  readonly existsInOlderLayer: boolean;
  bytes: number;
}
type Layer<K, V> = SortedIndex<K, ChangedRow<V>>;

const READ_CACHE_BYTES_DEFAULT = 512 << 10;
const ROW_OVERHEAD_BYTES = 120;
export const ROW_COUNTS_SINCE = 4;
const COUNT_KEY = Buffer.alloc(0);

export interface PagedRowCodec<K, V> extends RowCodec<K, V> {
  /**
   * Returns the approximate memory use of the row's strings, buffers and arrays. Default: 0. It counts towards the work
   * budget, so replicas must agree on it.
   */
  bytesOf?(key: K, value: V): number;
  /** For a row count newer than `ROW_COUNTS_SINCE`: its row format version, and whether it can be stored now. */
  readonly rowCount?: { readonly since: number; isAllowed(): boolean };
}

export interface PagedIndex<K, V> extends SortedIndex<K, V> {
  /** With `isNew`, the caller guarantees that the key is absent, which saves a read of the state store. */
  put(key: K, value: V, isNew?: boolean): void;
  /** With `current`, the caller guarantees that the row exists and has that value, which saves a read of the state store. */
  delete(key: K, current?: V): boolean;
  /**
   * Reports all later changes, for maintaining derived tables. Loaded rows are reported only if the state store has no
   * derived tables yet, so call this before any row is loaded.
   */
  observe(observer: RowObserver<K, V>): void;
}

export class PagedTable<K, V> implements PagedIndex<K, V>, RowStore {
  readonly isDerived: boolean;
  size = 0;
  /** True if the row count was loaded from the state store, so that no other row has to be loaded. */
  hasStoredCount = false;
  readonly #keyCodec: KeyCodec<K>;
  readonly #rowCodec: PagedRowCodec<K, V>;
  readonly #storedRows: StoredRows;
  #recent: Layer<K, V>;
  #frozen: Layer<K, V>;
  readonly #readCache: ReadCache<K, V | typeof TOMBSTONE>;
  readonly #observers: RowObserver<K, V>[] = [];
  #recentBytes = 0;
  #onFirstChange: (() => void) | undefined;
  #work: WorkBudget | undefined;
  #isCountEnabled = false;
  /** The row count in the state store once the current checkpoint is flushed, or -1 if no count is stored. */
  #storedCount = -1;
  /** True if the state store has no rows of this table, so that lookups can skip it. */
  #isStoreEmpty = true;
  #unwrittenRows: IterableIterator<[K, ChangedRow<V>]> | undefined;
  #isCountWritten = true;
  #checkpointRowCount = 0;
  /** Incremented by each change, so that a running scan knows when to seek again. */
  #changeCount = 0;
  /** Caches the result of `first`. Undefined if it must be recomputed. */
  #firstRow: { readonly row: [K, V] | undefined } | undefined;
  /** No row has a lower key. Without this, a table that is consumed from the front would rescan its deleted rows. */
  #lowerBound: K | undefined;

  /** A `derived` table can be rebuilt from other tables, and is stored only once row counts are enabled. */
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

  put(key: K, row: V, isNew = false): void {
    const value = toOwnedRow(row);
    const change = this.#recent.get(key) ?? this.#addToRecent(key, isNew ? TOMBSTONE : this.#getOlder(key, false));
    const previous = change.value;
    if (previous === TOMBSTONE) this.size++;
    change.value = value;
    this.#setDirtyBytes(change, this.#bytesOf(key, value));
    this.#work?.spend(1, change.bytes);
    this.#changeCount++;
    const top = this.#firstRow;
    const floor = this.#lowerBound;
    if (floor !== undefined && this.#keyCodec.compare(key, floor) < 0) this.#lowerBound = key;
    if (top !== undefined && (top.row === undefined || this.#keyCodec.compare(key, top.row[0]) <= 0))
      this.#firstRow = { row: [key, value] };
    this.#notify(key, previous === TOMBSTONE ? undefined : previous, value);
  }

  observe(observer: RowObserver<K, V>): void {
    this.#observers.push(observer);
  }

  delete(key: K, current?: V): boolean {
    const existing = this.#recent.get(key);
    const value = existing === undefined ? (current ?? this.#getOlder(key, false)) : existing.value;
    if (value === TOMBSTONE) return false;
    this.size--;
    const change = existing ?? this.#addToRecent(key, value);
    change.value = TOMBSTONE;
    const bytes = this.#bytesOf(key, value);
    this.#work?.spend(1, bytes);
    // Scans must read past a deleted row until a checkpoint removes it, so the row counts with its full size.
    this.#setDirtyBytes(change, change.existsInOlderLayer ? bytes : 0);
    // A row that is added and deleted between two checkpoints never reaches the state store.
    if (!change.existsInOlderLayer) this.#recent.delete(key);
    this.#changeCount++;
    if (this.#firstRow?.row !== undefined && this.#keyCodec.compare(key, this.#firstRow.row[0]) === 0) {
      this.#firstRow = undefined;
      this.#lowerBound = key;
    }
    this.#notify(key, value, undefined);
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
    for (let isDone = false; !isDone;) {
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

  countWorkIn(work: WorkBudget): void {
    this.#work = work;
  }

  onFirstChange(listener: () => void): void {
    this.#onFirstChange = listener;
  }

  get dirtyBytes(): number {
    // A derived table's rows count as dirty only if the next checkpoint is allowed to store them.
    const isWaiting =
      this.#recentBytes > 0 && this.#isAwaitingRowCounts() && this.#rowCodec.rowCount?.isAllowed() !== true;
    return isWaiting ? 0 : this.#recentBytes;
  }

  get version(): number {
    if (this.#isCountEnabled) return this.#rowCodec.rowCount?.since ?? ROW_COUNTS_SINCE;
    return this.size === 0 || this.isDerived ? ROWS_VERSION.oldest : (this.#rowCodec.since ?? ROWS_VERSION.oldest);
  }

  /** Starts storing the row count. The caller must ensure that all members can read it. */
  enableRowCounts(): void {
    this.#isCountEnabled ||= this.#rowCodec.rowCount?.isAllowed() ?? true;
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.scan()) yield [this.#keyCodec.encode(key), encode(this.#rowCodec.pack(value))];
  }

  beginCheckpoint(): void {
    if (this.#unwrittenRows !== undefined) throw new Error('a checkpoint view began while another was in progress');
    if (!this.#isAwaitingRowCounts()) {
      this.#frozen = this.#recent;
      this.#recent = createIndex(this.#keyCodec.compare);
      this.#recentBytes = 0;
    }
    this.#checkpointRowCount = this.size;
    this.#isCountWritten = !this.#isCountEnabled || this.size === this.#storedCount;
    this.#unwrittenRows = this.#frozen.scan();
  }

  write(out: RowSink): boolean {
    if (!this.#isCountWritten) {
      if (out.isFull) return false;
      out.put(COUNT_KEY, encode(this.#checkpointRowCount));
      this.#storedCount = this.#checkpointRowCount;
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
      this.#isStoreEmpty = this.#checkpointRowCount === 0;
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
    // Decode the value once, so that corruption is detected at startup.
    const decoded = this.#keyCodec.decode(key);
    const unpacked = this.#rowCodec.unpack(decode(value), decoded);
    this.#storedRows.retain?.(key, value);
    if (this.hasStoredCount) return;
    this.size++;
    this.#notify(decoded, undefined, unpacked);
  }

  #notify(key: K, previous: V | undefined, value: V | undefined): void {
    for (const observer of this.#observers) observer(key, previous, value);
  }

  /** True while this derived table cannot be stored yet, and so is rebuilt from other tables at each startup. */
  #isAwaitingRowCounts(): boolean {
    return this.isDerived && !this.#isCountEnabled;
  }

  /** Adds a row to `recent`. `value` is the row's value in the older layers. */
  #addToRecent(key: K, value: V | typeof TOMBSTONE): ChangedRow<V> {
    const change: ChangedRow<V> = { value, existsInOlderLayer: value !== TOMBSTONE, bytes: 0 };
    this.#recent.put(key, change);
    // The change hides the cached row. If that stayed, it would outlive the young generation, and need a full collection.
    this.#readCache.delete(key);
    this.#onFirstChange?.();
    this.#onFirstChange = undefined;
    return change;
  }

  #setDirtyBytes(change: ChangedRow<V>, bytes: number): void {
    this.#recentBytes += bytes - change.bytes;
    change.bytes = bytes;
  }

  #bytesOf(key: K, value: V): number {
    return ROW_OVERHEAD_BYTES + (this.#rowCodec.bytesOf?.(key, value) ?? 0);
  }

  /** Looks up a key in the layers below `recent`. `shouldCache` is false if the row is about to change anyway. */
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

  /** Yields the rows from `from` up to `to`, merged from all layers. The table must not change during the loop. */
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
