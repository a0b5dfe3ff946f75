/** Reads the log when a node starts: all segments in order, checked to the last byte, and what they hold of each group. */
import type { Scheduler } from '../../protocol/env.js';
import { type AsyncStep, forEachLimited } from '../world/done.js';
import { type Callback, type FileError, type FileSystem, isOutOfSpace } from '../world/world.js';
import { StorageError } from './errors.js';
import { makeDurableDirectory } from './folder.js';
import type { SegmentInventory } from './inventory.js';
import type { EntryBatchHeader, LogRecord, StartRecord } from './record.js';
import { type CheckpointEntry, LogReplay, type RecoveredGroups } from './replay.js';
import { type ScanContext, type SegmentScan, scanSegment } from './scan.js';
import {
  openSegment,
  parseSegmentName,
  SEGMENT_HEADER_BYTES,
  type Segment,
  segmentPath,
  writeZeros,
} from './segment.js';

/** Delay before a repair that failed for lack of space is repeated. */
const DISK_FULL_RETRY_MS = 250;

/** The log after recovery: complete, repaired where a batch was cut short, and durable. */
export interface LogRecovery<Header extends EntryBatchHeader> {
  readonly recovered: RecoveredGroups<Header>;
  /** The segment to go on with; null when there is no log yet. */
  readonly current: Segment | null;
  /** Where in `current` the next batch goes. */
  readonly position: number;
  /** Number of the next batch. */
  readonly nextBatchNumber: number;
  /** The segment behind `current`, made in advance. */
  readonly preallocated: Segment | null;
  readonly inventory: SegmentInventory;
  /** Checkpoints that the log does not continue. They have to be written before further records of their groups. */
  readonly starts: readonly StartRecord[];
}

export interface LogRecoveryOptions<Header extends EntryBatchHeader> {
  readonly files: FileSystem;
  readonly scheduler: Scheduler;
  /** The absolute path of the log's directory, which is created if it is missing. */
  readonly directory: string;
  /**
   * The last entry that each Raft group's checkpoint replaces. The log must reach back to that entry, or to the start if
   * the group has no checkpoint. Recovery returns only later entry batches.
   */
  readonly checkpoints: ReadonlyMap<string, CheckpointEntry>;
  /** Decodes what recovery returns of an entry batch. Must not retain `bytes`. If it throws, the log is rejected. */
  readonly decodeHeader: (bytes: Buffer) => Header;
  /** Called once if recovery has to wait for free space. */
  readonly onWaitForSpace?: () => void;
}

/** Reads the log in `folder`, which is made when it is missing. Fails with StorageError when the log is damaged or has an unknown format. */
export function recoverLog<Header extends EntryBatchHeader>(
  options: LogRecoveryOptions<Header>,
  done: Callback<LogRecovery<Header> | null>,
): void {
  new LogRecoverer(options, done).start();
}

/** A segment and the result of scanning it. */
interface ScannedSegment {
  readonly segment: Segment;
  readonly scan: SegmentScan;
}

class LogRecoverer<Header extends EntryBatchHeader> {
  readonly #options: LogRecoveryOptions<Header>;
  readonly #done: Callback<LogRecovery<Header> | null>;
  readonly #replay: LogReplay<Header>;
  /** The last segment that has a batch, or the first segment. */
  #current: ScannedSegment | null = null;
  /** Segments behind `current` that have no whole batch. There may be remains of one that was cut short. */
  #emptySegments: ScannedSegment[] = [];
  /** Number of the next batch; null before the first batch of a log whose beginning was removed. */
  #nextBatchNumber: number | null = 1;
  #hasWaited = false;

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
      // These segments were being created when the node stopped.
      const temporaries = parsed
        .filter(({ isComplete }) => !isComplete)
        .map(({ id }) => segmentPath(directory, id, 'tmp'));
      const ids = parsed.filter(({ isComplete }) => isComplete).map(({ id }) => id);
      const read = this.#orFail<void>(() => this.#readSegments(ids.sort((a, b) => a - b)));
      forEachLimited(temporaries, 1, (path, next: Callback) => files.remove(path, next), read);
    });
    makeDurableDirectory(files, directory, listSegments);
  }

  /** Reads the segments in order. They are removed only from the front, one after the other, so no number may be missing. */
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
        this.#classifySegment(segment, scan, () => this.#readSegments(ids, position + 1));
      });
    });
  }

  /** Counts a segment as begun with its first batch; the first segment also without one. */
  #beginSegment(segment: Segment): void {
    this.#replay.beginSegment(segment.id, this.#current?.scan.end ?? 0);
  }

  #scanContext(): ScanContext {
    const current = this.#current;
    const nextBatchNumber = this.#nextBatchNumber;
    return {
      nextBatchNumber,
      previousEnd: current === null ? null : { path: current.segment.path, offset: current.scan.end },
    };
  }

  /** Decides what a scanned segment is: the new current one, or one without a batch. */
  #classifySegment(segment: Segment, scan: SegmentScan, next: () => void): void {
    const current = this.#current;
    const reject = (path: string, offset: number, problem: string) =>
      segment.file.close(() => this.#fail(new StorageError('ROT', path, offset, problem)));
    const isUnused = scan.batchCount === 0 && scan.tornEnd === scan.end;
    if (!isUnused && current !== null && current.scan.tornEnd > current.scan.end) {
      // A later segment is used only once this one is complete and durable, so its last batch cannot just have been cut short.
      reject(current.segment.path, current.scan.end, 'a write batch is corrupt');
      return;
    }
    if (current === null && scan.batchCount === 0 && segment.id > 1) {
      // Older segments are removed only after the first batch of this one is durable.
      reject(segment.path, SEGMENT_HEADER_BYTES, 'all write batches of the log segment are missing');
      return;
    }
    if (current !== null && scan.batchCount === 0) {
      this.#emptySegments.push({ segment, scan });
      next();
      return;
    }
    const previous = this.#openSegments();
    this.#beginSegment(segment);
    this.#current = { segment, scan };
    this.#emptySegments = [];
    closeAll(previous, next);
  }

  /** Decides how to go on after all segments have been read. */
  #finishRecovery(): void {
    const current = this.#current;
    const { recovered, inventory, starts } = this.#replay;
    const nextBatchNumber = this.#nextBatchNumber ?? 1;
    const [empty, secondEmpty] = this.#emptySegments;
    const finish = () => {
      const segment = current?.segment ?? null;
      const position = current?.scan.end ?? 0;
      const preallocated = this.#emptySegments[0]?.segment ?? null;
      this.#done(null, { recovered, current: segment, position, nextBatchNumber, preallocated, inventory, starts });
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
    else if (empty !== undefined && empty.scan.tornEnd > empty.scan.end)
      this.#deleteTornSegment(empty, () => this.#repairTail(current, finish));
    else this.#repairTail(current, finish);
  }

  /**
   * Removes a segment that has only the remains of a batch: later they would make a batch that is cut short in the segment before look like damage. Zeros over
   * the remains are no solution: until those are durable, the next start could not tell whether the remains come back.
   */
  #deleteTornSegment({ segment }: ScannedSegment, done: () => void): void {
    this.#emptySegments = [];
    segment.file.close(() => this.#withRetry((next) => this.#options.files.remove(segment.path, next), done));
  }

  /**
   * Clears the remains of a batch that was cut short, behind the last whole one. It writes zeros even where zeros are read: if an earlier start cleared the
   * remains and its sync failed, the system shows zeros that it never writes, and the remains come back with the next power cut.
   */
  #zeroTail({ segment, scan }: ScannedSegment, done: () => void): void {
    this.#withRetry((next) => writeZeros(segment.file, scan.end, segment.size, this.#options, next), done);
  }

  /**
   * Clears the remains of a batch that was cut short, and makes the last whole batch durable: the node may have died before that batch was synced. It is
   * written again, because after a failed sync the system may show bytes that it never writes.
   */
  #repairTail(scanned: ScannedSegment, done: () => void): void {
    const { segment, scan } = scanned;
    const { file } = segment;
    const { files, directory } = this.#options;
    const syncDirectory = () => this.#withRetry((next) => files.syncFolder(directory, next), done);
    const rewrite = this.#orFail((bytes: Buffer) =>
      this.#withRetry((next) => file.write(scan.lastBatchAt, bytes, next), syncDirectory),
    );
    this.#zeroTail(scanned, () => file.read(scan.lastBatchAt, scan.end - scan.lastBatchAt, rewrite));
  }

  /**
   * Repeats a step until the disk has space for it: on a copy-on-write file system, overwriting needs new blocks. The
   * node must not act on its log before the repair is durable, so it waits. The preallocated segment is deleted first.
   */
  #withRetry(step: AsyncStep, done: () => void): void {
    const { files, scheduler, onWaitForSpace } = this.#options;
    const retry = () => void scheduler.after(DISK_FULL_RETRY_MS, () => this.#withRetry(step, done));
    step((error) => {
      if (!isOutOfSpace(error)) return error ? this.#fail(error) : done();
      if (!this.#hasWaited) onWaitForSpace?.();
      this.#hasWaited = true;
      const preallocated = this.#emptySegments.pop()?.segment;
      if (preallocated === undefined) retry();
      else preallocated.file.close(() => files.remove(preallocated.path, retry));
    });
  }

  /** All segments that are open. */
  #openSegments(): Segment[] {
    return [...(this.#current === null ? [] : [this.#current]), ...this.#emptySegments].map(({ segment }) => segment);
  }

  /** A callback that calls `next`, or ends the recovery when there is an error. */
  #orFail<T>(next: (value: T) => void): Callback<T> {
    return (error, value) => (error ? this.#fail(error) : next(value));
  }

  #fail(error: FileError | null): void {
    closeAll(this.#openSegments(), () => this.#done(error ?? new Error('no log segment could be opened'), null));
  }
}

function closeAll(segments: readonly Segment[], done: () => void): void {
  const [segment, ...rest] = segments;
  if (segment === undefined) done();
  else segment.file.close(() => closeAll(rest, done));
}
