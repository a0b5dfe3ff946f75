/** The simulated disk of one Raft replica: hard state, log and newest checkpoint, with recovery and data loss. */
import { decodeEntryBatch, type EntryBatch, lastIndexOf } from '../../../node/raft/entry-batch.js';
import type { RaftCheckpoint } from '../../../node/raft/snapshots.js';
import type { LogWrite } from '../../../node/raft/state.js';
import type { HardState } from '../../../node/raft/types.js';

/** A checkpoint with its state, which is the list of all applied entries. */
export interface StoredCheckpoint extends RaftCheckpoint {
  readonly applied: readonly string[];
}

/** Kinds of data loss: everything, the log with the hard state, the end of the log, or the checkpoint. */
export const DATA_LOSS_KINDS = ['all', 'log', 'tail', 'checkpoint'] as const;
export type DataLossKind = (typeof DATA_LOSS_KINDS)[number];

export class ReplicaDisk {
  hardState: HardState = { term: 0, vote: '' };
  entryBatches: EntryBatch[] = [];
  checkpoint: StoredCheckpoint | null = null;
  /** True from a data loss until the repair completes. A real node stores this flag in its identity file. */
  repairing = false;
  /** The log starts after this index. Earlier entry batches have been compacted. */
  #startIndex = 0;
  /** The terms of lost entries by index, and the index of the lost checkpoint. Cleared when the repair completes. */
  readonly #lostTermByIndex = new Map<number, number>();
  #lostCheckpointIndex = 0;

  /**
   * Writes the hard state, then the new log start, then the entry batches. `bytes` holds the batches' contents from
   * when the write began.
   */
  write({ hardState, start, batches }: LogWrite, bytes: readonly (Buffer | null)[]): void {
    if (hardState !== null) this.hardState = hardState;
    if (start !== null) {
      if (this.termAt(start.index) === start.term)
        this.entryBatches = this.entryBatches.filter((batch) => lastIndexOf(batch) > start.index);
      else this.entryBatches = [];
      this.#startIndex = start.index;
    }
    batches.forEach((batch, i) => {
      const location = bytes[i] ?? Buffer.alloc(0);
      batch.location = location;
      this.#append(location);
    });
  }

  /** Deletes the entry batches that end at or before `index`. */
  compact(index: number): void {
    while (this.entryBatches[0] !== undefined && lastIndexOf(this.entryBatches[0]) <= index)
      this.#startIndex = lastIndexOf(this.entryBatches.shift() as EntryBatch);
  }

  /**
   * Returns the log as recovery finds it. A log that conflicts with the checkpoint, or ends before it, is discarded.
   */
  recoverLog(): EntryBatch[] {
    const { checkpoint } = this;
    const follows = checkpoint !== null && this.entryBatches[0]?.first === checkpoint.index + 1;
    if (checkpoint !== null && !follows && this.termAt(checkpoint.index) !== checkpoint.term) return [];
    return this.entryBatches.map((batch) => ({ ...batch }));
  }

  /** Destroys data. For the kind 'tail', `from` is the index of the first lost entry. */
  loseData(kind: DataLossKind, from = 1): void {
    for (const batch of this.entryBatches)
      for (let index = batch.first; index <= lastIndexOf(batch); index++) this.#lostTermByIndex.set(index, batch.term);
    this.#lostCheckpointIndex = Math.max(this.#lostCheckpointIndex, this.checkpoint?.index ?? 0);
    this.repairing = true;
    if (kind === 'all' || kind === 'log') this.hardState = { term: 0, vote: '' };
    if (kind === 'all' || kind === 'checkpoint') this.checkpoint = null;
    if (kind === 'all' || kind === 'log') this.entryBatches = [];
    if (kind === 'tail') this.#truncate(from);
    // Without a checkpoint, a log that does not start at index 1 is unusable.
    if (this.checkpoint === null && (this.entryBatches[0]?.first ?? 1) > 1) this.entryBatches = [];
    if (this.entryBatches.length === 0) this.#startIndex = 0;
  }

  finishRepair(): void {
    this.repairing = false;
    this.#lostTermByIndex.clear();
    this.#lostCheckpointIndex = 0;
  }

  /** Returns the term of the log entry at `index`, or undefined if the disk does not have it. */
  termAt(index: number): number | undefined {
    return this.entryBatches.find((batch) => batch.first <= index && index <= lastIndexOf(batch))?.term;
  }

  /** True if the checkpoint covers `index`, or the log has an entry of `term` there. */
  hasEntry(index: number, term: number): boolean {
    return index <= (this.checkpoint?.index ?? 0) || this.termAt(index) === term;
  }

  /**
   * True if the disk has the entry or lost it. A lost entry still counts, because a replica under repair does not vote.
   */
  hasOrLostEntry(index: number, term: number): boolean {
    return (
      this.hasEntry(index, term) || index <= this.#lostCheckpointIndex || this.#lostTermByIndex.get(index) === term
    );
  }

  // Appends an entry batch as log replay would: a later batch truncates the entries that it overlaps.
  #append(location: Buffer): void {
    const batch = { ...decodeEntryBatch(location), bytes: null, location };
    this.#truncate(batch.first);
    const last = this.entryBatches.at(-1);
    const next = (last === undefined ? this.#startIndex : lastIndexOf(last)) + 1;
    if (batch.first > next)
      throw new Error(`gap on disk: an entry batch starts at ${batch.first}, but the log ends at ${next - 1}`);
    this.entryBatches.push(batch);
  }

  #truncate(index: number): void {
    while ((this.entryBatches.at(-1)?.first ?? 0) >= index) this.entryBatches.pop();
    const last = this.entryBatches.at(-1);
    if (last !== undefined) last.count = Math.min(last.count, index - last.first);
  }
}
