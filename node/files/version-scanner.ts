/**
 * Checks for each file version whether this node has all its chunks. A process starts with the oldest version, because
 * its disk may have changed since its last report. After that, the work is proportional to what is new.
 */
import type { TimerHeap } from '../../protocol/platform/timer-heap.js';
import { forEachLimited } from '../environment/callbacks.js';
import type { FileService } from '../services/files/file-service.js';
import type { VersionRow } from '../services/files/rows.js';
import type { ChunkStore } from './chunk-store.js';
import { CHUNK_BYTES, type ChunkHash, hasIndex, parseChunkIndex } from './chunks.js';

/** Maximum number of chunks for which checks begin in one loop iteration. */
const SCANNED_CHUNKS_MAX = 500;
/** A check waits for the disk if it must read an index chunk, or if a chunk is being written. */
const CONCURRENT_CHECKS_MAX = 16;

export interface VersionScannerHost {
  metadata(): FileService | null;
  onVersionChecked(version: VersionRow, isComplete: boolean): void;
  /** Called when no version is left to check. */
  onScanEnded(): void;
}

export class VersionScanner {
  readonly #host: VersionScannerHost;
  readonly #store: ChunkStore;
  readonly #timers: TimerHeap;
  /** The checks of all versions up to this number have begun. */
  #startedUpTo = 0;
  readonly #running = new Set<{ readonly number: number }>();
  #isScanning = false;
  #isDeferred = false;

  constructor(host: VersionScannerHost, store: ChunkStore, timers: TimerHeap) {
    this.#host = host;
    this.#store = store;
    this.#timers = timers;
  }

  /** All versions up to this number have been checked. */
  get checkedUpTo(): number {
    let upTo = this.#startedUpTo;
    for (const { number } of this.#running) upTo = Math.min(upTo, number - 1);
    return upTo;
  }

  restart(): void {
    this.#startedUpTo = 0;
    this.scan();
  }

  /** Checks the versions that are new since the last call. */
  scan(): void {
    const metadata = this.#host.metadata();
    // A check can complete synchronously, and then re-enters this method.
    if (metadata === null || this.#isScanning || this.#isDeferred) return;
    this.#isScanning = true;
    let budget = SCANNED_CHUNKS_MAX;
    let hasAdvanced = false;
    while (this.#startedUpTo < metadata.lastChangeNumber && this.#running.size < CONCURRENT_CHECKS_MAX && budget > 0) {
      const [version] = metadata.versionsAfter(this.#startedUpTo);
      this.#startedUpTo = version?.number ?? metadata.lastChangeNumber;
      hasAdvanced = true;
      if (version === undefined) break;
      budget -= 1 + Math.floor(version.size / CHUNK_BYTES);
      this.#check(version);
    }
    this.#isScanning = false;
    if (budget <= 0) this.#scanLater();
    else if (hasAdvanced) this.#endIfDone();
  }

  #scanLater(): void {
    this.#isDeferred = true;
    this.#timers.defer(() => {
      this.#isDeferred = false;
      this.#resume();
    });
  }

  #resume(): void {
    this.#endIfDone();
    this.scan();
  }

  #endIfDone(): void {
    if (this.checkedUpTo === this.#host.metadata()?.lastChangeNumber) this.#host.onScanEnded();
  }

  #check(version: VersionRow): void {
    const check = { number: version.number };
    this.#running.add(check);
    this.#hasChunks(version, (isComplete) => {
      this.#running.delete(check);
      this.#host.onVersionChecked(version, isComplete);
      if (!this.#isScanning) this.#resume();
    });
  }

  #hasChunks({ root, size }: VersionRow, done: (isComplete: boolean) => void): void {
    const checkChunk = (chunk: ChunkHash, next: (error: 'missing' | null) => void) =>
      this.#store.has(chunk, (isPresent) => next(isPresent ? null : 'missing'));
    if (size === 0) done(true);
    else if (!hasIndex(size)) this.#store.has(root, done);
    else
      this.#store.read(root, (_, index) => {
        if (index === null) done(false);
        else forEachLimited(parseChunkIndex(index, size) ?? [], 1, checkChunk, (error) => done(error === null));
      });
  }
}
