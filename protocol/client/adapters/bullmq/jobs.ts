/** Reads and changes one job. */
import type { IQueueBackend, JobJson, RetryOptions } from 'bullmq';
import { clipText } from '../../../encoding/fields.js';
import { encodeValue } from '../../../encoding/user-value.js';
import { fromPairs, toPairs } from '../../../schema/primitives/named-values.js';
import type { JobUpdate } from '../../../schema/services/job-updates.js';
import type { JobInfo } from '../../types.js';
import { failedReasonOf } from './children.js';
import { hasCode, ignoring, missingJob, unsupported, wrongState } from './failures.js';
import { countersOf, parseBody, savedStateOf, stateOf, toJobJson, toMs, toNativePriority } from './job-format.js';
import { type NativeQueue, resolveRange, type SavedState } from './native-queue.js';

const LOG_LINE_LENGTH_MAX = 16_384;

export async function getJobData(queue: NativeQueue, jobId: string): Promise<JobJson | undefined> {
  const job = await queue.get(jobId);
  if (job === undefined) return undefined;
  const saved = savedStateOf(job);
  const json = toJobJson(jobId, parseBody(job.body, job.name), job.state, job.failures, saved);
  if (job.started_at !== null && job.deliveries > (saved.retriedAfter ?? 0))
    json.processedOn = job.started_at.getTime();
  if (job.finished_at !== null) json.finishedOn = job.finished_at.getTime();
  if (job.state === 'completed') json.returnvalue = toReturnValue(job.result);
  if (job.state === 'dead') json.failedReason = await failedReasonOf(queue, job);
  return json;
}

/** Returns JSON text, also for a result that a native worker has stored. */
export function toReturnValue(result: unknown): string {
  if (typeof result !== 'string') return parseBody(result ?? null).data;
  try {
    JSON.parse(result);
    return result;
  } catch {
    return JSON.stringify(result);
  }
}

export async function retryFinished(queue: NativeQueue, job: JobInfo, reset: RetryOptions = {}): Promise<void> {
  const { attemptsMade, attemptsStarted, stalledCounter } = countersOf(job.state, job.failures, savedStateOf(job));
  // The job counts from these values once it runs again. If the retry fails, they would count its last attempt twice.
  const saved = {
    attemptsMade: reset.resetAttemptsMade ? 0 : attemptsMade,
    starts: reset.resetAttemptsStarted ? 0 : attemptsStarted,
    stalls: stalledCounter,
    failuresSeen: 0,
    retriedAfter: job.deliveries,
    failedReason: undefined,
  };
  await Promise.all([queue.update({ id: job.id }, saved), queue.command('queue.rerun', [['id', job.id]])]);
}

export function createJobMethods(queue: NativeQueue) {
  const { handle, options } = queue;
  const getState = async (jobId: string) => {
    const job = await queue.get(jobId);
    return job === undefined ? 'unknown' : stateOf(job);
  };

  /** Runs `call` with the job's native id. `state` is the state that the call needs. */
  async function withId<T>(jobId: string, command: string, call: (id: number) => Promise<T>, state = ''): Promise<T> {
    const id = await queue.idOf(jobId);
    if (id === undefined) throw missingJob(jobId, command);
    return await call(id).catch((error: unknown) => {
      if (hasCode(error, 'NOT_FOUND')) throw missingJob(jobId, command);
      throw state !== '' && hasCode(error, 'WRONG_STATE') ? wrongState(jobId, state, command) : error;
    });
  }
  const update = (jobId: string, command: string, change: JobUpdate, saved?: SavedState) =>
    withId(jobId, command, (id) => queue.update({ id, ...change }, saved));

  return {
    getJobData: (jobId) => getJobData(queue, jobId),
    getState,
    async isJobInState(state, jobId) {
      return (await getState(jobId)) === (state === 'wait' || state === 'paused' ? 'waiting' : state);
    },
    async isFinished(jobId, withValue) {
      const job = await queue.get(jobId);
      let status: [number, string] = [0, ''];
      if (job === undefined) status = [-1, missingJob(`${queue.qualifiedName}:${jobId}`, 'isFinished').message];
      else if (job.state === 'completed') status = [1, toReturnValue(job.result)];
      else if (job.state === 'dead') status = [2, await failedReasonOf(queue, job)];
      return withValue ? status : status[0];
    },

    async updateData({ id: jobId = '' }, data) {
      const job = await queue.get(jobId);
      if (job === undefined) throw missingJob(jobId, 'updateData');
      const body = encodeValue({ ...parseBody(job.body, job.name), data: JSON.stringify(data) ?? '{}' });
      await update(jobId, 'updateData', { body });
    },
    async updateProgress(jobId, progress) {
      const data = JSON.stringify(progress) ?? '0';
      const announce = () => queue.announce({ event: 'progress', jobId, data });
      const lock = queue.shared.locks.get(`${queue.qualifiedName}:${jobId}`);
      const saving = update(jobId, 'updateProgress', {}, { progress: data });
      // A handler need not await this call, and the job's completion must not overtake the event.
      await Promise.all([saving, lock === undefined ? saving.then(announce) : announce()]);
    },
    async changePriority(jobId, priority = 0, lifo = false) {
      if (lifo) unsupported('the option lifo', 'give the other jobs a priority, so that this job runs before them');
      const native = toNativePriority(queue.shared, priority);
      await withId(jobId, 'changePriority', (id) =>
        // A completed job has no position that could change.
        queue.update({ id, priority: native }, { priority }).catch(ignoring('WRONG_STATE')),
      );
    },
    changeDelay: (jobId, delay) =>
      withId(
        jobId,
        'changeDelay',
        async (id) => {
          await handle.reschedule(id, { delay_ms: toMs(delay), ...options });
          await queue.update({ id }, { delay }).catch(ignoring('NOT_FOUND'));
        },
        'delayed',
      ),
    promote: (jobId) => withId(jobId, 'promote', (id) => handle.promote(id, options), 'delayed'),

    async retryFinishedJob({ id: jobId = '' }, state, reset) {
      const job = await queue.get(jobId);
      if (job !== undefined && stateOf(job) !== state) throw wrongState(jobId, state, 'reprocessJob');
      if (job === undefined) throw missingJob(jobId, 'reprocessJob');
      await withId(jobId, 'reprocessJob', () => retryFinished(queue, job, reset), state);
    },

    addLog(jobId, line, keepLogs) {
      const log = [clipText(String(line), LOG_LINE_LENGTH_MAX)];
      return update(jobId, 'addLog', keepLogs ? { log, keep_lines: keepLogs } : { log });
    },
    async clearLogs(jobId, keepLogs = 0) {
      const id = await queue.idOf(jobId);
      if (id !== undefined) await queue.update({ id, keep_lines: keepLogs }).catch(ignoring('NOT_FOUND'));
    },
    async getJobLogs(jobId, start, end, isAscending) {
      const id = await queue.idOf(jobId);
      const argument = toPairs<['id', number] | ['reverse', boolean]>({ id, reverse: !isAscending });
      const page = id === undefined ? [] : await queue.read('queue.logs', argument).catch(ignoring('NOT_FOUND'));
      const { lines = [] } = fromPairs(page ?? []);
      const [offset, count] = resolveRange(start, end, lines.length);
      return { logs: lines.slice(offset, offset + count), count: lines.length };
    },
  } satisfies Partial<IQueueBackend>;
}
