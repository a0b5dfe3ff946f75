/** The next segment: made in the background, so that an append need not wait for it. */
import type { Scheduler } from '../../protocol/env.js';
import { type FileError, type FileSystem, isOutOfSpace } from '../world/world.js';
import { roundUpToSectors } from './record.js';
import { createSegment, type Segment } from './segment.js';

/** Delay before another attempt while the disk is full, ms. */
const DISK_FULL_RETRY_MS = 1000;
/** On a copy-on-write file system, a new segment must leave this much space for appends, or its own size if less. */
const HEADROOM_BYTES = 4 << 20;

interface PreallocatorOptions {
  readonly files: FileSystem;
  readonly scheduler: Scheduler;
  readonly directory: string;
  /** Length of an ordinary segment. */
  readonly segment_bytes: number;
  /** Called when the disk failed for another reason than being full. */
  readonly fatal: (error: FileError) => void;
}

/** The append that waits for the segment. There is at most one. */
interface SegmentRequest {
  readonly size: number;
  readonly onReady: (segment: Segment) => void;
}

export class SegmentPreallocator {
  readonly #options: PreallocatorOptions;
  /** Number of the next segment. */
  #nextId: number;
  #ready: Segment | null;
  #request: SegmentRequest | null = null;
  #state: 'idle' | 'making' | 'waiting' | 'closed' = 'idle';
  #retryTimer: { cancel(): void } | null = null;
  #isDiskFull = false;
  #onClosed: (() => void) | null = null;
  /** True once an overwrite has failed for lack of space: this segment then competes with appends for free space. */
  #isCopyOnWrite = false;

  /** `ready`: the segment with the number `id` that recovery found, if any. */
  constructor(options: PreallocatorOptions, id: number, ready: Segment | null) {
    this.#options = options;
    this.#nextId = id;
    this.#ready = ready;
  }

  /** True while there is no room for the next segment. Attempts go on by themselves. */
  get isOutOfSpace(): boolean {
    return this.#isDiskFull;
  }

  /** Makes the next segment unless there is one. */
  preallocate(): void {
    if (this.#ready === null && this.#state === 'idle') this.#createIfSpace();
  }

  /** Calls `then` with the next segment as soon as it is there and has at least `size` bytes. */
  take(size: number, onReady: (segment: Segment) => void): void {
    this.#request = { size, onReady };
    if (this.#state === 'idle') this.#serveRequest();
  }

  /** Tries again at once if it waits for room: there may be some now. */
  retryNow(): void {
    if (this.#state !== 'waiting') return;
    this.#retryTimer?.cancel();
    this.#createIfSpace();
  }

  /**
   * Deletes the preallocated segment, because an append has failed for lack of space. On a copy-on-write file system
   * the segment reserves nothing for later writes, but its space lets the node run the commands that free more.
   */
  deletePreallocated(): void {
    this.#isCopyOnWrite = true;
    const ready = this.#ready;
    if (ready === null || this.#state !== 'idle') return;
    this.#isDiskFull = true;
    this.#state = 'making';
    // If the removal fails, the next attempt replaces the file. Recovery works with and without it.
    const onDeleted = () => (this.#state === 'closed' ? this.#onClosed?.() : this.#scheduleRetry());
    this.#closeReadySegment(() => this.#options.files.remove(ready.path, onDeleted));
  }

  /** Stops making a segment, and closes a finished one. An append that waits for a segment gets none. */
  close(done: () => void): void {
    const state = this.#state;
    this.#state = 'closed';
    this.#request = null;
    this.#retryTimer?.cancel();
    if (state === 'making') this.#onClosed = done;
    else this.#closeReadySegment(done);
  }

  #serveRequest(): void {
    const ready = this.#ready;
    const request = this.#request;
    if (request === null) return;
    if (ready !== null && ready.size >= request.size) {
      this.#ready = null;
      this.#request = null;
      this.#nextId++;
      request.onReady(ready);
    } else {
      this.#state = 'making';
      this.#closeReadySegment(() => this.#createIfSpace());
    }
  }

  #createIfSpace(): void {
    if (!this.#isCopyOnWrite || this.#request !== null || this.#state === 'closed') {
      this.#create();
      return;
    }
    // A futile attempt would fill the disk for a moment, and make appends fail.
    this.#state = 'making';
    const { files, directory, segment_bytes } = this.#options;
    files.room(directory, (error, free_bytes) => {
      const hasSpace = error !== null || free_bytes >= segment_bytes + Math.min(segment_bytes, HEADROOM_BYTES);
      if (hasSpace || this.#state === 'closed') return this.#create();
      this.#isDiskFull = true;
      this.#scheduleRetry();
    });
  }

  /** Creates the next segment, large enough for the append that waits. */
  #create(): void {
    if (this.#state === 'closed') {
      this.#onClosed?.();
      return;
    }
    this.#state = 'making';
    const { segment_bytes } = this.#options;
    const size = roundUpToSectors(Math.max(segment_bytes, this.#request?.size ?? 0));
    const isCancelled = () => this.#state === 'closed';
    const isUrgent = () => this.#request !== null;
    createSegment({ ...this.#options, id: this.#nextId, size, isCancelled, isUrgent }, (error, segment) => {
      this.#ready = segment;
      if (this.#state === 'closed') return this.#closeReadySegment(() => this.#onClosed?.());
      this.#isDiskFull = isOutOfSpace(error);
      if (this.#isDiskFull) this.#scheduleRetry();
      else if (error) this.#options.fatal(error);
      else {
        this.#state = 'idle';
        this.#serveRequest();
      }
    });
  }

  #scheduleRetry(): void {
    this.#state = 'waiting';
    this.#retryTimer = this.#options.scheduler.after(DISK_FULL_RETRY_MS, () => this.#createIfSpace());
  }

  #closeReadySegment(done: () => void): void {
    const ready = this.#ready;
    this.#ready = null;
    if (ready === null) done();
    else ready.file.close(done);
  }
}
