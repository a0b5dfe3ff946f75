/** Removes segments that nobody needs from the front of the log, one at a time. */
import type { Scheduler, Timer } from '../../protocol/env.js';
import { type Done, type Files, isFull } from '../world/world.js';
import type { Inventory } from './inventory.js';
import { removeSegment } from './segment.js';
import type { SegmentFiles } from './segment-files.js';

/** Delay before a removal that failed for lack of space is repeated. */
const RETRY_MS = 1000;

interface RemovalOptions {
  readonly files: Files;
  readonly scheduler: Scheduler;
  readonly folder: string;
  readonly inventory: Inventory;
  /** Segments that are open for reading. */
  readonly open: SegmentFiles;
}

export class Removal {
  /** True while a segment is being removed. */
  busy = false;
  readonly #options: RemovalOptions;
  /** The newest segment that was removed or is being removed. */
  #last = 0;
  #retry: Timer | null = null;
  #isClosed = false;

  constructor(options: RemovalOptions) {
    this.#options = options;
  }

  /** True when the segment was removed or is being removed: it must not be read any more. */
  took(segment: number): boolean {
    return segment <= this.#last;
  }

  /**
   * Removes the oldest segment if no group needs it. Does nothing while another removal is in progress. On a
   * copy-on-write file system even a removal can fail for lack of space: it is then repeated, and `done` is called
   * after each attempt, without an error.
   */
  next(done: Done): void {
    const { files, scheduler, folder, inventory, open } = this.#options;
    if (this.busy || this.#retry !== null || !inventory.spent) return;
    const { oldest } = inventory;
    this.busy = true;
    this.#last = oldest;
    const over: Done = (error) => {
      this.busy = false;
      if (!error) inventory.shift();
      if (isFull(error) && !this.#isClosed) this.#retry = scheduler.after(RETRY_MS, retry);
      done(isFull(error) ? null : error);
    };
    const retry = () => {
      this.#retry = null;
      this.next(done);
    };
    // Running reads of the segment may finish.
    open.retire(oldest, () => removeSegment(files, folder, oldest, over));
  }

  /** Stops repeating a failed removal. */
  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
  }
}
