/**
 * A table in memory whose rows can be written as they were at one moment, the cut, while they go on changing.
 *
 * Nothing is copied to begin a cut. Each row has a mark: the generation in which it last changed, and whether the state store has a version of it. A cut begins
 * the next generation, and writes the rows that changed in the one before. When such a row is about to change or to be deleted before it is written, it is
 * packed first, and written from there. A row that was added and deleted between two cuts never reached the state store, so nothing is written.
 */
import { decode, encode, encodeBorrowed } from '../../protocol/codec.js';
import { type Field, u53 } from '../../protocol/fields.js';
import { type RowBlock, SortedBlocks } from './blocks.js';
import type { KeyCodec } from './keys.js';
import { ROWS_VERSION, type RowSink, type RowStore } from './part.js';
import { createIndex, type SortedIndex, type Table } from './table.js';

/** The format of a table's values. */
export interface RowCodec<K, V> {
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
export function plainRow<V>(field: Field<V>): RowCodec<unknown, V> {
  return { pack: (value) => value, unpack: (packed) => field.check(packed) };
}

export const numberRow: RowCodec<unknown, number> = plainRow(u53);

/**
 * Limits the work of one call of `write`: the number of rows and blocks that it looks at. A row that is written counts for TOLD_COUNTS, because writing takes a
 * microsecond and looking ten nanoseconds.
 */
const SCANNED_ROWS_MAX = 50_000;
const WRITTEN_ROW_COST = 50;
/** The assumed size of a row before any was packed, bytes. */
const ROW_BYTES_DEFAULT = 64;

/** A mark is twice the generation, plus 1 when the state store has a version of the row, or will have one before the next cut. */
const IN_STORE = 1;
/** The mark of a row that has not changed since it was stored. */
const CLEAN = IN_STORE;
/** The value of `frozen` when no cut is running. All marks are at least 0. */
const NO_CHECKPOINT = -1;

export class StoredTable<K, V> implements Table<K, V>, RowStore {
  generation = 1;
  readonly #keyCodec: KeyCodec<K>;
  readonly #rowCodec: RowCodec<K, V>;
  readonly #blocks: SortedBlocks<K, V>;
  /** The least mark of rows that have changed in this generation. */
  #currentMark = 2;
  /** Number of rows that have changed in this generation, those in `gone` among them. */
  #changedRows = 0;
  /** Keys of rows that the state store has, and that were deleted since the last cut. */
  #deletedKeys: SortedIndex<K, null>;
  /** The least mark of the running cut's rows. Every row with such a mark is still to be written. */
  #checkpointMark = NO_CHECKPOINT;
  /** Rows of the cut that have changed since, and are still to be written: the bytes of their old values, null for deleted rows. */
  #preserved: SortedIndex<K, Buffer | null>;
  /** Rows up to this key are written, except those in `apart`. */
  #writtenUpTo: K | undefined;
  /** Number and bytes of all rows that were packed so far. */
  #packedRows = 0;
  #packedBytes = 0;

  constructor(key: KeyCodec<K>, row: RowCodec<K, V>) {
    this.#keyCodec = key;
    this.#rowCodec = row;
    this.#blocks = new SortedBlocks(key.compare);
    this.#deletedKeys = createIndex(key.compare);
    this.#preserved = createIndex(key.compare);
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
      this.#markChanged(blocks.block, blocks.row);
      blocks.block.values[blocks.row] = value;
      return;
    }
    const storedBit = this.#deletedKeys.size > 0 && this.#deletedKeys.delete(key) ? IN_STORE : 0;
    blocks.insert(key, value, this.#currentMark + storedBit);
    if (storedBit === 0) this.#changedRows++;
  }

  touch(key: K): void {
    if (this.#blocks.find(key) && this.#blocks.block !== undefined)
      this.#markChanged(this.#blocks.block, this.#blocks.row);
  }

  delete(key: K): boolean {
    const blocks = this.#blocks;
    if (!blocks.find(key) || blocks.block === undefined) return false;
    if ((blocks.block.marks[blocks.row] as number) >= this.#currentMark) this.#changedRows--;
    if (this.#preserve(blocks.block, blocks.row) === IN_STORE) {
      this.#deletedKeys.put(key, null);
      this.#changedRows++;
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

  get dirtyBytes(): number {
    if (this.#changedRows === 0) return 0;
    const average = this.#packedRows === 0 ? ROW_BYTES_DEFAULT : this.#packedBytes / this.#packedRows;
    return Math.ceil(this.#changedRows * average);
  }

  get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : (this.#rowCodec.since ?? ROWS_VERSION.oldest);
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.#blocks.scan())
      yield [this.#keyCodec.encode(key), encode(this.#rowCodec.pack(value))];
  }

  beginCheckpoint(): void {
    if (this.#checkpointMark !== NO_CHECKPOINT)
      throw new Error('a checkpoint view began while another was in progress');
    this.#checkpointMark = this.#currentMark;
    this.#currentMark += 2;
    this.generation++;
    this.#changedRows = 0;
    this.#preserved = this.#deletedKeys;
    this.#deletedKeys = createIndex(this.#keyCodec.compare);
    this.#writtenUpTo = undefined;
  }

  write(out: RowSink): boolean {
    const checkpointMark = this.#checkpointMark;
    let [blockIndex, row] = this.#writtenUpTo === undefined ? [0, 0] : this.#blocks.positionAfter(this.#writtenUpTo);
    for (let scanned = 0; scanned < SCANNED_ROWS_MAX && !out.isFull; scanned++) {
      const block = this.#blocks.list[blockIndex];
      if (block === undefined) return this.#writePreserved(out);
      if (row === 0 && block.mark_max < checkpointMark) row = block.keys.length;
      if (row < block.keys.length) {
        const key = block.keys[row] as K;
        if (isInCheckpoint(checkpointMark, block.marks[row])) {
          if (!this.#writePreserved(out, key)) return false;
          out.put(this.#keyCodec.encode(key), this.#packBorrowed(block.values[row] as V));
          block.marks[row] = CLEAN;
          scanned += WRITTEN_ROW_COST;
        }
        this.#writtenUpTo = key;
        row++;
      } else {
        this.#writtenUpTo = block.keys[row - 1];
        blockIndex++;
        row = 0;
      }
    }
    return false;
  }

  onFlushed(): void {
    this.#checkpointMark = NO_CHECKPOINT;
  }

  load(key: Buffer, value: Buffer): void {
    const decoded = this.#keyCodec.decode(key);
    const unpacked = this.#rowCodec.unpack(decode(value), decoded);
    if (this.#blocks.find(decoded) && this.#blocks.block !== undefined)
      this.#blocks.block.values[this.#blocks.row] = unpacked;
    else this.#blocks.insert(decoded, unpacked, CLEAN);
  }

  /** Called before a row changes. */
  #markChanged(block: RowBlock<K, V>, row: number): void {
    if ((block.marks[row] as number) >= this.#currentMark) return;
    const mark = this.#currentMark + this.#preserve(block, row);
    block.marks[row] = mark;
    if (mark > block.mark_max) block.mark_max = mark;
    this.#changedRows++;
  }

  /** Packs a row if the cut still has to write it. Returns IN_STORE when the state store has the row, or will have it by this cut; else 0. */
  #preserve(block: RowBlock<K, V>, row: number): number {
    const mark = block.marks[row] as number;
    if (!isInCheckpoint(this.#checkpointMark, mark)) return mark & IN_STORE;
    this.#preserved.put(block.keys[row] as K, this.#pack(block.values[row] as V));
    return IN_STORE;
  }

  /** Writes the rows in `apart` before `to`; false when `out` was full first. */
  #writePreserved(out: RowSink, to?: K): boolean {
    for (let first = this.#preserved.first(); first !== undefined; first = this.#preserved.first()) {
      const [key, value] = first;
      if (to !== undefined && this.#keyCodec.compare(key, to) >= 0) return true;
      if (out.isFull) return false;
      if (value === null) out.delete(this.#keyCodec.encode(key));
      else out.put(this.#keyCodec.encode(key), value);
      this.#preserved.delete(key);
    }
    return true;
  }

  #pack(value: V): Buffer {
    return Buffer.from(this.#packBorrowed(value));
  }

  /** Uses memory that the next call overwrites. */
  #packBorrowed(value: V): Buffer {
    const bytes = encodeBorrowed(this.#rowCodec.pack(value));
    this.#packedRows++;
    this.#packedBytes += bytes.length;
    return bytes;
  }
}

/** True for the mark of a row that belongs to the cut. */
function isInCheckpoint(checkpointMark: number, mark: number | undefined): boolean {
  return mark === checkpointMark || mark === checkpointMark + IN_STORE;
}
