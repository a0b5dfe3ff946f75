/** Group commit: writes the pending writes of all Raft groups as one batch, and collects the next during the sync. */
import { DurationHistogram, Histogram } from '../../../protocol/util/histogram.js';
import type { EntryBatch } from '../../raft/entry-batch.js';
import type { RaftGroup } from '../../raft/group.js';
import type { LogLocation, WriteAheadLog, WriteBatch } from '../../storage/write-ahead-log.js';

/** A disk counts as slow once this many consecutive syncs have each taken this long. */
const SLOW_DISK = { syncs: 8, sync_ms: 1.5 };

export class GroupCommit {
  readonly appendLatency = new DurationHistogram();
  readonly batchBytes = new Histogram();
  readonly #log: WriteAheadLog;
  readonly #now: () => number;
  readonly #wake: () => void;
  readonly #canAcknowledge: () => boolean;
  #isWriting = false;
  #consecutiveSlowSyncs = 0;
  #onDrained: (() => void) | null = null;
  /** Reports a durable write batch to its Raft groups. Deferred until `canAcknowledge` returns true. */
  #deferredReport: (() => void) | null = null;

  /** Durable batches are reported only while `canAcknowledge` is true. Call `release` when it becomes true. */
  constructor(log: WriteAheadLog, now: () => number, wake: () => void, canAcknowledge: () => boolean) {
    this.#log = log;
    this.#now = now;
    this.#wake = wake;
    this.#canAcknowledge = canAcknowledge;
  }

  get isDiskSlow(): boolean {
    return this.#consecutiveSlowSyncs >= SLOW_DISK.syncs;
  }

  /** Writes the groups' pending writes as one batch. If a batch is in flight, they wait for the next one. */
  writePending(takeGroups: () => readonly RaftGroup[]): void {
    if (this.#isWriting) return;
    const groups = takeGroups();
    if (groups.length === 0 && !this.#log.isSealDue) return;
    const now = this.#now();
    const hardStates: { group: string; term: number; vote: string }[] = [];
    const starts: WriteBatch['starts'][number][] = [];
    const entryBatches: EntryBatch[] = [];
    const writes: { group: RaftGroup; sequence: number }[] = [];
    for (const group of groups) {
      const write = group.takeWrite(now);
      if (write === null) continue;
      writes.push({ group, sequence: write.sequence });
      if (write.hardState !== null) hardStates.push({ group: group.id, ...write.hardState });
      if (write.start !== null) starts.push({ group: group.id, ...write.start });
      entryBatches.push(...write.batches);
    }
    if (writes.length === 0 && !this.#log.isSealDue) return;
    this.#isWriting = true;
    this.batchBytes.record(entryBatches.reduce((sum, { size }) => sum + size, 0));
    const onDurable = (locations: readonly LogLocation[]) => {
      this.#isWriting = false;
      const durableAt = this.#now();
      const sync_ms = durableAt - now;
      this.appendLatency.recordMs(sync_ms);
      this.#consecutiveSlowSyncs = sync_ms < SLOW_DISK.sync_ms ? 0 : this.#consecutiveSlowSyncs + 1;
      locations.forEach((location, i) => {
        const batch = entryBatches[i];
        if (batch !== undefined) batch.location = location;
      });
      for (const { group, sequence } of writes) group.onWriteDurable(sequence, durableAt);
      this.#wake();
      this.#onDrained?.();
    };
    this.#log.append({ hardStates, starts, entryBatches: entryBatches.map(toLogBatch) }, (locations) => {
      this.#deferredReport = () => onDurable(locations);
      this.releaseDeferredReport();
    });
  }

  releaseDeferredReport(): void {
    const report = this.#deferredReport;
    if (report === null || !this.#canAcknowledge()) return;
    this.#deferredReport = null;
    report();
  }

  /** Waits for the write batch in flight, unless a full disk could block it forever. No writes may follow. */
  drain(done: () => void): void {
    if (this.#isWriting && this.#log.spaceStatus() !== 'full') this.#onDrained = done;
    else done();
  }
}

function toLogBatch(batch: EntryBatch): WriteBatch['entryBatches'][number] {
  // An entry batch must stay in memory at least until it is durable.
  if (batch.bytes === null)
    throw new Error(
      `entry batch ${batch.first} of Raft group ${batch.group} was dropped from memory before it was written to disk`,
    );
  const { group, first, count, term, bytes } = batch;
  return { group, first, count, term, bytes };
}
