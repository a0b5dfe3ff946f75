/** The interface of a named piece of a Raft group's state: a table, or a store with its own row format. */
import type { WorkBudget } from './work-budget.js';

/**
 * The row format versions that this release reads. A checkpoint carries the oldest version that can represent its rows.
 * Rows migrate only when they are rewritten, so each store must recognize and read every format that it has ever had.
 */
export const ROWS_VERSION = { oldest: 2, newest: 12 } as const;

/** A named set of rows that can be checkpointed while it keeps changing, and loaded again. */
export interface RowStore {
  /** Number of rows or, in a store that packs several items into a row, the number of items. */
  readonly size: number;
  /** Approximate number of bytes changed since the last checkpoint began. Used to schedule the next checkpoint. */
  readonly dirtyBytes: number;
  /** If present, `dirtyBytes` is 0 until the store calls `listener`, once, at its first change. */
  onFirstChange?(listener: () => void): void;
  /** Makes the store count each later change of a row in `work`. */
  countWorkIn?(work: WorkBudget): void;
  /** The oldest row format version that can represent the current rows. */
  readonly version: number;
  /** Yields all rows in key order, as `load` accepts them. Equal states yield equal bytes, whatever their history. */
  rows(): IterableIterator<[Buffer, Buffer]>;
  /** Captures all changes since the previous checkpoint, which must already be flushed. */
  beginCheckpoint(): void;
  /**
   * Writes the checkpoint's rows as they were when it began, each once and in key order, until `out` is full. Returns
   * true if no row is left. It can return false before `out` is full, because one call scans a limited number of rows.
   */
  write(out: RowSink): boolean;
  /** Called when the whole checkpoint is durable in the state store. */
  onFlushed(): void;
  /** Loads a stored row, before any other use of the store. Rows arrive in ascending order of their encoded keys. */
  load(key: Buffer, value: Buffer): void;
  /** True if the remaining rows need not be loaded, because the store knows their count and reads them on demand. */
  readonly hasStoredCount?: boolean;
  /** True if the rows can be rebuilt from other stores, and so add nothing to the logical state. */
  readonly isDerived?: boolean;
  /** Starts storing the row count. Called once the releases of all members can read it. */
  enableRowCounts?(): void;
}

/** Receives a checkpoint's rows. Keys exclude the table name. The sink must copy keys and values during the call. */
export interface RowSink {
  /** True if the current slice should receive no more rows. One extra row is harmless. */
  readonly isFull: boolean;
  put(key: Buffer, value: Buffer): void;
  /** Adds a row and returns the buffer for its value, which the caller must fill before its next call to the sink. */
  reserve(key: Buffer, bytes: number): Buffer;
  delete(key: Buffer): void;
}
