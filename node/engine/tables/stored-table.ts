/**
 * An in-memory table that can be checkpointed while its rows keep changing.
 *
 * Beginning a checkpoint copies nothing. Each row has a mark: the generation in which it last changed, and whether the
 * state store has a version of it. A checkpoint starts the next generation, and writes the rows that changed in the
 * previous one. If such a row is changed or deleted before it is written, its old value is encoded first
 * (copy-on-write). A row that is added and deleted between two checkpoints is never written.
 */
import { decode, encode, encodeBorrowed } from '../../../protocol/encoding/codec.js';
import { type Field, type FieldValue, tuple, u53 } from '../../../protocol/encoding/fields.js';
import { toOwnedRow } from './owned-row.js';
import { ROWS_VERSION, type RowSink, type RowStore } from './row-store.js';
import { type RowBlock, SortedBlocks } from './sorted-blocks.js';
import { createIndex, type RowObserver, type SortedIndex, type Table } from './table.js';
import type { KeyCodec } from './table-keys.js';
import type { WorkBudget } from './work-budget.js';

export interface RowCodec<K, V> {
  /** Returns a MessagePack value without the key's fields. It is encoded immediately, so it can share memory. */
  pack(value: V): unknown;
  /** The inverse of `pack`. @throws if the packed value is invalid */
  unpack(packed: unknown, key: K): V;
  /** Returns the part of a value that replicas must agree on, for digests. Default: the result of `pack`. */
  packForDigest?(value: V): unknown;
  /** The row format version that introduced this table. Default: the oldest version. */
  readonly since?: number;
  /**
   * True for an in-memory table of small totals, which change only together with a row of another table. The work
   * budget counts only that other row.
   */
  readonly isSummary?: boolean;
}

/** Creates the codec for rows that are already MessagePack values. */
export function plainRow<V>(field: Field<V>): RowCodec<unknown, V> {
  return { pack: (value) => value, unpack: (packed) => field.check(packed) };
}

/**
 * Creates the codec for records that are stored as a list of their fields, in the order of `fields`. `fieldsOfKey`
 * returns the record's other fields, which its key already stores.
 */
export function recordRow<F extends Record<string, Field<unknown>>, K = unknown, E extends object = object>(
  fields: F,
  fieldsOfKey?: (key: K) => E,
): RowCodec<K, { readonly [N in keyof F]: FieldValue<F[N]> } & E> {
  const names = Object.keys(fields);
  const list = tuple(...Object.values(fields));
  return {
    pack: (record) => names.map((name) => record[name]),
    unpack(packed, key) {
      const values = list.check(packed);
      const record = (fieldsOfKey?.(key) ?? {}) as Record<string, unknown>;
      for (let i = 0; i < names.length; i++) record[names[i] as string] = values[i];
      return record as { readonly [N in keyof F]: FieldValue<F[N]> } & E;
    },
  };
}

export const numberRow: RowCodec<unknown, number> = plainRow(u53);

/** Limits the rows and blocks that one `write` call scans. Writing a row (1 µs) costs more than scanning it (10 ns). */
const SCANNED_ROWS_MAX = 50_000;
const WRITTEN_ROW_COST = 50;
const ESTIMATED_ROW_BYTES = 64;

/** A row's mark is twice its generation, plus this bit if the state store has the row or is about to get it. */
const IN_STORE_BIT = 1;
/** The change mark of a row that has not changed since it was stored. */
const CLEAN_MARK = IN_STORE_BIT;
/** The value of `checkpointMark` while no checkpoint is in progress. Real marks are never negative. */
const NO_CHECKPOINT = -1;

export class StoredTable<K, V> extends SortedBlocks<K, V> implements Table<K, V>, RowStore {
  generation = 1;
  readonly #keyCodec: KeyCodec<K>;
  readonly #rowCodec: RowCodec<K, V>;
  readonly #observers: RowObserver<K, V>[] = [];
  /** The lowest change mark that a row can have if it changed since the last checkpoint began. */
  #dirtyMarkMin = 2;
  /** Number of rows that were changed or deleted since the last checkpoint began. */
  #changedRows = 0;
  #onFirstChange: (() => void) | undefined;
  #work: WorkBudget | undefined;
  /** Keys of rows that are in the state store and were deleted since the last checkpoint began. */
  #deletedKeys: SortedIndex<K, null>;
  /** The lowest change mark of the running checkpoint's rows. Rows that still have such a mark are not written yet. */
  #checkpointMark = NO_CHECKPOINT;
  /** The encoded old values of unwritten checkpoint rows that have since changed; null for a deletion. */
  #preservedValues: SortedIndex<K, Buffer | null>;
  /** The checkpoint has written all rows up to this key, except those in `preserved`. */
  #writtenUpTo: K | undefined;
  /** Number and total size of all rows encoded so far, to estimate the average row size. */
  #packedRows = 0;
  #packedBytes = 0;

  constructor(key: KeyCodec<K>, row: RowCodec<K, V>) {
    super(key.compare);
    this.#keyCodec = key;
    this.#rowCodec = row;
    this.#deletedKeys = createIndex(key.compare);
    this.#preservedValues = createIndex(key.compare);
  }

  put(key: K, row: V): void {
    const value = toOwnedRow(row);
    this.#work?.spend(1);
    if (this.find(key) && this.block !== undefined) {
      this.#markChanged(this.block, this.row);
      const previous = this.block.values[this.row];
      this.block.values[this.row] = value;
      this.#notify(key, previous, value);
      return;
    }
    const storedBit = this.#deletedKeys.size > 0 && this.#deletedKeys.delete(key) ? IN_STORE_BIT : 0;
    this.insert(key, value, this.#dirtyMarkMin + storedBit);
    if (storedBit === 0) this.#countChangedRow();
    this.#notify(key, undefined, value);
  }

  observe(observer: RowObserver<K, V>): void {
    this.#observers.push(observer);
    for (const [key, value] of this.scan()) observer(key, undefined, value);
  }

  touch(key: K): void {
    if (this.#observers.length > 0) throw new Error('the rows of a table with indexes must not change in place');
    if (this.find(key) && this.block !== undefined) this.#markChanged(this.block, this.row);
  }

  delete(key: K): boolean {
    if (!this.find(key) || this.block === undefined) return false;
    if ((this.block.marks[this.row] as number) >= this.#dirtyMarkMin) this.#changedRows--;
    if (this.#preserve(this.block, this.row) === IN_STORE_BIT) {
      this.#deletedKeys.put(key, null);
      this.#countChangedRow();
    }
    const previous = this.block.values[this.row];
    this.removeAtCursor();
    this.#work?.spend(1);
    this.#notify(key, previous, undefined);
    return true;
  }

  countWorkIn(work: WorkBudget): void {
    if (!this.#rowCodec.isSummary) this.#work = work;
  }

  onFirstChange(listener: () => void): void {
    this.#onFirstChange = listener;
  }

  get dirtyBytes(): number {
    if (this.#changedRows === 0) return 0;
    const average = this.#packedRows === 0 ? ESTIMATED_ROW_BYTES : this.#packedBytes / this.#packedRows;
    return Math.ceil(this.#changedRows * average);
  }

  get version(): number {
    return this.size === 0 ? ROWS_VERSION.oldest : (this.#rowCodec.since ?? ROWS_VERSION.oldest);
  }

  *rows(): IterableIterator<[Buffer, Buffer]> {
    for (const [key, value] of this.scan()) yield [this.#keyCodec.encode(key), encode(this.#rowCodec.pack(value))];
  }

  beginCheckpoint(): void {
    if (this.#checkpointMark !== NO_CHECKPOINT)
      throw new Error('a checkpoint view began while another was in progress');
    this.#checkpointMark = this.#dirtyMarkMin;
    this.#dirtyMarkMin += 2;
    this.generation++;
    this.#changedRows = 0;
    this.#preservedValues = this.#deletedKeys;
    this.#deletedKeys = createIndex(this.#keyCodec.compare);
    this.#writtenUpTo = undefined;
  }

  write(out: RowSink): boolean {
    const checkpointMark = this.#checkpointMark;
    let [blockIndex, row] = this.#writtenUpTo === undefined ? [0, 0] : this.positionAfter(this.#writtenUpTo);
    for (let scanned = 0; scanned < SCANNED_ROWS_MAX && !out.isFull; scanned++) {
      const block = this.list[blockIndex];
      if (block === undefined) return this.#writePreserved(out);
      if (row === 0 && block.mark_max < checkpointMark) row = block.keys.length;
      if (row < block.keys.length) {
        const key = block.keys[row] as K;
        if (isInCheckpoint(checkpointMark, block.marks[row])) {
          if (!this.#writePreserved(out, key)) return false;
          out.put(this.#keyCodec.encode(key), this.#packIntoSharedBuffer(block.values[row] as V));
          block.marks[row] = CLEAN_MARK;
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
    const block = this.find(decoded) ? this.block : undefined;
    const previous = block?.values[this.row];
    if (block === undefined) this.insert(decoded, unpacked, CLEAN_MARK);
    else block.values[this.row] = unpacked;
    this.#notify(decoded, previous, unpacked);
  }

  #countChangedRow(): void {
    this.#changedRows++;
    this.#onFirstChange?.();
    this.#onFirstChange = undefined;
  }

  #notify(key: K, previous: V | undefined, value: V | undefined): void {
    for (const observer of this.#observers) observer(key, previous, value);
  }

  /** Marks a row as changed. Must be called before the change. */
  #markChanged(block: RowBlock<K, V>, row: number): void {
    if ((block.marks[row] as number) >= this.#dirtyMarkMin) return;
    const mark = this.#dirtyMarkMin + this.#preserve(block, row);
    block.marks[row] = mark;
    if (mark > block.mark_max) block.mark_max = mark;
    this.#countChangedRow();
  }

  /**
   * Saves a row's old value if the checkpoint still needs it. Returns `IN_STORE_BIT` if it is or will be stored, or 0.
   */
  #preserve(block: RowBlock<K, V>, row: number): number {
    const mark = block.marks[row] as number;
    if (!isInCheckpoint(this.#checkpointMark, mark)) return mark & IN_STORE_BIT;
    this.#preservedValues.put(block.keys[row] as K, this.#pack(block.values[row] as V));
    return IN_STORE_BIT;
  }

  /** Writes the rows in `preserved` whose keys sort before `to`. Returns false if `out` filled up first. */
  #writePreserved(out: RowSink, to?: K): boolean {
    for (let first = this.#preservedValues.first(); first !== undefined; first = this.#preservedValues.first()) {
      const [key, value] = first;
      if (to !== undefined && this.#keyCodec.compare(key, to) >= 0) return true;
      if (out.isFull) return false;
      if (value === null) out.delete(this.#keyCodec.encode(key));
      else out.put(this.#keyCodec.encode(key), value);
      this.#preservedValues.delete(key);
    }
    return true;
  }

  #pack(value: V): Buffer {
    return Buffer.from(this.#packIntoSharedBuffer(value));
  }

  /** Encodes a value into a shared buffer, which the next call overwrites. */
  #packIntoSharedBuffer(value: V): Buffer {
    const bytes = encodeBorrowed(this.#rowCodec.pack(value));
    this.#packedRows++;
    this.#packedBytes += bytes.length;
    return bytes;
  }
}

function isInCheckpoint(checkpointMark: number, mark: number | undefined): boolean {
  return mark === checkpointMark || mark === checkpointMark + IN_STORE_BIT;
}
