/**
 * Reads a Raft group's stored rows for a snapshot while checkpoints keep changing them. A reader that stayed open would
 * keep every overwritten page in the state store, and the leader would have to keep its log from that moment on. This
 * reader opens the store only for each chunk, and reads a row again if a later checkpoint changes it. Applied in order,
 * the rows and deletions that it returns equal the checkpoint that is the newest when it ends.
 *
 * Changes that free space precede all other rows: if a checkpoint deletes or shrinks a row that was already read, the
 * reader returns its deletion next. The receiver therefore never needs more space than the sender's state.
 */
import type { StateStore } from '../../environment/state-store.js';
import { isPageRow, withRowKind, zeroRemovedBodies } from '../../services/messages/removed-bodies.js';
import { ROW_KIND } from '../../services/messages/row-formats.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';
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

/** Follows one checkpoint of the Raft group. */
export interface RowObserver {
  /** Must be called before the checkpoint commits. A null value is a deletion. @throws StorageError ROT */
  onRow(key: Buffer, value: Buffer | null): void;
  onFlushed(): void;
}

interface RowChange {
  readonly key: string;
  readonly isDeleted: boolean;
  readonly canFreeSpace: boolean;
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
  /** The keys of rows that must be read again. They wait for the scan, so that a hot row is not read many times. */
  readonly #changedKeys = new Set<string>();
  /** The keys of rows that were read, and were deleted or have shrunk since. Shrunk rows are also in `#changedKeys`. */
  readonly #keysToDelete = new Set<string>();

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
    return this.#changedKeys.size + this.#keysToDelete.size;
  }

  /** True if the reader has returned all rows and changes that it knows of. */
  get isCaughtUp(): boolean {
    return this.#isScanned && this.changedKeyCount === 0;
  }

  /** Must be called when a checkpoint of the group begins. */
  onCheckpointBegun(): RowObserver {
    this.#seesAllChanges = true;
    const changes: RowChange[] = [];
    return {
      onRow: (key, value) => changes.push(this.#describeChange(key, value)),
      onFlushed: () => {
        for (const { key, isDeleted, canFreeSpace } of changes) {
          if (!this.#hasScanned(key)) continue;
          if (canFreeSpace) this.#keysToDelete.add(key);
          if (isDeleted) this.#changedKeys.delete(key);
          else this.#changedKeys.add(key);
        }
      },
    };
  }

  /** Returns the next rows. Returns none at the end, and while it waits for a checkpoint. @throws StorageError ROT */
  next(bytes_max: number): ChangedRow[] {
    const phase = this.#host.checkpointPhase();
    this.#seesAllChanges ||= phase === 'idle';
    if (this.result !== null || !this.#seesAllChanges) return [];
    if (!this.#isScanned) {
      if (this.#changedKeys.size > CHANGED_KEYS_DRAIN_MIN) return this.#readChanges(bytes_max);
      if (this.#keysToDelete.size > 0) return this.#takeDeletions(bytes_max);
      const rows = this.#scan(bytes_max);
      if (rows.length > 0) return rows;
    }
    const rows = this.#readChanges(this.changedKeyCount <= LAST_ROWS_MAX ? LAST_ROWS_BYTES_MAX : bytes_max);
    if (this.isCaughtUp && phase !== 'committing') this.result = this.#host.checkpoint() ?? null;
    return rows;
  }

  #hasScanned(key: string): boolean {
    return this.#isScanned || (this.#scannedKey !== null && key <= this.#scannedKey);
  }

  #describeChange(key: Buffer, value: Buffer | null): RowChange {
    const text = key.toString('latin1');
    // The scan rarely reaches a row while its checkpoint runs, so the size of a row ahead of it is not worth a read.
    const canFreeSpace =
      value === null || !this.#hasScanned(text) || value.length < (this.#store.get(this.#space, key)?.length ?? 0);
    return { key: text, isDeleted: value === null, canFreeSpace };
  }

  #scan(bytes_max: number): ChangedRow[] {
    const after = this.#scannedKey === null ? null : Buffer.from(this.#scannedKey, 'latin1');
    const reader = this.#store.read(this.#space, after);
    try {
      const rows = reader.next(bytes_max);
      this.#scannedKey = rows.at(-1)?.key.toString('latin1') ?? this.#scannedKey;
      this.#isScanned = rows.length === 0;
      return rows.map((row) => this.#zeroRemovedBodies(row));
    } finally {
      reader.close();
    }
  }

  /**
   * The receiver may already have erased the removed bodies. If the page's two rows are from different checkpoints,
   * either the bodies are the same in both, or they have changed and will be read again.
   */
  #zeroRemovedBodies(row: ChangedRow): ChangedRow {
    const { key, value } = row;
    if (value === null || !isPageRow(key, ROW_KIND.bodies)) return row;
    const states = this.#store.get(this.#space, withRowKind(key, ROW_KIND.states));
    return states === undefined ? row : { key, value: zeroRemovedBodies(value, states) };
  }

  #takeDeletions(bytes_max: number): ChangedRow[] {
    const rows: ChangedRow[] = [];
    let bytes = 0;
    for (const text of this.#keysToDelete) {
      if (bytes >= bytes_max) break;
      this.#keysToDelete.delete(text);
      rows.push({ key: Buffer.from(text, 'latin1'), value: null });
      bytes += text.length;
    }
    return rows;
  }

  /** Returns changed rows only after the last deletion, which could otherwise remove a row's new value. */
  #readChanges(bytes_max: number): ChangedRow[] {
    const rows = this.#takeDeletions(bytes_max);
    let bytes = rows.reduce((sum, { key }) => sum + key.length, 0);
    for (const text of this.#changedKeys) {
      if (bytes >= bytes_max) break;
      this.#changedKeys.delete(text);
      const key = Buffer.from(text, 'latin1');
      const value = this.#store.get(this.#space, key) ?? null;
      rows.push(this.#zeroRemovedBodies({ key, value }));
      bytes += key.length + (value?.length ?? 0);
    }
    return rows;
  }
}
