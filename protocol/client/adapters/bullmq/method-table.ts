/** Declares how each method of BullMQ's backend interface is ordered, and what it does in an outage. */
import type { IQueueBackend } from 'bullmq';
import type { Order } from './pipeline.js';

export type MethodName = Exclude<
  {
    [N in keyof IQueueBackend]-?: IQueueBackend[N] extends (...args: never[]) => Promise<unknown> ? N : never;
  }[keyof IQueueBackend],
  'close'
>;

export interface MethodRule {
  /** Absent if the method enters the pipeline itself, or has no place in the order. */
  readonly order?: Order;
  /**
   * `fail`: the call fails after its timeout, and `close()` waits for it. `retry`: the call is repeated until the
   * backend closes, and then returns undefined. Absent if the method waits for the cluster itself, or does not need it.
   */
  readonly outage?: 'fail' | 'retry';
  /** The position of the argument that names the call's job. Default: 0. */
  readonly subjectAt?: number;
}

const READ = { order: 'read', outage: 'fail' } as const;
const CHANGE = { order: 'change', outage: 'fail' } as const;
const EXCLUSIVE = { order: 'exclusive', outage: 'fail' } as const;
const BULK = { order: 'bulk', outage: 'fail' } as const;
/** The call joins a batch. */
const BATCHED = { outage: 'fail' } as const;
/** The call has no effect on a queue. On Redis, it uses a blocking connection or none. */
const UNORDERED = {} as const;

export const METHOD_RULES: Readonly<Record<MethodName, MethodRule>> = {
  addJob: BATCHED,
  addJobs: BATCHED,
  // A flow enters the pipeline of its own prefix.
  addFlow: { outage: 'fail' },

  // A worker's own fetch is retried, and a manual one fails. Both join a batch.
  moveToActive: {},
  moveToCompleted: BATCHED,
  moveToFailed: BATCHED,
  moveToDelayed: BATCHED,
  moveToWaitingChildren: BATCHED,
  moveJobFromActiveToWait: BATCHED,
  retryJob: BATCHED,
  extendLock: CHANGE,
  extendLocks: CHANGE,
  moveStalledJobsToWait: { order: 'change', outage: 'retry' },

  updateData: CHANGE,
  updateProgress: CHANGE,
  addLog: CHANGE,
  clearLogs: CHANGE,
  changeDelay: CHANGE,
  changePriority: CHANGE,
  promote: CHANGE,
  retryFinishedJob: CHANGE,
  remove: CHANGE,
  removeUnprocessedChildren: CHANGE,
  removeChildDependency: CHANGE,
  removeDeduplicationKey: EXCLUSIVE,
  deleteDeduplicationKey: EXCLUSIVE,
  addJobScheduler: EXCLUSIVE,
  updateJobSchedulerNextMillis: CHANGE,
  removeJobScheduler: EXCLUSIVE,

  retryFinishedJobs: BULK,
  promoteJobs: BULK,
  cleanJobsByState: BULK,
  obliterate: BULK,
  trimEvents: BULK,
  // Redis drains a queue in one step, so a later job must survive.
  drain: EXCLUSIVE,
  pause: CHANGE,
  setQueueMeta: EXCLUSIVE,
  removeQueueMetaFields: EXCLUSIVE,
  setRateLimit: CHANGE,
  removeRateLimitKey: CHANGE,
  publishEvent: CHANGE,

  getJobData: READ,
  getState: READ,
  isJobInState: { ...READ, subjectAt: 1 },
  // It follows the earlier changes. BullMQ calls it some time after `waitUntilFinished()`, so no call must wait for it.
  isFinished: { outage: 'retry' },
  getJobLogs: READ,
  getDeduplicationJobId: READ,
  getCounts: READ,
  getCountsPerPriority: READ,
  getRanges: READ,
  getDependencyCounts: READ,
  getDependencies: READ,
  getProcessedChildrenValues: READ,
  getIgnoredChildrenFailures: READ,
  paginate: READ,
  getJobScheduler: READ,
  getJobSchedulerData: READ,
  getJobSchedulersRange: READ,
  getJobSchedulersCount: READ,
  isJobScheduler: READ,
  getQueueMeta: READ,
  getQueueMetaField: READ,
  getQueueMetaFields: READ,
  hasQueueMetaField: READ,
  isMaxed: READ,
  getRateLimitTtl: READ,
  getMetrics: READ,
  getClientList: READ,

  waitUntilReady: UNORDERED,
  setName: UNORDERED,
  readEvents: UNORDERED,
  waitForJob: UNORDERED,
  disconnect: UNORDERED,
  disconnectBlocking: UNORDERED,
  reconnectBlocking: UNORDERED,
  removeOrphanedJobs: UNORDERED,
  removeDeprecatedPriorityKey: UNORDERED,
};
