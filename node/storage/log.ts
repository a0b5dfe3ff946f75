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
import { type Callback, type FileError, isOutOfSpace } from '../world/world.js';
import { CompactedError, StorageError } from './errors.js';
import type { SegmentInventory, SegmentPin } from './inventory.js';
import {
  decodeRecord,
  type EntryBatchHeader,
  encodeWriteBatch,
  type GroupHardState,
  type LogLocation,
  RECORD_KIND,
  type ResolvedWriteBatch,
  roundUpToSectors,
  type StartRecord,
  type WriteBatch,
  writeBatchLength,
} from './record.js';
import { type LogRecovery, type LogRecoveryOptions, recoverLog } from './recover.js';
import { SegmentDeleter } from './removal.js';
import type { RecoveredGroups } from './replay.js';
import { createSegment, SEGMENT_HEADER_BYTES, type Segment, segmentPath } from './segment.js';
import { SegmentFiles } from './segment-files.js';
import { SegmentPreallocator } from './spare.js';

export type { SegmentPin } from './inventory.js';
export type { EntryBatchHeader, GroupHardState, LogLocation, StartRecord, WriteBatch } from './record.js';
export type { CheckpointEntry, RecoveredBatch, RecoveredGroup, RecoveredGroups } from './replay.js';

/** Default length of a segment. */
const DEFAULT_SEGMENT_BYTES = 64 << 20;
/** A new node starts with a smaller segment, so that it is made at once. */
const FIRST_SEGMENT_BYTES = 1 << 20;
/** When no next segment can be made and the current one has less than this free, `space` returns 'full'. */
const RESERVE_BYTES = 256 << 10;
/** Limit for the length of a batch. */
const WRITE_BATCH_BYTES_MAX = 1 << 30;
/** The buffer for encoding batches is replaced when a batch made it larger than this. */
const REUSED_BUFFER_BYTES_MAX = 4 << 20;
/** Delay before a write that failed for lack of space is repeated. */
const WRITE_RETRY_MS = 100;
/** `space` returns 'full' after this many failures of one write. Until then, deleting the next segment may still help. */
const WRITE_FAILURES_UNTIL_FULL = 4;

export interface WriteAheadLogOptions<Header extends EntryBatchHeader> extends LogRecoveryOptions<Header> {
  /** Length of new segments; default SEGMENT_BYTES. */
  readonly segment_bytes?: number;
  /** Called at most once, when the disk failed: nothing more becomes durable and the process has to end. */
  readonly fatal: (error: FileError) => void;
}

/**
 * 'low': there is no space for the next segment. 'full': in addition, the current segment is nearly used up, or writes
 * to it keep failing. Both states end by themselves when there is free space again.
 */
export type LogSpaceStatus = 'ok' | 'low' | 'full';

/** The result of `openLog`. */
export interface OpenedLog<Header extends EntryBatchHeader> {
  readonly log: WriteAheadLog;
  readonly recoveredLog: RecoveredGroups<Header>;
}

/** Opens the log in a folder, or begins one. Fails with StorageError when the log is damaged or has an unknown format. */
export function openLog<Header extends EntryBatchHeader>(
  options: WriteAheadLogOptions<Header>,
  done: Callback<OpenedLog<Header> | null>,
): void {
  recoverLog(options, (error, recovery) => {
    if (error || recovery === null) return done(error, null);
    const onOpened = (current: Segment, position: number) => {
      const log = new WriteAheadLog(options, recovery, current, position);
      done(null, { log, recoveredLog: recovery.recovered });
    };
    if (recovery.current !== null) return onOpened(recovery.current, recovery.position);
    const size = Math.min(FIRST_SEGMENT_BYTES, roundUpToSectors(options.segment_bytes ?? DEFAULT_SEGMENT_BYTES));
    createSegment({ ...options, id: 1, size }, (createError, segment) => {
      if (createError || segment === null) done(createError, null);
      else onOpened(segment, SEGMENT_HEADER_BYTES);
    });
  });
}

export class WriteAheadLog {
  /** Durations of writes. Each write is a sync too. */
  readonly syncDurations = new DurationHistogram();
  /** Number of runs that were read. */
  readCount = 0;
  readonly #scheduler: Scheduler;
  readonly #directory: string;
  readonly #preallocator: SegmentPreallocator;
  readonly #segmentFiles: SegmentFiles;
  readonly #hardStates = new Map<string, GroupHardState>();
  #segment: Segment;
  /** Where the next batch goes. */
  #position: number;
  /** Number of the next batch. */
  #nextBatchNumber: number;
  readonly #inventory: SegmentInventory;
  /** Starts that recovery found necessary. They are written with the next batch. */
  #pendingStarts: readonly StartRecord[];
  readonly #deleter: SegmentDeleter;
  #buffer: Buffer = Buffer.alloc(0);
  #appendState: 'no' | 'waiting' | 'writing' = 'no';
  /** How often the current batch has failed for lack of space. */
  #writeFailures = 0;
  #writeRetry: Timer | null = null;
  #hasFailed = false;
  #isClosed = false;
  #onClosed: (() => void) | null = null;
  readonly #onFatal: (error: FileError) => void;

  constructor(
    options: WriteAheadLogOptions<EntryBatchHeader>,
    recovery: LogRecovery<EntryBatchHeader>,
    current: Segment,
    position: number,
  ) {
    const { files, directory, scheduler } = options;
    this.#scheduler = scheduler;
    this.#directory = directory;
    this.#onFatal = options.fatal;
    this.#segment = current;
    this.#position = position;
    this.#nextBatchNumber = recovery.nextBatchNumber;
    this.#inventory = recovery.inventory;
    this.#pendingStarts = recovery.starts;
    if (this.#inventory.newestSegment === 0) this.#inventory.beginSegment(current.id, 0);
    for (const [group, { term, vote }] of recovery.recovered) this.#hardStates.set(group, { group, term, vote });
    this.#segmentFiles = new SegmentFiles(files, directory);
    this.#segmentFiles.add(current.id, current.file);
    const segment_bytes = options.segment_bytes ?? DEFAULT_SEGMENT_BYTES;
    const fatal = (error: FileError) => this.#fail(error);
    this.#preallocator = new SegmentPreallocator(
      { files, scheduler, directory, segment_bytes, fatal },
      current.id + 1,
      recovery.preallocated,
    );
    this.#deleter = new SegmentDeleter({
      files,
      scheduler,
      directory,
      inventory: this.#inventory,
      segmentFiles: this.#segmentFiles,
    });
    this.#preallocator.preallocate();
  }

  /**
   * Makes a batch durable, then calls `done` with the places of its runs, in order. The next append may start inside `done`, not before. Runs must not change
   * until then. If the disk has no space for the batch, the append waits. After `fatal`, `done` is never called; after `close`, only for an append
   * that was being written.
   */
  append(batch: WriteBatch, done: (locations: LogLocation[]) => void): void {
    if (this.#hasFailed || this.#isClosed || this.#onClosed !== null) return;
    if (this.#appendState !== 'no') throw new Error('a log append began while another was in progress');
    for (const state of batch.hardStates) this.#hardStates.set(state.group, state);
    const resolved = this.#position === SEGMENT_HEADER_BYTES ? this.#asFirstBatch(batch) : this.#resolveBatch(batch);
    const length = writeBatchLength(resolved);
    if (length > WRITE_BATCH_BYTES_MAX) throw new Error(`a write batch of ${length} bytes is too large`);
    if (this.#position + length <= this.#segment.size) this.#write(resolved, length, done);
    else this.#writeToNextSegment(this.#asFirstBatch(batch), done);
  }

  /**
   * Reads the run at `place`. Fails with StorageError ROT when its bytes are damaged, and with ReleasedError when its segment was removed before the read
   * began.
   */
  read(location: LogLocation, done: Callback<Buffer>): void {
    const { segment, offset, length } = location;
    this.readCount++;
    if (this.#deleter.isDeleted(segment)) {
      const compacted = new CompactedError(segmentPath(this.#directory, segment));
      this.#scheduler.defer(() => done(compacted, Buffer.alloc(0)));
      return;
    }
    const verify: Callback<Buffer> = (error, bytes) => {
      if (error) return done(error, bytes);
      const record = decodeRecord(bytes, segment, offset);
      if (record !== null && record.kind === RECORD_KIND.entryBatch) done(null, record.body);
      else
        done(
          new StorageError('ROT', segmentPath(this.#directory, segment), offset, 'an entry batch is corrupt'),
          bytes,
        );
    };
    this.#segmentFiles.read(segment, offset, length, verify);
  }

  spaceStatus(): LogSpaceStatus {
    if (this.#writeFailures > 0) return this.#writeFailures < WRITE_FAILURES_UNTIL_FULL ? 'low' : 'full';
    if (!this.#preallocator.isOutOfSpace) return 'ok';
    const reserve = Math.min(RESERVE_BYTES, this.#segment.size / 4);
    return this.#appendState === 'waiting' || this.#segment.size - this.#position < reserve ? 'full' : 'low';
  }

  /**
   * Entries of the group up to `index` are no longer needed: a durable checkpoint replaces them, and nobody is going to read them. Removes, in the background,
   * the oldest segments that no group needs. Has to be called anew after a start.
   */
  release(group: string, index: number): void {
    this.#inventory.release(group, index);
    this.#deleteUnneededSegments();
  }

  /** The group, and its entry, that keep the oldest remaining segment from being removed; null when that segment is the one being written to. */
  findPin(): SegmentPin | null {
    return this.#inventory.findPin(this.#position);
  }

  /** Bytes of log in all segments, without the segment made in advance. */
  usedBytes(): number {
    return this.#inventory.sealed_bytes + this.#position;
  }

  /** Waits for a running append, removal and reads, then closes all files. Nothing may be read after this call. */
  close(done: () => void): void {
    this.#onClosed = done;
    this.#writeRetry?.cancel();
    this.#deleter.close();
    this.#closeIfIdle();
  }

  /** A batch with the starts that the log itself adds. */
  #resolveBatch({ hardStates, starts, entryBatches }: WriteBatch): ResolvedWriteBatch {
    const resolvedStarts = [...this.#pendingStarts, ...starts].map((start) => this.#inventory.resolveStart(start));
    return { hardStates, endMarkers: [], starts: resolvedStarts, entryBatches };
  }

  /** A batch as the first one of a segment: it repeats all hard states and marks, so that only entries of older segments are still needed. */
  #asFirstBatch(batch: WriteBatch): ResolvedWriteBatch {
    return {
      ...this.#resolveBatch(batch),
      hardStates: [...this.#hardStates.values()],
      endMarkers: this.#inventory.endMarkers(),
    };
  }

  #writeToNextSegment(batch: ResolvedWriteBatch, done: (locations: LogLocation[]) => void): void {
    this.#appendState = 'waiting';
    const length = writeBatchLength(batch);
    this.#preallocator.take(SEGMENT_HEADER_BYTES + length, (segment) => {
      this.#segmentFiles.endWriting(this.#segment.id);
      this.#segmentFiles.add(segment.id, segment.file);
      this.#inventory.beginSegment(segment.id, this.#position);
      this.#segment = segment;
      this.#position = SEGMENT_HEADER_BYTES;
      this.#write(batch, length, done);
    });
  }

  #write(batch: ResolvedWriteBatch, length: number, done: (locations: LogLocation[]) => void): void {
    const current = this.#segment;
    const position = this.#position;
    const bytes = this.#encodingBuffer(length);
    const locations = encodeWriteBatch(bytes, batch, this.#nextBatchNumber, current.id, position);
    const startedAt = this.#scheduler.now();
    this.#writeWithRetry(position, bytes, (error) => {
      this.#appendState = 'no';
      if (!error) this.syncDurations.recordMs(this.#scheduler.now() - startedAt);
      if (error) this.#fail(error);
      else if (!this.#hasFailed) this.#onBatchDurable(batch, length, () => done(locations));
      this.#closeIfIdle();
    });
  }

  /** If the log is closed or fails while the write waits for space, `done` is not called. */
  #writeWithRetry(position: number, bytes: Buffer, done: Callback): void {
    this.#appendState = 'writing';
    this.#segment.file.write(position, bytes, (error) => {
      if (!isOutOfSpace(error)) {
        this.#writeFailures = 0;
        done(error);
        return;
      }
      this.#writeFailures++;
      this.#appendState = 'waiting';
      if (this.#hasFailed || this.#onClosed !== null) {
        this.#closeIfIdle();
        return;
      }
      this.#preallocator.deletePreallocated();
      this.#writeRetry = this.#scheduler.after(WRITE_RETRY_MS, () => this.#writeWithRetry(position, bytes, done));
    });
  }

  /** A batch has become durable. */
  #onBatchDurable({ starts, entryBatches }: ResolvedWriteBatch, length: number, done: () => void): void {
    this.#position += length;
    this.#nextBatchNumber++;
    this.#pendingStarts = [];
    for (const start of starts) this.#inventory.applyStart(start);
    for (const entryBatch of entryBatches) this.#inventory.applyEntryBatch(entryBatch);
    // Not earlier: so there is never more than one segment behind one that has no durable batch.
    this.#preallocator.preallocate();
    this.#deleteUnneededSegments();
    done();
  }

  /** The buffer for a batch. One is enough, since only one batch is written at a time. */
  #encodingBuffer(length: number): Buffer {
    if (length > this.#buffer.length || this.#buffer.length > REUSED_BUFFER_BYTES_MAX)
      this.#buffer = Buffer.allocUnsafeSlow(length <= REUSED_BUFFER_BYTES_MAX ? ceilPowerOfTwo(length) : length);
    return this.#buffer.subarray(0, length);
  }

  /** Removes segments that nobody needs. Not while the current segment is empty, because the newest hard states are in the one before it then. */
  #deleteUnneededSegments(): void {
    if (this.#hasFailed || this.#isClosed || this.#onClosed !== null || this.#position === SEGMENT_HEADER_BYTES) return;
    this.#deleter.deleteOldest((error) => {
      if (error) this.#fail(error);
      else this.#preallocator.retryNow();
      this.#deleteUnneededSegments();
      this.#closeIfIdle();
    });
  }

  #fail(error: FileError): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#onFatal(error);
  }

  #closeIfIdle(): void {
    const done = this.#onClosed;
    if (done === null || this.#appendState === 'writing' || this.#deleter.isDeleting) return;
    this.#onClosed = null;
    this.#isClosed = true;
    this.#preallocator.close(() => this.#segmentFiles.close(done));
  }
}

function ceilPowerOfTwo(n: number): number {
  return 2 ** Math.ceil(Math.log2(n));
}
