/** Replays the write-ahead log to find each Raft group's hard state and the entry batches after its checkpoint. */
import { getOrInsert } from '../../protocol/util/maps.js';
import { StorageError } from './errors.js';
import {
  decodeEndMarker,
  decodeHardState,
  decodeStartRecord,
  type EntryBatchHeader,
  type LogLocation,
  type LogRecord,
  type LogStartRecord,
  RECORD_KIND,
} from './log-format.js';
import { SEGMENT_HEADER_BYTES, type Segment, segmentPath } from './segment.js';
import { SegmentInventory } from './segment-inventory.js';

/**
 * An entry batch that is still in the log. Compared with its record on disk, `count` is lower if a later batch replaced
 * its end, and `first` is higher if the checkpoint covers its beginning.
 */
export type RecoveredBatch<Header extends EntryBatchHeader> = Header & { readonly location: LogLocation };

/** A Raft group's state in the write-ahead log. Term 0 and no vote if the log has no hard state for it. */
export interface RecoveredGroup<Header extends EntryBatchHeader> {
  term: number;
  vote: string;
  /** The entry batches after the checkpoint, in index order and without gaps. */
  batches: RecoveredBatch<Header>[];
}

export type RecoveredGroups<Header extends EntryBatchHeader> = Map<string, RecoveredGroup<Header>>;

export interface CheckpointEntry {
  readonly index: number;
  readonly term: number;
}

const NO_CHECKPOINT: CheckpointEntry = { index: 0, term: 0 };

/** Call `beginSegment` for each segment and `applyRecords` for each write batch, in order. Then call `finish`. */
export class LogReplay<Header extends EntryBatchHeader> {
  readonly recoveredGroups: RecoveredGroups<Header> = new Map();
  readonly inventory = new SegmentInventory();
  /** Start records for the Raft groups whose log conflicts with their checkpoint or ends before it. */
  readonly startRecords: LogStartRecord[] = [];
  readonly #checkpoints: ReadonlyMap<string, CheckpointEntry>;
  readonly #decodeHeader: (bytes: Buffer) => Header;

  constructor(checkpoints: ReadonlyMap<string, CheckpointEntry>, decodeHeader: (bytes: Buffer) => Header) {
    this.#checkpoints = checkpoints;
    this.#decodeHeader = decodeHeader;
  }

  beginSegment(segment: Segment, previous_bytes: number): void {
    if (this.inventory.newestSegment !== segment.id) this.inventory.beginSegment(segment, previous_bytes);
  }

  applyRecords(segment: Segment, records: readonly LogRecord[]): StorageError | null {
    for (const record of records) {
      const error = this.#applyRecord(segment, record);
      if (error !== null) return error;
    }
    return null;
  }

  /** Keeps the entry batches after each group's checkpoint, or none if the log conflicts with it or ends before it. */
  finish(directory: string): StorageError | null {
    const path = segmentPath(directory, this.inventory.oldestSegment);
    for (const group of new Set([...this.recoveredGroups.keys(), ...this.#checkpoints.keys()])) {
      const checkpoint = this.#checkpointOf(group);
      const extent = this.inventory.extentOf(group);
      const { index, term } = checkpoint;
      if (extent.floorIndex > index) {
        const problem = `entries of ${group} from ${index + 1} to ${extent.floorIndex} are missing`;
        return new StorageError('ROT', path, SEGMENT_HEADER_BYTES, problem);
      }
      const recoveredGroup = this.#recoveredGroupOf(group);
      // An unknown term means that the entry was compacted. It was then committed, so it matches the checkpoint.
      if (extent.lastIndex >= index && (extent.termAt(index) ?? term) === term) dropUpTo(recoveredGroup.batches, index);
      else {
        recoveredGroup.batches = [];
        this.startRecords.push({ group, index, term });
      }
    }
    return null;
  }

  #applyRecord(segment: Segment, record: LogRecord): StorageError | null {
    const makeError = (code: 'ROT' | 'FORMAT', problem: string) =>
      new StorageError(code, segment.path, record.location.offset, problem);
    const group = this.#recoveredGroupOf(record.group);
    const extent = this.inventory.extentOf(record.group);
    switch (record.kind) {
      case RECORD_KIND.hardState: {
        const { term, vote } = decodeHardState(record);
        group.term = term;
        group.vote = vote;
        return null;
      }
      case RECORD_KIND.endMarker: {
        const { index } = decodeEndMarker(record);
        if (segment.id === this.inventory.oldestSegment) extent.resetTo(index);
        else if (extent.lastIndex !== index)
          return makeError(
            'ROT',
            `the log of ${record.group} ends at entry ${extent.lastIndex}, but the next log segment expects it to end at entry ${index}`,
          );
        return null;
      }
      case RECORD_KIND.start: {
        const start = decodeStartRecord(record);
        this.inventory.applyStart(start);
        if (!start.keepsSuffix) group.batches = [];
        return null;
      }
      case RECORD_KIND.entryBatch:
        return this.#applyEntryBatch(group, record, makeError);
      default:
        return makeError('FORMAT', `unknown log record kind ${record.kind}`);
    }
  }

  #applyEntryBatch(
    { batches }: RecoveredGroup<Header>,
    record: LogRecord,
    makeError: (code: 'ROT' | 'FORMAT', problem: string) => StorageError,
  ): StorageError | null {
    let header: Header;
    try {
      header = this.#decodeHeader(record.body);
    } catch (error) {
      return makeError('FORMAT', `an entry batch cannot be read: ${(error as Error).message}`);
    }
    const { group, first, count } = header;
    if (group !== record.group)
      return makeError('ROT', `an entry batch of ${group} is stored in a record of ${record.group}`);
    const checkpoint = this.#checkpointOf(group);
    if (first > Math.max(this.inventory.extentOf(group).lastIndex, checkpoint.index) + 1)
      return makeError('ROT', `entries of ${group} before ${first} are missing`);
    this.inventory.applyEntryBatch(header);
    truncateFrom(batches, first);
    // Batches that the checkpoint covers are not kept in memory, because a log can have many of them.
    if (first + count - 1 > checkpoint.index) batches.push({ ...header, location: record.location });
    return null;
  }

  #checkpointOf(group: string): CheckpointEntry {
    return this.#checkpoints.get(group) ?? NO_CHECKPOINT;
  }

  #recoveredGroupOf(name: string): RecoveredGroup<Header> {
    return getOrInsert(this.recoveredGroups, name, () => ({ term: 0, vote: '', batches: [] }));
  }
}

function truncateFrom<Header extends EntryBatchHeader>(batches: RecoveredBatch<Header>[], from: number): void {
  for (let last = batches.at(-1); last !== undefined && last.first >= from; last = batches.at(-1)) batches.pop();
  const last = batches.at(-1);
  if (last !== undefined && last.first + last.count > from)
    batches[batches.length - 1] = { ...last, count: from - last.first };
}

function dropUpTo<Header extends EntryBatchHeader>(batches: RecoveredBatch<Header>[], to: number): void {
  const firstKept = batches.findIndex(({ first, count }) => first + count - 1 > to);
  batches.splice(0, firstKept < 0 ? batches.length : firstKept);
  const [batch] = batches;
  if (batch !== undefined && batch.first <= to)
    batches[0] = { ...batch, first: to + 1, count: batch.first + batch.count - 1 - to };
}
