/** Lets the CLI, the browser and Bull Board administer a BullMQ queue with the methods of a native queue. */

import { ConcordError } from '../../errors.js';
import { decodeResult } from '../../schema/job-results.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../schema/primitives/named-values.js';
import {
  type BullMQJobState,
  CHANGE_RESULT,
  type ChangeFields,
  MANAGE_RESULT,
  REFUSALS,
} from '../../schema/services/queues/bullmq.js';
import { bullMQKeyOf, type StoredScheduler } from '../../schema/services/queues/bullmq-format.js';
import type { JobState } from '../../schema/services/queues/job-admin.js';
import type { RemoteJobAdmin } from '../queues/job-admin.js';
import { missingJobError } from '../queues/job-references.js';
import { rethrowWithCount } from '../queues/queue-admin.js';
import type { JobPart } from '../queues/queue-inspector.js';
import { throwInvalid } from '../session/arguments.js';
import { NO_DOWNLOADS } from '../session/chunked/download-gate.js';
import type { CallOptions, Cluster, JobChange, JobChangeOptions, JobInfo, Queue, Schedule } from '../types.js';
import {
  decodeBullMQJob,
  decodeScheduler,
  encodeData,
  invertPriority,
  nextJobIdOf,
  OPTIONS_ATTRIBUTE,
  SCHEDULER_ATTRIBUTE,
} from './bullmq-codec.js';
import { isBullMQQueue, unlessCode } from './bullmq-detection.js';

/** The methods that a native queue and `BullMQAdmin` have in common. */
export type AdministeredQueue = Omit<BullMQAdmin, 'schedulersAfter' | 'purgeListed' | 'redriveListed'>;
type NativeQueue = Queue & Pick<RemoteJobAdmin<unknown>, 'readJob'>;
export type PurgeRequest = CallOptions & { readonly state?: JobState; readonly older_than_ms?: number };
type ManageField = ArgumentOf<'bullmq.manage'>[1][number];

const BULLMQ_STATES_BY_STATE: Readonly<Record<JobState, readonly BullMQJobState[]>> = {
  ready: ['waiting', 'prioritized'],
  delayed: ['delayed'],
  blocked: ['waiting-children'],
  taken: ['active'],
  dead: ['failed'],
  completed: ['completed'],
};

/** Parents go first, so that the removal of their children does not release them. */
export function purgedStates(selected: JobState | undefined): readonly JobState[] {
  return selected ? [selected] : ['blocked', 'delayed', 'ready', 'dead'];
}

/** `onNote` receives what a call has left out, such as the jobs that a purge has kept. */
export async function administerQueue(
  cluster: Cluster,
  name: string,
  options?: CallOptions,
  onNote: (text: string) => void = () => {},
): Promise<AdministeredQueue> {
  return (await isBullMQQueue(cluster, name, options))
    ? new BullMQAdmin(cluster, name, onNote)
    : (cluster.queue(name) as NativeQueue);
}

export class BullMQAdmin {
  readonly #cluster: Cluster;
  readonly #name: string;
  readonly #native: NativeQueue;
  readonly #onNote: (text: string) => void;

  constructor(cluster: Cluster, name: string, onNote: (text: string) => void) {
    this.#cluster = cluster;
    this.#name = name;
    this.#native = cluster.queue(name) as NativeQueue;
    this.#onNote = onNote;
  }

  get(id: number, options?: CallOptions): Promise<JobInfo | undefined> {
    return this.readJob(id, options, ['body', 'result']);
  }

  /** Like `get`, but downloads only the chunked values in `downloads`. */
  async readJob(
    id: number,
    options: CallOptions | undefined,
    downloads: readonly JobPart[],
  ): Promise<JobInfo | undefined> {
    const job = await this.#native.readJob(id, options, downloads);
    if (job?.state !== 'completed' || job.resultError === undefined) return job && decodeBullMQJob(job);
    // The native read omits a result of more than 64 KiB.
    const { value } = await this.#cluster.read('bullmq.job', [id, ['result']], { ...options, queue: this.#name });
    const { parts } = fromPairs(value);
    const { value: result } = decodeResult(parts?.[0] ?? null);
    const { resultError: _, ...fields } = job;
    return decodeBullMQJob(result === undefined ? job : { ...fields, result });
  }

  async update(id: number, { body, priority, state, ...options }: JobChange & CallOptions): Promise<unknown> {
    if (state !== undefined)
      throwInvalid('BullMQ owns the saved state of its jobs: change the body, which is the data of the job');
    if (body !== undefined) await this.#change(id, 'data', { text: encodeData(body) }, options);
    if (priority === undefined) return;
    const value = invertPriority(priority);
    return await this.#change(id, 'priority', { priority: value, value }, options);
  }

  async retry(id: number, { completed = false, ...options }: JobChangeOptions = {}): Promise<JobState> {
    const { state, attributes } = await this.#require(id, options);
    const front = Boolean(Object(attributes[OPTIONS_ATTRIBUTE]).lifo);
    const from = completed && state === 'completed' ? state : 'failed';
    await this.#change(id, 'retry', { state: from, front }, options);
    return 'children' in attributes && (await this.readJob(id, options, []))?.state === 'blocked' ? 'blocked' : 'ready';
  }

  /** BullMQ has no such call, so the failed jobs are retried one at a time, children first. */
  async retryFlow(id: number, options: CallOptions = {}): Promise<number> {
    const parent = (await this.#require(id, options)).attributes['parent'] as { queue: string; id: number } | undefined;
    if (parent && (await this.#adminOf(parent.queue).readJob(parent.id, options, [])))
      return await this.#adminOf(parent.queue).retryFlow(parent.id, options);
    return await this.#retryTree(id, options);
  }

  promote(id: number, options?: CallOptions): Promise<void> {
    return this.reschedule(id, { ...options, delay_ms: 0 });
  }

  async reschedule(id: number, { delay_ms, ...options }: CallOptions & { readonly delay_ms: number }): Promise<void> {
    await this.#change(id, delay_ms === 0 ? 'promote' : 'delay', { value: delay_ms }, options);
  }

  async cancel(id: number, { completed = false, ...options }: JobChangeOptions): Promise<JobState> {
    const job = await this.#require(id, options);
    // The native call explains the option `completed`.
    if (job.state === 'completed' && !completed) return await this.#native.cancel(id, options);
    const removed = await this.#change(id, 'remove', {}, options);
    if (removed === 0)
      throw this.#refusal(
        job,
        'a BullMQ worker has locked it: wait for its end, or stop the worker and wait until the job has stalled',
      );
    return job.state;
  }

  async cancelFlow(id: number, options: CallOptions): Promise<number> {
    const { attributes } = await this.#require(id, options);
    if ('parent' in attributes || 'children' in attributes) return await this.#native.cancelFlow(id, options);
    await this.cancel(id, options);
    return 1;
  }

  async redrive({ n, ...options }: CallOptions & { readonly n?: number }): Promise<number> {
    if (n === 0) throwInvalid('the number of jobs to retry must be at least 1');
    return await this.#manage('retry', { state: 'failed', value: n }, options);
  }

  /** Like `redrive`, for those of the jobs that are dead letters. */
  redriveListed(ids: number[], options: CallOptions): Promise<number> {
    return this.#manage('retry', { state: 'failed', ids }, options);
  }

  /** Like `purge`, but without notes. Examines only `ids`, if it is given. */
  async purgeListed(ids: number[] | undefined, request: PurgeRequest): Promise<number> {
    const { state: selected, older_than_ms: age_ms = 0, ...options } = request;
    const before = Math.max(0, Date.now() - age_ms);
    let total = 0;
    for (const state of purgedStates(selected).flatMap((each) => BULLMQ_STATES_BY_STATE[each]))
      total += await this.#manage(age_ms > 0 ? 'clean' : 'drain', { state, age_ms, before, ids }, options);
    return total;
  }

  async purge(request: PurgeRequest): Promise<number> {
    const { state: selected, older_than_ms: age_ms = 0, ...options } = request;
    const pending = purgedStates(selected).filter((state) => state === 'ready' || state === 'delayed');
    const total = await this.purgeListed(undefined, request);
    const left = await this.#native.counts(options);
    if (age_ms === 0 && pending.some((state) => left[state] > 0))
      this.#onNote('a purge keeps the next job of each BullMQ scheduler: see `schedules` and `unschedule`');
    if (selected === 'taken' && left.taken > 0)
      this.#onNote('a purge keeps the jobs that BullMQ workers have locked: stop the workers first');
    return total;
  }

  async delete(options: CallOptions = {}): ReturnType<Queue['delete']> {
    const { ready, delayed, blocked, taken, dead, completed } = await this.#native.counts(options);
    // The schedulers go first, so that none adds a job to the deleted queue. Connected clients stay registered.
    const keys: string[] = [];
    for (const kind of ['scheduler', 'deduplication', 'metrics', 'meta'] as const)
      for (const key of await this.#keysFrom(bullMQKeyOf(this.#name, kind), options)) keys.push(key);
    if (keys.length > 0) await this.#cluster.cache().deleteMany(keys, options);
    await this.#manage('obliterate', { force: true }, options);
    const { schedules } = await this.#native.delete(options);
    return {
      jobs: ready + delayed + blocked + taken + dead + completed,
      schedules: schedules + keys.filter((key) => key.startsWith(this.#schedulerKey())).length,
    };
  }

  async schedules(options: CallOptions): ReturnType<Queue['schedules']> {
    const schedulers = [];
    for await (const [, scheduler] of this.schedulersAfter('', options)) schedulers.push(scheduler);
    return [...(await this.#native.schedules(options)), ...schedulers];
  }

  /** Yields each job scheduler whose cache key follows `after`, with that key. */
  async *schedulersAfter(after: string, options: CallOptions): AsyncGenerator<[key: string, scheduler: Schedule]> {
    for (const key of await this.#keysFrom(this.#schedulerKey(), options, after)) {
      const stored = await this.#cluster.cache().get<StoredScheduler>(key, options);
      if (stored)
        yield [key, decodeScheduler(stored, await this.#native.readJob({ key: nextJobIdOf(stored) }, options, []))];
    }
  }

  async unschedule(id: string, options: CallOptions): Promise<boolean> {
    // The id of a scheduler need not be a valid name of a native schedule.
    if (await unlessCode(this.#native.unschedule(id, options), 'INVALID')) return true;
    return (await this.#command('bullmq.schedule', [id, 'remove', []], options)) !== null;
  }

  #adminOf(queue: string): BullMQAdmin {
    return new BullMQAdmin(this.#cluster, queue, this.#onNote);
  }

  async #retryTree(id: number, options: CallOptions): Promise<number> {
    const job = await this.readJob(id, options, []);
    let count = 0;
    for (const child of job?.attributes['children']
      ? await this.#native.children(id, { ...options, ...NO_DOWNLOADS })
      : [])
      if (child.state !== 'completed' && child.state !== 'removed')
        count += await this.#adminOf(child.queue).#retryTree(child.id, options);
    if (job?.state !== 'dead') return count;
    await this.retry(id, options);
    return count + 1;
  }

  #schedulerKey(): string {
    return bullMQKeyOf(this.#name, 'scheduler');
  }

  /** Adds a note if the user cannot read the keys, instead of failing the whole command. */
  async #keysFrom(start: string, options: CallOptions, after = ''): Promise<string[]> {
    const list = async () => {
      // A listing omits forbidden keys if it can return others, so only a read shows the missing permission.
      await this.#cluster.read('line.find', [], { ...options, queue: start });
      return await Array.fromAsync(this.#cluster.cache().keys(start, { ...options, after }));
    };
    const keys = await unlessCode(list(), 'FORBIDDEN');
    if (keys === undefined)
      this.#onNote(`BullMQ's job schedulers were skipped: they need permission on the keys ${this.#name}:*`);
    return keys ?? [];
  }

  async #require(id: number, options: CallOptions): Promise<JobInfo> {
    const job = await this.readJob(id, options, []);
    if (job === undefined) throw missingJobError(this.#name, id);
    return job;
  }

  async #command<N extends OperationName>(name: N, argument: ArgumentOf<N>, options: CallOptions) {
    return (await this.#cluster.command(name, argument, { ...options, queue: this.#name })).value;
  }

  async #change(id: number, action: ArgumentOf<'bullmq.change'>[1], fields: ChangeFields, options: CallOptions) {
    try {
      const pairs = toPairs<ArgumentOf<'bullmq.change'>[2][number]>(fields);
      const result = await this.#command('bullmq.change', [id, action, pairs], options);
      return CHANGE_RESULT.toFields(result).value;
    } catch (error) {
      const refusal = error instanceof ConcordError && error.details['refusal'];
      if (!refusal) throw error;
      const job = await this.#require(id, options);
      if (refusal === REFUSALS.ownedByScheduler) throw this.#schedulerRefusal(job);
      throw this.#refusal(job, `it is ${job.state}, and must be ${action === 'retry' ? 'dead' : 'delayed'}`);
    }
  }

  async #manage(action: ArgumentOf<'bullmq.manage'>[0], fields: ValuesByName<ManageField>, options: CallOptions) {
    for (let cursor: number[] = []; ;) {
      const page: ResultOf<'bullmq.manage'> = await this.#command(
        'bullmq.manage',
        [action, toPairs<ManageField>({ ...fields, cursor })],
        options,
      ).catch((error) => rethrowWithCount(error, cursor[0] ?? 0));
      const progress = MANAGE_RESULT.toFields(page);
      if (progress.cursor.length === 0) return progress.count;
      ({ cursor } = progress);
    }
  }

  #refusal({ id, state }: JobInfo, reason: string): ConcordError {
    const queue = this.#name;
    return new ConcordError('WRONG_STATE', `cannot change job ${id} of queue ${queue}: ${reason}`, {
      details: { queue, id, state },
    });
  }

  #schedulerRefusal(job: JobInfo): ConcordError {
    return this.#refusal(
      job,
      `it is the next job of the BullMQ scheduler ${job.attributes[SCHEDULER_ATTRIBUTE]}; remove the scheduler with \`unschedule\``,
    );
  }
}
