/** The data structure behind every in-memory table: rows sorted by key, in blocks of adjacent rows. */
import type { Compare } from './table-keys.js';

const BLOCK_ROWS_MAX = 512;
/** A loop shifts up to this many rows faster than `splice` does. */
const LOOP_SHIFT_ROWS_MAX = 16;

/** Adjacent rows: `values[i]` and `marks[i]` belong to `keys[i]`. A block in a table is never empty. */
export interface RowBlock<K, V> {
  readonly keys: K[];
  readonly values: V[];
  /** One small integer per row, which a table can use to track changes. */
  readonly marks: number[];
  mark_max: number;
}

/** Sorted rows with O(log n) lookup. Appending at the end and removing from the front are cheap. */
export class SortedBlocks<K, V> {
  size = 0;
  /** The row blocks, ordered by key. Their key ranges do not overlap. */
  readonly list: RowBlock<K, V>[] = [];
  /** Incremented by each insert and delete, so that a running scan knows when to seek again. */
  changeCount = 0;
  /** The cursor set by `find`: the block in which the key is, or would be inserted. Undefined in an empty table. */
  block: RowBlock<K, V> | undefined;
  blockIndex = 0;
  row = 0;
  /** The key of the row at the cursor. Undefined if `find` found no row, or rows have moved since. */
  #foundKey: K | undefined;
  readonly #compare: Compare<K>;

  constructor(compare: Compare<K>) {
    this.#compare = compare;
  }

  /** Moves the cursor to the key's row or insertion point. Returns true if the row exists. */
  find(key: K): boolean {
    // A command usually looks up its session and its queue several times in a row.
    if (key === this.#foundKey) return true;
    const isFound = this.#findNearCursor(key) ?? this.#search(key);
    this.#foundKey = isFound ? key : undefined;
    return isFound;
  }

  get(key: K): V | undefined {
    return this.find(key) ? this.block?.values[this.row] : undefined;
  }

  /** Inserts a row at the cursor. The caller must first call `find` with the same key. */
  insert(key: K, value: V, mark: number): void {
    this.size++;
    this.changeCount++;
    if (this.block === undefined) this.list.push({ keys: [key], values: [value], marks: [mark], mark_max: mark });
    else this.#insertIntoBlock(this.block, key, value, mark);
  }

  removeAtCursor(): void {
    const { block, blockIndex, row } = this;
    if (block === undefined) return;
    this.#foundKey = undefined;
    removeAt(block, row);
    this.#compact(blockIndex, block);
    this.size--;
    this.changeCount++;
  }

  first(): [K, V] | undefined {
    const block = this.list[0];
    return block === undefined ? undefined : rowAt(block, 0);
  }

  /** Yields the rows from `from` (inclusive) to `to` (exclusive). Rows can change during the scan. */
  *scan(from?: K, to?: K): IterableIterator<[K, V]> {
    let blockIndex = from === undefined ? 0 : this.#findBlock(from);
    const start = this.list[blockIndex];
    let row = start === undefined || from === undefined ? 0 : this.#findRow(start, from);
    for (;;) {
      const block = this.list[blockIndex];
      if (block === undefined) return;
      if (row >= block.keys.length) {
        blockIndex++;
        row = 0;
        continue;
      }
      const key = block.keys[row] as K;
      if (to !== undefined && this.#compare(key, to) >= 0) return;
      const { changeCount } = this;
      yield rowAt(block, row);
      row++;
      if (changeCount !== this.changeCount) [blockIndex, row] = this.positionAfter(key);
    }
  }

  /** Returns [block index, row index] of the first row after `key`. The row index can be one past the block's end. */
  positionAfter(key: K): [number, number] {
    return this.find(key)
      ? [this.blockIndex, this.row + 1]
      : [this.blockIndex, this.block === undefined ? 0 : this.row];
  }

  /**
   * Like `find`, but returns undefined unless the key is at most one row away from the cursor. Jobs are handled roughly
   * in key order, and each is looked up several times. Rows can have moved, so the cursor is only a hint.
   */
  #findNearCursor(key: K): boolean | undefined {
    if (this.blockIndex >= this.list.length) return undefined;
    this.block = this.list[this.blockIndex] as RowBlock<K, V>;
    const { keys } = this.block;
    const row = Math.min(this.row, keys.length - 1);
    const order = this.#compare(keys[row] as K, key);
    this.row = row;
    if (order === 0) return true;
    const neighbour = order < 0 ? row + 1 : row - 1;
    this.row = Math.max(row, neighbour);
    if (neighbour < 0) return this.blockIndex === 0 ? false : undefined;
    if (neighbour === keys.length) return this.blockIndex === this.list.length - 1 ? false : undefined;
    const neighbourOrder = this.#compare(keys[neighbour] as K, key);
    if (neighbourOrder !== 0) return neighbourOrder < 0 === order < 0 ? undefined : false;
    this.row = neighbour;
    return true;
  }

  #search(key: K): boolean {
    this.blockIndex = this.#findBlock(key);
    const block = this.list[this.blockIndex];
    this.block = block;
    if (block === undefined) return false;
    this.row = this.#findRow(block, key);
    return this.row < block.keys.length && this.#compare(block.keys[this.row] as K, key) === 0;
  }

  /** Returns the index of the last block that starts at or before `key`, or 0 if there is none. */
  #findBlock(key: K): number {
    let low = 0;
    let high = this.list.length - 1;
    // Fast path: most keys are in the last block.
    if (high > 1 && this.#compare((this.list[high] as RowBlock<K, V>).keys[0] as K, key) <= 0) return high;
    while (low < high) {
      const middle = (low + high + 1) >>> 1;
      if (this.#compare((this.list[middle] as RowBlock<K, V>).keys[0] as K, key) <= 0) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Returns the index of the first row in `block` whose key is at least `key`. */
  #findRow(block: RowBlock<K, V>, key: K): number {
    const { keys } = block;
    // Fast path: most keys are the last one, or sort after it.
    const order = this.#compare(keys[keys.length - 1] as K, key);
    if (order <= 0) return order === 0 ? keys.length - 1 : keys.length;
    let low = 0;
    let high = keys.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#compare(keys[middle] as K, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #insertIntoBlock(block: RowBlock<K, V>, key: K, value: V, mark: number): void {
    const { blockIndex, row } = this;
    if (block.keys.length < BLOCK_ROWS_MAX) {
      insertAt(block, row, key, value, mark);
      return;
    }
    const isAppend = blockIndex === this.list.length - 1 && row === block.keys.length;
    // An append starts a new block, so rows that arrive in key order fill their blocks. Otherwise split in half.
    const splitAt = isAppend ? block.keys.length : block.keys.length >>> 1;
    const { keys, values, marks, mark_max } = block;
    const next = { keys: keys.splice(splitAt), values: values.splice(splitAt), marks: marks.splice(splitAt), mark_max };
    this.list.splice(blockIndex + 1, 0, next);
    if (row > splitAt || isAppend) insertAt(next, row - splitAt, key, value, mark);
    else insertAt(block, row, key, value, mark);
  }

  /** Keeps blocks few and large: removes an empty block, and merges a small block with a small adjacent block. */
  #compact(blockIndex: number, block: RowBlock<K, V>): void {
    if (block.keys.length === 0) {
      this.list.splice(blockIndex, 1);
    } else {
      this.#mergeWithNext(blockIndex);
      if (blockIndex > 0) this.#mergeWithNext(blockIndex - 1);
    }
  }

  #mergeWithNext(blockIndex: number): void {
    if (blockIndex + 1 >= this.list.length) return;
    const block = this.list[blockIndex] as RowBlock<K, V>;
    const next = this.list[blockIndex + 1] as RowBlock<K, V>;
    if (block.keys.length + next.keys.length > BLOCK_ROWS_MAX / 2) return;
    block.keys.push(...next.keys);
    block.values.push(...next.values);
    block.marks.push(...next.marks);
    block.mark_max = Math.max(block.mark_max, next.mark_max);
    this.list.splice(blockIndex + 1, 1);
  }
}

function rowAt<K, V>(block: RowBlock<K, V>, row: number): [K, V] {
  return [block.keys[row] as K, block.values[row] as V];
}

function insertAt<K, V>(block: RowBlock<K, V>, row: number, key: K, value: V, mark: number): void {
  const { keys, values, marks } = block;
  if (keys.length - row <= LOOP_SHIFT_ROWS_MAX) {
    for (let i = keys.length; i > row; i--) copyRow(block, i - 1, i);
    keys[row] = key;
    values[row] = value;
    marks[row] = mark;
  } else {
    keys.splice(row, 0, key);
    values.splice(row, 0, value);
    marks.splice(row, 0, mark);
  }
  if (mark > block.mark_max) block.mark_max = mark;
}

function removeAt<K, V>(block: RowBlock<K, V>, row: number): void {
  const { keys, values, marks } = block;
  if (keys.length - row <= LOOP_SHIFT_ROWS_MAX) {
    for (let i = row + 1; i < keys.length; i++) copyRow(block, i, i - 1);
    keys.pop();
    values.pop();
    marks.pop();
  } else if (row === 0) {
    keys.shift();
    values.shift();
    marks.shift();
  } else {
    for (const list of [keys, values, marks]) list.splice(row, 1);
  }
}

function copyRow<K, V>({ keys, values, marks }: RowBlock<K, V>, from: number, to: number): void {
  keys[to] = keys[from] as K;
  values[to] = values[from] as V;
  marks[to] = marks[from] as number;
}
