/** The parts of a group's state, each with a name: tables in memory, and stores that write their rows in a format of their own. */

/**
 * Versions of rows that can be read here. A checkpoint names the oldest version that has all of its rows. When a later version changes a format, rows change
 * one by one, whenever they are written anyway: so each part reads every format that its rows ever had, and each row shows which one it has.
 */
export const ROWS_VERSION = { oldest: 2, newest: 5 } as const;

/** Rows with a common name. They can be written as they were at one moment while they go on changing, and read back. */
export interface RowStore {
  /** Number of rows. For a store that puts several things into a row, the number of these things. */
  readonly size: number;
  /** Bytes changed since the last cut, roughly. This decides when the next cut begins. */
  readonly dirtyBytes: number;
  /** The oldest version of rows in which the present rows can be stored. */
  readonly version: number;
  /**
   * Every row as the bytes of its key and its value, ascending by the bytes of the key, and independent of the history of the part: for fingerprints and for
   * replicas that are built to be compared. `load` accepts them.
   */
  rows(): IterableIterator<[Buffer, Buffer]>;
  /** Begins a cut: everything that has changed since the last one belongs to it. Not called again before the last cut is flushed. */
  beginCheckpoint(): void;
  /**
   * Writes rows of the cut as they were when it began, each once, ascending by the bytes of the key, until `out` is full. True when none is left. It may return
   * false before `out` is full, because a call looks only at a limited number of rows.
   */
  write(out: RowSink): boolean;
  /** The whole cut is in the state store. */
  onFlushed(): void;
  /** Loads a row that was read back, before anything else happens to the part. Rows come ascending by the bytes of the key. */
  load(key: Buffer, value: Buffer): void;
  /** True when the following rows need not be loaded: the part reads them when they are wanted. */
  readonly hasStoredCount?: boolean;
  /** True when the rows are derived from those of other parts, so that they add nothing to the state. */
  readonly isDerived?: boolean;
  /** All members understand the row with the number of rows. */
  enableRowCounts?(): void;
}

/** Receives the rows of a cut. Keys come without the name of the part. Keys and values have to be copied within the call. */
export interface RowSink {
  /** True when no more rows should come in this slice. One row too many does no harm. */
  readonly isFull: boolean;
  /** Stores a row. */
  put(key: Buffer, value: Buffer): void;
  /** Stores a row whose value is still to be written: into the returned memory, before anything else is told. */
  reserve(key: Buffer, bytes: number): Buffer;
  /** Deletes a row that the state store has. */
  delete(key: Buffer): void;
}
