/** Replays the records of a log in order: the result is the hard state of each group, and the runs behind its checkpoint. */
import { getOrInsert } from '../../protocol/maps.js';
import { StorageError } from './errors.js';
import { Inventory } from './inventory.js';
import {
  decodeMark,
  decodeStart,
  decodeState,
  type LogPlace,
  type LogRecord,
  RECORD,
  type RunHead,
  type Start,
} from './record.js';
import { HEADER_BYTES, type Segment, segmentPath } from './segment.js';

/**
 * A run that is still part of the log. When a later run replaced its end, `count` is smaller than in the record at `place`; when the checkpoint covers its
 * beginning, `first` is greater.
 */
export type RecoveredRun<Head extends RunHead> = Head & { readonly location: LogPlace };

/** What the log holds of a group. Term 0 and no vote when there is no hard state in it. */
export interface RecoveredGroup<Head extends RunHead> {
  term: number;
  vote: string;
  /** The runs behind the checkpoint, in the order of their indexes, without gaps. */
  runs: RecoveredRun<Head>[];
}

/** By group. */
export type Recovered<Head extends RunHead> = Map<string, RecoveredGroup<Head>>;

/** An entry whose effects are durable in a checkpoint, like those of all entries before it. */
export interface CheckpointEntry {
  readonly index: number;
  readonly term: number;
}

const NO_CHECKPOINT: CheckpointEntry = { index: 0, term: 0 };

/** Call `begin` for each segment and `take` for each of its batches, in order; at the end call `join`. */
export class Replay<Head extends RunHead> {
  readonly recovered: Recovered<Head> = new Map();
  readonly inventory = new Inventory();
  /** Checkpoints that the log does not continue. */
  readonly starts: Start[] = [];
  readonly #checkpoints: ReadonlyMap<string, CheckpointEntry>;
  readonly #describe: (bytes: Buffer) => Head;

  constructor(checkpoints: ReadonlyMap<string, CheckpointEntry>, describe: (bytes: Buffer) => Head) {
    this.#checkpoints = checkpoints;
    this.#describe = describe;
  }

  /** Further records are in `segment`. `bytes_before`: bytes in use of the segment before it. */
  begin(segment: number, bytes_before: number): void {
    if (this.inventory.newest !== segment) this.inventory.begin(segment, bytes_before);
  }

  take(segment: Segment, records: readonly LogRecord[]): StorageError | null {
    for (const record of records) {
      const refused = this.#takeRecord(segment, record);
      if (refused !== null) return refused;
    }
    return null;
  }

  /** Keeps, for each group, the runs that continue its checkpoint: none if the log contradicts the checkpoint or ends before it. */
  join(folder: string): StorageError | null {
    const path = segmentPath(folder, this.inventory.oldest);
    for (const group of new Set([...this.recovered.keys(), ...this.#checkpoints.keys()])) {
      const checkpoint = this.#checkpointOf(group);
      const extent = this.inventory.extent(group);
      const { index, term } = checkpoint;
      if (extent.floor > index) {
        const missing = `entries of ${group} from ${index + 1} to ${extent.floor} are missing`;
        return new StorageError('ROT', path, HEADER_BYTES, missing);
      }
      const found = this.#groupOf(group);
      // If the log does not know the term, the entry was removed from it: so it was committed, like everything that the checkpoint covers.
      if (extent.last >= index && (extent.termAt(index) ?? term) === term) cutUpTo(found.runs, index);
      else {
        found.runs = [];
        this.starts.push({ group, index, term });
      }
    }
    return null;
  }

  #takeRecord(segment: Segment, record: LogRecord): StorageError | null {
    const refuse = (code: 'ROT' | 'FORMAT', what: string) =>
      new StorageError(code, segment.path, record.place.offset, what);
    const group = this.#groupOf(record.group);
    const extent = this.inventory.extent(record.group);
    switch (record.kind) {
      case RECORD.state: {
        const { term, vote } = decodeState(record);
        group.term = term;
        group.vote = vote;
        return null;
      }
      case RECORD.mark: {
        const { index } = decodeMark(record);
        if (segment.id === this.inventory.oldest) extent.begin(index);
        else if (extent.last !== index)
          return refuse(
            'ROT',
            `the log of ${record.group} ends at entry ${extent.last}, but the next log segment expects it to end at entry ${index}`,
          );
        return null;
      }
      case RECORD.start: {
        const start = decodeStart(record);
        this.inventory.start(start);
        if (!start.keeps) group.runs = [];
        return null;
      }
      case RECORD.run:
        return this.#takeRun(group, record, refuse);
      default:
        return refuse('FORMAT', `unknown log record kind ${record.kind}`);
    }
  }

  #takeRun(
    { runs }: RecoveredGroup<Head>,
    record: LogRecord,
    refuse: (code: 'ROT' | 'FORMAT', what: string) => StorageError,
  ): StorageError | null {
    let head: Head;
    try {
      head = this.#describe(record.body);
    } catch (error) {
      return refuse('FORMAT', `an entry batch cannot be read: ${(error as Error).message}`);
    }
    const { group, first, count } = head;
    if (group !== record.group)
      return refuse('ROT', `an entry batch of ${group} is stored in a record of ${record.group}`);
    const checkpoint = this.#checkpointOf(group);
    if (first > Math.max(this.inventory.extent(group).last, checkpoint.index) + 1)
      return refuse('ROT', `entries of ${group} before ${first} are missing`);
    this.inventory.run(head);
    cutFrom(runs, first);
    // Runs that the checkpoint covers are not kept in memory: a log may have many of them.
    if (first + count - 1 > checkpoint.index) runs.push({ ...head, location: record.place });
    return null;
  }

  #checkpointOf(group: string): CheckpointEntry {
    return this.#checkpoints.get(group) ?? NO_CHECKPOINT;
  }

  #groupOf(name: string): RecoveredGroup<Head> {
    return getOrInsert(this.recovered, name, () => ({ term: 0, vote: '', runs: [] }));
  }
}

/** Removes the entries from index `from` on. */
function cutFrom<Head extends RunHead>(runs: RecoveredRun<Head>[], from: number): void {
  for (let last = runs.at(-1); last !== undefined && last.first >= from; last = runs.at(-1)) runs.pop();
  const last = runs.at(-1);
  if (last !== undefined && last.first + last.count > from)
    runs[runs.length - 1] = { ...last, count: from - last.first };
}

/** Removes the entries up to index `to`. */
function cutUpTo<Head extends RunHead>(runs: RecoveredRun<Head>[], to: number): void {
  const kept = runs.findIndex(({ first, count }) => first + count - 1 > to);
  runs.splice(0, kept < 0 ? runs.length : kept);
  const [run] = runs;
  if (run !== undefined && run.first <= to) runs[0] = { ...run, first: to + 1, count: run.first + run.count - 1 - to };
}
