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
import type { KeyForm } from './keys.js';
import { type Part, ROWS_VERSION, type RowSink } from './part.js';
import { ReadBudget, ReadCache } from './read-cache.js';
import type { RowsBelow } from './rows-below.js';
import type { RowForm } from './stored-table.js';
import { type Index, makeIndex } from './table.js';

/** In a layer: the row is deleted, whatever the layers below have. */
const GONE = Symbol('gone');
/** A changed row. It is modified in place while it is in `recent`. */
interface Change<V> {
  value: V | typeof GONE;
  /** True if the layers below have a row with this key. */
  readonly isBelow: boolean;
  /** The row's share of `dirty`. */
  bytes: number;
}
type Layer<K, V> = Index<K, Change<V>>;

/** Size of the read cache if the state store provides no shared budget. */
const READ_BYTES_DEFAULT = 512 << 10;
/** Memory that a row takes besides its data, roughly. */
const ROW_BYTES = 120;
/** The version of rows that introduced the number of rows. */
export const COUNTED_SINCE = 4;
const COUNT_KEY = Buffer.alloc(0);

/** The format of a paged table's rows. */
export interface PagedRow<K, V> extends RowForm<K, V> {
  /** Memory that the row's strings, buffers and arrays take, roughly. Default: 0. */
  bytesOf?(key: K, value: V): number;
  /** Called for each loaded row if the state store has no derived tables yet, so that the caller can rebuild them. */
  index?(key: K, value: V): void;
  /** For tables whose row count is newer than COUNTED_SINCE: its version of rows, and whether it may be stored now. */
  readonly counting?: { readonly since: number; isAllowed(): boolean };
}

export interface PagedIndex<K, V> extends Index<K, V> {
  /** `isNew`: the caller guarantees that the table has no such row, which saves a read of the state store. */
  put(key: K, value: V, isNew?: boolean): void;
}

export class PagedTable<K, V> implements PagedIndex<K, V>, Part {
  readonly derived: boolean;
  size = 0;
  /** True when the state store had the number of rows, so that no other row has to be loaded. */
  counted = false;
  readonly #key: KeyForm<K>;
  readonly #row: PagedRow<K, V>;
  readonly #below: RowsBelow;
  #recent: Layer<K, V>;
  #frozen: Layer<K, V>;
  readonly #read: ReadCache<K, V | typeof GONE>;
  /** Sum of `bytes` in `recent`. */
  #recentBytes = 0;
  /** True when the number of rows is to be stored. */
  #counts = false;
  /** The number of rows in the state store, or that it will have when the current cut is flushed; -1: it has none. */
  #countBelow = -1;
  /** True when the state store has no row of this table, and need not be asked. */
  #isBare = true;
  #telling: IterableIterator<[K, Change<V>]> | undefined;
  #countTold = true;
  #sizeAtCut = 0;
  /** Rises with each change, so that a scan knows when to start anew. */
  #changes = 0;
  /** The first row, while it is known. */
  #top: { readonly row: [K, V] | undefined } | undefined;
  /** No row is before this key. A table that is consumed from the front would otherwise rescan all deleted rows. */
  #floor: K | undefined;

  /** `derived`: the rows can be derived from those of other tables, as in earlier releases. They are stored only once rows are counted. */
  constructor(key: KeyForm<K>, row: PagedRow<K, V>, below: RowsBelow, derived = false) {
    this.#key = key;
    this.#row = row;
    this.derived = derived;
    this.#below = below;
    this.#recent = makeIndex(key.compare);
    this.#frozen = makeIndex(key.compare);
    this.#read = new ReadCache(key.compare, below.budget ?? new ReadBudget(READ_BYTES_DEFAULT));
  }

  get(key: K): V | undefined {
    const change = this.#recent.get(key);
    const value = change === undefined ? this.#older(key, true) : change.value;
    return value === GONE ? undefined : value;
  }

  put(key: K, value: V, isNew = false): void {
    const change = this.#recent.get(key) ?? this.#track(key, isNew ? GONE : this.#older(key, false));
    if (change.value === GONE) this.size++;
    change.value = value;
    this.#weigh(change, this.#bytesOf(key, value));
    this.#changes++;
    const top = this.#top;
    const floor = this.#floor;
    if (floor !== undefined && this.#key.compare(key, floor) < 0) this.#floor = key;
    if (top !== undefined && (top.row === undefined || this.#key.compare(key, top.row[0]) <= 0))
      this.#top = { row: [key, value] };
  }

  delete(key: K): boolean {
    const known = this.#recent.get(key);
    const value = known === undefined ? this.#older(key, false) : known.value;
    if (value === GONE) return false;
    this.size--;
    const change = known ?? this.#track(key, value);
    change.value = GONE;
    // Scans must read past a deleted row until a checkpoint removes it, so it counts with its full size.
    this.#weigh(change, change.isBelow ? this.#bytesOf(key, value) : 0);
    // The state store never hears of a row that was added and deleted between two cuts.
    if (!change.isBelow) this.#recent.delete(key);
    this.#changes++;
    if (this.#top?.row !== undefined && this.#key.compare(key, this.#top.row[0]) === 0) {
      this.#top = undefined;
      this.#floor = key;
    }
    return true;
  }

  first(): [K, V] | undefined {
    if (this.#top === undefined) {
      const [row] = this.size === 0 ? [] : this.#merged(this.#floor, undefined);
      this.#top = { row };
    }
    return this.#top.row;
  }

  *scan(from?: K, to?: K): IterableIterator<[K, V]> {
    let last: K | undefined;
    for (let isOver = false; !isOver; ) {
      isOver = true;
      const changes = this.#changes;
      for (const row of this.#merged(last ?? from ?? this.#floor, to)) {
        if (last !== undefined && this.#key.compare(row[0], last) === 0) continue;
        last = row[0];
        yield row;
        isOver = changes === this.#changes;
        if (!isOver) break;
      }
    }
  }

  get dirty(): number {
    // Rows that are held back cannot be written, so they count only once the next checkpoint will release them.
    const isWaiting = this.#recentBytes > 0 && this.#isHeldBack && this.#row.counting?.isAllowed() !== true;
    return isWaiting ? 0 : this.#recentBytes;
  }

  get version(): number {
    if (this.#counts) return this.#row.counting?.since ?? COUNTED_SINCE;
    return this.size === 0 || this.derived ? ROWS_VERSION.oldest : (this.#row.since ?? ROWS_VERSION.oldest);
  }

  /** All members understand the row with the number of rows, so it is stored from now on. */
  countRows(): void {
    this.#counts ||= this.#row.counting?.isAllowed() ?? true;
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.scan()) yield [this.#key.encode(key), encode(this.#row.pack(value))];
  }

  cut(): void {
    if (this.#telling !== undefined) throw new Error('a checkpoint view began while another was in progress');
    if (!this.#isHeldBack) {
      this.#frozen = this.#recent;
      this.#recent = makeIndex(this.#key.compare);
      this.#recentBytes = 0;
    }
    this.#sizeAtCut = this.size;
    this.#countTold = !this.#counts || this.size === this.#countBelow;
    this.#telling = this.#frozen.scan();
  }

  write(out: RowSink): boolean {
    if (!this.#countTold) {
      if (out.full) return false;
      out.put(COUNT_KEY, encode(this.#sizeAtCut));
      this.#countBelow = this.#sizeAtCut;
      this.#countTold = true;
    }
    while (!out.full) {
      const next = this.#telling?.next();
      if (next === undefined || next.done === true) return true;
      const [key, { value }] = next.value;
      if (value === GONE) out.delete(this.#key.encode(key));
      else out.put(this.#key.encode(key), encodeBorrowed(this.#row.pack(value)));
    }
    return false;
  }

  flushed(): void {
    const frozen = this.#frozen;
    if (this.#below.keep !== undefined)
      for (const [key, { value }] of frozen.scan())
        this.#below.keep(this.#key.encode(key), value === GONE ? null : encode(this.#row.pack(value)));
    if (frozen.size > 0) {
      this.#isBare = this.#sizeAtCut === 0;
      this.#frozen = makeIndex(this.#key.compare);
      this.#read.clear();
    }
    this.#telling = undefined;
  }

  load(key: Buffer, value: Buffer): void {
    this.#top = undefined;
    if (key.length === 0) {
      this.size = this.#countBelow = u53.check(decode(value));
      this.#counts = this.counted = true;
      this.#isBare = this.size === 0;
      return;
    }
    this.#isBare = false;
    // Decode the value once, so that damage shows at the start.
    const decoded = this.#key.decode(key);
    const unpacked = this.#row.unpack(decode(value), decoded);
    this.#below.keep?.(key, value);
    if (this.counted) return;
    this.size++;
    this.#row.index?.(decoded, unpacked);
  }

  /** True while the rows cannot be stored yet: they are derived from other rows at the next start. */
  get #isHeldBack(): boolean {
    return this.derived && !this.#counts;
  }

  /** Adds a row to `recent`, with the value that it has below. */
  #track(key: K, value: V | typeof GONE): Change<V> {
    const change: Change<V> = { value, isBelow: value !== GONE, bytes: 0 };
    this.#recent.put(key, change);
    return change;
  }

  #weigh(change: Change<V>, bytes: number): void {
    this.#recentBytes += bytes - change.bytes;
    change.bytes = bytes;
  }

  #bytesOf(key: K, value: V): number {
    return ROW_BYTES + (this.#row.bytesOf?.(key, value) ?? 0);
  }

  /** What the layers below `recent` have for a key. `caches`: false if the row is about to change anyway. */
  #older(key: K, caches: boolean): V | typeof GONE {
    const change = this.#frozen.get(key);
    if (change !== undefined) return change.value;
    if (this.#isBare) return GONE;
    const cached = this.#read.get(key);
    if (cached !== undefined) return cached;
    const encoded = this.#key.encode(key);
    const bytes = this.#below.get(encoded);
    const value = bytes === undefined ? GONE : this.#row.unpack(decode(bytes), key);
    if (caches) this.#read.add(key, value, value === GONE ? ROW_BYTES + encoded.length : this.#bytesOf(key, value));
    return value;
  }

  /** All rows from `from` up to `to`, merged from all layers. Nothing may change meanwhile. */
  *#merged(from: K | undefined, to: K | undefined): IterableIterator<[K, V]> {
    const { compare } = this.#key;
    const layers = [valuesIn(this.#recent, from, to), valuesIn(this.#frozen, from, to), this.#stored(from, to)];
    const heads = layers.map((layer) => layer.next());
    try {
      for (;;) {
        let least: [K, V | typeof GONE] | undefined;
        for (const { done, value } of heads)
          if (done !== true && (least === undefined || compare(value[0], least[0]) < 0)) least = value;
        if (least === undefined) return;
        const [key, value] = least;
        for (let i = 0; i < layers.length; i++) {
          const head = heads[i];
          if (head?.done === false && compare(head.value[0], key) === 0)
            heads[i] = (layers[i] as (typeof layers)[0]).next();
        }
        if (value !== GONE) yield [key, value];
      }
    } finally {
      layers[2]?.return?.();
    }
  }

  *#stored(from: K | undefined, to: K | undefined): IterableIterator<[K, V]> {
    if (this.#isBare) return;
    const start = from === undefined ? COUNT_KEY : this.#key.encode(from);
    const first = from === undefined ? undefined : this.#below.get(start);
    if (first !== undefined) yield [from as K, this.#row.unpack(decode(first), from as K)];
    for (const [bytes, value] of this.#below.behind(start)) {
      const key = this.#key.decode(bytes);
      if (to !== undefined && this.#key.compare(key, to) >= 0) return;
      yield [key, this.#row.unpack(decode(value), key)];
    }
  }
}

function* valuesIn<K, V>(layer: Layer<K, V>, from?: K, to?: K): IterableIterator<[K, V | typeof GONE]> {
  for (const [key, { value }] of layer.scan(from, to)) yield [key, value];
}
