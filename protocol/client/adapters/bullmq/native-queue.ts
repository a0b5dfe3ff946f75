/** The native queue and the cache keys behind one BullMQ queue. */

import { decodeBody } from '../../../encoding/body-value.js';
import { ConcordError } from '../../../errors.js';
import { parseReference } from '../../../schema/chunked-values.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../../schema/primitives/named-values.js';
import type { ChangeFields } from '../../../schema/services/queues/bullmq.js';
import { type BullMQKeyKind, bullMQKeyOf, ORDER_FENCE } from '../../../schema/services/queues/bullmq-format.js';
import type { Client } from '../../cluster.js';
import type { WaitListeners } from '../../session/calls/call.js';
import type { Cache, Cluster, Queue } from '../../types.js';
import type { Connection } from './connection.js';
import { hasCode, unsupported } from './failures.js';
import { COMMAND_BYTES_MAX, COMMAND_JOBS_MAX, type Pipeline } from './pipeline.js';
import type { SharedState } from './shared-state.js';
import { toWellFormed } from './well-formed.js';

type Options = { readonly timeout_ms: number; readonly signal?: AbortSignal };

/** Redis runs other calls after this many jobs of a bulk call. The commands limit a call that skips most jobs. */
const BULK_TURN = { jobs: 1000, commands: 32 };

/** Policy for the extension of a job's lock, which must wait neither for uploads nor for added jobs. */
export const LOCK_RENEWAL_POLICY: WaitListeners = { order: { scope: {}, isIndependent: true } };

export class NativeQueue {
  readonly shared: SharedState;
  readonly prefix: string;
  /** The name in BullMQ's job keys, such as `bull:mail`. */
  readonly qualifiedName: string;
  /** The native name, such as `{bull}mail`. The queues of a prefix share a shard, so that a flow can span them. */
  readonly name: string;
  readonly connection: Connection;
  readonly tag: string;
  readonly pipeline: Pipeline;
  /** The client with which the queue's Redis server was last checked. */
  #checked: Cluster | undefined;
  #sharedStatus: Promise<ResultOf<'bullmq.status'>> | undefined;
  readonly #narrowActions = new Set<string>();

  constructor(connection: Connection, prefix: string, name: string) {
    this.connection = connection;
    this.shared = connection.shared;
    this.prefix = toWellFormed(prefix);
    this.qualifiedName = `${prefix}:${name}`;
    this.tag = connection.tagOf(prefix);
    this.name = this.tag + toWellFormed(name);
    this.pipeline = this.shared.pipelines.of(connection, this.tag, connection.isWorker);
  }

  /** @throws ConcordError CLOSED, or INVALID if the queue belongs to another Redis server */
  get cluster(): Cluster {
    const { cluster } = this.shared.client;
    if (cluster === undefined) throw new ConcordError('CLOSED', `queue ${this.name} is closed`, { definite: true });
    this.checkServer();
    return cluster;
  }

  /** Repeats the check of the Redis server with each new client. @throws ConcordError INVALID */
  checkServer(): void {
    const { cluster } = this.shared.client;
    // The backend of a flow producer has no queue name.
    if (cluster !== this.#checked && this.name !== this.tag) this.connection.checkServer(this.name);
    this.#checked = cluster;
  }

  get handle(): Queue {
    return this.cluster.queue(this.name);
  }

  get cache(): Cache {
    return this.cluster.cache();
  }

  get options(): Options {
    return { timeout_ms: this.connection.timeout_ms, signal: this.connection.signal };
  }

  /** Converts the qualified name of a queue of the same flow. @throws ConcordError INVALID */
  nativeNameOf(givenName: string): string {
    const qualifiedName = toWellFormed(givenName);
    const name = qualifiedName.slice(this.prefix.length + 1);
    if (!qualifiedName.startsWith(`${this.prefix}:`) || name.includes(':'))
      unsupported(
        `a flow with the prefix ${this.prefix} and the queue ${qualifiedName}`,
        'give all its queues the same prefix',
      );
    this.connection.checkServer(this.tag + name);
    return this.tag + name;
  }

  /** Returns BullMQ's key of a job, such as `bull:mail:17`. */
  jobKeyOf(nativeName: string, jobId: string): string {
    return `${this.prefix}:${nativeName.slice(this.tag.length)}:${jobId}`;
  }

  keyOf(kind: BullMQKeyKind, id?: string): string {
    return bullMQKeyOf(this.name, kind, id);
  }

  /** Reads a key through the log. A cached copy would make the command that writes the key wait, and lose its order. */
  readUncached<T>(key: string): Promise<T | undefined> {
    return this.cache.get<T>(key, { ...this.options, fence: ORDER_FENCE });
  }

  async valuesOf<T>(kind: ArgumentOf<'bullmq.values'>[0]): Promise<T[]> {
    const values: T[] = [];
    for (let cursor = ''; ;) {
      const [page, next] = await this.read('bullmq.values', [kind, cursor]);
      values.push(...page.map((value) => decodeBody(value) as T));
      if (next === '') return values;
      cursor = next;
    }
  }

  async keysFrom(start: string): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.cache.keys(start, this.options)) keys.push(key);
    return keys;
  }

  async command<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options = this.options,
    listeners?: WaitListeners,
  ): Promise<ResultOf<N>> {
    // On Redis, a worker has its own connection, so its calls never wait behind the jobs that its process adds.
    const { isWorker } = this.connection;
    return await (this.cluster as Client).request(
      name,
      argument,
      { ...options, queue: this.name },
      {
        isUnbatched: true,
        order: isWorker ? { scope: this.pipeline, isIndependent: true } : 'ordinary',
        // A processor can crash its process, which counts as a failure only if the job's arrival is confirmed.
        confirmsEagerly: name === 'bullmq.work',
        ...listeners,
      },
    );
  }

  async read<N extends OperationName>(name: N, argument: ArgumentOf<N>, queue = this.name): Promise<ResultOf<N>> {
    return (await this.cluster.read(name, argument, { ...this.options, queue })).value;
  }

  /** Returns the value that `stored` refers to, or `stored` itself (see `Downloads.load`). */
  async download(stored: Buffer | null | undefined, queue = this.name, options = this.options): Promise<Buffer | null> {
    if (!stored || parseReference(stored) === undefined) return stored ?? null;
    return await (this.cluster as Client).download(queue, stored, options);
  }

  /** Simultaneous calls without fields, such as a dashboard's, share one request. */
  async status(fields: ValuesByName<ArgumentOf<'bullmq.status'>[number]> = {}) {
    const pairs = toPairs<ArgumentOf<'bullmq.status'>[number]>(fields);
    if (pairs.length > 0) return fromPairs(await this.read('bullmq.status', pairs));
    queueMicrotask(() => {
      this.#sharedStatus = undefined;
    });
    this.#sharedStatus ??= this.read('bullmq.status', []);
    return fromPairs(await this.#sharedStatus);
  }

  /** Changes one job. Only the removal of a large flow needs more than one command. */
  async change(
    job: string | number,
    action: ArgumentOf<'bullmq.change'>[1],
    fields: ChangeFields = {},
    policy?: WaitListeners,
  ): Promise<number> {
    for (let cursor: number[] | undefined; ;) {
      const pairs = toPairs<ArgumentOf<'bullmq.change'>[2][number]>({ ...fields, cursor });
      const [value, next] = await this.command('bullmq.change', [job, action, pairs], undefined, policy);
      if (next.length === 0) return value;
      cursor = next;
    }
  }

  /**
   * Runs `change`, which needs `write`. If that is forbidden, runs the action of `bullmq.manage` that does the same
   * within an operator's limits. Clusters of 0.10.0 have neither the action nor the permissions that need it.
   */
  async administer(
    ...[action, fields, change]: [...Parameters<NativeQueue['manage']>, () => Promise<unknown>]
  ): Promise<void> {
    try {
      // Each forbidden attempt is a line in the audit log.
      if (!this.#narrowActions.has(action)) return void (await change());
    } catch (error) {
      if (!hasCode(error, 'FORBIDDEN')) throw error;
    }
    await this.manage(action, fields);
    this.#narrowActions.add(action);
  }

  /** Runs all pages of a bulk call. */
  async manage(action: ArgumentOf<'bullmq.manage'>[0], fields: ValuesByName<ArgumentOf<'bullmq.manage'>[1][number]>) {
    const jobIds: string[] = [];
    const { endBulkTurn } = this.pipeline;
    for (let cursor: number[] | undefined, commands = 1; ; commands++) {
      const [count, next, ids] = await this.command('bullmq.manage', [
        action,
        toPairs<ArgumentOf<'bullmq.manage'>[1][number]>({ ...fields, cursor }),
      ]);
      jobIds.push(...ids);
      if (next.length === 0) return { count, jobIds };
      if (count >= BULK_TURN.jobs || commands >= BULK_TURN.commands) await endBulkTurn?.();
      cursor = next;
    }
  }
}

/** Returns the items from `start` that fit into one command, and at least one. */
export function nextChunk<T>(items: readonly T[], start: number, bytesOf: (item: T) => number): T[] {
  let bytes = 0;
  return items.slice(start, start + COMMAND_JOBS_MAX).filter((item, i) => {
    bytes += bytesOf(item);
    return i === 0 || bytes <= COMMAND_BYTES_MAX;
  });
}

/** Converts an inclusive range, whose negative positions count from the end, to an offset and a count. */
export function resolveRange(start: number, end: number, total: number): [offset: number, count: number] {
  const offset = start < 0 ? Math.max(0, total + start) : start;
  return [offset, Math.max(0, Math.min(end < 0 ? total + end : end, total - 1) - offset + 1)];
}

export function sliceRange<T>(items: readonly T[], start: number, end: number): T[] {
  const [offset, count] = resolveRange(start, end, items.length);
  return items.slice(offset, offset + count);
}
