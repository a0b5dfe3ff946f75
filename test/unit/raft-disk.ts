/** A disk of one group for tests of several cores: hard state, runs and the newest checkpoint; what recovery finds there, and what damage takes. */
import { decodeEntryBatch, type EntryBatch, lastIndexOf } from '../../node/raft/run.js';
import type { RaftCheckpoint } from '../../node/raft/snapshots.js';
import type { LogWrite } from '../../node/raft/state.js';
import type { HardState } from '../../node/raft/types.js';

/** A checkpoint with the state it stands for: all entries that were applied. */
export interface StoredCheckpoint extends RaftCheckpoint {
  readonly applied: readonly string[];
}

/** What damage may take: everything; the log and its hard state; the end of the log; the checkpoint. */
export const DATA_LOSS_KINDS = ['all', 'log', 'tail', 'checkpoint'] as const;
export type DataLossKind = (typeof DATA_LOSS_KINDS)[number];

export class ReplicaDisk {
  state: HardState = { term: 0, vote: '' };
  runs: EntryBatch[] = [];
  checkpoint: StoredCheckpoint | null = null;
  /** The identity says so: part of what stood here was lost. */
  repairing = false;
  /** The log begins behind this index; runs that were given back lie before it. */
  #startIndex = 0;
  /** What was lost, until the repair is over: terms by index, and the index of a checkpoint. */
  readonly #lost = new Map<number, number>();
  #lostCheckpoint = 0;

  /** Hard state first, then a new start, then runs; `bytes` are those that the runs had when the write began. */
  write({ hardState, start, batches }: LogWrite, bytes: readonly (Buffer | null)[]): void {
    if (hardState !== null) this.state = hardState;
    if (start !== null) {
      if (this.termAt(start.index) === start.term)
        this.runs = this.runs.filter((run) => lastIndexOf(run) > start.index);
      else this.runs = [];
      this.#startIndex = start.index;
    }
    batches.forEach((run, i) => {
      const place = bytes[i] ?? Buffer.alloc(0);
      run.location = place;
      this.#append(place);
    });
  }

  /** Entries up to `index` may go: whole runs do. */
  compact(index: number): void {
    while (this.runs[0] !== undefined && lastIndexOf(this.runs[0]) <= index)
      this.#startIndex = lastIndexOf(this.runs.shift() as EntryBatch);
  }

  /** What a start begins with: a log that does not agree with its checkpoint, or ends before it, counts for nothing. */
  recoverLog(): EntryBatch[] {
    const { checkpoint } = this;
    const follows = checkpoint !== null && this.runs[0]?.first === checkpoint.index + 1;
    if (checkpoint !== null && !follows && this.termAt(checkpoint.index) !== checkpoint.term) return [];
    return this.runs.map((run) => ({ ...run }));
  }

  /** Takes something away. `from`: the first entry that is gone from the end of the log. */
  loseData(kind: DataLossKind, from = 1): void {
    for (const run of this.runs)
      for (let index = run.first; index <= lastIndexOf(run); index++) this.#lost.set(index, run.term);
    this.#lostCheckpoint = Math.max(this.#lostCheckpoint, this.checkpoint?.index ?? 0);
    this.repairing = true;
    if (kind === 'all' || kind === 'log') this.state = { term: 0, vote: '' };
    if (kind === 'all' || kind === 'checkpoint') this.checkpoint = null;
    if (kind === 'all' || kind === 'log') this.runs = [];
    if (kind === 'tail') this.#truncate(from);
    // What follows on nothing cannot be read.
    if (this.checkpoint === null && (this.runs[0]?.first ?? 1) > 1) this.runs = [];
    if (this.runs.length === 0) this.#startIndex = 0;
  }

  /** The repair is over. */
  finishRepair(): void {
    this.repairing = false;
    this.#lost.clear();
    this.#lostCheckpoint = 0;
  }

  /** Term of an entry in the log; undefined when it is not there. */
  termAt(index: number): number | undefined {
    return this.runs.find((run) => run.first <= index && index <= lastIndexOf(run))?.term;
  }

  /** Whether an entry, of that term if it is committed, is here: in the checkpoint or in the log. */
  hasEntry(index: number, term: number): boolean {
    return index <= (this.checkpoint?.index ?? 0) || this.termAt(index) === term;
  }

  /** Whether it was here, or is. A replica under repair does not vote: what it has lost still counts for the group. */
  hasOrLostEntry(index: number, term: number): boolean {
    return this.hasEntry(index, term) || index <= this.#lostCheckpoint || this.#lost.get(index) === term;
  }

  // What replay will find: later runs cut earlier ones.
  #append(location: Buffer): void {
    const run = { ...decodeEntryBatch(location), bytes: null, location };
    this.#truncate(run.first);
    const last = this.runs.at(-1);
    const next = (last === undefined ? this.#startIndex : lastIndexOf(last)) + 1;
    if (run.first > next)
      throw new Error(`gap on disk: an entry batch starts at ${run.first}, but the log ends at ${next - 1}`);
    this.runs.push(run);
  }

  #truncate(index: number): void {
    while ((this.runs.at(-1)?.first ?? 0) >= index) this.runs.pop();
    const last = this.runs.at(-1);
    if (last !== undefined) last.count = Math.min(last.count, index - last.first);
  }
}
