/** The methods that read and change the jobs of a queue by their ids or keys. */

import { decodeBody } from '../../encoding/body-value.js';
import { parseReference } from '../../schema/chunked-values.js';
import { decodeResult } from '../../schema/job-results.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import { fromPairs } from '../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { Header } from '../../schema/services/queues/job-headers.js';
import type { MessageState } from '../../schema/services/queues/queue-model.js';
import {
  checkDuration,
  checkFlag,
  checkInteger,
  checkOptions,
  describeValue,
  throwInvalid,
} from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { OptionNames } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { checkAfter, checkMessageId, parseCompleteListing } from './arguments.js';
import type { Diagnosis } from './diagnosis/diagnosis-types.js';
import { readDiagnosis } from './diagnosis/why.js';
import { FlowAdmin } from './flows/flow-admin.js';
import { JobResolver } from './job-references.js';
import type {
  CompletedJob,
  CompletedOptions,
  JobAdmin,
  JobChangeOptions,
  JobInfo,
  JobReference,
  RescheduleOptions,
} from './job-types.js';
import { RemoteJobUpdates } from './job-updates.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import { type JobPart, type JobRow, QueueInspector } from './queue-inspector.js';
import { decodeSavedAttribute } from './steps/saved-state.js';

export class RemoteJobAdmin<Job, Result = unknown> extends RemoteJobUpdates<Job> implements JobAdmin<Job, Result> {
  readonly #connection: ClusterConnection;
  readonly #destination: () => RequestDestination;
  readonly #jobs: JobResolver;

  constructor(connection: ClusterConnection, target: () => RequestDestination) {
    super(connection, target);
    this.#connection = connection;
    this.#destination = target;
    this.#jobs = new JobResolver(connection, target);
  }

  readonly get = async (
    job: JobReference,
    options?: CallOptions,
    ...surplus: unknown[]
  ): Promise<JobInfo<Job, Result> | undefined> =>
    await this.readJob(job, QUEUE_OPTION_NAMES.get.check(options, surplus), ['body', 'result']);

  /** Like `get`, but downloads only the chunked values in `downloads`. Not part of the public `Queue`. */
  readJob(job: JobReference, options: CallOptions | undefined, downloads: readonly JobPart[]) {
    return this.#jobs.find(job, options, async (id, callOptions) => {
      const row = await this.#inspector().job(id, callOptions, downloads);
      return row && decodeJob<Job, Result>(row);
    });
  }

  readonly why = async (job?: JobReference, options?: CallOptions, ...surplus: unknown[]): Promise<Diagnosis> =>
    await readDiagnosis(this.#connection, this.#destination(), job, QUEUE_OPTION_NAMES.why.check(options, surplus));

  readonly retry = async (
    job: JobReference,
    rawOptions?: JobChangeOptions,
    ...surplus: unknown[]
  ): Promise<MessageState> => {
    const { completed, ...options } = checkOptions(QUEUE_OPTION_NAMES.retry.check(rawOptions, surplus));
    const state = await this.#jobs.run(job, options, async (id, callOptions) =>
      checkFlag('completed', completed)
        ? fromPairs(await this.#request('queue.rerun', [['id', id]], callOptions)).state
        : await this.#request('queue.retry', [id], callOptions),
    );
    return state as MessageState;
  };

  readonly cancel = this.#createCancel(QUEUE_OPTION_NAMES.cancel);

  readonly remove = this.#createCancel(QUEUE_OPTION_NAMES.remove);

  readonly retryFlow = async (job: JobReference, options?: CallOptions, ...surplus: unknown[]): Promise<number> =>
    await this.#jobs.run(job, QUEUE_OPTION_NAMES.retryFlow.check(options, surplus), (id, left) =>
      this.#flowAdmin(left).retry(id),
    );

  readonly cancelFlow = async (job: JobReference, options?: CallOptions, ...surplus: unknown[]): Promise<number> =>
    await this.#jobs.run(job, QUEUE_OPTION_NAMES.cancelFlow.check(options, surplus), (id, left) =>
      this.#flowAdmin(left).cancel(id),
    );

  readonly promote = async (job: JobReference, options?: CallOptions, ...surplus: unknown[]): Promise<void> =>
    await this.#reschedule(job, 0, QUEUE_OPTION_NAMES.promote.check(options, surplus));

  readonly reschedule = async (
    job: JobReference,
    rawOptions: RescheduleOptions,
    ...surplus: unknown[]
  ): Promise<void> => {
    const usage = 'queue.reschedule() takes (id, { delay_ms })';
    if (typeof rawOptions !== 'object') throwInvalid(`${usage}, got ${describeValue(rawOptions)} as the options`);
    const { delay_ms, ...options } = checkOptions(QUEUE_OPTION_NAMES.reschedule.check(rawOptions, surplus));
    if (delay_ms === undefined || delay_ms === null) throwInvalid(`${usage}: \`delay_ms\` is missing`);
    await this.#reschedule(job, checkDuration('delay_ms', delay_ms), options);
  };

  readonly completed = async (
    rawOptions?: CompletedOptions,
    ...surplus: unknown[]
  ): Promise<CompletedJob<Job, Result>[]> => {
    const { after, ...listing } = checkOptions(QUEUE_OPTION_NAMES.completed.check(rawOptions, surplus));
    const [selection, options] = parseCompleteListing(listing);
    const cursor = after === undefined || after === null ? undefined : cursorAfter(checkAfter(after));
    const rows = await this.#inspector().jobs(
      { ...selection, state: 'completed', cursor, downloads: ['body', 'result'] },
      options,
    );
    return rows.map((row) => decodeJob(row) as CompletedJob<Job, Result>);
  };

  /** The cast selects the overload: only the option `completed` lets the call return that state. */
  #createCancel(names: OptionNames): JobAdmin['cancel'] {
    const cancel = async (job: JobReference, rawOptions?: JobChangeOptions, ...surplus: unknown[]) => {
      const { completed, ...options } = checkOptions(names.check(rawOptions, surplus));
      return await this.#jobs.run(job, options, async (id, callOptions) =>
        checkFlag('completed', completed)
          ? fromPairs(await this.#request('queue.clean', [['id', id]], callOptions)).state
          : await this.#request('queue.discard', [id], callOptions),
      );
    };
    return cancel as JobAdmin['cancel'];
  }

  async #reschedule(job: JobReference, delay_ms: number, options: CallOptions | undefined): Promise<void> {
    await this.#jobs.run(job, options, (id, left) => this.#request('queue.reschedule', [id, delay_ms], left));
  }

  #inspector(): QueueInspector {
    return new QueueInspector(this.#connection, this.#destination());
  }

  #flowAdmin(options: CallOptions | undefined): FlowAdmin {
    return new FlowAdmin(this.#connection, this.#destination(), options);
  }

  #request<N extends OperationName>(name: N, argument: ArgumentOf<N>, options?: CallOptions): Promise<ResultOf<N>> {
    return this.#connection.request(this.#destination(), name, argument, options);
  }
}

/** With its position, a listing can continue after a job that is no longer retained. */
export function cursorAfter({ id, position }: NonNullable<CompletedOptions['after']>): number[] {
  if (position === undefined || position === null) return [checkMessageId(id)];
  return [checkMessageId(id), checkInteger('`position`', position, 0, Number.MAX_SAFE_INTEGER), position];
}

/** A value that was not downloaded is left out, and the attribute `body_bytes` or `result_bytes` has its size. */
export function decodeJob<Job, Result>(row: JobRow): JobInfo<Job, Result> {
  const [
    id,
    state,
    body,
    [priority, group, deliveries, failures, until_ms],
    error,
    progress,
    result,
    times,
    attributes,
  ] = row;
  const [reason = '', stack = '', failed = null] = error ?? [];
  const [created, started, finished] = times;
  const [chunkedBody, chunkedResult] = [parseReference(body), parseReference(result)];
  const inlineBody = chunkedBody === undefined ? body : chunkedBody.inline.length > 0 ? chunkedBody.inline : null;
  const { value, ...resultError } = decodeResult(chunkedResult ? null : result);
  const {
    name = null,
    key = null,
    running_ms = null,
    position,
    ...otherAttributes
  } = Object.fromEntries(attributes.map(decodeAttribute));
  // The cast is unchecked, because the application declares the types of bodies and results.
  return {
    id,
    name,
    key,
    state,
    body: inlineBody === null ? undefined : decodeBody(inlineBody),
    priority,
    group: group || null,
    deliveries,
    failures,
    error: error && { reason, stack, failed_at: toDate(failed) },
    progress: progress === null ? undefined : decodeBody(progress),
    result: value,
    ...resultError,
    until_ms,
    running_ms,
    created_at: toDate(created),
    started_at: toDate(started),
    finished_at: toDate(finished),
    attributes: {
      ...otherAttributes,
      ...(chunkedBody && { body_bytes: chunkedBody.size }),
      ...(chunkedResult && { result_bytes: chunkedResult.size }),
    },
    ...(position !== undefined && { position }),
  } as JobInfo<Job, Result>;
}

function decodeAttribute([name, value]: readonly [string, unknown]): [string, unknown] {
  return [name, name === 'headers' ? Object.fromEntries(value as Header[]) : decodeSavedAttribute(name, value)];
}

function toDate(unix_ms: number | null): Date | null {
  return unix_ms === null ? null : new Date(unix_ms);
}
