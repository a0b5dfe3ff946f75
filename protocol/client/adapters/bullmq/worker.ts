/** Delivers jobs to BullMQ's worker, and ends their attempts. BullMQ decides on retries, so the queue never does. */
import type { IQueueBackend, JobJson, WorkerOptions } from 'bullmq';
import { decodeBody } from '../../../encoding/body-value.js';
import { clipText } from '../../../encoding/fields.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import { fromPairs } from '../../../schema/primitives/named-values.js';
import type { JobUpdate, SavedStateField } from '../../../schema/services/job-updates.js';
import { hasCode, ignoring, lockMismatch, missingJob, missingLock, unsupported, wrongState } from './failures.js';
import { type Delivered, Fetcher } from './fetcher.js';
import { countersOf, NATIVE_REASON_LENGTH_MAX, parseBody, toJobJson, toMs } from './job-format.js';
import type { JobMetrics } from './metrics.js';
import type { JobLock, NativeQueue, SavedState } from './native-queue.js';
import { configureForWorker, rateLimitTtlOf } from './settings.js';

type WorkerMethods = Pick<
  IQueueBackend,
  | 'moveToActive'
  | 'waitForJob'
  | 'disconnectBlocking'
  | 'moveToCompleted'
  | 'moveToFailed'
  | 'moveToDelayed'
  | 'retryJob'
  | 'moveJobFromActiveToWait'
  | 'extendLock'
  | 'extendLocks'
  | 'moveStalledJobsToWait'
>;
/** The fields that BullMQ stores after a failed attempt. `tm` is the telemetry metadata. */
type FailureFields = { readonly failedReason?: string; readonly stacktrace?: string; readonly tm?: string };
type NextJob = [job?: JobJson | undefined, jobId?: string | undefined, rateLimitDelay?: number, delayUntil?: number];

/** With this token, BullMQ settles a job without proving that it holds the lock. */
const ANY_TOKEN = '0';
const VISIBILITY_MS_MAX = 12 * 3_600_000;
const VALUE_BYTES_MAX = 65_536;
/** Three bytes per character keep a text within one saved value. */
const TEXT_LENGTH_MAX = 20_000;
const STALLED_IDS_MAX = 10_000;

export function createWorkerMethods(
  queue: NativeQueue,
  options: Partial<WorkerOptions>,
  metrics: JobMetrics,
  whenReady: () => Promise<void>,
): WorkerMethods {
  const { locks } = queue.shared;
  const { lockDuration = 30_000, maxStalledCount = 1, name: workerName } = options;
  const toVisibility = (duration_ms: number) => Math.min(Math.max(1, toMs(duration_ms)), VISIBILITY_MS_MAX);
  const fetcher = new Fetcher(queue, toVisibility(lockDuration));
  const stalledIds: string[] = [];
  const keyOf = (jobId: string) => `${queue.qualifiedName}:${jobId}`;

  async function start(job: Delivered | undefined, token: string): Promise<NextJob> {
    if (job === undefined) return [];
    const [id, body, delivery, failures, propertyList] = job;
    const properties: { name?: string; key?: string; max_deliver?: number; state?: Buffer | null } = Object.fromEntries(
      propertyList ?? [],
    );
    // Obliterating a queue deletes its settings.
    if (properties.max_deliver !== 0) {
      await configureForWorker(queue, options);
      // The limiter has not counted this delivery, so the job must be delivered again. A native job with its own
      // `max_deliver` is no sign of deleted settings, and would be returned forever.
      if (options.limiter && !(await hasOwnMaxDeliver(queue, id))) {
        await queue.command('queue.return', [[[id, delivery]]]);
        return await start(await fetcher.request(undefined, true), token);
      }
    }
    let saved = properties.state === undefined ? {} : await loadSavedState(queue, id, properties.state);
    if (workerName !== undefined && saved.processedBy !== workerName) {
      saved = { ...saved, processedBy: workerName };
      // The job need not wait for this write, and its failure would also fail the job's next call.
      queue.update({ id, delivery }, { processedBy: workerName }).catch(() => {});
    }
    const jobId = properties.key ?? String(id);
    locks.set(keyOf(jobId), { token, id, delivery, failures, saved });
    const json = toJobJson(jobId, parseBody(decodeBody(body), properties.name), 'taken', failures, saved);
    json.processedOn = Date.now();
    if (failures > (saved.failuresSeen ?? 0)) {
      if (!options.skipStalledCheck && stalledIds.length < STALLED_IDS_MAX) stalledIds.push(jobId);
      if (json.stalledCounter > maxStalledCount && json.repeatJobKey === undefined)
        json.deferredFailure = 'job stalled more than allowable limit';
    }
    return [json, jobId, 0, 0];
  }

  /** The previous job has been settled, so a failure must not fail it. The worker's next fetch reports the failure. */
  const startNext = (job: Promise<Delivered | undefined> | Delivered | undefined, token: string) =>
    Promise.resolve(job)
      .then((delivered) => start(delivered, token))
      .catch(() => undefined);

  /** Runs a command that ends the job's delivery. */
  async function settle<T>(
    jobId: string,
    token: string | undefined,
    command: string,
    run: (lock: JobLock) => Promise<T>,
  ): Promise<T> {
    const key = keyOf(jobId);
    const lock = locks.get(key);
    const needsToken = (token ?? ANY_TOKEN) !== ANY_TOKEN;
    if (lock !== undefined && needsToken && lock.token !== token) throw lockMismatch(jobId, command);
    const forget = () => locks.get(key) === lock && locks.delete(key);
    try {
      if (lock !== undefined) {
        const result = await run(lock);
        forget();
        return result;
      }
    } catch (error) {
      // The worker would silently retry a connection error, which cannot succeed.
      if (hasCode(error, 'CLOSED'))
        throw new Error(
          `job ${jobId} will run again, because the Concord client was closed first: close the workers before the cluster`,
          { cause: error },
        );
      if (!hasCode(error, 'STALE_RECEIPT', 'NOT_FOUND')) throw error;
      forget();
    }
    const job = await queue.get(jobId);
    if (job === undefined) throw missingJob(jobId, command);
    if (lock !== undefined && job.state === 'taken') throw lockMismatch(jobId, command);
    throw needsToken || job.state === 'taken' ? missingLock(jobId, command) : wrongState(jobId, 'active', command);
  }

  /** `failure` is set if the attempt counts as made. */
  function endAttempt(lock: JobLock, change: JobUpdate, saved: SavedState, failure?: FailureFields): Promise<number> {
    const { id, delivery, failures } = lock;
    const { attemptsMade = 0, starts = 0 } = lock.saved;
    const counters = { starts: starts + 1, failuresSeen: failures };
    const failed = failure && { attemptsMade: attemptsMade + 1, ...toSavedFailure(failure) };
    return queue.update({ id, delivery, ...change }, { ...counters, ...failed, ...saved });
  }

  async function extendLock(jobId: string, token: string, duration_ms: number): Promise<number> {
    const lock = locks.get(keyOf(jobId));
    if (lock?.token !== token) return 0;
    const argument: [number, number, number] = [lock.id, lock.delivery, toVisibility(duration_ms)];
    const extended = await queue
      .command('queue.extend', argument)
      .catch(ignoring('STALE_RECEIPT', 'NOT_FOUND', 'WRONG_STATE'));
    return Number(extended !== undefined);
  }

  return {
    async moveToActive(token) {
      await whenReady();
      return await start(await fetcher.request(undefined, true), token);
    },
    waitForJob: async (timeout_s) =>
      (await fetcher.wait(toVisibility(timeout_s * 1000))) ? { member: '0', score: 0 } : null,
    disconnectBlocking: () => fetcher.interrupt(),

    async moveToCompleted({ id: jobId = '' }, returnValue, _, token, fetchNext) {
      const text = JSON.stringify(returnValue) as string | undefined;
      const result = text === undefined ? null : encodeValue(text);
      if (result !== null && result.length > VALUE_BYTES_MAX) throw resultTooBig(jobId, result.length);
      const next = await settle(jobId, token, 'moveToFinished', ({ id, delivery }) =>
        fetcher.request([id, delivery, result], fetchNext),
      );
      metrics.count('completed');
      return { finishedOn: Date.now(), result: fetchNext ? await startNext(next, token) : undefined };
    },

    async moveToFailed(job, failedReason, _, token, fetchNext, fields: FailureFields = {}) {
      const { id: jobId = '', attemptsMade, stacktrace } = job;
      const reject: [string, string] = [
        clipText(String(failedReason ?? ''), NATIVE_REASON_LENGTH_MAX),
        clipText(stacktrace?.at(-1) ?? '', 2000),
      ];
      await settle(jobId, token, 'moveToFinished', (lock) => {
        const { attemptsStarted, stalledCounter } = countersOf('taken', lock.failures, lock.saved);
        const final = { starts: attemptsStarted, stalls: stalledCounter, failuresSeen: 0 };
        return endAttempt(lock, { reject }, final, { ...fields, failedReason });
      });
      const finishedOn = Date.now();
      metrics.count('failed');
      // The job has failed even if this event is lost in an outage.
      if (attemptsMade + 1 >= (job.opts.attempts ?? 0))
        queue.announce({ event: 'retries-exhausted', jobId, attemptsMade: attemptsMade + 1 }).catch(() => {});
      return { finishedOn, result: fetchNext ? await startNext(fetcher.request(undefined, true), token) : undefined };
    },

    async moveToDelayed(jobId, timestamp, delay, token = ANY_TOKEN, { skipAttempt, fieldsToUpdate, fetchNext } = {}) {
      const release_ms = toMs(timestamp + delay - Date.now());
      const failure = skipAttempt ? undefined : (fieldsToUpdate ?? {});
      await settle(jobId, token, 'moveToDelayed', (lock) => endAttempt(lock, { release_ms }, { delay }, failure));
      return fetchNext ? await startNext(fetcher.request(undefined, true), token) : [];
    },

    async retryJob(jobId, lifo, token, { fieldsToUpdate = {} } = {}) {
      if (lifo) unsupported('the option lifo', 'use priorities');
      await settle(jobId, token, 'retryJob', (lock) => endAttempt(lock, { release_ms: 0 }, {}, fieldsToUpdate));
    },

    async moveJobFromActiveToWait(jobId, token) {
      await settle(jobId, token, 'moveJobFromActiveToWait', (lock) => endAttempt(lock, { release_ms: 0 }, {}));
      return await rateLimitTtlOf(queue);
    },

    extendLock,
    async extendLocks(jobIds, tokens, duration_ms) {
      const results = await Promise.all(jobIds.map((jobId, i) => extendLock(jobId, tokens[i] ?? '', duration_ms)));
      return jobIds.filter((_, i) => results[i] === 0);
    },

    /** The cluster requeues stalled jobs itself. This reports those that the worker has received since. */
    moveStalledJobsToWait: async () => stalledIds.splice(0),
  };
}

async function hasOwnMaxDeliver(queue: NativeQueue, id: number): Promise<boolean> {
  const [, , , , , , , , attributes = []] = (await queue.read('queue.get', [id])) ?? [];
  return attributes.some(([name]) => name === 'max_deliver');
}

/** `delivered` is null if the state was too large to be delivered with the job. */
async function loadSavedState(queue: NativeQueue, id: number, delivered: Buffer | null): Promise<SavedState> {
  const fields =
    delivered === null ? await queue.read('queue.state', [['id', id]]) : (decodeBody(delivered) as SavedStateField[]);
  return Object.fromEntries((fromPairs(fields).state ?? []).map(([name, value]) => [name, decodeBody(value)]));
}

/** Keeps the newest stack traces that fit, because a failure that cannot be saved would be retried forever. */
function toSavedFailure({ failedReason, stacktrace = '[]', tm }: FailureFields): SavedState {
  const stacks = (JSON.parse(stacktrace) as string[]).map((stack) => clipText(String(stack), TEXT_LENGTH_MAX / 2));
  let bytes = 0;
  const lastDropped = stacks.findLastIndex((stack) => {
    bytes += Buffer.byteLength(JSON.stringify(stack)) + 1;
    return bytes > VALUE_BYTES_MAX - 16;
  });
  return {
    failedReason: failedReason === undefined ? undefined : clipText(String(failedReason), TEXT_LENGTH_MAX),
    stacktrace: JSON.stringify(stacks.slice(lastDropped + 1)),
    ...(tm !== undefined && { telemetry: tm }),
  };
}

/** BullMQ does not retry an error of this name. A retry would repeat the work, and fail again. */
function resultTooBig(jobId: string, bytes: number): Error {
  const message = `the return value of job ${jobId} has ${bytes} bytes (maximum: ${VALUE_BYTES_MAX}): store it elsewhere, and return a reference`;
  return Object.assign(new ConcordError('TOO_BIG', message), { name: 'UnrecoverableError' });
}
