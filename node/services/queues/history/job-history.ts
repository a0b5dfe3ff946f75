/**
 * Drops history until the shard has reached the target of the last `pressure` entry: first job events, and then the
 * oldest completed jobs with their progress and logs. The logs of other jobs go only while deliveries are stopped.
 */
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { HistoryKind } from '../core/counts.js';
import type { JobFeature } from '../core/job-feature.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';
import type { JobRecords } from '../state/job-records.js';

/** What the rows of a completed job take in the state store, without its body, result, state and log. */
const COMPLETED_JOB_BYTES = 400;
/** Younger events stay, because connected listeners may not have read them yet. */
const EVENT_AGE_MS_MIN = 2000;

export class JobHistory implements JobFeature {
  readonly #stores: QueueStores;
  readonly #records: JobRecords;

  constructor(stores: QueueStores, records: JobRecords) {
    this.#stores = stores;
    this.#records = records;
  }

  /** Estimates the disk space that the shard can free. Completed jobs count with their share of the job tables. */
  get bytes(): number {
    const { retention, jobTables, messages, pressure } = this.#stores;
    const { size } = retention.completed;
    const rowBytes = size === 0 ? 0 : (jobTables.bytes * size) / (size + messages.size);
    return this.#eventAndJobBytes + Math.max(rowBytes, pressure.isStopped ? this.#records.logBytes : 0);
  }

  deadline(): number {
    const { droppedBytes, dropTarget } = this.#stores.pressure.state;
    return droppedBytes < dropTarget ? 0 : Number.POSITIVE_INFINITY;
  }

  advance(at: Instant): void {
    if (this.deadline() > 0) return;
    const { pressure, jobTables, counts } = this.#stores;
    let { droppedBytes, dropTarget } = pressure.state;
    for (let count = 0; droppedBytes < dropTarget && hasBudget(at, count); count++) {
      const bytesBefore = this.#eventAndJobBytes + jobTables.bytes;
      const kind = this.#dropOldest(at);
      if (kind === undefined) dropTarget = droppedBytes;
      else counts.droppedHistory[kind]++;
      droppedBytes += Math.max(0, bytesBefore - this.#eventAndJobBytes - jobTables.bytes);
    }
    pressure.update({ droppedBytes, dropTarget });
  }

  get #eventAndJobBytes(): number {
    const { events, retention } = this.#stores;
    return events.diskBytes + retention.completed.bytes + retention.completed.size * COMPLETED_JOB_BYTES;
  }

  #dropOldest(at: Instant): HistoryKind | undefined {
    const { events, retention, pressure } = this.#stores;
    if (events.dropOneBefore(at.date - EVENT_AGE_MS_MIN)) return 'event';
    const job = retention.completed.oldest();
    if (job === undefined) return pressure.isStopped && this.#records.dropFirstLog() ? 'log' : undefined;
    // A large state or log would otherwise be deleted later, and not count towards the target.
    this.#records.apply(...job, { state: null, log: null });
    retention.dropCompleted(...job, at);
    return 'completed';
  }
}
