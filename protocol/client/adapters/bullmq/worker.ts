/** Delivers jobs to BullMQ's worker, and ends their attempts. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { IQueueBackend, JobJson, WorkerOptions } from 'bullmq';
import { decodeBody } from '../../../encoding/body-value.js';
import { clipText } from '../../../encoding/fields.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { parseReference } from '../../../schema/chunked-values.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import { deliveryCountOf } from '../../../schema/receipt.js';
import { type BullMQSettlement, REFUSALS, type SettlementFields } from '../../../schema/services/queues/bullmq.js';
import { type BullMQState, workerIdOf } from '../../../schema/services/queues/bullmq-format.js';
import { JOB_DELIVERY } from '../../../schema/services/queues/queue-fields.js';
import { QUEUE_LIMIT_DECLARATIONS, VISIBILITY_MS_MAX } from '../../../schema/services/queues/queue-model.js';
import { truncateText } from '../../../util/truncate-text.js';
import type { Client } from '../../cluster.js';
import type { WaitListeners } from '../../session/calls/call.js';
import { rereadIfGone } from '../../session/chunked/downloads.js';
import { hasCode, isRefusal, rethrowRefusal } from './failures.js';
import { type Delivered, type Fetched, Fetcher } from './fetcher.js';
import { decodeSavedState, parseBody, toJobJson, toMs, toReference, toRetention } from './job-format.js';
import { describeFailedChild, readJob } from './jobs.js';
import type { KeptJobs } from './kept-jobs.js';
import type { JobMetrics } from './metrics.js';
import { LOCK_RENEWAL_POLICY, type NativeQueue } from './native-queue.js';
import type { ClientRegistration } from './registration.js';
import { ResultSender } from './result-sender.js';
import type { Retries } from './retries.js';
import { StalledCheck } from './stalled-check.js';
import { type HeldLock, TransferLocks } from './transfer-locks.js';
import { toWellFormed } from './well-formed.js';

/** The fields that BullMQ stores after a failed attempt. `tm` is the telemetry metadata. */
type FailureFields = { readonly failedReason?: string; readonly stacktrace?: string; readonly tm?: string };
type NextJob = [job?: JobJson | undefined, jobId?: string | undefined, rateLimitDelay?: number, delayUntil?: number];
type Properties = { name?: string; key?: string; state?: Buffer | null; failed_child?: [string, string] };

/** With this token, BullMQ settles a job without proving that it holds the lock. */
const ANY_TOKEN = '0';
const VALUE_BYTES_MAX = QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value;
/** Three bytes per character keep a text within one saved value. */
const TEXT_LENGTH_MAX = 20_000;
const STALLED_IDS_MAX = 10_000;
/** BullMQ renews a lock only once the job has started, and publishing the worker's id takes several commits. */
const PUBLISH_WAIT_MS = 1000;

const COMMAND_NAMES = {
  complete: 'moveToFinished',
  fail: 'moveToFinished',
  delay: 'moveToDelayed',
  retry: 'retryJob',
  release: 'moveJobFromActiveToWait',
  await: 'moveToWaitingChildren',
};

const toVisibility = (duration_ms: number) => Math.min(Math.max(1, toMs(duration_ms)), VISIBILITY_MS_MAX);

export function createWorkerMethods(
  queue: NativeQueue,
  options: Partial<WorkerOptions>,
  metrics: JobMetrics,
  registration: ClientRegistration,
  whenReady: () => Promise<void>,
  retries: Retries,
  keptJobs: KeptJobs,
  fetchesManually = () => false,
  isClosing = () => false,
) {
  const { locks } = queue.shared;
  const { maxStalledCount = 1 } = options;
  const workerName = toWellFormed(options.name);
  const lock_ms = () => toVisibility(options.lockDuration ?? 30_000);
  const fetcher = new Fetcher(queue, options.concurrency, () => ({
    lock_ms: lock_ms(),
    worker: workerName ? clipText(String(workerName), 255) : undefined,
    limiter:
      options.limiter?.max === undefined ? undefined : [toMs(options.limiter.max), toMs(options.limiter.duration)],
  }));
  const stalledCheck = new StalledCheck(queue, options.stalledInterval ?? 30_000, lock_ms());
  const transferLocks = new TransferLocks(queue, lock_ms, () => fetcher.untaken);
  const results = new ResultSender();
  const stalledIds: string[] = [];
  let publishedId: string | undefined;
  const keyOf = (jobId: string) => `${queue.name}:${jobId}`;
  const isManual = (token: string) => fetchesManually() || workerIdOf(token) === undefined;

  function giveBack(job: Delivered, token: string): Promise<void> {
    const { id, delivery } = JOB_DELIVERY.toFields(job);
    return queue.connection.awaitUnlessOutage(
      fetcher.settle([id, 'return', [['delivery', delivery]]], token, false, isManual(token)).catch(() => {}),
    );
  }

  /** Returns nothing if the job is gone, or the worker is paused or closed. Unless it succeeds, the job is returned. */
  async function download(job: Delivered, token: string): Promise<Buffer | null | undefined> {
    const [id, reference] = job;
    const load = (signal = queue.connection.signal) =>
      rereadIfGone(async (isRepeat) => {
        const [stored] = isRepeat
          ? (fromPairs(await queue.read('bullmq.job', [id, ['body']])).parts ?? [])
          : [reference];
        return await queue.download(stored, queue.name, { ...queue.options, signal });
      });
    let body: Buffer | null | undefined;
    fetcher.onStartDelayed(lock_ms());
    try {
      body = await transferLocks.duringDownload(job, isManual(token) ? load() : retries.run(load));
      return body;
    } finally {
      fetcher.onStartDelayed(0);
      if (!body) await giveBack(job, token);
    }
  }

  async function start(job: Fetched, token: string): Promise<NextJob> {
    if (typeof job !== 'object') return job ? [undefined, undefined, job] : [];
    const [id, stored, delivery, failures, propertyList = []] = job;
    const body = parseReference(stored) ? await download(job, token) : stored;
    if (!body) return [];
    const { name, key: jobId = String(id), state, failed_child } = fromPairs(propertyList) as Properties;
    const workerId = isManual(token) ? undefined : workerIdOf(token);
    if (state === null || (workerId !== undefined && publishedId === undefined))
      fetcher.onStartDelayed(PUBLISH_WAIT_MS);
    // A large state is not delivered with its job.
    const saved = decodeSavedState(state === null ? (await readJob(queue, jobId, ['saved']))?.parts[0] : state);
    if (workerId !== undefined) {
      const client = queue.cluster as Client;
      // The session can already be ending, and the job's result could not be stored.
      if (client.isClosing) {
        await giveBack(job, token);
        return [];
      }
      locks.set(keyOf(jobId), { token, id, delivery, kept: keptJobs.keep(client, token, lock_ms()) });
      // The next job repeats a failed call, or continues to wait for a slow one.
      publishedId ??= await Promise.race([
        registration.publishWorkerId(workerId).catch(() => undefined),
        sleep(PUBLISH_WAIT_MS, undefined, { ref: false }),
      ]);
      // The extension stores the token, so that the token of an earlier attempt in this worker becomes invalid.
      if (delivery > 1 || workerId !== publishedId)
        queue.pipeline.run('change', () => extendLock(jobId, token, lock_ms())).catch(() => {});
    }
    const json = toJobJson(jobId, parseBody(decodeBody(body), name), 'active', failures, saved);
    json.processedOn = Date.now();
    if (workerName) json.processedBy = workerName;
    if (failed_child) json.deferredFailure = describeFailedChild(queue, failed_child);
    if (failures > (saved.failuresSeen ?? 0)) {
      if (
        !options.skipStalledCheck &&
        saved.stallReported !== deliveryCountOf(delivery) - 1 &&
        stalledIds.length < STALLED_IDS_MAX
      )
        stalledIds.push(jobId);
      if (json.stalledCounter > maxStalledCount && json.repeatJobKey === undefined)
        json.deferredFailure = 'job stalled more than allowable limit';
    }
    return [json, jobId, 0, 0];
  }

  /** Returns the job's reference, and the proof that `token` holds its lock. */
  function prove(jobId: string, token: string | undefined): HeldLock {
    const lock = locks.get(keyOf(jobId));
    if (lock !== undefined && lock.token === token) return [lock.id, { delivery: lock.delivery }];
    if (token === undefined || token === null || token === ANY_TOKEN) return [toReference(jobId), {}];
    // The cluster might accept any token of the job's worker. With the suffix, it rejects this one.
    const isOtherSlot = lock !== undefined && workerIdOf(String(token)) === workerIdOf(lock.token);
    return [toReference(jobId), { token: isOtherSlot ? `${token}!` : String(token) }];
  }

  /** Resolves with undefined if the job need not wait for children, and so stays active. */
  async function settle(
    jobId: string,
    token: string | undefined,
    action: keyof typeof COMMAND_NAMES,
    fields: SettlementFields,
    fetchNext = false,
  ): Promise<Fetched | undefined> {
    const held = prove(jobId, token);
    const [job, proof] = held;
    const key = keyOf(jobId);
    const lock = proof.token === undefined && locks.get(key);
    const forget = () => {
      if (lock) lock.kept.end();
      if (locks.get(key) === lock) locks.delete(key);
    };
    transferLocks.onSettling(held);
    try {
      const pairs = toPairs<BullMQSettlement[2][number]>(Object.assign({}, proof, fields));
      const fetched = await fetcher.settle(
        [job, action, pairs],
        String(token ?? ANY_TOKEN),
        fetchNext,
        isManual(String(token)),
      );
      forget();
      return fetched;
    } catch (error) {
      // The worker would silently retry a connection error, which cannot succeed.
      if (hasCode(error, 'CLOSED'))
        throw new Error(
          `job ${jobId} will run again, because the Concord client was closed first: close the workers before the cluster`,
          { cause: error },
        );
      if (isRefusal(error, REFUSALS.missingJob, REFUSALS.missingLock, REFUSALS.lockMismatch)) forget();
      if (isRefusal(error, REFUSALS.noPendingChildren)) return undefined;
      return rethrowRefusal({ jobId, command: COMMAND_NAMES[action], state: 'active' })(error);
    } finally {
      transferLocks.onSettled(held);
    }
  }

  /** The previous job has been settled, so a failure must not fail it. */
  const startNext = (job: Fetched | undefined, token: string) => start(job ?? 0, token).catch(() => undefined);

  async function extendLock(
    jobId: string,
    token: string,
    duration_ms: number,
    policy?: WaitListeners,
  ): Promise<number> {
    const [job, proof] = prove(jobId, token);
    const fields = { token: token === ANY_TOKEN ? '' : String(token ?? ''), ...proof, value: toMs(duration_ms) };
    const kept = proof.token === undefined ? locks.get(keyOf(jobId))?.kept : undefined;
    try {
      const count = await queue.change(job, 'extend', fields, policy);
      if (count > 0) kept?.renew(toVisibility(duration_ms));
      return count;
    } catch (error) {
      // `close(true)` cancels an extension in flight, which can still take effect.
      if (hasCode(error, 'CANCELLED', 'CLOSED') && !error.definite) kept?.renew(toVisibility(duration_ms));
      throw error;
    }
  }

  return {
    async moveToActive(token) {
      const isManualFetch = isManual(String(token));
      const fetch = async (signal?: AbortSignal) => {
        if (fetcher.consumeTimeout()) return 0;
        await whenReady();
        return await fetcher.fetch(String(token ?? ANY_TOKEN), isManualFetch, signal);
      };
      const job = await (isManualFetch ? queue.connection.track(fetch) : retries.run(fetch));
      // BullMQ ignores this error. After an empty result, it would emit `drained`.
      if (job === undefined) throw new Error('the worker was paused or closed');
      return await start(job, token);
    },
    async waitForJob(timeout_s) {
      const hasEnded = await retries.run((signal) =>
        queue.connection.run(() => fetcher.wait(toVisibility(timeout_s * 1000), signal).then(() => !signal.aborted)),
      );
      // A time in the future keeps an interrupted worker from fetching another job.
      return hasEnded ? null : { member: '', score: Number.POSITIVE_INFINITY };
    },
    disconnectBlocking() {
      retries.interrupt();
      stalledCheck.stop();
      return fetcher.interrupt();
    },

    async moveToCompleted({ id: jobId = '', parentKey }, returnValue, retention, token, fetchNext) {
      const fields = toRetention(retention ?? options.removeOnComplete);
      const next = await results.complete(JSON.stringify(returnValue), {
        jobId,
        isRemoved: fields.keep === 0,
        hasParent: Boolean(parentKey),
        isClosing,
        onRefused: (error, isFirst) => queue.connection.onRetrying(error, isFirst),
        settle: (result) => settle(jobId, token, 'complete', Object.assign(result, fields), fetchNext),
        wait: (delay_ms) =>
          transferLocks.duringBackoff(
            prove(jobId, token),
            sleep(delay_ms, undefined, { signal: queue.connection.signal }),
          ),
      });
      metrics.count('completed');
      return { finishedOn: Date.now(), result: fetchNext ? await startNext(next, token) : [] };
    },
    async moveToFailed(
      { id: jobId = '', stacktrace, opts },
      failedReason,
      retention,
      token,
      fetchNext,
      failure: FailureFields = {},
    ) {
      const fields: SettlementFields = {
        ...toRetention(retention ?? options.removeOnFail),
        error: [
          truncateText(String(failedReason ?? ''), TEXT_LENGTH_MAX),
          truncateText(stacktrace?.at(-1) ?? '', 2000),
        ],
        attempts: toMs(opts.attempts ?? 0),
        state: toStateChanges(toSavedFailure({ ...failure, failedReason })),
      };
      const next = await settle(jobId, token, 'fail', fields, fetchNext);
      metrics.count('failed');
      return { finishedOn: Date.now(), result: fetchNext ? await startNext(next, token) : [] };
    },
    async moveToDelayed(jobId, timestamp, delay, token = ANY_TOKEN, { skipAttempt, fieldsToUpdate, fetchNext } = {}) {
      const state = toStateChanges({ delay, ...(fieldsToUpdate && toSavedFailure(fieldsToUpdate)) });
      const next = await settle(
        jobId,
        token,
        'delay',
        { due: toMs(timestamp + delay), counted: !skipAttempt, state },
        fetchNext,
      );
      return (fetchNext && (await startNext(next, token))) || [];
    },
    async retryJob(jobId, lifo, token, { fieldsToUpdate = {} } = {}) {
      await settle(jobId, token, 'retry', {
        counted: true,
        front: Boolean(lifo),
        state: toStateChanges(toSavedFailure(fieldsToUpdate)),
      });
    },
    moveJobFromActiveToWait: async (jobId, token) => Number(await settle(jobId, token, 'release', {})),
    async moveToWaitingChildren(jobId, token, { child } = {}) {
      return (
        (await settle(jobId, token, 'await', {
          child: child && [queue.nativeNameOf(child.queue), toReference(child.id)],
        })) !== undefined
      );
    },

    extendLock: (jobId, token, duration_ms) => extendLock(jobId, token, duration_ms),
    async extendLocks(jobIds, tokens, duration_ms) {
      const results = await Promise.all(
        jobIds.map((jobId, i) => extendLock(jobId, toWellFormed(tokens[i] ?? ''), duration_ms, LOCK_RENEWAL_POLICY)),
      );
      return jobIds.filter((_, i) => results[i] === 0);
    },
    /** The cluster itself requeues the stalled jobs of an ended session. The worker that receives such a job reports it. */
    moveStalledJobsToWait: async () => [...(await stalledCheck.run()), ...stalledIds.splice(0)],
  } satisfies Partial<IQueueBackend>;
}

/** An undefined entry is deleted. */
function toStateChanges(saved: BullMQState): SettlementFields['state'] {
  return Object.entries(saved).map(([name, value]) => [name, value === undefined ? null : encodeValue(value)]);
}

/** Keeps the newest stack traces that fit, because a failure that cannot be saved would be retried forever. */
function toSavedFailure({ failedReason, stacktrace = '[]', tm }: FailureFields): BullMQState {
  // JSON keeps an unpaired surrogate, so a whole stack trace stays unchanged, as on Redis.
  const stacks = (JSON.parse(stacktrace) as string[])
    .map(String)
    .map((stack) => (stack.length > TEXT_LENGTH_MAX / 2 ? truncateText(stack, TEXT_LENGTH_MAX / 2) : stack));
  let bytes = 0;
  const lastDropped = stacks.findLastIndex((stack) => {
    bytes += Buffer.byteLength(JSON.stringify(stack)) + 1;
    return bytes > VALUE_BYTES_MAX - 16;
  });
  return {
    failedReason: failedReason === undefined ? undefined : truncateText(String(failedReason), TEXT_LENGTH_MAX),
    stacktrace: JSON.stringify(stacks.slice(lastDropped + 1)),
    ...(tm !== undefined && { telemetry: toWellFormed(tm) }),
  };
}
