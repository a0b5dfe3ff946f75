/** Recovers the write-ahead log at startup: verifies every byte of every segment and replays the records. */
import type { Scheduler } from '../../protocol/platform/env.js';
import { type AsyncStep, forEachLimited } from '../environment/callbacks.js';
import { type Callback, type FileError, type FileSystem, isOutOfSpace } from '../environment/environment.js';
import { makeDurableDirectory } from './durable-directory.js';
import { StorageError } from './errors.js';
import type { EntryBatchHeader, LogRecord, LogStartRecord } from './log-format.js';
import { type CheckpointEntry, LogReplay, type RecoveredGroups } from './log-replay.js';
import {
  openSegment,
  parseSegmentName,
  SEGMENT_HEADER_BYTES,
  type Segment,
  segmentPath,
  writeZeros,
} from './segment.js';
import type { SegmentInventory } from './segment-inventory.js';
import { type ScanContext, type SegmentScan, scanSegment } from './segment-scan.js';

const DISK_FULL_RETRY_MS = 250;

/** The state of the write-ahead log after recovery. Any torn write is cleared, and the log is durable. */
export interface LogRecovery<Header extends EntryBatchHeader> {
  readonly recoveredGroups: RecoveredGroups<Header>;
  /** The segment to append to, or null if there is no log yet. */
  readonly currentSegment: Segment | null;
  readonly nextBatchOffset: number;
  readonly nextBatchNumber: number;
  /** The preallocated segment that follows `current`, if any. */
  readonly preallocated: Segment | null;
  readonly inventory: SegmentInventory;
  /** Start records for checkpoints that the log does not continue. Write them before their groups' next records. */
  readonly startRecords: readonly LogStartRecord[];
}

export interface LogRecoveryOptions<Header extends EntryBatchHeader> {
  readonly files: FileSystem;
  readonly scheduler: Scheduler;
  /** Absolute path of the log's directory, which is created if it is missing. */
  readonly directory: string;
  /**
   * The last entry in each Raft group's checkpoint. The log must reach back to that entry, or to the beginning if the
   * group has no checkpoint. Recovery returns only later entry batches.
   */
  readonly checkpoints: ReadonlyMap<string, CheckpointEntry>;
  /** Decodes the header of an entry batch. Must not retain `bytes`. If it throws, the log is rejected. */
  readonly decodeHeader: (bytes: Buffer) => Header;
  /** Called once if recovery has to wait for free space. */
  readonly onWaitForSpace?: () => void;
}

/** Recovers the write-ahead log. Fails with StorageError if it is corrupt or has an unknown format. */
export function recoverLog<Header extends EntryBatchHeader>(
  options: LogRecoveryOptions<Header>,
  done: Callback<LogRecovery<Header> | null>,
): void {
  new LogRecoverer(options, done).start();
}

interface ScannedSegment {
  readonly segment: Segment;
  readonly scan: SegmentScan;
}

class LogRecoverer<Header extends EntryBatchHeader> {
  readonly #options: LogRecoveryOptions<Header>;
  readonly #done: Callback<LogRecovery<Header> | null>;
  readonly #replay: LogReplay<Header>;
  /** The last segment that contains a write batch, or else the first segment. */
  #currentSegment: ScannedSegment | null = null;
  /** Segments after `current` that have no complete write batch. They can contain a torn one. */
  #emptySegments: ScannedSegment[] = [];
  /** Null until the first write batch is read, if the log's oldest segments were deleted. */
  #nextBatchNumber: number | null = 1;
  #hasWaitedForSpace = false;

  constructor(options: LogRecoveryOptions<Header>, done: Callback<LogRecovery<Header> | null>) {
    this.#options = options;
    this.#done = done;
    this.#replay = new LogReplay(options.checkpoints, options.decodeHeader);
  }

  start(): void {
    const { files, directory } = this.#options;
    const listSegments = this.#orFail(() => files.list(directory, removeTemporaries));
    const removeTemporaries = this.#orFail((names: string[]) => {
      const parsed = names.map(parseSegmentName).filter((name) => name !== null);
      // Delete the segments that were still being created when the node stopped.
      const temporaries = parsed
        .filter(({ isComplete }) => !isComplete)
        .map(({ id }) => segmentPath(directory, id, 'tmp'));
      const ids = parsed.filter(({ isComplete }) => isComplete).map(({ id }) => id);
      const read = this.#orFail<void>(() => this.#readSegments(ids.sort((a, b) => a - b)));
      forEachLimited(temporaries, 1, (path, next: Callback) => files.remove(path, next), read);
    });
    makeDurableDirectory(files, directory, listSegments);
  }

  /** Reads the segments in order. They are only deleted oldest first, so a gap in their numbers is corruption. */
  #readSegments(ids: readonly number[], position = 0): void {
    const id = ids[position];
    if (id === undefined) {
      this.#finishRecovery();
      return;
    }
    const { files, directory } = this.#options;
    const expectedId = (ids[0] ?? 0) + position;
    if (id !== expectedId) {
      this.#fail(new StorageError('ROT', segmentPath(directory, expectedId), 0, 'the log segment is missing'));
      return;
    }
    if (position === 0) this.#nextBatchNumber = id === 1 ? 1 : null;
    openSegment(files, directory, id, (error, segment) => {
      if (error || segment === null) return this.#fail(error);
      const visit = (records: LogRecord[]) => {
        this.#beginSegment(segment);
        return this.#replay.applyRecords(segment, records);
      };
      scanSegment(segment, this.#scanContext(), visit, (scanError, scan) => {
        if (scanError) return segment.file.close(() => this.#fail(scanError));
        this.#nextBatchNumber = scan.nextBatchNumber;
        this.#classifyAsCurrentOrEmpty(segment, scan, () => this.#readSegments(ids, position + 1));
      });
    });
  }

  /** Registers a segment with `LogReplay`. Called at its first write batch, or for an empty first segment. */
  #beginSegment(segment: Segment): void {
    this.#replay.beginSegment(segment, this.#currentSegment?.scan.endOffset ?? 0);
  }

  #scanContext(): ScanContext {
    const current = this.#currentSegment;
    const nextBatchNumber = this.#nextBatchNumber;
    return {
      nextBatchNumber,
      previousEnd: current === null ? null : { path: current.segment.path, offset: current.scan.endOffset },
    };
  }

  #classifyAsCurrentOrEmpty(segment: Segment, scan: SegmentScan, next: () => void): void {
    const current = this.#currentSegment;
    const reject = (path: string, offset: number, problem: string) =>
      segment.file.close(() => this.#fail(new StorageError('ROT', path, offset, problem)));
    const isUnused = scan.batchCount === 0 && scan.tornEndOffset === scan.endOffset;
    if (!isUnused && current !== null && current.scan.tornEndOffset > current.scan.endOffset) {
      // A later segment is used only after this one is durable, so the bad batch cannot be a torn write.
      reject(current.segment.path, current.scan.endOffset, 'a write batch is corrupt');
      return;
    }
    if (current === null && scan.batchCount === 0 && segment.id > 1) {
      // Older segments are deleted only after this segment's first batch is durable, so that batch must exist.
      reject(segment.path, SEGMENT_HEADER_BYTES, 'all write batches of the log segment are missing');
      return;
    }
    if (current !== null && scan.batchCount === 0) {
      this.#emptySegments.push({ segment, scan });
      next();
      return;
    }
    const previous = this.#listOpenSegments();
    this.#beginSegment(segment);
    this.#currentSegment = { segment, scan };
    this.#emptySegments = [];
    closeSegments(previous, next);
  }

  /** Validates the replay and repairs any torn write, after all segments have been read. */
  #finishRecovery(): void {
    const current = this.#currentSegment;
    const { recoveredGroups, inventory, startRecords } = this.#replay;
    const nextBatchNumber = this.#nextBatchNumber ?? 1;
    const [empty, secondEmpty] = this.#emptySegments;
    const finish = () => {
      const segment = current?.segment ?? null;
      const nextBatchOffset = current?.scan.endOffset ?? 0;
      const preallocated = this.#emptySegments[0]?.segment ?? null;
      this.#done(null, {
        recoveredGroups,
        currentSegment: segment,
        nextBatchOffset,
        nextBatchNumber,
        preallocated,
        inventory,
        startRecords,
      });
    };
    const replayError = this.#replay.finish(this.#options.directory);
    if (replayError !== null) this.#fail(replayError);
    else if (empty !== undefined && secondEmpty !== undefined)
      this.#fail(
        new StorageError(
          'ROT',
          empty.segment.path,
          SEGMENT_HEADER_BYTES,
          'all write batches of the log segment are missing',
        ),
      );
    else if (current === null) finish();
    else if (empty !== undefined && empty.scan.tornEndOffset > empty.scan.endOffset)
      this.#deleteTornSegment(empty, () => this.#repairTail(current, finish));
    else this.#repairTail(current, finish);
  }

  /**
   * Deletes a segment with only a torn write, which would make a later torn write in the previous segment look like
   * corruption. Zeroing is not enough: until the zeros are durable, a restart cannot know if the torn data returns.
   */
  #deleteTornSegment({ segment }: ScannedSegment, done: () => void): void {
    this.#emptySegments = [];
    segment.file.close(() => this.#retryUntilSpace((next) => this.#options.files.remove(segment.path, next), done));
  }

  /**
   * Zeroes the segment after its last complete batch, even where it reads as zeros. After a failed sync in an earlier
   * start, those zeros may exist only in the page cache, and a power failure would bring the torn data back.
   */
  #zeroTail({ segment, scan }: ScannedSegment, done: () => void): void {
    this.#retryUntilSpace((next) => writeZeros(segment.file, scan.endOffset, segment.size, this.#options, next), done);
  }

  /**
   * Clears any torn write and makes the last complete batch durable, because the node may have crashed before syncing
   * it. The batch is rewritten, because after a failed sync the page cache can show bytes that never reach the disk.
   */
  #repairTail(scanned: ScannedSegment, done: () => void): void {
    const { segment, scan } = scanned;
    const { file } = segment;
    const { files, directory } = this.#options;
    const syncDirectory = () => this.#retryUntilSpace((next) => files.syncDirectory(directory, next), done);
    const rewrite = this.#orFail((bytes: Buffer) =>
      this.#retryUntilSpace((next) => file.write(scan.lastBatchOffset, bytes, next), syncDirectory),
    );
    this.#zeroTail(scanned, () => file.read(scan.lastBatchOffset, scan.endOffset - scan.lastBatchOffset, rewrite));
  }

  /**
   * Retries a step until the disk has space, which even an overwrite needs on a copy-on-write file system. The node
   * must wait, because it cannot act on its log until the repair is durable. Deletes the preallocated segment first.
   */
  #retryUntilSpace(step: AsyncStep, done: () => void): void {
    const { files, scheduler, onWaitForSpace } = this.#options;
    const retry = () => void scheduler.after(DISK_FULL_RETRY_MS, () => this.#retryUntilSpace(step, done));
    step((error) => {
      if (!isOutOfSpace(error)) return error ? this.#fail(error) : done();
      if (!this.#hasWaitedForSpace) onWaitForSpace?.();
      this.#hasWaitedForSpace = true;
      const preallocated = this.#emptySegments.pop()?.segment;
      if (preallocated === undefined) retry();
      else preallocated.file.close(() => files.remove(preallocated.path, retry));
    });
  }

  #listOpenSegments(): Segment[] {
    return [...(this.#currentSegment === null ? [] : [this.#currentSegment]), ...this.#emptySegments].map(
      ({ segment }) => segment,
    );
  }

  /** Returns a callback that calls `next` on success, and fails the recovery on an error. */
  #orFail<T>(next: (value: T) => void): Callback<T> {
    return (error, value) => (error ? this.#fail(error) : next(value));
  }

  #fail(error: FileError | null): void {
    closeSegments(this.#listOpenSegments(), () =>
      this.#done(error ?? new Error('no log segment could be opened'), null),
    );
  }
}

function closeSegments(segments: readonly Segment[], done: () => void): void {
  const [segment, ...rest] = segments;
  if (segment === undefined) done();
  else segment.file.close(() => closeSegments(rest, done));
}
