/** Deletes unneeded segments of the write-ahead log, oldest first and one at a time. */
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import { type Callback, type FileSystem, isOutOfSpace } from '../environment/environment.js';
import { removeSegment } from './segment.js';
import type { SegmentFiles } from './segment-files.js';
import type { SegmentInventory } from './segment-inventory.js';

const DISK_FULL_RETRY_MS = 1000;

interface SegmentDeleterOptions {
  readonly files: FileSystem;
  readonly scheduler: Scheduler;
  readonly directory: string;
  readonly inventory: SegmentInventory;
  readonly segmentFiles: SegmentFiles;
}

export class SegmentDeleter {
  isDeleting = false;
  readonly #options: SegmentDeleterOptions;
  #lastDeleted = 0;
  #retryTimer: Timer | null = null;
  #isClosed = false;

  constructor(options: SegmentDeleterOptions) {
    this.#options = options;
  }

  /** True if the segment was deleted or is being deleted, so it must not be read. */
  isDeleted(segment: number): boolean {
    return segment <= this.#lastDeleted;
  }

  /**
   * Deletes the oldest segment if it is unneeded and no deletion is in progress. On a copy-on-write file system, even a
   * deletion can fail for lack of space. It is then retried, and each attempt calls `done` without an error.
   */
  deleteOldest(done: Callback): void {
    const { files, scheduler, directory, inventory, segmentFiles } = this.#options;
    if (this.isDeleting || this.#retryTimer !== null || !inventory.canDeleteOldest) return;
    const { oldestSegment } = inventory;
    this.isDeleting = true;
    this.#lastDeleted = oldestSegment;
    const onDeleted: Callback = (error) => {
      this.isDeleting = false;
      if (!error) inventory.removeOldest();
      if (isOutOfSpace(error) && !this.#isClosed) this.#retryTimer = scheduler.after(DISK_FULL_RETRY_MS, retry);
      done(isOutOfSpace(error) ? null : error);
    };
    const retry = () => {
      this.#retryTimer = null;
      this.deleteOldest(done);
    };
    // Reads of the segment that are in progress finish first.
    segmentFiles.retire(oldestSegment, () => removeSegment(files, directory, oldestSegment, onDeleted));
  }

  close(): void {
    this.#isClosed = true;
    this.#retryTimer?.cancel();
  }
}
