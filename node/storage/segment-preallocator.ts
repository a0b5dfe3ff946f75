/** Creates the next log segment in the background, so that an append does not have to wait for it. */
import type { Scheduler } from '../../protocol/platform/env.js';
import { type FileError, type FileSystem, isOutOfSpace } from '../environment/environment.js';
import { roundUpToSectors } from './log-format.js';
import { createSegment, type Segment } from './segment.js';

const DISK_FULL_RETRY_MS = 1000;
/** On a copy-on-write file system, a new segment must leave this much free space, or its own size if less. */
const FREE_SPACE_BYTES_MIN = 4 << 20;
/** A lack of space shortens segments down to this size, which is the minimum of the setting `segment_bytes`. */
export const SEGMENT_BYTES_MIN = 64 << 10;

interface PreallocatorOptions {
  readonly files: FileSystem;
  readonly scheduler: Scheduler;
  readonly directory: string;
  /** Size of a segment, unless a larger write batch is waiting or the disk is nearly full. */
  readonly segment_bytes: number;
  /** Called if the disk fails for any reason other than being full. */
  readonly fatal: (error: FileError) => void;
}

/** An append that is waiting for the next segment. There is at most one. */
interface SegmentRequest {
  readonly size: number;
  readonly onReady: (segment: Segment) => void;
}

export class SegmentPreallocator {
  /** The free space of the disk, as last measured. */
  freeBytes = Number.POSITIVE_INFINITY;
  /** Lowers `segment_bytes` if the disk turns out to be smaller than it was at startup. */
  segmentBytesMax = Number.POSITIVE_INFINITY;
  readonly #options: PreallocatorOptions;
  #nextId: number;
  #readySegment: Segment | null;
  #request: SegmentRequest | null = null;
  #state: 'idle' | 'making' | 'waiting' | 'closed' = 'idle';
  #retryTimer: { cancel(): void } | null = null;
  #isDiskFull = false;
  #onClosed: (() => void) | null = null;
  /** True once an overwrite has failed for lack of space. Preallocation then competes with appends for space. */
  #isCopyOnWrite = false;
  #makingBytes = 0;

  /** `ready` is the preallocated segment that recovery found, if any. It must have the number `id`. */
  constructor(options: PreallocatorOptions, id: number, ready: Segment | null) {
    this.#options = options;
    this.#nextId = id;
    this.#readySegment = ready;
  }

  /** True while there is no disk space for the next segment. Preallocation is retried automatically. */
  get isOutOfSpace(): boolean {
    return this.#isDiskFull;
  }

  get isReady(): boolean {
    return this.#readySegment !== null;
  }

  /** Size of the segment that is preallocated or being created. */
  get fileBytes(): number {
    return this.#readySegment?.size ?? this.#makingBytes;
  }

  /** Starts creating the next segment, unless one exists that is not oversized. */
  preallocate(): void {
    const ready = this.#readySegment;
    if (this.#state !== 'idle') return;
    if (ready === null) this.#createIfSpace();
    else if (this.isOversized(ready)) this.#replace(ready);
  }

  /** Replaces the preallocated segment if a much shorter one suits the free space. */
  shorten(): void {
    const ready = this.#readySegment;
    if (ready !== null && this.#state === 'idle' && ready.size > 2 * this.#nextSegmentBytes()) this.#replace(ready);
  }

  /** True for a segment that was created with a much larger size, as by a release that ignored the size of the disk. */
  isOversized({ size }: Segment): boolean {
    return size > 2 * Math.max(this.#segmentBytes, SEGMENT_BYTES_MIN);
  }

  /** Calls `onReady` with the next segment as soon as it exists and has at least `size` bytes. */
  take(size: number, onReady: (segment: Segment) => void): void {
    this.#request = { size, onReady };
    if (this.#state === 'idle') this.#serveWaitingAppend();
  }

  /** Retries immediately if preallocation is waiting for disk space, because some may have been freed. */
  retryNow(): void {
    if (this.#state !== 'waiting') return;
    this.#retryTimer?.cancel();
    this.#createIfSpace();
  }

  /**
   * Deletes the preallocated segment after an append has failed for lack of space. On a copy-on-write file system the
   * segment reserves nothing for later writes, but its space lets the node run the commands that free more.
   */
  deletePreallocated(): void {
    this.#isCopyOnWrite = true;
    const ready = this.#readySegment;
    if (ready === null || this.#state !== 'idle') return;
    this.#isDiskFull = true;
    this.#state = 'making';
    // If the deletion fails, the next attempt replaces the file. Recovery works with or without it.
    const onDeleted = () => (this.#state === 'closed' ? this.#onClosed?.() : this.#scheduleRetry());
    this.#closeReadySegment(() => this.#options.files.remove(ready.path, onDeleted));
  }

  /** Cancels preallocation and closes a finished segment. A waiting append never gets its segment. */
  close(done: () => void): void {
    const state = this.#state;
    this.#state = 'closed';
    this.#request = null;
    this.#retryTimer?.cancel();
    if (state === 'making') this.#onClosed = done;
    else this.#closeReadySegment(done);
  }

  #serveWaitingAppend(): void {
    const ready = this.#readySegment;
    const request = this.#request;
    if (request === null) return;
    if (ready !== null && ready.size >= request.size) {
      this.#readySegment = null;
      this.#request = null;
      this.#nextId++;
      request.onReady(ready);
    } else if (ready === null) this.#createIfSpace();
    else this.#replace(ready);
  }

  /** Deletes the segment first, because its successor may need the space. If that fails, the file is overwritten. */
  #replace(ready: Segment): void {
    this.#state = 'making';
    this.#closeReadySegment(() => this.#options.files.remove(ready.path, () => this.#createIfSpace()));
  }

  #createIfSpace(): void {
    if (!this.#isCopyOnWrite || this.#request !== null || this.#state === 'closed') {
      this.#createNextSegment();
      return;
    }
    // Check the free space first, because a futile attempt would briefly fill the disk and make appends fail.
    this.#state = 'making';
    const { files, directory } = this.#options;
    const segment_bytes = this.#nextSegmentBytes();
    files.freeBytes(directory, (error, free_bytes) => {
      const hasSpace = error !== null || free_bytes >= segment_bytes + Math.min(segment_bytes, FREE_SPACE_BYTES_MIN);
      if (hasSpace || this.#state === 'closed') return this.#createNextSegment();
      this.#isDiskFull = true;
      this.#scheduleRetry();
    });
  }

  #createNextSegment(): void {
    if (this.#state === 'closed') {
      this.#onClosed?.();
      return;
    }
    this.#state = 'making';
    const size = roundUpToSectors(Math.max(this.#nextSegmentBytes(), this.#request?.size ?? 0));
    const isCancelled = () => this.#state === 'closed';
    const isUrgent = () => this.#request !== null;
    this.#makingBytes = size;
    createSegment({ ...this.#options, id: this.#nextId, size, isCancelled, isUrgent }, (error, segment) => {
      this.#makingBytes = 0;
      this.#readySegment = segment;
      if (this.#state === 'closed') return this.#closeReadySegment(() => this.#onClosed?.());
      this.#isDiskFull = isOutOfSpace(error);
      if (this.#isDiskFull) this.#scheduleRetry();
      else if (error) this.#options.fatal(error);
      else {
        this.#state = 'idle';
        this.#serveWaitingAppend();
      }
    });
  }

  /** A segment leaves half of the free space to the checkpoints that allow older segments to be deleted. */
  #nextSegmentBytes(): number {
    return Math.min(this.#segmentBytes, Math.max(SEGMENT_BYTES_MIN, Math.floor(this.freeBytes / 2)));
  }

  get #segmentBytes(): number {
    return Math.min(this.#options.segment_bytes, this.segmentBytesMax);
  }

  #scheduleRetry(): void {
    this.#state = 'waiting';
    this.#retryTimer = this.#options.scheduler.after(DISK_FULL_RETRY_MS, () => this.#createIfSpace());
  }

  #closeReadySegment(done: () => void): void {
    const ready = this.#readySegment;
    this.#readySegment = null;
    if (ready === null) done();
    else ready.file.close(done);
  }
}
