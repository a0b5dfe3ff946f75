/**
 * A node's write-ahead log: one sequence of write batches for all its Raft groups, stored in segment files. One write
 * makes a batch durable. Only one batch is written at a time, while the caller collects the next.
 *
 * The log tolerates power failures (a batch is atomic), bit rot (every byte has a checksum, and corrupt data is
 * rejected, never skipped) and a full disk (segments are preallocated). A failed sync is fatal, because the kernel may
 * have dropped the pages that it could not write.
 *
 * On a copy-on-write file system (btrfs, ZFS, APFS), even a write into a preallocated segment can fail for lack of
 * space. The write is retried, with the same bytes at the same position, until it succeeds. Retrying only the sync
 * would be wrong, because the kernel may have marked the failed pages clean. A power failure between attempts leaves
 * some sectors of one batch, which recovery treats like any other torn write.
 *
 * Once checkpoints replace their entries, segments are deleted, oldest first. Nothing else is lost with them, because
 * the first batch of each segment repeats every group's newest hard state and last index. No older segment is deleted
 * until that batch is durable.
 */
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import { DurationHistogram } from '../../protocol/util/histogram.js';
import { type Callback, type FileError, isOutOfSpace } from '../environment/environment.js';
import { CompactedError, StorageError } from './errors.js';
import {
  decodeRecord,
  type EntryBatchHeader,
  encodeWriteBatch,
  type GroupHardState,
  type LogLocation,
  type LogStartRecord,
  RECORD_KIND,
  type ResolvedWriteBatch,
  roundUpToSectors,
  type WriteBatch,
  writeBatchLength,
} from './log-format.js';
import { type LogRecovery, type LogRecoveryOptions, recoverLog } from './log-recovery.js';
import type { RecoveredGroups } from './log-replay.js';
import { createSegment, SEGMENT_HEADER_BYTES, type Segment, segmentPath } from './segment.js';
import { SegmentDeleter } from './segment-deleter.js';
import { SegmentFiles } from './segment-files.js';
import type { SegmentInventory, SegmentPin } from './segment-inventory.js';
import { SegmentPreallocator } from './segment-preallocator.js';

export type { EntryBatchHeader, GroupHardState, LogLocation, LogStartRecord, WriteBatch } from './log-format.js';
export type { CheckpointEntry, RecoveredGroups } from './log-replay.js';

const DEFAULT_SEGMENT_BYTES = 64 << 20;
/** A new node's first segment is small, so that creating it does not delay startup. */
const FIRST_SEGMENT_BYTES = 1 << 20;
/**
 * `spaceStatus` is 'full' if no next segment can be created and the current one has fewer free bytes than this. Release
 * 0.3.0 stopped at 256 KiB, so a log that it filled still has space for the elections that let checkpoints begin.
 */
const SEGMENT_RESERVE_BYTES = 64 << 10;
const WRITE_BATCH_BYTES_MAX = 1 << 30;
const REUSED_BUFFER_BYTES_MAX = 4 << 20;
const DISK_FULL_RETRY_MS = 100;
/** `spaceStatus` is 'full' after this many failures of one write. Until then, deleting the next segment may help. */
const WRITE_FAILURES_UNTIL_FULL = 4;

export interface WriteAheadLogOptions<Header extends EntryBatchHeader> extends LogRecoveryOptions<Header> {
  /** Size of new segments. Default: 64 MiB. */
  readonly segment_bytes?: number;
  /** Called at most once, if the disk fails. Nothing more becomes durable, and the process must exit. */
  readonly fatal: (error: FileError) => void;
}

/**
 * 'low': there is no space for the next segment. 'full': in addition, the current segment is nearly used up, or writes
 * to it keep failing. Both states clear automatically once space is freed.
 */
export type LogSpaceStatus = 'ok' | 'low' | 'full';

export interface OpenedLog<Header extends EntryBatchHeader> {
  readonly log: WriteAheadLog;
  readonly recoveredLog: RecoveredGroups<Header>;
}

/** Recovers or creates the write-ahead log. Fails with StorageError if it is corrupt or of an unknown format. */
export function openLog<Header extends EntryBatchHeader>(
  options: WriteAheadLogOptions<Header>,
  done: Callback<OpenedLog<Header> | null>,
): void {
  recoverLog(options, (error, recovery) => {
    if (error || recovery === null) return done(error, null);
    const onOpened = (current: Segment, position: number) => {
      const log = new WriteAheadLog(options, recovery, current, position);
      done(null, { log, recoveredLog: recovery.recoveredGroups });
    };
    if (recovery.currentSegment !== null) return onOpened(recovery.currentSegment, recovery.nextBatchOffset);
    const size = Math.min(FIRST_SEGMENT_BYTES, roundUpToSectors(options.segment_bytes ?? DEFAULT_SEGMENT_BYTES));
    createSegment({ ...options, id: 1, size }, (createError, segment) => {
      if (createError || segment === null) done(createError, null);
      else onOpened(segment, SEGMENT_HEADER_BYTES);
    });
  });
}

export class WriteAheadLog {
  /** Durations of the log's writes, each of which includes a sync. */
  readonly syncDurations = new DurationHistogram();
  readCount = 0;
  /** Total size of the write batches since the log was opened. */
  writtenBytes = 0;
  readonly directory: string;
  readonly #scheduler: Scheduler;
  readonly #preallocator: SegmentPreallocator;
  readonly #segmentFiles: SegmentFiles;
  readonly #hardStates = new Map<string, GroupHardState>();
  #segment: Segment;
  #writeOffset: number;
  #nextBatchNumber: number;
  readonly #inventory: SegmentInventory;
  /** Start records that recovery requires. They are written with the next write batch. */
  #pendingStartRecords: readonly LogStartRecord[];
  readonly #deleter: SegmentDeleter;
  #reusedBuffer: Buffer = Buffer.alloc(0);
  #appendState: 'no' | 'waiting' | 'writing' = 'no';
  /** How often the current write batch has failed for lack of space. */
  #writeFailures = 0;
  #writeRetry: Timer | null = null;
  /** The newest segment that `retireSegments` has covered, or 0. */
  #lastRetiredSegment = 0;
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
    this.directory = directory;
    this.#onFatal = options.fatal;
    this.#segment = current;
    this.#writeOffset = position;
    this.#nextBatchNumber = recovery.nextBatchNumber;
    this.#inventory = recovery.inventory;
    this.#pendingStartRecords = recovery.startRecords;
    if (this.#inventory.newestSegment === 0) this.#inventory.beginSegment(current, 0);
    for (const [group, { term, vote }] of recovery.recoveredGroups) this.#hardStates.set(group, { group, term, vote });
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
   * Makes a write batch durable, then calls `done` with the locations of its entry batches, in order. Until then the
   * entry batches must not change and no other append can begin. If the disk is full, the append waits. `done` is never
   * called after `fatal`, and after `close` only if the write was already in progress.
   */
  append(batch: WriteBatch, done: (locations: LogLocation[]) => void): void {
    if (this.#hasFailed || this.#isClosed || this.#onClosed !== null) return;
    if (this.#appendState !== 'no') throw new Error('a log append began while another was in progress');
    for (const state of batch.hardStates) this.#hardStates.set(state.group, state);
    const resolved =
      this.#writeOffset === SEGMENT_HEADER_BYTES ? this.#resolveFirstBatch(batch) : this.#resolveBatch(batch);
    const length = writeBatchLength(resolved);
    if (length > WRITE_BATCH_BYTES_MAX) throw new Error(`a write batch of ${length} bytes is too large`);
    if (this.#writeOffset + length <= this.#segment.size && !this.#shouldSealEarly())
      this.#write(resolved, length, done);
    else this.#writeToNextSegment(this.#resolveFirstBatch(batch), done);
  }

  /** Reads one entry batch. Fails with StorageError ROT if it is corrupt, or CompactedError if it was deleted. */
  read(location: LogLocation, done: Callback<Buffer>): void {
    const { segment, offset, length } = location;
    this.readCount++;
    if (this.#deleter.isDeleted(segment)) {
      const compacted = new CompactedError(segmentPath(this.directory, segment));
      this.#scheduler.defer(() => done(compacted, Buffer.alloc(0)));
      return;
    }
    const verify: Callback<Buffer> = (error, bytes) => {
      if (error) return done(error, bytes);
      const record = decodeRecord(bytes, segment, offset);
      if (record !== null && record.kind === RECORD_KIND.entryBatch) done(null, record.body);
      else
        done(new StorageError('ROT', segmentPath(this.directory, segment), offset, 'an entry batch is corrupt'), bytes);
    };
    this.#segmentFiles.read(segment, offset, length, verify);
  }

  spaceStatus(): LogSpaceStatus {
    if (this.#writeFailures > 0) return this.#writeFailures < WRITE_FAILURES_UNTIL_FULL ? 'low' : 'full';
    if (!this.#preallocator.isOutOfSpace) return 'ok';
    const reserve = Math.min(SEGMENT_RESERVE_BYTES, this.#segment.size / 4);
    return this.#appendState === 'waiting' || this.#segment.size - this.#writeOffset < reserve ? 'full' : 'low';
  }

  /**
   * Declares that a durable checkpoint replaces the group's entries up to `index`, which will not be read again.
   * Deletes unneeded segments in the background. Releases are not persisted, so repeat the call after a restart.
   */
  release(group: string, index: number): void {
    this.#inventory.release(group, index);
    this.#deleteUnneededSegments();
  }

  /** Marks all current segments for deletion. The caller must get a batch appended, and their entries released. */
  retireSegments(): void {
    this.#lastRetiredSegment = this.#segment.id;
  }

  get hasRetiredSegments(): boolean {
    return this.#inventory.oldestSegment <= this.#lastRetiredSegment;
  }

  /** True if the current segment is retired, and the next append, even of an empty batch, would leave it. */
  get isSealDue(): boolean {
    return this.#segment.id <= this.#lastRetiredSegment && this.#preallocator.isReady;
  }

  /** Returns the group and entry that prevent deleting the oldest segment, or null if no sealed one is needed. */
  findSegmentPin(): SegmentPin | null {
    return this.#inventory.findPin(this.#writeOffset);
  }

  /** Size of the log in all segments, excluding the preallocated segment. */
  usedBytes(): number {
    return this.#inventory.sealed_bytes + this.#writeOffset;
  }

  /** Size of all segment files, including the preallocated segment. */
  fileBytes(): number {
    return this.#inventory.fileBytes + this.#preallocator.fileBytes;
  }

  /** Reports the free space of the disk, so that new segments can be shortened to fit. */
  setSpace({ freeBytes, segmentBytesMax }: Pick<SegmentPreallocator, 'freeBytes' | 'segmentBytesMax'>): void {
    this.#preallocator.freeBytes = freeBytes;
    this.#preallocator.segmentBytesMax = segmentBytesMax;
  }

  /** Gives up most of the preallocated segment, whose space a checkpoint needs. */
  yieldSpace(): void {
    this.#preallocator.shorten();
  }

  /** Waits for the append, deletion and reads in progress, then closes all files. No reads are allowed afterwards. */
  close(done: () => void): void {
    this.#onClosed = done;
    this.#writeRetry?.cancel();
    this.#deleter.close();
    this.#closeIfIdle();
  }

  /** Only a sealed segment can be deleted, and an oversized one could take a long time to fill up. */
  #shouldSealEarly(): boolean {
    const isEmpty = this.#writeOffset === SEGMENT_HEADER_BYTES;
    return (
      !isEmpty && (this.isSealDue || (this.#preallocator.isReady && this.#preallocator.isOversized(this.#segment)))
    );
  }

  /** Adds the pending start records from recovery to a write batch, and resolves all its start records. */
  #resolveBatch({ hardStates, starts, entryBatches }: WriteBatch): ResolvedWriteBatch {
    const resolvedStarts = [...this.#pendingStartRecords, ...starts].map((start) =>
      this.#inventory.resolveStart(start),
    );
    return { hardStates, endMarkers: [], starts: resolvedStarts, entryBatches };
  }

  /** A segment's first batch repeats all hard states and end markers, so older segments matter only for entries. */
  #resolveFirstBatch(batch: WriteBatch): ResolvedWriteBatch {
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
      this.#inventory.beginSegment(segment, this.#writeOffset);
      this.#segment = segment;
      this.#writeOffset = SEGMENT_HEADER_BYTES;
      this.#write(batch, length, done);
    });
  }

  #write(batch: ResolvedWriteBatch, length: number, done: (locations: LogLocation[]) => void): void {
    const current = this.#segment;
    const position = this.#writeOffset;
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

  /** If the log closes or fails while the write is waiting for space, `done` is not called. */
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
      this.#writeRetry = this.#scheduler.after(DISK_FULL_RETRY_MS, () => this.#writeWithRetry(position, bytes, done));
    });
  }

  #onBatchDurable({ starts, entryBatches }: ResolvedWriteBatch, length: number, done: () => void): void {
    this.#writeOffset += length;
    this.writtenBytes += length;
    this.#nextBatchNumber++;
    this.#pendingStartRecords = [];
    for (const start of starts) this.#inventory.applyStart(start);
    for (const entryBatch of entryBatches) this.#inventory.applyEntryBatch(entryBatch);
    // Preallocate only now, so that at most one segment ever follows a segment without a durable batch.
    this.#preallocator.preallocate();
    this.#deleteUnneededSegments();
    done();
  }

  /** Returns the encoding buffer. One is enough, because only one batch is written at a time. */
  #encodingBuffer(length: number): Buffer {
    if (length > this.#reusedBuffer.length || this.#reusedBuffer.length > REUSED_BUFFER_BYTES_MAX)
      this.#reusedBuffer = Buffer.allocUnsafeSlow(length <= REUSED_BUFFER_BYTES_MAX ? ceilPowerOfTwo(length) : length);
    return this.#reusedBuffer.subarray(0, length);
  }

  /** Deletes nothing while the current segment is empty, because the newest hard states are in the previous one. */
  #deleteUnneededSegments(): void {
    if (this.#hasFailed || this.#isClosed || this.#onClosed !== null || this.#writeOffset === SEGMENT_HEADER_BYTES)
      return;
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
