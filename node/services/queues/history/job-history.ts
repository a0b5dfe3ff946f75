/**
 * Drops history until the shard has reached the target of the last `pressure` entry. The chunked results that only
 * events hold go first. Next, the queue that stores the most loses its job events, and then its oldest completed jobs
 * with their progress and logs. The logs of other jobs go only while deliveries are stopped.
 */
import { firstItems, hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { HistoryKind } from '../core/counts.js';
import type { JobFeature, JobKey } from '../core/job-feature.js';
import type { UsageRanking } from '../core/usage-ranking.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';
import { OLDEST } from '../retention/finished-lists.js';
import type { JobRecords } from '../state/job-records.js';

/** What the rows of a completed job take in the state store, without its body, result, state and log. */
export const COMPLETED_JOB_BYTES = 400;
/** Younger events and their results stay, because connected listeners may not have read them yet. */
const EVENT_AGE_MS_MIN = 2000;

export class JobHistory implements JobFeature {
  readonly #stores: QueueStores;
  readonly #records: JobRecords;
  readonly #byCompletedBytes: UsageRanking;

  constructor(stores: QueueStores, records: JobRecords) {
    this.#stores = stores;
    this.#records = records;
    this.#byCompletedBytes = stores.retention.historyLimits.rankBy((queue) => this.#completedBytesOf(queue));
    stores.jobTables.observe(this.#byCompletedBytes.invalidate);
  }

  /** Estimates the disk space that the shard can free. Completed jobs count with their share of the job tables. */
  get bytes(): number {
    const { retention, jobTables, messages, pressure, chunks } = this.#stores;
    const { size } = retention.completed;
    const rowBytes = size === 0 ? 0 : (jobTables.bytes * size) / (size + messages.size);
    const logBytes = pressure.isStopped ? this.#records.logBytes : 0;
    return this.#eventAndJobBytes + chunks.eventResults.bytes + Math.max(rowBytes, logBytes);
  }

  /** Returns the sizes of the history of about `count` of the largest queues, largest first. Empty if unknown. */
  largestSizes(count: number): number[] {
    if (!this.#stores.retention.completed.totals.isComplete) return [];
    const queues = new Set([...this.findLargestQueues(count), ...this.#findLargestLogQueue()]);
    const sizes = [...queues].map((queue) => Math.max(this.#bytesOf(queue), this.#logBytesOf(queue)));
    // The results of all queues go in one order, so they count as one queue.
    const { bytes } = this.#stores.chunks.eventResults;
    if (bytes > 0) sizes.push(bytes);
    return sizes.sort((a, b) => b - a);
  }

  deadline(): number {
    return this.#isBelowTarget ? 0 : this.#resultDeadline();
  }

  advance(at: Instant): void {
    this.#releaseResults(at);
    if (!this.#isBelowTarget || this.#resultDeadline() <= at.time) return;
    const { pressure, jobTables, counts, retention, chunks } = this.#stores;
    let { droppedBytes, dropTarget } = pressure.state;
    for (let count = 0; droppedBytes < dropTarget && hasBudget(at, count); count++) {
      // If the young results suffice, retained jobs stay, because a later `pressure` entry can drop those results.
      if (droppedBytes + chunks.eventResults.bytes >= dropTarget) {
        dropTarget = droppedBytes;
        break;
      }
      const bytesBefore = this.#eventAndJobBytes + jobTables.bytes;
      const kind = retention.completed.totals.isComplete ? this.#dropFromLargestQueue(at) : this.#dropOldest(at);
      if (kind === undefined) dropTarget = droppedBytes;
      else counts.droppedHistory[kind]++;
      droppedBytes += Math.max(0, bytesBefore - this.#eventAndJobBytes - jobTables.bytes);
    }
    pressure.update({ droppedBytes, dropTarget });
  }

  get #isBelowTarget(): boolean {
    const { droppedBytes, dropTarget } = this.#stores.pressure.state;
    return droppedBytes < dropTarget;
  }

  /** Returns the cluster time at which the oldest result of an event must go. Unlike history, it yields to new jobs. */
  #resultDeadline(): number {
    const { chunks, pressure, limits } = this.#stores;
    // Values without holders count as stored until they are deleted.
    const isAtLimit =
      !chunks.values.hasUnheld &&
      chunks.usage.total.stored + limits.chunked_value_bytes_max > limits.job_chunk_bytes_max;
    const lacksSpace = isAtLimit || pressure.isRefusing || this.#isBelowTarget;
    return chunks.eventResults.oldestTime + (lacksSpace ? EVENT_AGE_MS_MIN : limits.event_value_ms_max);
  }

  #releaseResults(at: Instant): void {
    const { chunks, pressure, counts } = this.#stores;
    for (let count = 0; this.#resultDeadline() <= at.time && hasBudget(at, count); count++) {
      const bytes = chunks.eventResults.releaseOldest();
      if (bytes === 0 || !(pressure.isRefusing || this.#isBelowTarget)) continue;
      counts.droppedHistory.event++;
      pressure.update({ droppedBytes: pressure.state.droppedBytes + bytes });
    }
  }

  get #eventAndJobBytes(): number {
    const { events, retention } = this.#stores;
    return events.diskBytes + retention.completed.bytes + retention.completed.size * COMPLETED_JOB_BYTES;
  }

  /** Includes the job data of the queue's unfinished jobs, which is not counted separately. */
  #completedBytesOf(queue: string): number {
    const { completed } = this.#stores.retention;
    const [{ rows }, amount] = [completed.totals.of(queue), completed.bytesOfQueue(queue)];
    return rows === 0 ? 0 : amount + rows * COMPLETED_JOB_BYTES + this.#stores.jobTables.bytesOf(queue);
  }

  #bytesOf(queue: string): number {
    return this.#completedBytesOf(queue) + this.#stores.events.diskBytesOf(queue);
  }

  #logBytesOf(queue: string): number {
    return this.#stores.pressure.isStopped ? this.#records.logBytesOf(queue) : 0;
  }

  /** Returns the `count` queues that have the most completed jobs by size, and those with the most events. */
  findLargestQueues(count: number): string[] {
    return [...firstItems(this.#byCompletedBytes.queues(), count), ...this.#stores.events.findLargestQueues()];
  }

  #findLargestLogQueue(): string[] {
    const queue = this.#stores.pressure.isStopped ? this.#records.findLargestLogQueue() : undefined;
    return queue === undefined ? [] : [queue];
  }

  /** Drops nothing if the largest queue has only young events, because a later `pressure` entry can drop those. */
  #dropFromLargestQueue(at: Instant): HistoryKind | undefined {
    const { events, retention } = this.#stores;
    const [queue] = this.findLargestQueues(1).sort((a, b) => this.#bytesOf(b) - this.#bytesOf(a));
    const [logQueue] = this.#findLargestLogQueue();
    if (logQueue !== undefined && (queue === undefined || this.#logBytesOf(logQueue) > this.#bytesOf(queue)))
      return this.#records.dropFirstLogOf(logQueue) ? 'log' : undefined;
    if (queue === undefined) return undefined;
    if (events.dropOldestBefore(queue, at.date - EVENT_AGE_MS_MIN)) return 'event';
    const id = retention.lists.idAt(queue, 'completed', OLDEST);
    return id === 0 ? undefined : this.#dropCompleted([queue, id], at);
  }

  /** The order before `RULES_V7`, which also applies until the completed jobs of each queue are counted. */
  #dropOldest(at: Instant): HistoryKind | undefined {
    const { events, retention, pressure } = this.#stores;
    if (events.dropOneBefore(at.date - EVENT_AGE_MS_MIN)) return 'event';
    const job = retention.completed.oldest();
    if (job === undefined) return pressure.isStopped && this.#records.dropFirstLog() ? 'log' : undefined;
    return this.#dropCompleted(job, at);
  }

  #dropCompleted(job: JobKey, at: Instant): HistoryKind {
    // A large state or log would otherwise be deleted later, and not count towards the target.
    this.#records.apply(...job, { state: null, log: null });
    this.#stores.retention.evict(job, 'disk', at);
    return 'completed';
  }
}
