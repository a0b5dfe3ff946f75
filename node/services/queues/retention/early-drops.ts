/**
 * Remembers the queues that recently lost completed jobs before the end of a retention that the user has set. Only
 * monitoring reads this. It is not stored: every replica drops the same jobs, so a new leader has the same records.
 */
import type { ResourceName } from '../../../engine/service.js';

/** The shard's limit that made it drop a job, or `disk` for a lack of disk space. */
export type DropCause =
  | 'disk'
  | Extract<
      ResourceName,
      | 'queue_completed_jobs'
      | 'queue_completed_bytes'
      | 'queues'
      | 'queue_job_data_bytes'
      | 'queue_flow_children'
      | 'queue_flow_result_bytes'
    >;

export interface EarlyDrop {
  readonly queue: string;
  /** The cause of the last drop. */
  cause: DropCause;
  /** The jobs that were dropped since the record began. */
  count: number;
  /** The cluster time of the last drop. */
  time: number;
}

/** A record ends this long after the queue's last drop. */
export const EARLY_DROP_WARNING_MS = 600_000;
const QUEUES_MAX = 8;

const KEEP_FEWER =
  'keep fewer jobs with `queue <name> set keep-completed=<n>`, the job option `keep_completed` or `removeOnComplete`';

export const DROP_REMEDIES: Readonly<Record<DropCause, string>> = {
  queue_completed_jobs: `the shard is at its limit of completed jobs; ${KEEP_FEWER}`,
  queue_completed_bytes: `the shard is at its size limit for completed jobs; store smaller bodies and results, or ${KEEP_FEWER}`,
  queues: 'too many queues of the shard retain completed jobs; delete unused queues',
  queue_job_data_bytes: `the shard is near its limit of per-job data; store smaller states and logs, or ${KEEP_FEWER}`,
  queue_flow_children: `the shard is near its limit of children of flows; ${KEEP_FEWER}`,
  queue_flow_result_bytes: `the shard is near its limit of results in flows; return smaller results, or ${KEEP_FEWER}`,
  disk: `the disks are full; add disk space, or ${KEEP_FEWER}`,
};

export class EarlyDrops {
  #drops: EarlyDrop[] = [];

  record(queue: string, cause: DropCause, time: number): void {
    const drop = this.#drops.find((other) => other.queue === queue && isRecent(other, time));
    if (drop !== undefined) {
      [drop.cause, drop.count, drop.time] = [cause, drop.count + 1, time];
      return;
    }
    const others = this.list(time).sort((a, b) => b.time - a.time);
    this.#drops = [{ queue, cause, count: 1, time }, ...others.slice(0, QUEUES_MAX - 1)];
  }

  /** Returns the records that have not ended at the cluster time `time`. Each keeps its identity while it lasts. */
  list(time: number): Readonly<EarlyDrop>[] {
    return this.#drops.filter((drop) => isRecent(drop, time));
  }
}

function isRecent(drop: EarlyDrop, time: number): boolean {
  return time - drop.time < EARLY_DROP_WARNING_MS;
}
