/** The state of a node's compaction, which the admin requests `compact`, `compaction` and `findings` return. */

/** The disk space that a node uses, in bytes. */
export interface StoredSizes {
  /** The size of the state store's file. */
  readonly store: number;
  /** The total size of the file chunks. */
  readonly files: number;
}

export interface CompactionState {
  readonly step: 'purging' | 'checkpointing' | 'searching' | 'copying' | 'releasing the log' | 'done';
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

/** The number and length of the texts that one purge can search for. */
export const SEARCH_TEXTS_MAX = 100;
export const SEARCH_TEXT_LENGTH_MAX = 1024;
/** A node names at most this many findings of one search. */
export const FINDINGS_MAX = 10_000;

/** A record that contains one of the searched texts. */
export interface Finding {
  readonly kind: 'job' | 'queue' | 'key' | 'file' | 'lock' | 'semaphore' | 'user' | 'session' | 'record';
  /** The record's name or path, the queue of a job, or '' if the record has no name. */
  readonly name: string;
  /** The ID of a job or session, the first number in the key of another record without a name, or null. */
  readonly id: number | null;
  /** Where the record has the text, such as `body`, `contents` or the name of a table. */
  readonly part: string;
}

export interface SearchReport {
  /** The Raft groups that the node has searched completely. */
  readonly groups: readonly string[];
  readonly findings: readonly Finding[];
  /** True if there were more than `FINDINGS_MAX` findings. */
  readonly truncated: boolean;
}
