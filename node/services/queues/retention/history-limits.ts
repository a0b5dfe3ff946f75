/** Finds the limit of a shard that its completed jobs exceed, and the job that must be dropped for it. */
import type { JobKey } from '../core/job-feature.js';
import type { JobTables } from '../core/job-table.js';
import type { QueueLimits } from '../core/limits.js';
import { UsageRanking } from '../core/usage-ranking.js';
import type { DropCause } from './early-drops.js';
import { type FinishedLists, OLDEST } from './finished-lists.js';
import type { RetainedJobs } from './retained-jobs.js';

/** A limit that completed jobs share with unfinished ones. They give way before it would reject a new job. */
export interface SharedLimit {
  readonly cause: DropCause;
  max(): number;
  isNear(): boolean;
  /** False while `usageOf` lacks rows of an earlier release. */
  isCounted(): boolean;
  /** Includes the queue's unfinished jobs. */
  usageOf(queue: string): number;
  /** Calls `listener` after each change of `usageOf`. */
  observe(listener: (queue: string) => void): void;
}

/** `ranking` is absent if the job that completed first among all queues must be dropped. */
interface ExceededLimit {
  readonly cause: DropCause;
  readonly ranking?: UsageRanking | undefined;
}

/**
 * The queues with completed jobs keep them while they use at most this share of a shared limit together. Another
 * queue's backlog then fills the limit, and dropping them would gain almost nothing.
 */
const SPARED_SHARE = 0.05;

export class HistoryLimits {
  readonly #lists: FinishedLists;
  readonly #completed: RetainedJobs;
  readonly #limits: QueueLimits;
  readonly #byCount: UsageRanking;
  readonly #byBytes: UsageRanking;
  readonly #shared: { readonly limit: SharedLimit; readonly ranking: UsageRanking }[] = [];

  constructor(lists: FinishedLists, completed: RetainedJobs, jobTables: JobTables, limits: QueueLimits) {
    this.#lists = lists;
    this.#completed = completed;
    this.#limits = limits;
    this.#byCount = this.rankBy((queue) => completed.totals.of(queue).rows);
    this.#byBytes = this.rankBy((queue) => completed.bytesOfQueue(queue));
    this.addShared({
      cause: 'queue_job_data_bytes',
      max: () => jobTables.bytes_max,
      isNear: () => jobTables.isNearLimit(),
      isCounted: () => true,
      usageOf: (queue) => jobTables.bytesOf(queue),
      observe: (listener) => jobTables.observe(listener),
    });
  }

  addShared(limit: SharedLimit): void {
    const ranking = this.rankBy(limit.usageOf);
    limit.observe(ranking.invalidate);
    this.#shared.push({ limit, ranking });
  }

  /** Ranks the queues that have completed jobs. The ranking notices only the changes of those jobs by itself. */
  rankBy(usageOf: (queue: string) => number): UsageRanking {
    const { totals } = this.#completed;
    const ranking = new UsageRanking((queue) => (totals.of(queue).rows > 0 ? usageOf(queue) : 0));
    this.#completed.observe(ranking.invalidate);
    return ranking;
  }

  get isExceeded(): boolean {
    return this.#findExceeded() !== undefined;
  }

  /** Returns the oldest completed job of the queue that uses the most of an exceeded limit. */
  findExcess(): { readonly job: JobKey; readonly cause: DropCause } | undefined {
    const exceeded = this.#findExceeded();
    if (exceeded === undefined) return undefined;
    const queue = exceeded.ranking?.largest();
    const job: JobKey =
      queue === undefined
        ? (this.#completed.oldest() as JobKey)
        : [queue, this.#lists.idAt(queue, 'completed', OLDEST)];
    return { job, cause: exceeded.cause };
  }

  #findExceeded(): ExceededLimit | undefined {
    const { size, bytes, totals } = this.#completed;
    if (size === 0) return undefined;
    const { isComplete } = totals;
    const { completed_jobs_max, completed_bytes_max, queues_max } = this.#limits;
    if (size > completed_jobs_max)
      return { cause: 'queue_completed_jobs', ranking: isComplete ? this.#byCount : undefined };
    if (bytes > completed_bytes_max)
      return { cause: 'queue_completed_bytes', ranking: isComplete ? this.#byBytes : undefined };
    for (const { limit, ranking } of this.#shared) {
      if (!limit.isNear()) continue;
      if (!isComplete || !limit.isCounted()) return { cause: limit.cause };
      if (ranking.total() > SPARED_SHARE * limit.max()) return { cause: limit.cause, ranking };
    }
    // Only a queue that loses all its jobs helps here, which would cost the largest queue the most.
    return this.#lists.queuesWith('completed').size > queues_max ? { cause: 'queues' } : undefined;
  }
}
