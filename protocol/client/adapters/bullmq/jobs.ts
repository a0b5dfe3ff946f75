/** Reads and changes one job. */
import type { IQueueBackend, JobJson } from 'bullmq';
import { decodeBody } from '../../../encoding/body-value.js';
import { parseReference } from '../../../schema/chunked-values.js';
import { decodeResult } from '../../../schema/job-results.js';
import type { ArgumentOf } from '../../../schema/operations.js';
import { fromPairs } from '../../../schema/primitives/named-values.js';
import { type ChangeFields, REFUSALS } from '../../../schema/services/queues/bullmq.js';
import { JOB_UPDATE_SERVICE } from '../../../schema/services/queues/job-updates.js';
import { truncateText } from '../../../util/truncate-text.js';
import { rereadIfGone } from '../../session/chunked/downloads.js';
import { isRefusal, type RefusedCall, rethrowRefusal, toRefusalError } from './failures.js';
import {
  checkSize,
  DATA_BYTES_MAX,
  decodeSavedState,
  parseBody,
  parseNodeKey,
  toJobJson,
  toJobState,
  toLevel,
  toMs,
  toReference,
  toReturnValue,
} from './job-format.js';
import { type NativeQueue, sliceRange } from './native-queue.js';

type Part = ArgumentOf<'bullmq.job'>[1][number];

const LOG_LINE_LENGTH_MAX = JOB_UPDATE_SERVICE.limits.job_log_line_length_max.value;
/** The encoded text, with its header, must fit into one saved value of 64 KiB. */
const PROGRESS_BYTES_MAX = 65_533;

/** A job with large data and a large result takes two requests. */
export async function readJob(queue: Pick<NativeQueue, 'read'>, jobId: string, names: Part[], nativeName?: string) {
  for (const parts: (Buffer | null)[] = []; ;) {
    const { state, ...job } = fromPairs(
      await queue.read('bullmq.job', [toReference(jobId), names.slice(parts.length)], nativeName),
    );
    if (state === undefined) return undefined;
    if (parts.push(...(job.parts ?? [])) === names.length) return { ...job, state, parts };
  }
}

/** Like `readJob`, and downloads the parts that are stored in chunks. */
function loadJob(queue: NativeQueue, jobId: string, names: Part[], nativeName?: string) {
  return rereadIfGone(async () => {
    const job = await readJob(queue, jobId, names, nativeName);
    if (!job?.parts.some(parseReference)) return job;
    return { ...job, parts: await Promise.all(job.parts.map((part) => queue.download(part, nativeName))) };
  });
}

export const describeFailedChild = (queue: NativeQueue, child: readonly [string, string]) =>
  `child ${queue.jobKeyOf(...child)} failed`;

export async function getJobData(queue: NativeQueue, jobId: string, nativeName?: string): Promise<JobJson | undefined> {
  const job = await loadJob(queue, jobId, ['body', 'saved', 'result'], nativeName);
  if (job === undefined) return undefined;
  const {
    state,
    parts: [body, savedBytes, result = null],
    failures = 0,
    deliveries = 0,
    started,
    finished,
    reason = '',
    failed_child,
  } = job;
  const saved = decodeSavedState(savedBytes);
  const json = toJobJson(jobId, parseBody(body && decodeBody(body), job.name), state, failures, saved);
  if (started && deliveries > (saved.retriedAfter ?? 0)) json.processedOn = started;
  if (finished) json.finishedOn = Math.max(finished, started ?? 0);
  if (state === 'completed') json.returnvalue = toReturnValue(decodeResult(result).value);
  // The native API or the rules of a native flow can have failed the job.
  if (state === 'failed' && !json.failedReason?.startsWith(reason.slice(0, -1))) json.failedReason = reason;
  if (failed_child)
    json[state === 'failed' ? 'failedReason' : 'deferredFailure'] = describeFailedChild(queue, failed_child);
  return json;
}

export function createJobMethods(queue: NativeQueue) {
  const getState = async (jobId: string) => (await readJob(queue, jobId, []))?.state ?? 'unknown';
  const change = (call: RefusedCall, action: ArgumentOf<'bullmq.change'>[1], fields?: ChangeFields) =>
    queue.change(toReference(call.jobId), action, fields).catch(rethrowRefusal(call));
  const update = async (...args: Parameters<typeof change>) => void (await change(...args));

  return {
    getJobData: (jobId) => getJobData(queue, jobId),
    getState,
    isJobInState: async (state, jobId) => (await getState(jobId)) === toJobState(state),
    async isFinished(jobId) {
      const job = await loadJob(queue, jobId, ['result']);
      let status: [number, string] = [0, ''];
      if (job === undefined)
        status = [
          -1,
          toRefusalError(REFUSALS.missingJob, { jobId: `${queue.qualifiedName}:${jobId}`, command: 'isFinished' })
            .message,
        ];
      else if (job.state === 'completed') status = [1, toReturnValue(decodeResult(job.parts[0] ?? null).value)];
      else if (job.state === 'failed') status = [2, (await getJobData(queue, jobId))?.failedReason ?? job.reason ?? ''];
      return status;
    },
    async getJobLogs(jobId, start, end, isAscending) {
      const [bytes] = (await readJob(queue, jobId, ['log']))?.parts ?? [];
      const lines = bytes ? (decodeBody(bytes) as string[]) : [];
      return { logs: sliceRange(isAscending ? lines : lines.reverse(), start, end), count: lines.length };
    },
    getDeduplicationJobId: async (id) => (await queue.status({ dedup: String(id) })).holder ?? null,

    updateData: ({ id: jobId }, data) =>
      update({ jobId, command: 'updateData' }, 'data', {
        text: checkSize(JSON.stringify(data) ?? '{}', DATA_BYTES_MAX, `data of job ${jobId}`),
      }),
    updateProgress: (jobId, progress) =>
      update({ jobId, command: 'updateProgress' }, 'progress', {
        text: checkSize(JSON.stringify(progress) ?? '0', PROGRESS_BYTES_MAX, `progress of job ${jobId}`),
      }),
    changePriority: (jobId, priority = 0, lifo = false) =>
      update({ jobId, command: 'changePriority' }, 'priority', {
        priority: toLevel(priority),
        value: toMs(priority),
        front: Boolean(lifo),
      }),
    changeDelay: (jobId, delay) =>
      update({ jobId, command: 'changeDelay', state: 'delayed' }, 'delay', { value: toMs(delay) }),
    async promote(jobId) {
      const call = { jobId, command: 'promote', state: 'delayed' };
      await queue.change(toReference(jobId), 'promote').catch((error: unknown) => {
        // Redis looks for the job only among the delayed ones.
        if (isRefusal(error, REFUSALS.missingJob)) throw toRefusalError(REFUSALS.wrongState, call);
        rethrowRefusal(call)(error);
      });
    },
    retryFinishedJob: ({ id: jobId, opts }, state, reset) =>
      update({ jobId, command: 'reprocessJob', state }, 'retry', {
        state: state === 'completed' || state === 'failed' ? state : undefined,
        front: Boolean(opts.lifo),
        reset_made: Boolean(reset?.resetAttemptsMade),
        reset_started: Boolean(reset?.resetAttemptsStarted),
      }),
    addLog: (jobId, line, keepLogs = 0) =>
      change({ jobId, command: 'addLog' }, 'log', {
        text: truncateText(String(line), LOG_LINE_LENGTH_MAX),
        value: toMs(keepLogs),
      }),
    clearLogs: (jobId, keepLogs = 0) => update({ jobId, command: 'clearLogs' }, 'trim_log', { value: toMs(keepLogs) }),
    remove: (jobId, children) => change({ jobId, command: 'removeJob' }, 'remove', { children: Boolean(children) }),
    removeUnprocessedChildren: (jobId) => update({ jobId, command: 'removeUnprocessedChildren' }, 'remove_children'),
    async removeChildDependency(jobId, parentKey) {
      const { prefix, queueName, id } = parseNodeKey(parentKey ?? '', queue.prefix);
      return (
        (await change({ jobId, parentKey, command: 'removeChildDependency' }, 'detach', {
          parent: [queue.connection.tagOf(prefix) + queueName, id],
        })) === 1
      );
    },
    removeDeduplicationKey: (id, jobId) => queue.change(jobId, 'free_dedup', { text: String(id) }),
    deleteDeduplicationKey: (id) => queue.change('', 'free_dedup', { text: String(id) }),
  } satisfies Partial<IQueueBackend>;
}
