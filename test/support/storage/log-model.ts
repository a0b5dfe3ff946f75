/** A reference model of one Raft group's entries in the write-ahead log, for the log's property test. */
import type { CheckpointEntry, LogLocation, LogStartRecord } from '../../../node/storage/write-ahead-log.js';
import type { TestEntryBatch } from './log-fixture.js';

export interface ModelEntry {
  readonly term: number;
  /** The entry's location on disk, or null while its write is in flight. */
  readonly location: LogLocation | null;
}

export class GroupLogModel {
  checkpoint: CheckpointEntry = { index: 0, term: 0 };
  releasedIndex = 0;
  entries = new Map<number, ModelEntry>();
  /** Entries that conflict with the checkpoint. The log discards them with its next write batch. */
  discarded = new Map<number, ModelEntry>();

  get last(): number {
    return Math.max(this.checkpoint.index, ...this.entries.keys());
  }

  /** Returns the term of the entry or checkpoint at `index`, or 0 if there is none. */
  termAt(index: number): number {
    return index === this.checkpoint.index ? this.checkpoint.term : (this.entries.get(index)?.term ?? 0);
  }

  copy(): GroupLogModel {
    return Object.assign(new GroupLogModel(), this, {
      entries: new Map(this.entries),
      discarded: new Map(this.discarded),
    });
  }

  /** Applies a snapshot's start record: drops the entries that it covers, or all entries if the terms differ. */
  applyStart({ index, term }: LogStartRecord | CheckpointEntry): void {
    const matches = this.entries.get(index)?.term === term;
    for (const at of [...this.entries.keys()]) if (!matches || at <= index) this.entries.delete(at);
  }

  appendBatch({ first, count, term }: TestEntryBatch, location: LogLocation | null): void {
    for (const at of [...this.entries.keys()]) if (at >= first) this.entries.delete(at);
    for (let at = first; at < first + count; at++) this.entries.set(at, { term, location });
  }

  /** Models recovery: the entries are discarded if they do not continue the checkpoint. */
  recover(): void {
    const { index, term } = this.checkpoint;
    if (index === 0 || this.entries.size === 0) return;
    const last = Math.max(...this.entries.keys());
    if (last >= index && (this.entries.get(index)?.term ?? term) === term) return;
    this.discarded = new Map([...this.discarded, ...this.entries]);
    this.entries.clear();
  }

  /** Returns the terms of the entries after the checkpoint, which recovery must return. */
  termsAfterCheckpoint(): number[] {
    const terms: number[] = [];
    for (let at = this.checkpoint.index + 1; this.entries.has(at); at++) terms.push(this.entries.get(at)?.term ?? 0);
    return terms;
  }

  /** Returns the ID of the oldest segment that the Raft group still needs. */
  oldestSegment(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const [at, { location }] of [...this.entries, ...this.discarded])
      if (at > this.releasedIndex) oldest = Math.min(oldest, location?.segment ?? Number.POSITIVE_INFINITY);
    return oldest;
  }
}
