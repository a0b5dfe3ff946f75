/** The state of a node's latest compaction, which the admin requests `compact` and `compaction` return. */

/** The disk space that a node uses, in bytes. */
export interface StoredSizes {
  /** The size of the state store's file. */
  readonly store: number;
  /** The total size of the file chunks. */
  readonly files: number;
}

export interface CompactionState {
  readonly step: 'purging' | 'checkpointing' | 'copying' | 'releasing the log' | 'done';
  /** The fraction of the copy that is done, from 0 to 1. */
  readonly progress: number;
  readonly before: StoredSizes;
  /** Null until the compaction has ended. */
  readonly after: StoredSizes | null;
  /** Why the compaction failed, or null. */
  readonly error: string | null;
  /** True if the compaction erases all deleted data. Without it, the CLI of 0.10.0 reports a purge as failed. */
  readonly erases: boolean;
}
