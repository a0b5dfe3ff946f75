/** Lets each call that takes a job id also take the job's key or its unique key. */

import { ConcordError } from '../../errors.js';
import type { ArgumentOf } from '../../schema/operations.js';
import { fromPairs, toPairs } from '../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../schema/routing.js';
import { queueOrDefault } from '../../schema/services/queues/queue-model.js';
import { checkName, describeValue, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { startDeadline } from '../session/deadlines.js';
import type { CallOptions } from '../session/types.js';
import { checkJobKey, checkMessageId } from './arguments.js';
import type { JobReference } from './job-types.js';
import { QUEUE_OPTION_NAMES } from './options.js';

type Lookup = ArgumentOf<'queue.lookup'>;

export class JobResolver {
  readonly #connection: ClusterConnection;
  readonly #destination: () => RequestDestination;

  constructor(connection: ClusterConnection, destination: () => RequestDestination) {
    this.#connection = connection;
    this.#destination = destination;
  }

  /**
   * Runs `call` with the job's id. A job never changes its key, so the call acts on the job that has the key at that
   * moment, or finds no job. The key is then looked up again, because a new job can have taken it. With an id, `call`
   * runs synchronously, which keeps the client's commands in call order.
   * @throws ConcordError INVALID; NOT_FOUND if no job has the key
   */
  async run<T, O extends CallOptions | undefined>(
    reference: JobReference,
    options: O,
    call: (id: number, options: O) => Promise<T>,
  ): Promise<T> {
    const lookup = parseReference(reference, this.#destination().name);
    if (typeof lookup === 'number') return await call(lookup, options);
    const job = copyReference(reference);
    const remainingOptions = startDeadline(this.#connection, options);
    let missing: { readonly id: number; readonly error: unknown } | undefined;
    for (;;) {
      const { id } = fromPairs(
        await this.#connection.request(this.#destination(), 'queue.lookup', lookup, remainingOptions()),
      );
      if (id === undefined) throw missingJobError(this.#destination().name, job);
      if (id === missing?.id) throw missing.error;
      try {
        return await call(id, remainingOptions());
      } catch (error) {
        if (!isNotFound(error)) throw error;
        missing = { id, error };
      }
    }
  }

  /** Like `run`, for a read that resolves with undefined if there is no such job. */
  async find<T, O extends CallOptions | undefined>(
    reference: JobReference,
    options: O,
    read: (id: number, options: O) => Promise<T | undefined>,
  ): Promise<T | undefined> {
    const job = copyReference(reference);
    if (typeof job === 'number') return await this.run(job, options, read);
    try {
      return await this.run(job, options, async (id, callOptions) => {
        const found = await read(id, callOptions);
        if (found === undefined) throw missingJobError(this.#destination().name, job);
        return found;
      });
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw error;
    }
  }
}

/** For a call that uses the reference after it has returned. An invalid reference stays as it is, for its error. */
export function copyReference(job: JobReference): JobReference {
  const { id, key, unique, queue } = Object(job) as Record<string, unknown>;
  if (id !== undefined) return { id: id as number, queue } as JobReference;
  return (key ?? unique) === undefined ? job : ({ ...(job as object), key, unique } as JobReference);
}

/** Returns the job's id, or the argument that looks it up. @throws ConcordError INVALID */
function parseReference(job: JobReference, queue: string): number | Lookup {
  if (typeof job !== 'object' || job === null) return checkJobId(job);
  // The jobs of a flow and the children of a parent name their queues, and ids repeat in every queue.
  if ('queue' in job && typeof job.queue === 'string' && job.queue !== queueOrDefault(queue))
    throwInvalid(
      `the job belongs to queue ${job.queue}, not to ${queueOrDefault(queue)}: call the method on that queue`,
    );
  const { id, key, unique, group } = job as { id?: number; key?: string; unique?: string; group?: string | null };
  if (id !== undefined) return checkJobId(id);
  // An object with an id can be any result or row, but a key comes in an object that was written for this call.
  QUEUE_OPTION_NAMES.reference.checkExact(job);
  if ((key === undefined) === (unique === undefined))
    throwInvalid(`select a job by its id, { key } or { unique, group }, got ${describeValue(job)}`);
  if (key !== undefined) return [['key', checkJobKey('`key`', key)]];
  // A job without a message group has null as its `group`.
  if (group === undefined && 'group' in job)
    throwInvalid('`group` of a job reference must not be undefined: pass its name, or null for no message group');
  return toPairs<Lookup[number]>({
    unique: checkName('`unique`', unique),
    group: group === undefined || group === null ? undefined : checkName('`group`', group),
  });
}

function checkJobId(id: number | string): number {
  if (typeof id !== 'string') return checkMessageId(id);
  const advice = /^\d+$/.test(id)
    ? 'convert a generated id, such as the `job.id` of BullMQ, with Number(id)'
    : 'to select a job by its key, pass { key }';
  return throwInvalid(`the job id must be a number, got ${describeValue(id)}: ${advice}`);
}

export function missingJobError(queue: string, job: JobReference): ConcordError {
  const { id, key, unique } = (typeof job === 'number' ? { id: job } : job) as {
    id?: number;
    key?: string;
    unique?: string;
  };
  const subject = id ?? `with the ${key === undefined ? 'unique key' : 'key'} ${describeValue(key ?? unique)}`;
  const message = `queue ${queue} has no job ${subject}: it was never added, was removed, or has ended and is not retained`;
  return new ConcordError('NOT_FOUND', message, { details: id === undefined ? { queue } : { queue, id } });
}

function isNotFound(error: unknown): boolean {
  return error instanceof ConcordError && error.code === 'NOT_FOUND';
}
