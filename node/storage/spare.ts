/** The next segment: made in the background, so that an append need not wait for it. */
import type { Scheduler } from '../../protocol/env.js';
import { type FileError, type Files, isFull } from '../world/world.js';
import { wholeSectors } from './record.js';
import { createSegment, type Segment } from './segment.js';

/** Delay before another attempt while the disk is full, ms. */
const RETRY_MS = 1000;
/** On a copy-on-write file system, a new segment must leave this much space for appends, or its own size if less. */
const HEADROOM_BYTES = 4 << 20;

interface SpareOptions {
  readonly files: Files;
  readonly scheduler: Scheduler;
  readonly folder: string;
  /** Length of an ordinary segment. */
  readonly segment_bytes: number;
  /** Called when the disk failed for another reason than being full. */
  readonly fatal: (error: FileError) => void;
}

/** The append that waits for the segment. There is at most one. */
interface Taker {
  readonly size: number;
  readonly then: (segment: Segment) => void;
}

export class Spare {
  readonly #options: SpareOptions;
  /** Number of the next segment. */
  #id: number;
  #ready: Segment | null;
  #taker: Taker | null = null;
  #state: 'idle' | 'making' | 'waiting' | 'closed' = 'idle';
  #retry: { cancel(): void } | null = null;
  #full = false;
  #closing: (() => void) | null = null;
  /** True once an overwrite has failed for lack of space: this segment then competes with appends for free space. */
  #isCopyOnWrite = false;

  /** `ready`: the segment with the number `id` that recovery found, if any. */
  constructor(options: SpareOptions, id: number, ready: Segment | null) {
    this.#options = options;
    this.#id = id;
    this.#ready = ready;
  }

  /** True while there is no room for the next segment. Attempts go on by themselves. */
  get low(): boolean {
    return this.#full;
  }

  /** Makes the next segment unless there is one. */
  prepare(): void {
    if (this.#ready === null && this.#state === 'idle') this.#make();
  }

  /** Calls `then` with the next segment as soon as it is there and has at least `size` bytes. */
  take(size: number, then: (segment: Segment) => void): void {
    this.#taker = { size, then };
    if (this.#state === 'idle') this.#serve();
  }

  /** Tries again at once if it waits for room: there may be some now. */
  hurry(): void {
    if (this.#state !== 'waiting') return;
    this.#retry?.cancel();
    this.#make();
  }

  /**
   * Deletes the preallocated segment, because an append has failed for lack of space. On a copy-on-write file system
   * the segment reserves nothing for later writes, but its space lets the node run the commands that free more.
   */
  freeSpace(): void {
    this.#isCopyOnWrite = true;
    const ready = this.#ready;
    if (ready === null || this.#state !== 'idle') return;
    this.#full = true;
    this.#state = 'making';
    // If the removal fails, the next attempt replaces the file. Recovery works with and without it.
    const removed = () => (this.#state === 'closed' ? this.#closing?.() : this.#wait());
    this.#drop(() => this.#options.files.remove(ready.path, removed));
  }

  /** Stops making a segment, and closes a finished one. An append that waits for a segment gets none. */
  close(done: () => void): void {
    const state = this.#state;
    this.#state = 'closed';
    this.#taker = null;
    this.#retry?.cancel();
    if (state === 'making') this.#closing = done;
    else this.#drop(done);
  }

  #serve(): void {
    const ready = this.#ready;
    const taker = this.#taker;
    if (taker === null) return;
    if (ready !== null && ready.size >= taker.size) {
      this.#ready = null;
      this.#taker = null;
      this.#id++;
      taker.then(ready);
    } else {
      this.#state = 'making';
      this.#drop(() => this.#make());
    }
  }

  #make(): void {
    if (!this.#isCopyOnWrite || this.#taker !== null || this.#state === 'closed') {
      this.#create();
      return;
    }
    // A futile attempt would fill the disk for a moment, and make appends fail.
    this.#state = 'making';
    const { files, folder, segment_bytes } = this.#options;
    files.room(folder, (error, free_bytes) => {
      const fits = error !== null || free_bytes >= segment_bytes + Math.min(segment_bytes, HEADROOM_BYTES);
      if (fits || this.#state === 'closed') return this.#create();
      this.#full = true;
      this.#wait();
    });
  }

  /** Creates the next segment, large enough for the append that waits. */
  #create(): void {
    if (this.#state === 'closed') {
      this.#closing?.();
      return;
    }
    this.#state = 'making';
    const { segment_bytes } = this.#options;
    const size = wholeSectors(Math.max(segment_bytes, this.#taker?.size ?? 0));
    const cancelled = () => this.#state === 'closed';
    const urgent = () => this.#taker !== null;
    createSegment({ ...this.#options, id: this.#id, size, cancelled, urgent }, (error, segment) => {
      this.#ready = segment;
      if (this.#state === 'closed') return this.#drop(() => this.#closing?.());
      this.#full = isFull(error);
      if (this.#full) this.#wait();
      else if (error) this.#options.fatal(error);
      else {
        this.#state = 'idle';
        this.#serve();
      }
    });
  }

  #wait(): void {
    this.#state = 'waiting';
    this.#retry = this.#options.scheduler.after(RETRY_MS, () => this.#make());
  }

  #drop(done: () => void): void {
    const ready = this.#ready;
    this.#ready = null;
    if (ready === null) done();
    else ready.file.close(done);
  }
}
