/**
 * A table in memory whose rows can be written as they were at one moment, the cut, while they go on changing.
 *
 * Nothing is copied to begin a cut. Each row has a mark: the generation in which it last changed, and whether the state store has a version of it. A cut begins
 * the next generation, and writes the rows that changed in the one before. When such a row is about to change or to be deleted before it is written, it is
 * packed first, and written from there. A row that was added and deleted between two cuts never reached the state store, so nothing is written.
 */
import { decode, encode, encodeBorrowed } from '../../protocol/codec.js';
import { type Field, u53 } from '../../protocol/fields.js';
import { type Block, Blocks } from './blocks.js';
import type { KeyForm } from './keys.js';
import { type Part, ROWS_VERSION, type RowSink } from './part.js';
import { type Index, makeIndex, type Table } from './table.js';

/** The format of a table's values. */
export interface RowForm<K, V> {
  /**
   * Converts a value to a MessagePack value, without anything that the key says already. The result is encoded at once, so it may share memory with the value.
   */
  pack(value: V): unknown;
  /** Converts it back. @throws when the packed value is invalid */
  unpack(packed: unknown, key: K): V;
  /** What a digest compares of a value, if not all that `pack` returns: replicas may differ in the rest. */
  logical?(value: V): unknown;
  /** The version of rows that introduced this table; default: the oldest. */
  readonly since?: number;
}

/** For values that are MessagePack values already. */
export function plainRow<V>(field: Field<V>): RowForm<unknown, V> {
  return { pack: (value) => value, unpack: (packed) => field.check(packed) };
}

export const numberRow: RowForm<unknown, number> = plainRow(u53);

/**
 * Limits the work of one call of `write`: the number of rows and blocks that it looks at. A row that is written counts for TOLD_COUNTS, because writing takes a
 * microsecond and looking ten nanoseconds.
 */
const LOOKED_AT_MAX = 50_000;
const TOLD_COUNTS = 50;
/** The assumed size of a row before any was packed, bytes. */
const ROW_BYTES = 64;

/** A mark is twice the generation, plus 1 when the state store has a version of the row, or will have one before the next cut. */
const IN_STORE = 1;
/** The mark of a row that has not changed since it was stored. */
const CLEAN = IN_STORE;
/** The value of `frozen` when no cut is running. All marks are at least 0. */
const NO_CUT = -1;

export class StoredTable<K, V> implements Table<K, V>, Part {
  generation = 1;
  readonly #key: KeyForm<K>;
  readonly #row: RowForm<K, V>;
  readonly #blocks: Blocks<K, V>;
  /** The least mark of rows that have changed in this generation. */
  #fresh = 2;
  /** Number of rows that have changed in this generation, those in `gone` among them. */
  #changed = 0;
  /** Keys of rows that the state store has, and that were deleted since the last cut. */
  #gone: Index<K, null>;
  /** The least mark of the running cut's rows. Every row with such a mark is still to be written. */
  #frozen = NO_CUT;
  /** Rows of the cut that have changed since, and are still to be written: the bytes of their old values, null for deleted rows. */
  #apart: Index<K, Buffer | null>;
  /** Rows up to this key are written, except those in `apart`. */
  #passed: K | undefined;
  /** Number and bytes of all rows that were packed so far. */
  #packedRows = 0;
  #packedBytes = 0;

  constructor(key: KeyForm<K>, row: RowForm<K, V>) {
    this.#key = key;
    this.#row = row;
    this.#blocks = new Blocks(key.compare);
    this.#gone = makeIndex(key.compare);
    this.#apart = makeIndex(key.compare);
  }

  get size(): number {
    return this.#blocks.size;
  }

  get(key: K): V | undefined {
    return this.#blocks.find(key) ? this.#blocks.block?.values[this.#blocks.row] : undefined;
  }

  put(key: K, value: V): void {
    const blocks = this.#blocks;
    if (blocks.find(key) && blocks.block !== undefined) {
      this.#change(blocks.block, blocks.row);
      blocks.block.values[blocks.row] = value;
      return;
    }
    const inBase = this.#gone.size > 0 && this.#gone.delete(key) ? IN_STORE : 0;
    blocks.insert(key, value, this.#fresh + inBase);
    if (inBase === 0) this.#changed++;
  }

  touch(key: K): void {
    if (this.#blocks.find(key) && this.#blocks.block !== undefined) this.#change(this.#blocks.block, this.#blocks.row);
  }

  delete(key: K): boolean {
    const blocks = this.#blocks;
    if (!blocks.find(key) || blocks.block === undefined) return false;
    if ((blocks.block.marks[blocks.row] as number) >= this.#fresh) this.#changed--;
    if (this.#keep(blocks.block, blocks.row) === IN_STORE) {
      this.#gone.put(key, null);
      this.#changed++;
    }
    blocks.remove();
    return true;
  }

  first(): [K, V] | undefined {
    return this.#blocks.first();
  }

  scan(from?: K, to?: K): IterableIterator<[K, V]> {
    return this.#blocks.scan(from, to);
  }

  get dirty(): number {
    if (this.#changed === 0) return 0;
    const average = this.#packedRows === 0 ? ROW_BYTES : this.#packedBytes / this.#packedRows;
    return Math.ceil(this.#changed * average);
  }

  get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : (this.#row.since ?? ROWS_VERSION.oldest);
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.#blocks.scan()) yield [this.#key.encode(key), encode(this.#row.pack(value))];
  }

  cut(): void {
    if (this.#frozen !== NO_CUT) throw new Error('a checkpoint view began while another was in progress');
    this.#frozen = this.#fresh;
    this.#fresh += 2;
    this.generation++;
    this.#changed = 0;
    this.#apart = this.#gone;
    this.#gone = makeIndex(this.#key.compare);
    this.#passed = undefined;
  }

  write(out: RowSink): boolean {
    const frozen = this.#frozen;
    let [at, row] = this.#passed === undefined ? [0, 0] : this.#blocks.behind(this.#passed);
    for (let looked = 0; looked < LOOKED_AT_MAX && !out.full; looked++) {
      const block = this.#blocks.list[at];
      if (block === undefined) return this.#writeApart(out);
      if (row === 0 && block.mark_max < frozen) row = block.keys.length;
      if (row < block.keys.length) {
        const key = block.keys[row] as K;
        if (isOf(frozen, block.marks[row])) {
          if (!this.#writeApart(out, key)) return false;
          out.put(this.#key.encode(key), this.#packBorrowed(block.values[row] as V));
          block.marks[row] = CLEAN;
          looked += TOLD_COUNTS;
        }
        this.#passed = key;
        row++;
      } else {
        this.#passed = block.keys[row - 1];
        at++;
        row = 0;
      }
    }
    return false;
  }

  flushed(): void {
    this.#frozen = NO_CUT;
  }

  load(key: Buffer, value: Buffer): void {
    const decoded = this.#key.decode(key);
    const unpacked = this.#row.unpack(decode(value), decoded);
    if (this.#blocks.find(decoded) && this.#blocks.block !== undefined)
      this.#blocks.block.values[this.#blocks.row] = unpacked;
    else this.#blocks.insert(decoded, unpacked, CLEAN);
  }

  /** Called before a row changes. */
  #change(block: Block<K, V>, row: number): void {
    if ((block.marks[row] as number) >= this.#fresh) return;
    const mark = this.#fresh + this.#keep(block, row);
    block.marks[row] = mark;
    if (mark > block.mark_max) block.mark_max = mark;
    this.#changed++;
  }

  /** Packs a row if the cut still has to write it. Returns IN_STORE when the state store has the row, or will have it by this cut; else 0. */
  #keep(block: Block<K, V>, row: number): number {
    const mark = block.marks[row] as number;
    if (!isOf(this.#frozen, mark)) return mark & IN_STORE;
    this.#apart.put(block.keys[row] as K, this.#pack(block.values[row] as V));
    return IN_STORE;
  }

  /** Writes the rows in `apart` before `to`; false when `out` was full first. */
  #writeApart(out: RowSink, to?: K): boolean {
    for (let first = this.#apart.first(); first !== undefined; first = this.#apart.first()) {
      const [key, value] = first;
      if (to !== undefined && this.#key.compare(key, to) >= 0) return true;
      if (out.full) return false;
      if (value === null) out.delete(this.#key.encode(key));
      else out.put(this.#key.encode(key), value);
      this.#apart.delete(key);
    }
    return true;
  }

  #pack(value: V): Buffer {
    return Buffer.from(this.#packBorrowed(value));
  }

  /** Uses memory that the next call overwrites. */
  #packBorrowed(value: V): Buffer {
    const bytes = encodeBorrowed(this.#row.pack(value));
    this.#packedRows++;
    this.#packedBytes += bytes.length;
    return bytes;
  }
}

/** True for the mark of a row that belongs to the cut. */
function isOf(frozen: number, mark: number | undefined): boolean {
  return mark === frozen || mark === frozen + IN_STORE;
}
