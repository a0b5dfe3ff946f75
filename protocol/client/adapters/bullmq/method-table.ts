/** Declares how each method of BullMQ's backend interface is ordered, and what it does in an outage. */
import type { IQueueBackend } from 'bullmq';
import { isOnFirstPage } from './listings.js';
import { COMMAND_JOBS_MAX, type Order } from './pipeline.js';
import { isNativeField } from './settings.js';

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
  /** The position of an argument that is stored as JSON, and therefore keeps its unpaired surrogates. */
  readonly jsonAt?: number;
  readonly adds?: true;
  /** If this returns false for the arguments of a `query`, the call is a `read`. */
  readonly isOneRequest?: (...args: unknown[]) => boolean;
  /** The pipeline's record of the call, if a large job or flow can make the call send further requests. */
  readonly continuesIn?: 'reads' | 'removals';
}

const READ = { order: 'read', outage: 'fail' } as const;
const CHANGE = { order: 'change', outage: 'fail' } as const;
const QUERY = { order: 'query', outage: 'fail' } as const;
const COMMAND = { order: 'command', outage: 'fail' } as const;
const KEYED = { order: 'keyed', outage: 'fail' } as const;
const EXCLUSIVE = { order: 'exclusive', outage: 'fail' } as const;
const BULK = { order: 'bulk', outage: 'fail' } as const;
/** The call joins a batch. */
const BATCHED = { outage: 'fail' } as const;
/** The call has no effect on a queue. On Redis, it uses a blocking connection or none. */
const UNORDERED = {} as const;

export const METHOD_RULES: Readonly<Record<MethodName, MethodRule>> = {
  addJob: { ...BATCHED, adds: true },
  addJobs: BATCHED,
  // A flow enters the pipeline of its own prefix.
  addFlow: { outage: 'fail' },

  // A worker's own fetch is retried, and a manual one fails. Both join a batch.
  moveToActive: {},
  moveToCompleted: { ...BATCHED, jsonAt: 1 },
  moveToFailed: BATCHED,
  moveToDelayed: BATCHED,
  moveToWaitingChildren: BATCHED,
  moveJobFromActiveToWait: BATCHED,
  retryJob: BATCHED,
  extendLock: COMMAND,
  // An earlier call can wait for a transfer that takes longer than a lock lasts.
  extendLocks: { outage: 'fail' },
  moveStalledJobsToWait: { order: 'change', outage: 'retry' },

  updateData: { ...COMMAND, jsonAt: 1 },
  updateProgress: { ...COMMAND, jsonAt: 1 },
  addLog: COMMAND,
  clearLogs: COMMAND,
  changeDelay: COMMAND,
  changePriority: COMMAND,
  promote: COMMAND,
  retryFinishedJob: COMMAND,
  remove: { ...COMMAND, continuesIn: 'removals' },
  removeUnprocessedChildren: CHANGE,
  removeChildDependency: COMMAND,
  removeDeduplicationKey: KEYED,
  deleteDeduplicationKey: KEYED,
  addJobScheduler: KEYED,
  updateJobSchedulerNextMillis: COMMAND,
  removeJobScheduler: KEYED,

  retryFinishedJobs: BULK,
  promoteJobs: BULK,
  cleanJobsByState: BULK,
  obliterate: BULK,
  trimEvents: BULK,
  // Redis drains a queue in one step, so a later job must survive.
  drain: EXCLUSIVE,
  pause: COMMAND,
  setQueueMeta: EXCLUSIVE,
  removeQueueMetaFields: EXCLUSIVE,
  setRateLimit: COMMAND,
  removeRateLimitKey: COMMAND,
  publishEvent: CHANGE,

  getJobData: { ...QUERY, continuesIn: 'reads' },
  getState: QUERY,
  isJobInState: { ...QUERY, subjectAt: 1 },
  // It follows the earlier changes. BullMQ calls it some time after `waitUntilFinished()`, so no call must wait for it.
  isFinished: { outage: 'retry' },
  getJobLogs: QUERY,
  getDeduplicationJobId: QUERY,
  getCounts: QUERY,
  getCountsPerPriority: { ...QUERY, isOneRequest: (priorities) => Object(priorities).length <= COMMAND_JOBS_MAX },
  getRanges: { ...QUERY, isOneRequest: (_, start = 0, end = 1) => isOnFirstPage(Number(start), Number(end)) },
  getDependencyCounts: QUERY,
  getDependencies: READ,
  getProcessedChildrenValues: READ,
  getIgnoredChildrenFailures: READ,
  paginate: READ,
  getJobScheduler: QUERY,
  getJobSchedulerData: QUERY,
  getJobSchedulersRange: READ,
  getJobSchedulersCount: READ,
  isJobScheduler: QUERY,
  getQueueMeta: READ,
  getQueueMetaField: { ...QUERY, isOneRequest: isNativeField },
  getQueueMetaFields: READ,
  hasQueueMetaField: { ...QUERY, isOneRequest: isNativeField },
  isMaxed: QUERY,
  getRateLimitTtl: QUERY,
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
