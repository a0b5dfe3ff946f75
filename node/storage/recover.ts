/** Reads the log when a node starts: all segments in order, checked to the last byte, and what they hold of each group. */
import type { Scheduler } from '../../protocol/env.js';
import { type Step, someAtATime } from '../world/done.js';
import { type Done, type FileError, type Files, isFull } from '../world/world.js';
import { StorageError } from './errors.js';
import { makeDurableFolder } from './folder.js';
import type { Inventory } from './inventory.js';
import type { LogRecord, RunHead, Start } from './record.js';
import { type CheckpointEntry, type Recovered, Replay } from './replay.js';
import { type Before, type Scan, scanSegment } from './scan.js';
import { HEADER_BYTES, openSegment, parseSegmentName, type Segment, segmentPath, writeZeros } from './segment.js';

/** Delay before a repair that failed for lack of space is repeated. */
const RETRY_MS = 250;

/** The log after recovery: complete, repaired where a batch was cut short, and durable. */
export interface Recovery<Head extends RunHead> {
  readonly recovered: Recovered<Head>;
  /** The segment to go on with; null when there is no log yet. */
  readonly current: Segment | null;
  /** Where in `current` the next batch goes. */
  readonly position: number;
  /** Number of the next batch. */
  readonly next: number;
  /** The segment behind `current`, made in advance. */
  readonly spare: Segment | null;
  readonly inventory: Inventory;
  /** Checkpoints that the log does not continue. They have to be written before further records of their groups. */
  readonly starts: readonly Start[];
}

export interface RecoverOptions<Head extends RunHead> {
  readonly files: Files;
  readonly scheduler: Scheduler;
  /** The absolute path of the log's directory, which is created if it is missing. */
  readonly folder: string;
  /**
   * The last entry that each Raft group's checkpoint replaces. The log must reach back to that entry, or to the start if
   * the group has no checkpoint. Recovery returns only later entry batches.
   */
  readonly checkpoints: ReadonlyMap<string, CheckpointEntry>;
  /** Decodes what recovery returns of an entry batch. Must not retain `bytes`. If it throws, the log is rejected. */
  readonly describe: (bytes: Buffer) => Head;
  /** Called once if recovery has to wait for free space. */
  readonly onWaitForSpace?: () => void;
}

/** Reads the log in `folder`, which is made when it is missing. Fails with StorageError when the log is damaged or has an unknown format. */
export function recover<Head extends RunHead>(options: RecoverOptions<Head>, done: Done<Recovery<Head> | null>): void {
  new Reader(options, done).start();
}

/** A segment and the result of scanning it. */
interface Found {
  readonly segment: Segment;
  readonly scan: Scan;
}

class Reader<Head extends RunHead> {
  readonly #options: RecoverOptions<Head>;
  readonly #done: Done<Recovery<Head> | null>;
  readonly #replay: Replay<Head>;
  /** The last segment that has a batch, or the first segment. */
  #current: Found | null = null;
  /** Segments behind `current` that have no whole batch. There may be remains of one that was cut short. */
  #empty: Found[] = [];
  /** Number of the next batch; null before the first batch of a log whose beginning was removed. */
  #next: number | null = 1;
  #hasWaited = false;

  constructor(options: RecoverOptions<Head>, done: Done<Recovery<Head> | null>) {
    this.#options = options;
    this.#done = done;
    this.#replay = new Replay(options.checkpoints, options.describe);
  }

  start(): void {
    const { files, folder } = this.#options;
    const list = this.#step(() => files.list(folder, tidy));
    const tidy = this.#step((names: string[]) => {
      const found = names.map(parseSegmentName).filter((name) => name !== null);
      // These segments were being created when the node stopped.
      const left = found.filter(({ finished }) => !finished).map(({ id }) => segmentPath(folder, id, 'tmp'));
      const ids = found.filter(({ finished }) => finished).map(({ id }) => id);
      const read = this.#step<void>(() => this.#readAll(ids.sort((a, b) => a - b)));
      someAtATime(left, 1, (path, next: Done) => files.remove(path, next), read);
    });
    makeDurableFolder(files, folder, list);
  }

  /** Reads the segments in order. They are removed only from the front, one after the other, so no number may be missing. */
  #readAll(ids: readonly number[], at = 0): void {
    const id = ids[at];
    if (id === undefined) {
      this.#judge();
      return;
    }
    const { files, folder } = this.#options;
    const due = (ids[0] ?? 0) + at;
    if (id !== due) {
      this.#fail(new StorageError('ROT', segmentPath(folder, due), 0, 'the log segment is missing'));
      return;
    }
    if (at === 0) this.#next = id === 1 ? 1 : null;
    openSegment(files, folder, id, (error, segment) => {
      if (error || segment === null) return this.#fail(error);
      const visit = (records: LogRecord[]) => {
        this.#begin(segment);
        return this.#replay.take(segment, records);
      };
      scanSegment(segment, this.#before(), visit, (scanError, scan) => {
        if (scanError) return segment.file.close(() => this.#fail(scanError));
        this.#next = scan.next;
        this.#place(segment, scan, () => this.#readAll(ids, at + 1));
      });
    });
  }

  /** Counts a segment as begun with its first batch; the first segment also without one. */
  #begin(segment: Segment): void {
    this.#replay.begin(segment.id, this.#current?.scan.end ?? 0);
  }

  #before(): Before {
    const current = this.#current;
    const next = this.#next;
    return { next, end: current === null ? null : { path: current.segment.path, offset: current.scan.end } };
  }

  /** Decides what a scanned segment is: the new current one, or one without a batch. */
  #place(segment: Segment, scan: Scan, next: () => void): void {
    const current = this.#current;
    const refuse = (path: string, offset: number, what: string) =>
      segment.file.close(() => this.#fail(new StorageError('ROT', path, offset, what)));
    const untouched = scan.batches === 0 && scan.torn_to === scan.end;
    if (!untouched && current !== null && current.scan.torn_to > current.scan.end) {
      // A later segment is used only once this one is complete and durable, so its last batch cannot just have been cut short.
      refuse(current.segment.path, current.scan.end, 'a write batch is corrupt');
      return;
    }
    if (current === null && scan.batches === 0 && segment.id > 1) {
      // Older segments are removed only after the first batch of this one is durable.
      refuse(segment.path, HEADER_BYTES, 'all write batches of the log segment are missing');
      return;
    }
    if (current !== null && scan.batches === 0) {
      this.#empty.push({ segment, scan });
      next();
      return;
    }
    const before = this.#open();
    this.#begin(segment);
    this.#current = { segment, scan };
    this.#empty = [];
    closeAll(before, next);
  }

  /** Decides how to go on after all segments have been read. */
  #judge(): void {
    const current = this.#current;
    const { recovered, inventory, starts } = this.#replay;
    const next = this.#next ?? 1;
    const [empty, another] = this.#empty;
    const finish = () => {
      const segment = current?.segment ?? null;
      const position = current?.scan.end ?? 0;
      const spare = this.#empty[0]?.segment ?? null;
      this.#done(null, { recovered, current: segment, position, next, spare, inventory, starts });
    };
    const refused = this.#replay.join(this.#options.folder);
    if (refused !== null) this.#fail(refused);
    else if (empty !== undefined && another !== undefined)
      this.#fail(
        new StorageError('ROT', empty.segment.path, HEADER_BYTES, 'all write batches of the log segment are missing'),
      );
    else if (current === null) finish();
    else if (empty !== undefined && empty.scan.torn_to > empty.scan.end)
      this.#discard(empty, () => this.#mend(current, finish));
    else this.#mend(current, finish);
  }

  /**
   * Removes a segment that has only the remains of a batch: later they would make a batch that is cut short in the segment before look like damage. Zeros over
   * the remains are no solution: until those are durable, the next start could not tell whether the remains come back.
   */
  #discard({ segment }: Found, done: () => void): void {
    this.#empty = [];
    segment.file.close(() => this.#withRetry((next) => this.#options.files.remove(segment.path, next), done));
  }

  /**
   * Clears the remains of a batch that was cut short, behind the last whole one. It writes zeros even where zeros are read: if an earlier start cleared the
   * remains and its sync failed, the system shows zeros that it never writes, and the remains come back with the next power cut.
   */
  #clear({ segment, scan }: Found, done: () => void): void {
    this.#withRetry((next) => writeZeros(segment.file, scan.end, segment.size, this.#options, next), done);
  }

  /**
   * Clears the remains of a batch that was cut short, and makes the last whole batch durable: the node may have died before that batch was synced. It is
   * written again, because after a failed sync the system may show bytes that it never writes.
   */
  #mend(found: Found, done: () => void): void {
    const { segment, scan } = found;
    const { file } = segment;
    const { files, folder } = this.#options;
    const syncFolder = () => this.#withRetry((next) => files.syncFolder(folder, next), done);
    const rewrite = this.#step((bytes: Buffer) =>
      this.#withRetry((next) => file.write(scan.last, bytes, next), syncFolder),
    );
    this.#clear(found, () => file.read(scan.last, scan.end - scan.last, rewrite));
  }

  /**
   * Repeats a step until the disk has space for it: on a copy-on-write file system, overwriting needs new blocks. The
   * node must not act on its log before the repair is durable, so it waits. The preallocated segment is deleted first.
   */
  #withRetry(step: Step, done: () => void): void {
    const { files, scheduler, onWaitForSpace } = this.#options;
    const retry = () => void scheduler.after(RETRY_MS, () => this.#withRetry(step, done));
    step((error) => {
      if (!isFull(error)) return error ? this.#fail(error) : done();
      if (!this.#hasWaited) onWaitForSpace?.();
      this.#hasWaited = true;
      const spare = this.#empty.pop()?.segment;
      if (spare === undefined) retry();
      else spare.file.close(() => files.remove(spare.path, retry));
    });
  }

  /** All segments that are open. */
  #open(): Segment[] {
    return [...(this.#current === null ? [] : [this.#current]), ...this.#empty].map(({ segment }) => segment);
  }

  /** A callback that calls `next`, or ends the recovery when there is an error. */
  #step<T>(next: (value: T) => void): Done<T> {
    return (error, value) => (error ? this.#fail(error) : next(value));
  }

  #fail(error: FileError | null): void {
    closeAll(this.#open(), () => this.#done(error ?? new Error('no log segment could be opened'), null));
  }
}

function closeAll(segments: readonly Segment[], done: () => void): void {
  const [segment, ...others] = segments;
  if (segment === undefined) done();
  else segment.file.close(() => closeAll(others, done));
}
