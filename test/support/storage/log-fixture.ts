/** Fixture for tests of the write-ahead log: a simulated disk, crashes, power failures and corruption. */
import { expect } from 'chai';
import type { File, FileError, FileSystem } from '../../../node/environment/environment.js';
import { StorageError } from '../../../node/storage/errors.js';
import {
  type CheckpointEntry,
  type EntryBatchHeader,
  type GroupHardState,
  type LogLocation,
  type LogStartRecord,
  openLog,
  type RecoveredGroups,
  type WriteAheadLog,
} from '../../../node/storage/write-ahead-log.js';
import { SimulatedDisk } from '../../simulation/environment/disk.js';
import type { CrashOutcome } from '../../simulation/environment/inode.js';
import { VirtualTime, xorshiftRandom } from '../virtual-time.js';

export const LOG_DIRECTORY = '/data/n1/log';

/** Builds a test entry batch: a 16-byte header, the Raft group's name, and filler without zero bytes. */
export function entryBatch(group: string, first: number, count = 1, options: { term?: number; fill?: number } = {}) {
  const bytes = Buffer.alloc(16 + group.length + (options.fill ?? 20 * count), `${group}${first}.`);
  bytes.writeUInt32BE(first, 0);
  bytes.writeUInt32BE(count, 4);
  bytes.writeUInt32BE(options.term ?? 1, 8);
  bytes.writeUInt32BE(group.length, 12);
  bytes.write(group, 16);
  return { group, first, count, term: options.term ?? 1, bytes };
}

export type TestEntryBatch = ReturnType<typeof entryBatch>;

/** Builds a Raft hard state. */
export function vote(group: string, term: number, candidate: string): GroupHardState {
  return { group, term, vote: candidate };
}

export function parseBatchHeader(bytes: Buffer): EntryBatchHeader {
  const group = bytes.toString('latin1', 16, 16 + bytes.readUInt32BE(12));
  return { group, first: bytes.readUInt32BE(0), count: bytes.readUInt32BE(4), term: bytes.readUInt32BE(8) };
}

/** Summarizes the recovered state of each Raft group, as in `{ c: 'term 3 for n1, 1-4 5-5' }`. */
export function summarizeRecovery(recovered: RecoveredGroups<EntryBatchHeader>): Record<string, string> {
  const groups = [...recovered].sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(
    groups.map(([group, { term, vote, batches }]) => [
      group,
      [`term ${term} for ${vote},`, ...batches.map((batch) => `${batch.first}-${batch.first + batch.count - 1}`)].join(
        ' ',
      ),
    ]),
  );
}

export class LogFixture {
  readonly time = new VirtualTime();
  disk = new SimulatedDisk(this.time);
  files: FileSystem = this.disk.mount();
  readonly fatalErrors: FileError[] = [];
  readonly segment_bytes: number;
  recovered: RecoveredGroups<EntryBatchHeader> = new Map();
  /** The checkpoint of each Raft group, which is passed to the log when it opens. */
  readonly checkpoints = new Map<string, CheckpointEntry>();
  #openedLog: WriteAheadLog | null = null;

  constructor(segment_bytes = 8192) {
    this.segment_bytes = segment_bytes;
  }

  get log(): WriteAheadLog {
    if (this.#openedLog === null) throw new Error('no log is open');
    return this.#openedLog;
  }

  get isOpen(): boolean {
    return this.#openedLog !== null;
  }

  /** Starts opening the log. The returned object holds the error, if any, once simulated time has run. */
  tryOpen(): { error: FileError | null } {
    const outcome: { error: FileError | null } = { error: null };
    const { files, time, segment_bytes, checkpoints } = this;
    this.#openedLog = null;
    const fatal = (error: FileError) => this.fatalErrors.push(error);
    openLog(
      {
        files,
        scheduler: time,
        directory: LOG_DIRECTORY,
        segment_bytes,
        checkpoints,
        decodeHeader: parseBatchHeader,
        fatal,
      },
      (error, opened) => {
        outcome.error = error;
        if (opened !== null) ({ log: this.#openedLog, recoveredLog: this.recovered } = opened);
      },
    );
    return outcome;
  }

  /** Opens the log and waits for its background work to finish. */
  open(): this {
    const outcome = this.tryOpen();
    this.time.runAllDeferred();
    if (outcome.error) throw outcome.error;
    expect(this.#openedLog, 'the log is open').to.not.equal(null);
    return this;
  }

  /** Asserts that opening the log fails with a storage error, and returns that error. */
  expectOpenError(): StorageError {
    const outcome = this.tryOpen();
    this.time.runAllDeferred();
    if (!(outcome.error instanceof StorageError))
      throw new Error(`expected a storage error, got: ${outcome.error?.message}`);
    expect(this.disk.openFiles, 'open files after a failed open').to.equal(0);
    return outcome.error;
  }

  /** Appends entry batches and waits until they are durable. */
  append(
    entryBatches: TestEntryBatch[],
    hardStates: GroupHardState[] = [],
    starts: LogStartRecord[] = [],
  ): LogLocation[] {
    let result: LogLocation[] | null = null;
    this.log.append({ hardStates, starts, entryBatches }, (locations) => {
      result = locations;
    });
    this.time.runAllDeferred();
    if (result === null) throw new Error('the append did not complete');
    return result;
  }

  /** Returns the bytes at a log location, or the error code. */
  read(location: LogLocation): Buffer | string | undefined {
    let result: Buffer | string | undefined;
    this.log.read(location, (error, bytes) => {
      result = error ? error.code : bytes;
    });
    this.time.runAllDeferred();
    return result;
  }

  /** Simulates a process crash. The page cache survives. */
  kill(): this {
    this.disk.kill();
    this.files = this.disk.mount();
    this.time.runAllDeferred();
    return this;
  }

  /** Simulates a power failure. Unsynced writes are lost by default; otherwise `fate` or the random `seed` decides. */
  crash(options: { fate?: CrashOutcome; seed?: number } = { fate: 'lost' }): this {
    const { fate, seed = 1 } = options;
    this.disk.crash(fate === undefined ? { random: xorshiftRandom(seed) } : { random: xorshiftRandom(seed), fate });
    this.files = this.disk.mount();
    this.time.runAllDeferred();
    return this;
  }

  segmentPath(segment: number): string {
    return `${LOG_DIRECTORY}/${String(segment).padStart(10, '0')}.log`;
  }

  segmentContents(segment: number): Buffer {
    return this.disk.contents(this.segmentPath(segment));
  }

  /** Durably overwrites bytes of a segment. */
  overwrite(segment: number, offset: number, bytes: Buffer): this {
    this.#withFile(segment, (file) => file.write(offset, bytes, () => file.sync(() => file.close(() => {}))));
    return this;
  }

  fileNames(): string[] {
    let names: string[] = [];
    this.files.list(LOG_DIRECTORY, (error, listed) => {
      if (error === null) names = listed;
    });
    this.time.runAllDeferred();
    return names;
  }

  removeSegment(segment: number): this {
    this.files.remove(this.segmentPath(segment), () => {});
    this.time.runAllDeferred();
    return this;
  }

  #withFile(segment: number, work: (file: File) => void): void {
    this.files.open(this.segmentPath(segment), { create: true }, (_, file) => work(file));
    this.time.runAllDeferred();
  }
}
