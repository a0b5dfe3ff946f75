/** Classifies every option of the newest BullMQ, so that the build fails if an upgrade of BullMQ adds an option. */
import type {
  DeduplicationOptions,
  JobsOptions,
  QueueEventsOptions,
  QueueOptions,
  RepeatOptions,
  WorkerOptions,
} from 'bullmq';

/**
 * - `backend`: the backend implements the option.
 * - `library`: BullMQ implements the option itself, and the backend at most stores it.
 * - `redis`: the option tunes Redis or the connection to it, and has no effect on Concord.
 */
type Support<Options> = {
  readonly [Name in keyof Options]-?: 'backend' | 'library' | 'redis';
};

export const JOB_OPTIONS = {
  attempts: 'library',
  backoff: 'library',
  continueParentOnFailure: 'backend',
  deduplication: 'backend',
  delay: 'backend',
  failParentOnFailure: 'backend',
  ignoreDependencyOnFailure: 'backend',
  jobId: 'backend',
  keepLogs: 'backend',
  lifo: 'backend',
  parent: 'backend',
  prevMillis: 'library',
  priority: 'backend',
  removeDependencyOnFailure: 'backend',
  removeOnComplete: 'backend',
  removeOnFail: 'backend',
  repeatJobKey: 'backend',
  sizeLimit: 'library',
  stackTraceLimit: 'library',
  telemetry: 'library',
  timestamp: 'backend',
} satisfies Support<JobsOptions>;

const CONNECTION_OPTIONS = {
  blockingConnection: 'redis',
  connection: 'redis',
  prefix: 'backend',
  skipVersionCheck: 'redis',
  skipWaitingForReady: 'redis',
} as const;

export const OTHER_OPTIONS = [
  {
    extend: 'backend',
    id: 'backend',
    keepLastIfActive: 'backend',
    replace: 'backend',
    reschedule: 'backend',
    ttl: 'backend',
  } satisfies Support<DeduplicationOptions>,
  {
    endDate: 'library',
    every: 'backend',
    immediately: 'library',
    jobId: 'library',
    key: 'library',
    limit: 'library',
    offset: 'backend',
    pattern: 'library',
    prevMillis: 'library',
    startDate: 'backend',
    tz: 'library',
  } satisfies Support<RepeatOptions>,
  {
    ...CONNECTION_OPTIONS,
    defaultJobOptions: 'library',
    jobsAddedMetricAttributes: 'library',
    settings: 'library',
    skipMetasUpdate: 'library',
    streams: 'redis',
    telemetry: 'library',
  } satisfies Support<QueueOptions>,
  {
    ...CONNECTION_OPTIONS,
    autorun: 'library',
    blockingTimeout: 'redis',
    lastEventId: 'backend',
  } satisfies Support<QueueEventsOptions>,
  {
    ...CONNECTION_OPTIONS,
    autorun: 'library',
    concurrency: 'library',
    drainDelay: 'library',
    limiter: 'backend',
    lockDuration: 'backend',
    lockRenewTime: 'library',
    maximumRateLimitDelay: 'library',
    maxStalledCount: 'backend',
    maxStartedAttempts: 'library',
    metrics: 'backend',
    name: 'backend',
    removeOnComplete: 'backend',
    removeOnFail: 'backend',
    runRetryDelay: 'library',
    settings: 'library',
    skipLockRenewal: 'library',
    skipStalledCheck: 'backend',
    stalledInterval: 'library',
    telemetry: 'library',
    useWorkerThreads: 'library',
    workerForkOptions: 'library',
    workerThreadsOptions: 'library',
  } satisfies Support<WorkerOptions>,
];
