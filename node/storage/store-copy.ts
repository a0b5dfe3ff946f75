/**
 * Builds a compact copy of the state store in the writer thread, and replaces the database file with it. The copy is
 * made in short steps between the store's own transactions, so checkpoints continue and no snapshot stays open. A row
 * that changes after it was copied is copied again. The copy is durable before it is renamed. It differs from the
 * original only in that the bodies of removed messages are zeroed.
 */
import fs from 'node:fs';
import { syncDirectory } from '../../protocol/platform/durable-directory.js';
import { fileError } from '../environment/callbacks.js';
import { isPageRow, withRowKind, zeroRemovedBodies } from '../services/messages/removed-bodies.js';
import { type PageRowKind, ROW_KIND } from '../services/messages/row-formats.js';
import { withLockInMemory } from './copy-on-write.js';
import { freeBytesOf, hasFreeSpace, LMDB_DATA_FILE, type Lmdb, openLmdb, rowCountOf } from './lmdb.js';
import { LOCK_FILE, LOCK_FILE_BYTES } from './lmdb-preflight.js';
import { addChecksum, keyAfter, ROW_RANGE, stripRowPrefix, verifyChecksum } from './store-format.js';

const STEP_BYTES_MAX = 4 << 20;
const STEP_ROWS_MAX = 16_384;

/** The copy leaves this much disk space to the write-ahead log and to checkpoints. */
const SPARE_BYTES = 1 << 20;

interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** The directory of an unfinished copy. Its contents are never needed after a restart. */
export function copyDirectoryOf(storeDirectory: string): string {
  return `${storeDirectory}/compacting`;
}

export class StoreCopy {
  readonly db: Lmdb;
  readonly #source: Lmdb;
  readonly #storeDirectory: string;
  #phase: 'copying' | 'verifying' | 'complete' = 'copying';
  /** The lowest key that the current phase has not reached. */
  #nextKey: Buffer = Buffer.alloc(1);
  #changedKeys: Buffer[] = [];
  #processedRows = 0;
  /** The fraction of the work that is done, from 0 to 1. */
  progress = 0;

  /** `usedBytes` is the size of the source's pages in use. @throws ENOSPC if the copy does not fit */
  constructor(source: Lmdb, storeDirectory: string, usedBytes: number, isCopyOnWrite: boolean) {
    this.#source = source;
    this.#storeDirectory = storeDirectory;
    this.#requireSpace(usedBytes);
    // A failed open crashes the process (see lmdb-preflight.ts), and only a write detects an exhausted quota.
    if (!hasFreeSpace(storeDirectory)) throw fileError('ENOSPC', 'the disk or its quota is full');
    const directory = copyDirectoryOf(storeDirectory);
    fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
    fs.writeFileSync(`${directory}/${LOCK_FILE}`, Buffer.alloc(LOCK_FILE_BYTES), { mode: 0o600 });
    const open = (path: string) => openLmdb(path, { readOnly: false });
    this.db = isCopyOnWrite ? withLockInMemory(directory, open) : open(directory);
  }

  /** True if the copy equalled the source at the end of the last step. */
  get isComplete(): boolean {
    return this.#phase === 'complete';
  }

  /** Must be called for each key that a transaction of the source writes or deletes, even if it rolls back. */
  markChanged(key: Buffer): void {
    if (this.#phase !== 'copying' || key.compare(this.#nextKey) < 0) this.#changedKeys.push(key);
    if (isStoredPageRow(key, ROW_KIND.states)) this.markChanged(withRowKind(key, ROW_KIND.bodies));
  }

  /** Copies the changed rows, then copies or verifies the next rows. @throws if the copy must be discarded */
  step(): void {
    this.#source.resetReadTxn();
    try {
      this.#copyChangedRows();
      const rows = this.#readNextRows();
      if (this.#phase === 'copying') this.#append(rows);
      else this.#verify(rows);
      this.#processedRows += rows.length;
      this.progress = Math.min(1, this.#processedRows / (2 * rowCountOf(this.#source)));
      const last = rows.at(-1);
      if (last === undefined) this.#endPhase();
      else this.#nextKey = keyAfter(last.key);
    } finally {
      // An open read transaction would keep the next write from reusing free pages.
      this.#source.resetReadTxn();
      this.db.resetReadTxn();
    }
  }

  /** Atomically replaces the store's file. Handles that are open keep reading the previous file. */
  rename(): void {
    const directory = this.#storeDirectory;
    fs.renameSync(`${copyDirectoryOf(directory)}/${LMDB_DATA_FILE}`, `${directory}/${LMDB_DATA_FILE}`);
  }

  /** Makes the rename durable. Until then, a power failure could undo it, and with it every later transaction. */
  syncRename(): void {
    for (const directory of [this.#storeDirectory, copyDirectoryOf(this.#storeDirectory)]) syncDirectory(directory);
  }

  #copyChangedRows(): void {
    const changes = this.#changedKeys.map((key) => {
      const value = this.#source.get(key);
      return { key, value: value && this.#valueToCopy({ key, value }) };
    });
    this.#changedKeys = [];
    if (changes.length === 0) return;
    this.#requireSpace(changes.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 0));
    this.db.transactionSync(() => {
      for (const { key, value } of changes)
        if (value === undefined) this.db.removeSync(key);
        else this.db.putSync(key, value);
    });
  }

  #readNextRows(): Row[] {
    const rows: Row[] = [];
    let bytes = 0;
    for (const row of this.#source.getRange({ start: this.#nextKey, limit: STEP_ROWS_MAX })) {
      rows.push({ key: row.key, value: this.#valueToCopy(row) });
      bytes += row.key.length + row.value.length;
      if (bytes >= STEP_BYTES_MAX) break;
    }
    return rows;
  }

  #valueToCopy({ key, value }: Row): Buffer {
    if (!isStoredPageRow(key, ROW_KIND.bodies)) return value;
    const statesKey = withRowKind(key, ROW_KIND.states);
    const states = this.#source.get(statesKey);
    if (states === undefined) return value;
    // The new checksum must not hide corruption.
    const path = this.#sourcePath;
    return addChecksum(
      key,
      zeroRemovedBodies(verifyChecksum(key, value, path), verifyChecksum(statesKey, states, path)),
    );
  }

  get #sourcePath(): string {
    return `${this.#storeDirectory}/${LMDB_DATA_FILE}`;
  }

  #append(rows: readonly Row[]): void {
    for (const { key, value } of rows) verifyChecksum(key, value, this.#sourcePath);
    this.#requireSpace(rows.reduce((bytes, { key, value }) => bytes + key.length + value.length, 0));
    this.db.transactionSync(() => {
      // With `append`, LMDB fills each page instead of splitting it in half.
      for (const { key, value } of rows) this.db.putSync(key, value, { append: true });
    });
  }

  #verify(rows: readonly Row[]): void {
    const isEqual =
      rowCountOf(this.db) === rowCountOf(this.#source) &&
      rows.every(({ key, value }) => this.db.get(key)?.equals(value));
    if (!isEqual) throw fileError('EIO', 'the copy differs from the original');
  }

  #endPhase(): void {
    this.#phase = this.#phase === 'copying' ? 'verifying' : 'complete';
    this.#nextKey = Buffer.alloc(1);
  }

  #requireSpace(bytes: number): void {
    const neededBytes = bytes + SPARE_BYTES;
    const freeBytes = freeBytesOf(this.#storeDirectory);
    if (freeBytes >= neededBytes) return;
    const [needed, free] = [neededBytes, freeBytes].map((size) => (size / 2 ** 20).toFixed(1));
    throw fileError('ENOSPC', `the copy needs ${needed} MiB of free space, but the disk has ${free} MiB`);
  }
}

function isStoredPageRow(storedKey: Buffer, kind: PageRowKind): boolean {
  return storedKey[0] === ROW_RANGE.start[0] && isPageRow(stripRowPrefix(storedKey), kind);
}
