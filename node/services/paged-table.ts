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
import type { RowsBelow } from './rows-below.js';
import type { RowForm } from './stored-table.js';
import { type Index, makeIndex } from './table.js';

/** In a layer: the row is deleted, whatever the layers below have. */
const GONE = Symbol('gone');
type Layer<K, V> = Index<K, V | typeof GONE>;

/** Most rows in memory that were only read. They are dropped when there are more, or when the next cut is flushed. */
const READ_MAX = 4096;
/** Memory that a changed row takes besides its bytes, roughly. */
const ROW_BYTES = 120;
/** The version of rows that introduced the number of rows. */
export const COUNTED_SINCE = 4;
const COUNT_KEY = Buffer.alloc(0);

export class PagedTable<K, V> implements Index<K, V>, Part {
  readonly derived: boolean;
  size = 0;
  /** True when the state store had the number of rows, so that no other row has to be loaded. */
  counted = false;
  private readonly key: KeyForm<K>;
  private readonly row: RowForm<K, V>;
  private readonly below: RowsBelow;
  private recent: Layer<K, V>;
  private frozen: Layer<K, V>;
  private read: Layer<K, V>;
  /** True when the number of rows is to be stored. */
  private counts = false;
  /** The number of rows in the state store, or that it will have when the current cut is flushed; -1: it has none. */
  private countBelow = -1;
  /** True when the state store has no row of this table, and need not be asked. */
  private isBare = true;
  private telling: IterableIterator<[K, V | typeof GONE]> | undefined;
  private countTold = true;
  private sizeAtCut = 0;
  /** Rises with each change, so that a scan knows when to start anew. */
  private changes = 0;
  /** The first row, while it is known. */
  private top: { readonly row: [K, V] | undefined } | undefined;

  /** `derived`: the rows can be derived from those of other tables, as in earlier releases. They are stored only once rows are counted. */
  constructor(key: KeyForm<K>, row: RowForm<K, V>, below: RowsBelow, derived = false) {
    this.key = key;
    this.row = row;
    this.derived = derived;
    this.below = below;
    this.recent = makeIndex(key.compare);
    this.frozen = makeIndex(key.compare);
    this.read = makeIndex(key.compare);
  }

  get(key: K): V | undefined {
    const value = this.recent.get(key) ?? this.older(key);
    return value === GONE ? undefined : value;
  }

  put(key: K, value: V): void {
    if (this.get(key) === undefined) this.size++;
    this.recent.put(key, value);
    this.changes++;
    const { top } = this;
    if (top !== undefined && (top.row === undefined || this.key.compare(key, top.row[0]) <= 0))
      this.top = { row: [key, value] };
  }

  delete(key: K): boolean {
    if (this.get(key) === undefined) return false;
    this.size--;
    // The state store never hears of a row that was added and deleted between two cuts.
    if (this.older(key) === GONE) this.recent.delete(key);
    else this.recent.put(key, GONE);
    this.changes++;
    if (this.top?.row !== undefined && this.key.compare(key, this.top.row[0]) === 0) this.top = undefined;
    return true;
  }

  first(): [K, V] | undefined {
    if (this.top === undefined) {
      const [row] = this.size === 0 ? [] : this.merged(undefined, undefined);
      this.top = { row };
    }
    return this.top.row;
  }

  *scan(from?: K, to?: K): IterableIterator<[K, V]> {
    let last: K | undefined;
    for (let isOver = false; !isOver; ) {
      isOver = true;
      const { changes } = this;
      for (const row of this.merged(last ?? from, to)) {
        if (last !== undefined && this.key.compare(row[0], last) === 0) continue;
        last = row[0];
        yield row;
        isOver = changes === this.changes;
        if (!isOver) break;
      }
    }
  }

  get dirty(): number {
    return this.isHeldBack ? 0 : this.recent.size * ROW_BYTES;
  }

  get version(): number {
    if (this.counts) return COUNTED_SINCE;
    return this.size === 0 || this.derived ? ROWS_VERSION.oldest : (this.row.since ?? ROWS_VERSION.oldest);
  }

  /** All members understand the row with the number of rows, so it is stored from now on. */
  countRows(): void {
    this.counts = true;
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.scan()) yield [this.key.encode(key), encode(this.row.pack(value))];
  }

  cut(): void {
    if (this.telling !== undefined) throw new Error('a cut begins while another one is under way');
    if (!this.isHeldBack) {
      this.frozen = this.recent;
      this.recent = makeIndex(this.key.compare);
    }
    this.sizeAtCut = this.size;
    this.countTold = !this.counts || this.size === this.countBelow;
    this.telling = this.frozen.scan();
  }

  write(out: RowSink): boolean {
    if (!this.countTold) {
      if (out.full) return false;
      out.put(COUNT_KEY, encode(this.sizeAtCut));
      this.countBelow = this.sizeAtCut;
      this.countTold = true;
    }
    while (!out.full) {
      const next = this.telling?.next();
      if (next === undefined || next.done === true) return true;
      const [key, value] = next.value;
      if (value === GONE) out.delete(this.key.encode(key));
      else out.put(this.key.encode(key), encodeBorrowed(this.row.pack(value)));
    }
    return false;
  }

  flushed(): void {
    const { below, frozen } = this;
    if (below.keep !== undefined)
      for (const [key, value] of frozen.scan())
        below.keep(this.key.encode(key), value === GONE ? null : encode(this.row.pack(value)));
    if (frozen.size > 0) this.isBare = false;
    this.frozen = makeIndex(this.key.compare);
    this.read = makeIndex(this.key.compare);
    this.telling = undefined;
  }

  load(key: Buffer, value: Buffer): void {
    if (key.length === 0) {
      this.size = this.countBelow = u53.check(decode(value));
      this.counts = this.counted = true;
      this.isBare = this.size === 0;
      return;
    }
    this.isBare = false;
    // Decode the value once, so that damage shows at the start.
    this.row.unpack(decode(value), this.key.decode(key));
    this.below.keep?.(key, value);
    if (!this.counted) this.size++;
  }

  /** True while the rows cannot be stored yet: they are derived from other rows at the next start. */
  private get isHeldBack(): boolean {
    return this.derived && !this.counts;
  }

  /** What the layers below `recent` have for a key. */
  private older(key: K): V | typeof GONE {
    const known = this.frozen.get(key) ?? this.read.get(key);
    if (known !== undefined) return known;
    if (this.isBare) return GONE;
    const bytes = this.below.get(this.key.encode(key));
    const value = bytes === undefined ? GONE : this.row.unpack(decode(bytes), key);
    if (this.read.size >= READ_MAX) this.read = makeIndex(this.key.compare);
    this.read.put(key, value);
    return value;
  }

  /** All rows from `from` up to `to`, merged from all layers. Nothing may change meanwhile. */
  private *merged(from: K | undefined, to: K | undefined): IterableIterator<[K, V]> {
    const { compare } = this.key;
    const layers = [this.recent.scan(from, to), this.frozen.scan(from, to), this.stored(from, to)];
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

  private *stored(from: K | undefined, to: K | undefined): IterableIterator<[K, V]> {
    if (this.isBare) return;
    const start = from === undefined ? COUNT_KEY : this.key.encode(from);
    const first = from === undefined ? undefined : this.below.get(start);
    if (first !== undefined) yield [from as K, this.row.unpack(decode(first), from as K)];
    for (const [bytes, value] of this.below.behind(start)) {
      const key = this.key.decode(bytes);
      if (to !== undefined && this.key.compare(key, to) >= 0) return;
      yield [key, this.row.unpack(decode(value), key)];
    }
  }
}
