/** The methods that read and change the jobs of a queue by their ids. */

import { decodeBody } from '../../encoding/body-value.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { Header } from '../../schema/services/job-headers.js';
import type { MessageState } from '../../schema/services/queue-model.js';
import { checkDuration, checkOptions, describeValue, throwInvalid } from '../session/arguments.js';
import type { Compatibility } from '../session/compatibility.js';
import type { CallOptions } from '../session/types.js';
import { checkInteger, checkMessageId } from './arguments.js';
import { FlowAdmin } from './flow-admin.js';
import type { CompletedJob, CompletedOptions, JobAdmin, JobInfo, RescheduleOptions } from './job-types.js';
import { RemoteJobUpdates } from './job-updates.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import { decodeResult } from './results.js';
import { decodeSavedAttribute } from './saved-state.js';

type JobRow = NonNullable<ResultOf<'queue.get'>>;

const DEFAULT_COMPLETED_COUNT = 20;
const U32_MAX = 2 ** 32 - 1;

export class RemoteJobAdmin<Job, Result = unknown>
  extends RemoteJobUpdates<Job>
  implements Omit<JobAdmin<Job, Result>, 'cancel'>
{
  readonly #compatibility: Compatibility;
  readonly #destination: () => RequestDestination;

  constructor(compatibility: Compatibility, target: () => RequestDestination) {
    super(compatibility, target);
    this.#compatibility = compatibility;
    this.#destination = target;
  }

  readonly get = async (id: number, options?: CallOptions): Promise<JobInfo<Job, Result> | undefined> => {
    checkMessageId(id);
    QUEUE_OPTION_NAMES.get.check(options);
    for (;;) {
      const row = await this.#request('queue.get', [id], options);
      if (row === null) return undefined;
      const [, state, body, [priority]] = row;
      if (body !== null || state === 'completed') return decodeJob(row, body);
      // A large body needs a response of its own. If the job has left the queue in between, read the job again.
      const [[foundId, , largeBody = null] = []] = await this.#request(
        'queue.peek',
        ['', priority, id - 1, 1],
        options,
      );
      if (foundId === id) return decodeJob(row, largeBody);
    }
  };

  readonly retry = async (id: number, options?: CallOptions): Promise<MessageState> =>
    (await this.#request('queue.retry', [checkMessageId(id)], QUEUE_OPTION_NAMES.retry.check(options))) as MessageState;

  readonly retryFlow = async (id: number, options?: CallOptions): Promise<number> =>
    await this.#flowAdmin(QUEUE_OPTION_NAMES.retryFlow.check(options)).retry(checkMessageId(id));

  readonly cancelFlow = async (id: number, options?: CallOptions): Promise<number> =>
    await this.#flowAdmin(QUEUE_OPTION_NAMES.cancelFlow.check(options)).cancel(checkMessageId(id));

  readonly promote = async (id: number, options?: CallOptions): Promise<void> => {
    await this.#request('queue.reschedule', [checkMessageId(id), 0], QUEUE_OPTION_NAMES.promote.check(options));
  };

  readonly reschedule = async (id: number, rawOptions: RescheduleOptions): Promise<void> => {
    const usage = 'queue.reschedule() takes (id, { delay_ms })';
    if (typeof rawOptions !== 'object') throwInvalid(`${usage}, got ${describeValue(rawOptions)} as the options`);
    const { delay_ms, ...options } = checkOptions(QUEUE_OPTION_NAMES.reschedule.check(rawOptions));
    if (delay_ms === undefined || delay_ms === null) throwInvalid(`${usage}: \`delay_ms\` is missing`);
    await this.#request('queue.reschedule', [checkMessageId(id), checkDuration('delay_ms', delay_ms)], options);
  };

  readonly completed = async (rawOptions?: CompletedOptions): Promise<CompletedJob<Job, Result>[]> => {
    const { n, after, ...options } = checkOptions(QUEUE_OPTION_NAMES.completed.check(rawOptions));
    const limit = checkInteger('`n`', n ?? DEFAULT_COMPLETED_COUNT, 1, U32_MAX);
    const isFirstPage = after === undefined || after === null;
    if (!isFirstPage && typeof after !== 'object')
      throwInvalid(`\`after\` must be the last job of the previous page, got ${describeValue(after)}`);
    const afterId = isFirstPage ? 0 : checkMessageId(after.id);
    const jobs: CompletedJob<Job, Result>[] = [];
    for (let cursor = 0; ; ) {
      const [rows, next] = await this.#request('queue.completed', [afterId, cursor, limit - jobs.length], options);
      for (const row of rows) {
        const [, , body] = row;
        jobs.push(decodeJob(row, body) as CompletedJob<Job, Result>);
      }
      if (next === 0 || jobs.length >= limit) return jobs;
      cursor = next;
    }
  };

  #flowAdmin(options: CallOptions | undefined): FlowAdmin {
    return new FlowAdmin(this.#compatibility, this.#destination(), options);
  }

  #request<N extends OperationName>(name: N, argument: ArgumentOf<N>, options?: CallOptions): Promise<ResultOf<N>> {
    return this.#compatibility.request(this.#destination(), name, argument, options);
  }
}

function decodeJob<Job, Result>(row: JobRow, body: Buffer | null): JobInfo<Job, Result> {
  const [id, state, , [priority, group, deliveries, failures, until_ms], error, progress, result, times, attributes] =
    row;
  const [reason = '', stack = '', failed = null] = error ?? [];
  const [created, started, finished] = times;
  const { value, ...resultError } = decodeResult(result);
  // The cast is unchecked, because the application declares the types of bodies and results.
  return {
    id,
    state,
    body: body === null ? undefined : decodeBody(body),
    priority,
    group: group || null,
    deliveries,
    failures,
    error: error && { reason, stack, failed_at: toDate(failed) },
    progress: progress === null ? undefined : decodeBody(progress),
    result: value,
    ...resultError,
    until_ms,
    created_at: toDate(created),
    started_at: toDate(started),
    finished_at: toDate(finished),
    attributes: Object.fromEntries(attributes.map(decodeAttribute)),
  } as JobInfo<Job, Result>;
}

function decodeAttribute([name, value]: readonly [string, unknown]): [string, unknown] {
  return [name, name === 'headers' ? Object.fromEntries(value as Header[]) : decodeSavedAttribute(name, value)];
}

function toDate(unix_ms: number | null): Date | null {
  return unix_ms === null ? null : new Date(unix_ms);
}
