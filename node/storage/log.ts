/**
 * The log of a node: one sequence of batches for all its groups, in segments. One write makes a batch durable. Only one batch is written at a time; meanwhile
 * the caller collects the next one.
 *
 * The log withstands power cuts (record.ts, scan.ts: a batch is there whole or not at all), rot (every byte is covered by a checksum; damaged data is refused,
 * never skipped) and a full disk (a segment takes its room before it is used). A failed sync ends the node, because the system may have dropped what it could
 * not write.
 *
 * On a copy-on-write file system (btrfs, ZFS, APFS) an overwrite needs new blocks, so even a write into a preallocated
 * segment can fail for lack of space. That write is repeated, with the same bytes at the same position, until it
 * succeeds. Repeating only the sync would be wrong, because the kernel may have marked the failed pages clean. A power
 * cut in between leaves some sectors of one batch, which recovery treats like any other torn write.
 *
 * Once checkpoints replace its entries, the log is removed from the front, segment by segment. Nothing else in the removed segments is missed: each segment
 * starts with the newest hard state of every group, and with marks that tell where their logs ended. So the newest segment has all of them as soon as its first
 * batch is durable, and no older one is removed before that.
 */
import type { Scheduler, Timer } from '../../protocol/env.js';
import { DurationHistogram } from '../../protocol/histogram.js';
import { type Done, type FileError, isFull } from '../world/world.js';
import { ReleasedError, StorageError } from './errors.js';
import type { Inventory, Pin } from './inventory.js';
import {
  type Batch,
  batchLength,
  decodeRecord,
  encodeBatch,
  type HardState,
  type LogPlace,
  RECORD,
  type RunHead,
  type Start,
  type WrittenBatch,
  wholeSectors,
} from './record.js';
import { type RecoverOptions, type Recovery, recover } from './recover.js';
import { Removal } from './removal.js';
import type { Recovered } from './replay.js';
import { createSegment, HEADER_BYTES, type Segment, segmentPath } from './segment.js';
import { SegmentFiles } from './segment-files.js';
import { Spare } from './spare.js';

export type { Pin } from './inventory.js';
export type { Batch, HardState, LogPlace, RunHead, Start } from './record.js';
export type { CheckpointEntry, Recovered, RecoveredGroup, RecoveredRun } from './replay.js';

/** Default length of a segment. */
const SEGMENT_BYTES = 64 << 20;
/** A new node starts with a smaller segment, so that it is made at once. */
const FIRST_SEGMENT_BYTES = 1 << 20;
/** When no next segment can be made and the current one has less than this free, `space` returns 'full'. */
const RESERVE_BYTES = 256 << 10;
/** Limit for the length of a batch. */
const BATCH_BYTES_MAX = 1 << 30;
/** The buffer for encoding batches is replaced when a batch made it larger than this. */
const BUFFER_BYTES_KEPT = 4 << 20;
/** Delay before a write that failed for lack of space is repeated. */
const WRITE_RETRY_MS = 100;
/** `space` returns 'full' after this many failures of one write. Until then, deleting the next segment may still help. */
const WRITE_FAILURES_UNTIL_FULL = 4;

export interface LogOptions<Head extends RunHead> extends RecoverOptions<Head> {
  /** Length of new segments; default SEGMENT_BYTES. */
  readonly segment_bytes?: number;
  /** Called at most once, when the disk failed: nothing more becomes durable and the process has to end. */
  readonly fatal: (error: FileError) => void;
}

/**
 * 'low': there is no space for the next segment. 'full': in addition, the current segment is nearly used up, or writes
 * to it keep failing. Both states end by themselves when there is free space again.
 */
export type Space = 'ok' | 'low' | 'full';

/** The result of `openLog`. */
export interface OpenedLog<Head extends RunHead> {
  readonly log: Log;
  readonly recoveredLog: Recovered<Head>;
}

/** Opens the log in a folder, or begins one. Fails with StorageError when the log is damaged or has an unknown format. */
export function openLog<Head extends RunHead>(options: LogOptions<Head>, done: Done<OpenedLog<Head> | null>): void {
  recover(options, (error, recovery) => {
    if (error || recovery === null) return done(error, null);
    const opened = (current: Segment, position: number) => {
      const log = new Log(options, recovery, current, position);
      done(null, { log, recoveredLog: recovery.recovered });
    };
    if (recovery.current !== null) return opened(recovery.current, recovery.position);
    const size = Math.min(FIRST_SEGMENT_BYTES, wholeSectors(options.segment_bytes ?? SEGMENT_BYTES));
    createSegment({ ...options, id: 1, size }, (createError, segment) => {
      if (createError || segment === null) done(createError, null);
      else opened(segment, HEADER_BYTES);
    });
  });
}

export class Log {
  /** Durations of writes. Each write is a sync too. */
  readonly syncs = new DurationHistogram();
  /** Number of runs that were read. */
  reads = 0;
  readonly #scheduler: Scheduler;
  readonly #folder: string;
  readonly #spare: Spare;
  readonly #files: SegmentFiles;
  readonly #states = new Map<string, HardState>();
  #current: Segment;
  /** Where the next batch goes. */
  #position: number;
  /** Number of the next batch. */
  #next: number;
  readonly #inventory: Inventory;
  /** Starts that recovery found necessary. They are written with the next batch. */
  #starts: readonly Start[];
  readonly #removal: Removal;
  #buffer: Buffer = Buffer.alloc(0);
  #appending: 'no' | 'waiting' | 'writing' = 'no';
  /** How often the current batch has failed for lack of space. */
  #writeFailures = 0;
  #writeRetry: Timer | null = null;
  #failed = false;
  #closed = false;
  #closing: (() => void) | null = null;
  readonly #report: (error: FileError) => void;

  constructor(options: LogOptions<RunHead>, recovery: Recovery<RunHead>, current: Segment, position: number) {
    const { files, folder, scheduler } = options;
    this.#scheduler = scheduler;
    this.#folder = folder;
    this.#report = options.fatal;
    this.#current = current;
    this.#position = position;
    this.#next = recovery.next;
    this.#inventory = recovery.inventory;
    this.#starts = recovery.starts;
    if (this.#inventory.newest === 0) this.#inventory.begin(current.id, 0);
    for (const [group, { term, vote }] of recovery.recovered) this.#states.set(group, { group, term, vote });
    this.#files = new SegmentFiles(files, folder);
    this.#files.add(current.id, current.file);
    const segment_bytes = options.segment_bytes ?? SEGMENT_BYTES;
    const fatal = (error: FileError) => this.#fail(error);
    this.#spare = new Spare({ files, scheduler, folder, segment_bytes, fatal }, current.id + 1, recovery.spare);
    this.#removal = new Removal({ files, scheduler, folder, inventory: this.#inventory, open: this.#files });
    this.#spare.prepare();
  }

  /**
   * Makes a batch durable, then calls `done` with the places of its runs, in order. The next append may start inside `done`, not before. Runs must not change
   * until then. If the disk has no space for the batch, the append waits. After `fatal`, `done` is never called; after `close`, only for an append
   * that was being written.
   */
  append(batch: Batch, done: (places: LogPlace[]) => void): void {
    if (this.#failed || this.#closed || this.#closing !== null) return;
    if (this.#appending !== 'no') throw new Error('a log append began while another was in progress');
    for (const state of batch.states) this.#states.set(state.group, state);
    const whole = this.#position === HEADER_BYTES ? this.#first(batch) : this.#whole(batch);
    const length = batchLength(whole);
    if (length > BATCH_BYTES_MAX) throw new Error(`a write batch of ${length} bytes is too large`);
    if (this.#position + length <= this.#current.size) this.#write(whole, length, done);
    else this.#writeToNext(this.#first(batch), done);
  }

  /**
   * Reads the run at `place`. Fails with StorageError ROT when its bytes are damaged, and with ReleasedError when its segment was removed before the read
   * began.
   */
  read(place: LogPlace, done: Done<Buffer>): void {
    const { segment, offset, length } = place;
    this.reads++;
    if (this.#removal.took(segment)) {
      const gone = new ReleasedError(segmentPath(this.#folder, segment));
      this.#scheduler.defer(() => done(gone, Buffer.alloc(0)));
      return;
    }
    const check: Done<Buffer> = (error, bytes) => {
      if (error) return done(error, bytes);
      const record = decodeRecord(bytes, segment, offset);
      if (record !== null && record.kind === RECORD.run) done(null, record.body);
      else
        done(new StorageError('ROT', segmentPath(this.#folder, segment), offset, 'an entry batch is corrupt'), bytes);
    };
    this.#files.read(segment, offset, length, check);
  }

  space(): Space {
    if (this.#writeFailures > 0) return this.#writeFailures < WRITE_FAILURES_UNTIL_FULL ? 'low' : 'full';
    if (!this.#spare.low) return 'ok';
    const reserve = Math.min(RESERVE_BYTES, this.#current.size / 4);
    return this.#appending === 'waiting' || this.#current.size - this.#position < reserve ? 'full' : 'low';
  }

  /**
   * Entries of the group up to `index` are no longer needed: a durable checkpoint replaces them, and nobody is going to read them. Removes, in the background,
   * the oldest segments that no group needs. Has to be called anew after a start.
   */
  release(group: string, index: number): void {
    this.#inventory.release(group, index);
    this.#giveBack();
  }

  /** The group, and its entry, that keep the oldest remaining segment from being removed; null when that segment is the one being written to. */
  pinned(): Pin | null {
    return this.#inventory.pin(this.#position);
  }

  /** Bytes of log in all segments, without the segment made in advance. */
  bytes(): number {
    return this.#inventory.sealed_bytes + this.#position;
  }

  /** Waits for a running append, removal and reads, then closes all files. Nothing may be read after this call. */
  close(done: () => void): void {
    this.#closing = done;
    this.#writeRetry?.cancel();
    this.#removal.close();
    this.#closeWhenQuiet();
  }

  /** A batch with the starts that the log itself adds. */
  #whole({ states, starts, runs }: Batch): WrittenBatch {
    const all = [...this.#starts, ...starts].map((start) => this.#inventory.resolve(start));
    return { states, marks: [], starts: all, runs };
  }

  /** A batch as the first one of a segment: it repeats all hard states and marks, so that only entries of older segments are still needed. */
  #first(batch: Batch): WrittenBatch {
    return { ...this.#whole(batch), states: [...this.#states.values()], marks: this.#inventory.marks() };
  }

  #writeToNext(batch: WrittenBatch, done: (places: LogPlace[]) => void): void {
    this.#appending = 'waiting';
    const length = batchLength(batch);
    this.#spare.take(HEADER_BYTES + length, (segment) => {
      this.#files.letGo(this.#current.id);
      this.#files.add(segment.id, segment.file);
      this.#inventory.begin(segment.id, this.#position);
      this.#current = segment;
      this.#position = HEADER_BYTES;
      this.#write(batch, length, done);
    });
  }

  #write(batch: WrittenBatch, length: number, done: (places: LogPlace[]) => void): void {
    const current = this.#current;
    const position = this.#position;
    const bytes = this.#room(length);
    const places = encodeBatch(bytes, batch, this.#next, current.id, position);
    const started = this.#scheduler.now();
    this.#writeWithRetry(position, bytes, (error) => {
      this.#appending = 'no';
      if (!error) this.syncs.recordMs(this.#scheduler.now() - started);
      if (error) this.#fail(error);
      else if (!this.#failed) this.#advance(batch, length, () => done(places));
      this.#closeWhenQuiet();
    });
  }

  /** If the log is closed or fails while the write waits for space, `done` is not called. */
  #writeWithRetry(position: number, bytes: Buffer, done: Done): void {
    this.#appending = 'writing';
    this.#current.file.write(position, bytes, (error) => {
      if (!isFull(error)) {
        this.#writeFailures = 0;
        done(error);
        return;
      }
      this.#writeFailures++;
      this.#appending = 'waiting';
      if (this.#failed || this.#closing !== null) {
        this.#closeWhenQuiet();
        return;
      }
      this.#spare.freeSpace();
      this.#writeRetry = this.#scheduler.after(WRITE_RETRY_MS, () => this.#writeWithRetry(position, bytes, done));
    });
  }

  /** A batch has become durable. */
  #advance({ starts, runs }: WrittenBatch, length: number, done: () => void): void {
    this.#position += length;
    this.#next++;
    this.#starts = [];
    for (const start of starts) this.#inventory.start(start);
    for (const run of runs) this.#inventory.run(run);
    // Not earlier: so there is never more than one segment behind one that has no durable batch.
    this.#spare.prepare();
    this.#giveBack();
    done();
  }

  /** The buffer for a batch. One is enough, since only one batch is written at a time. */
  #room(length: number): Buffer {
    if (length > this.#buffer.length || this.#buffer.length > BUFFER_BYTES_KEPT)
      this.#buffer = Buffer.allocUnsafeSlow(length <= BUFFER_BYTES_KEPT ? ceilPowerOfTwo(length) : length);
    return this.#buffer.subarray(0, length);
  }

  /** Removes segments that nobody needs. Not while the current segment is empty, because the newest hard states are in the one before it then. */
  #giveBack(): void {
    if (this.#failed || this.#closed || this.#closing !== null || this.#position === HEADER_BYTES) return;
    this.#removal.next((error) => {
      if (error) this.#fail(error);
      else this.#spare.hurry();
      this.#giveBack();
      this.#closeWhenQuiet();
    });
  }

  #fail(error: FileError): void {
    if (this.#failed) return;
    this.#failed = true;
    this.#report(error);
  }

  #closeWhenQuiet(): void {
    const done = this.#closing;
    if (done === null || this.#appending === 'writing' || this.#removal.busy) return;
    this.#closing = null;
    this.#closed = true;
    this.#spare.close(() => this.#files.close(done));
  }
}

function ceilPowerOfTwo(n: number): number {
  return 2 ** Math.ceil(Math.log2(n));
}
