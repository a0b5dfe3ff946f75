/** What a log has to hold of its groups, told in the plainest way: every entry by itself. For the property test of the log. */
import type { CheckpointEntry, LogLocation, StartRecord } from '../../node/storage/log.js';
import type { TestEntryBatch } from './log-world.js';

export interface ModelEntry {
  readonly term: number;
  /** null for one that is on its way to the disk. */
  readonly place: LogLocation | null;
}

export class GroupLogModel {
  checkpoint: CheckpointEntry = { index: 0, term: 0 };
  released = 0;
  entries = new Map<number, ModelEntry>();
  /** Entries that contradict the checkpoint: the log forgets them with its next batch. */
  discarded = new Map<number, ModelEntry>();

  get last(): number {
    return Math.max(this.checkpoint.index, ...this.entries.keys());
  }

  /** The term of what stands at `index`, of the checkpoint too. */
  termAt(index: number): number {
    return index === this.checkpoint.index ? this.checkpoint.term : (this.entries.get(index)?.term ?? 0);
  }

  copy(): GroupLogModel {
    return Object.assign(new GroupLogModel(), this, {
      entries: new Map(this.entries),
      discarded: new Map(this.discarded),
    });
  }

  /** A snapshot stands in for the log. */
  applyStart({ index, term }: StartRecord | CheckpointEntry): void {
    const matches = this.entries.get(index)?.term === term;
    for (const at of [...this.entries.keys()]) if (!matches || at <= index) this.entries.delete(at);
  }

  appendBatch({ first, count, term }: TestEntryBatch, place: LogLocation | null): void {
    for (const at of [...this.entries.keys()]) if (at >= first) this.entries.delete(at);
    for (let at = first; at < first + count; at++) this.entries.set(at, { term, place });
  }

  /** The log is read again: it goes where it does not continue its checkpoint. */
  recover(): void {
    const { index, term } = this.checkpoint;
    if (index === 0 || this.entries.size === 0) return;
    const last = Math.max(...this.entries.keys());
    if (last >= index && (this.entries.get(index)?.term ?? term) === term) return;
    this.discarded = new Map([...this.discarded, ...this.entries]);
    this.entries.clear();
  }

  /** Terms behind the checkpoint: what recovery has to tell. */
  termsAfterCheckpoint(): number[] {
    const terms: number[] = [];
    for (let at = this.checkpoint.index + 1; this.entries.has(at); at++) terms.push(this.entries.get(at)?.term ?? 0);
    return terms;
  }

  /** The oldest segment that the group needs. */
  oldestSegment(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const [at, { place }] of [...this.entries, ...this.discarded])
      if (at > this.released) oldest = Math.min(oldest, place?.segment ?? Number.POSITIVE_INFINITY);
    return oldest;
  }
}
