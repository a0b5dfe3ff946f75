/** Removes segments that nobody needs from the front of the log, one at a time. */
import type { Scheduler, Timer } from '../../protocol/env.js';
import { type Callback, type FileSystem, isOutOfSpace } from '../world/world.js';
import type { SegmentInventory } from './inventory.js';
import { removeSegment } from './segment.js';
import type { SegmentFiles } from './segment-files.js';

/** Delay before a removal that failed for lack of space is repeated. */
const DELETE_RETRY_MS = 1000;

interface SegmentDeleterOptions {
  readonly files: FileSystem;
  readonly scheduler: Scheduler;
  readonly directory: string;
  readonly inventory: SegmentInventory;
  /** Segments that are open for reading. */
  readonly segmentFiles: SegmentFiles;
}

export class SegmentDeleter {
  /** True while a segment is being removed. */
  isDeleting = false;
  readonly #options: SegmentDeleterOptions;
  /** The newest segment that was removed or is being removed. */
  #lastDeleted = 0;
  #retryTimer: Timer | null = null;
  #isClosed = false;

  constructor(options: SegmentDeleterOptions) {
    this.#options = options;
  }

  /** True when the segment was removed or is being removed: it must not be read any more. */
  isDeleted(segment: number): boolean {
    return segment <= this.#lastDeleted;
  }

  /**
   * Removes the oldest segment if no group needs it. Does nothing while another removal is in progress. On a
   * copy-on-write file system even a removal can fail for lack of space: it is then repeated, and `done` is called
   * after each attempt, without an error.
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
      if (isOutOfSpace(error) && !this.#isClosed) this.#retryTimer = scheduler.after(DELETE_RETRY_MS, retry);
      done(isOutOfSpace(error) ? null : error);
    };
    const retry = () => {
      this.#retryTimer = null;
      this.deleteOldest(done);
    };
    // Running reads of the segment may finish.
    segmentFiles.retire(oldestSegment, () => removeSegment(files, directory, oldestSegment, onDeleted));
  }

  /** Stops repeating a failed removal. */
  close(): void {
    this.#isClosed = true;
    this.#retryTimer?.cancel();
  }
}
