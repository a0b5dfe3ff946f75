/** A Bull Board adapter for native queues: `createBullBoard({ queues: [new ConcordBoardAdapter(cluster, name)] })`. */
import './bull-board-version.js';
import { BaseAdapter } from '@bull-board/api/dist/queueAdapters/base.js';
import type {
  JobCounts,
  JobStatus,
  QueueAdapterOptions,
  QueueJob,
  QueueJobOptions,
  Status,
} from '@bull-board/api/typings/app';
import type { ConcordError } from '../../errors.js';
import type { ArgumentOf } from '../../schema/operations.js';
import { fromPairs, toPairs } from '../../schema/primitives/named-values.js';
import type { JobState } from '../../schema/services/queues/job-admin.js';
import { decodeBullMQJob, encodeBullMQJob } from '../admin/bullmq-codec.js';
import { isBullMQQueue } from '../admin/bullmq-detection.js';
import type { JobInfo } from '../queues/job-types.js';
import type { Queue } from '../queues/types.js';
import { NO_DOWNLOADS } from '../session/chunked/download-gate.js';
import type { KeysOf } from '../session/option-names.js';
import type { Cluster } from '../types.js';
import {
  BoardJob,
  type BoardQueue,
  checkLoaded,
  type FlowWindow,
  openQueue,
  qualifyQueueName,
  readFlow,
  STATUS_BY_STATE,
} from './bull-board-job.js';
import { describeValue, mapInBatches, OptionNames, throwInvalid } from './key-space.js';

/** Options of `ConcordBoardAdapter`: the options that Bull Board defines for every queue adapter. */
export type BoardAdapterOptions = Partial<QueueAdapterOptions>;

interface AddJobOptions extends QueueJobOptions {
  readonly jobId?: string;
  readonly priority?: number;
}

const OPTION_KEYS: KeysOf<BoardAdapterOptions> = {
  readOnlyMode: true,
  allowRetries: true,
  prefix: true,
  description: true,
  displayName: true,
  delimiter: true,
  externalJobUrl: true,
  jobDataSchema: true,
  jobNames: true,
  search: true,
};
const OPTIONS = new OptionNames('ConcordBoardAdapter', OPTION_KEYS, { readOnly: 'readOnlyMode' });
const ADD_KEYS: KeysOf<AddJobOptions> = { delay: true, attempts: true, jobId: true, priority: true };
const ADD_OPTIONS = new OptionNames('a job that Bull Board adds', ADD_KEYS);
/** The name that Bull Board's form sends for a job without a name. */
const UNNAMED = '__default__';
const PROMOTIONS_PER_PAGE = 100;
const STATES = Object.keys(STATUS_BY_STATE) as JobState[];

/** Shows one native queue in Bull Board, which calls the methods. A BullMQ queue needs Bull Board's `BullMQAdapter`. */
export class ConcordBoardAdapter extends BaseAdapter {
  readonly #source: BoardQueue;
  readonly #queue: Queue;
  /**
   * "Retry all" reads the first page repeatedly, and stops when it has already retried every job there. The next read of
   * such a page therefore returns the jobs that finished first, so that jobs that have finished again come last.
   */
  readonly #retriedPages = new Set<string>();

  /** @throws ConcordError INVALID for an invalid argument */
  constructor(cluster: Cluster, name: string, options?: BoardAdapterOptions) {
    // Bull Board shows flows only for this type.
    super('bullmq', checkOptions(options ?? {}));
    if (typeof cluster?.queue !== 'function' || typeof name !== 'string')
      throwInvalid(
        `ConcordBoardAdapter takes the result of \`await connect()\` and a queue name, got ${describeValue(cluster)} and ${describeValue(name)}`,
      );
    this.#source = { cluster, name, prefix: this.prefix };
    this.#queue = cluster.queue(name);
  }

  override getName(): string {
    return this.prefix + this.#source.name;
  }

  override getStatuses(): Status[] {
    return ['latest', ...this.getJobStatuses()];
  }

  override getJobStatuses(): JobStatus[] {
    return Object.values(STATUS_BY_STATE);
  }

  override async getJobCounts(): Promise<JobCounts> {
    const counts = await this.#queue.counts();
    return Object.fromEntries(STATES.map((state) => [STATUS_BY_STATE[state], counts[state]]));
  }

  /** Returns the jobs from position `start` to position `end`, inclusive, of each status. Default: all jobs. */
  override async getJobs(statuses: JobStatus[], start = 0, end = Number.POSITIVE_INFINITY): Promise<QueueJob[]> {
    const pageKey = `${statuses} ${start} ${end}`;
    const list = this.#retriedPages.delete(pageKey) ? this.#listOldest : this.#list;
    const counts = await this.#queue.counts();
    const states = STATES.filter((state) => statuses.includes(STATUS_BY_STATE[state]));
    // A listing that asks for more jobs than exist would examine the rest of the queue.
    const pages = states.map((state) => list.call(this, state, start, Math.min(end + 1, counts[state]) - start));
    return (await Promise.all(pages))
      .flat()
      .map((job) => new BoardJob(this.#source, job, () => this.#retriedPages.add(pageKey)));
  }

  override async getJob(id: string): Promise<QueueJob | undefined> {
    const job = isJobId(id) ? await (await openQueue(this.#source)).get(Number(id)) : undefined;
    return job && new BoardJob(this.#source, job);
  }

  override async getJobLogs(id: string): Promise<string[]> {
    if (!isJobId(id)) return [];
    try {
      return (await this.#queue.logs(Number(id))).lines;
    } catch (error) {
      // The page keeps polling the log of a job that has just completed.
      if ((error as ConcordError).code === 'NOT_FOUND') return [];
      throw error;
    }
  }

  override async addJob(name: string, body: unknown, options: AddJobOptions): Promise<QueueJob> {
    checkLoaded(body);
    const { delay, attempts, jobId, priority } = ADD_OPTIONS.checkExact(options);
    const jobName = name === '' || name === UNNAMED ? undefined : name;
    const job = {
      jobName,
      ...(jobId !== undefined && jobId !== null && { jobKey: jobId }),
      ...(delay !== undefined && { delay_ms: delay }),
      ...(attempts !== undefined && { max_deliver: attempts }),
      ...(priority !== undefined && { priority }),
    };
    const [storedBody, jobOptions] = (await this.#isBullMQ()) ? encodeBullMQJob(body, job, Date.now()) : [body, job];
    const { id, duplicate } = await this.#queue.produce(storedBody, jobOptions);
    if (duplicate) throwInvalid(`no job was added: job ${id} has the jobId ${describeValue(jobId)}; use another one`);
    // A worker can complete the job before it is read.
    return new BoardJob(
      this.#source,
      (await (await openQueue(this.#source)).get(id)) ?? { id, name: jobName ?? null, body },
    );
  }

  /** Removes all jobs with this status. There is no grace period, because most jobs have no recorded times. */
  override async clean(status: string): Promise<void> {
    const state = STATES.find((each) => STATUS_BY_STATE[each] === (status === 'wait' ? 'waiting' : status));
    if (state === undefined)
      throwInvalid(`cannot clean the status ${describeValue(status)}: use one of ${this.getJobStatuses().join(', ')}`);
    await (await openQueue(this.#source)).purge({ state });
  }

  /** Removes the ready and the blocked jobs. */
  override async empty(): Promise<void> {
    // Otherwise, removing a ready job would release the next job of its message group, or fail its parent.
    await (await openQueue(this.#source)).purge({ state: 'blocked' });
    await (await openQueue(this.#source)).purge({ state: 'ready' });
  }

  override async obliterate({ force = false } = {}): Promise<void> {
    // Bull Board recognizes this refusal by its exact text.
    if (!force && (await this.#queue.counts()).taken > 0) throw new Error('Cannot obliterate queue with active jobs');
    await (await openQueue(this.#source)).delete();
  }

  /** Promotes every delayed job that can be promoted, and then throws the first refusal, if there was one. */
  override async promoteAll(): Promise<void> {
    let refusal: ConcordError | undefined;
    const queue = await openQueue(this.#source);
    const promote = (id: number) =>
      queue.promote(id).catch((error: ConcordError) => {
        if (error.code !== 'NOT_FOUND' && error.code !== 'WRONG_STATE') throw error;
        if (error.details['state'] === 'delayed') refusal ??= error;
      });
    // The count ends the loop while producers add delayed jobs. The cursor passes recurring jobs, which stay delayed.
    let left = (await this.#queue.counts()).delayed;
    for (let cursor = {}; left > 0; left -= PROMOTIONS_PER_PAGE) {
      const n = Math.min(left, PROMOTIONS_PER_PAGE);
      const page = await this.#queue.peek({ state: 'delayed', n, ...cursor, ...NO_DOWNLOADS });
      if (page.length === 0) break;
      await Promise.all(page.map(({ id }) => promote(id)));
      cursor = { after: page.at(-1) };
    }
    if (refusal !== undefined) throw refusal;
  }

  /** Resolves to true during a pause with or without a time limit. */
  override async isPaused(): Promise<boolean> {
    const [{ paused }, { paused_ms }] = await Promise.all([this.#queue.settings(), this.#queue.throttling()]);
    return paused || paused_ms > 0;
  }

  override pause(): Promise<void> {
    return this.#queue.pause();
  }

  override resume(): Promise<void> {
    return this.#queue.resume();
  }

  override async getGlobalConcurrency(): Promise<number | null> {
    return (await this.#queue.settings()).concurrency || null;
  }

  override async setGlobalConcurrency(concurrency: number): Promise<void> {
    await this.#queue.settings({ concurrency });
  }

  /** Bull Board's flow view calls this method and the next two on every adapter of the type `bullmq`. */
  async getFlowProducer(): Promise<object> {
    return {
      getFlow: (request: FlowWindow & { readonly id: string }) => readFlow(this.#source, Number(request.id), request),
    };
  }

  getQueueName(): string {
    return this.#source.name;
  }

  getQueueQualifiedName(): string {
    return qualifyQueueName(this.#source);
  }

  override async getRedisInfo(): Promise<null> {
    return null;
  }

  /** Schedules are not shown: Bull Board polls their number, and counting them would read all of them. */
  override async getJobSchedulersCount(): Promise<number> {
    return 0;
  }

  override async getJobSchedulers(): Promise<never[]> {
    return [];
  }

  override async removeJobScheduler(): Promise<never> {
    return throwUnsupported('remove a schedule', 'queue.unschedule()');
  }

  async createJobScheduler(): Promise<never> {
    return throwUnsupported('create a schedule', 'queue.schedule()');
  }

  override async updateJobScheduler(): Promise<never> {
    return throwUnsupported('change a schedule', 'queue.schedule()');
  }

  override async runJobSchedulerNow(): Promise<never> {
    return throwUnsupported('run a schedule', 'queue.produce()');
  }

  override async releaseActiveRateLimit(): Promise<never> {
    return throwUnsupported('release the rate limit', 'queue.settings({ rate })');
  }

  override async getMetrics(): Promise<never> {
    return throwUnsupported('show the metrics', 'the Prometheus metrics of the nodes');
  }

  #isBullMQ(): Promise<boolean> {
    return isBullMQQueue(this.#source.cluster, this.#source.name);
  }

  async #list(state: JobState, offset: number, n: number): Promise<JobInfo[]> {
    if (n <= 0) return [];
    if (state === 'completed') {
      const completed = await this.#queue.completed({ offset, n, ...NO_DOWNLOADS });
      return (await this.#isBullMQ()) ? completed.map(decodeBullMQJob) : completed;
    }
    return await this.#load(
      state,
      (await this.#queue.peek({ state, offset, n, ...NO_DOWNLOADS })).map(({ id }) => id),
    );
  }

  /** Large jobs shorten the page. */
  async #listOldest(state: JobState, offset: number, n: number): Promise<JobInfo[]> {
    if (n <= 0) return [];
    const { cluster, name } = this.#source;
    const selection = toPairs<ArgumentOf<'queue.jobs'>[number]>({
      state,
      offset,
      most: n,
      by_finish: true,
      reverse: true,
      brief: true,
    });
    const page = await cluster.read('queue.jobs', selection, { queue: name });
    const { jobs = [] } = fromPairs(page.value);
    return await this.#load(
      state,
      jobs.map(([id]) => id),
    );
  }

  /** A listing has no times, stack traces or progress. */
  async #load(state: JobState, ids: number[]): Promise<JobInfo[]> {
    const queue = await openQueue(this.#source);
    const jobs = await mapInBatches(ids, async (id, previousBatch) => {
      await previousBatch;
      return await queue.get(id, NO_DOWNLOADS);
    });
    return jobs.filter((job): job is JobInfo => job?.state === state);
  }
}

/** An unknown option or a mistyped flag is an error, because ignoring it could leave a queue writable. */
function checkOptions(options: BoardAdapterOptions): BoardAdapterOptions {
  if (typeof options !== 'object') throwInvalid(`options must be an object, got ${describeValue(options)}`);
  for (const flag of ['readOnlyMode', 'allowRetries'] as const)
    if (typeof (options[flag] ?? false) !== 'boolean')
      throwInvalid(`\`${flag}\` must be a boolean, got ${describeValue(options[flag])}`);
  return OPTIONS.checkExact(options);
}

function isJobId(id: string): boolean {
  return /^[1-9]\d{0,14}$/.test(id);
}

function throwUnsupported(action: string, alternative: string): never {
  return throwInvalid(`Bull Board cannot ${action} of a native Concord queue: use ${alternative}`);
}
