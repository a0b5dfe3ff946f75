/**
 * Reads a Raft group's stored rows for a snapshot while checkpoints keep changing them. A reader that stayed open would
 * keep every overwritten page in the state store, and the leader would have to keep its log from that moment on. This
 * reader opens the store only for each chunk, and reads a row again if a later checkpoint changes it. Applied in order,
 * the rows and deletions that it returns equal the checkpoint that is the newest when it ends.
 */
import type { StateStore } from '../environment/state-store.js';
import type { CheckpointMetadata } from '../storage/checkpoint-metadata.js';
import type { ChangedRow } from './chunks.js';

/** Above this many changed keys, their rows are read before further new ones, which bounds the memory for the keys. */
const CHANGED_KEYS_DRAIN_MIN = 50_000;
export const CHANGED_KEYS_MAX = 1_000_000;
/** The last changes are read together, so that the reader can end between two checkpoints even on a slow link. */
const LAST_ROWS_BYTES_MAX = 4 << 20;
const LAST_ROWS_MAX = 8192;

/** What a checkpoint of the Raft group is doing. While it is `committing`, reads can return its rows or earlier ones. */
export type CheckpointPhase = 'idle' | 'encoding' | 'committing';

export interface LiveReaderHost {
  checkpoint(): CheckpointMetadata | undefined;
  checkpointPhase(): CheckpointPhase;
}

export class LiveReader {
  /** The checkpoint that the rows equal; null until all rows have been read. */
  result: CheckpointMetadata | null = null;
  readonly #store: StateStore;
  readonly #space: number;
  readonly #host: LiveReaderHost;
  /** False while a checkpoint can be running that began before this reader, and so will not report its keys. */
  #seesAllChanges: boolean;
  /** The last key that the scan has read. Keys are latin1 strings, which compare in byte order. */
  #scannedKey: string | null = null;
  #isScanned = false;
  readonly #changedKeys = new Set<string>();

  constructor(store: StateStore, space: number, host: LiveReaderHost) {
    this.#store = store;
    this.#space = space;
    this.#host = host;
    this.#seesAllChanges = host.checkpointPhase() === 'idle';
  }

  /** True if the group's state was replaced or discarded, so that the rows that were read are of no use. */
  get isObsolete(): boolean {
    return this.result === null && this.#host.checkpoint()?.space !== this.#space;
  }

  get changedKeyCount(): number {
    return this.#changedKeys.size;
  }

  /** Must be called when a checkpoint of the group begins. Returns the function to call once it is flushed. */
  onCheckpointBegun(): (keys: readonly string[]) => void {
    this.#seesAllChanges = true;
    return (keys) => {
      for (const key of keys)
        if (this.#isScanned || (this.#scannedKey !== null && key <= this.#scannedKey)) this.#changedKeys.add(key);
    };
  }

  /** Returns the next rows. Returns none at the end, and while it waits for a checkpoint. @throws StorageError ROT */
  next(bytes_max: number): ChangedRow[] {
    const phase = this.#host.checkpointPhase();
    this.#seesAllChanges ||= phase === 'idle';
    if (this.result !== null || !this.#seesAllChanges) return [];
    if (!this.#isScanned) {
      const rows =
        this.#changedKeys.size > CHANGED_KEYS_DRAIN_MIN ? this.#readChanged(bytes_max) : this.#scan(bytes_max);
      if (rows.length > 0) return rows;
    }
    const rows = this.#readChanged(this.#changedKeys.size <= LAST_ROWS_MAX ? LAST_ROWS_BYTES_MAX : bytes_max);
    if (this.#changedKeys.size === 0 && phase !== 'committing') this.result = this.#host.checkpoint() ?? null;
    return rows;
  }

  #scan(bytes_max: number): ChangedRow[] {
    const after = this.#scannedKey === null ? null : Buffer.from(this.#scannedKey, 'latin1');
    const reader = this.#store.read(this.#space, after);
    try {
      const rows = reader.next(bytes_max);
      this.#scannedKey = rows.at(-1)?.key.toString('latin1') ?? this.#scannedKey;
      this.#isScanned = rows.length === 0;
      return rows;
    } finally {
      reader.close();
    }
  }

  #readChanged(bytes_max: number): ChangedRow[] {
    const rows: ChangedRow[] = [];
    let bytes = 0;
    for (const text of this.#changedKeys) {
      if (bytes >= bytes_max) break;
      this.#changedKeys.delete(text);
      const key = Buffer.from(text, 'latin1');
      const value = this.#store.get(this.#space, key) ?? null;
      rows.push({ key, value });
      bytes += key.length + (value?.length ?? 0);
    }
    return rows;
  }
}
