/** The native queue and the cache keys behind one BullMQ queue. */
import { encodeValue } from '../../../encoding/user-value.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../../schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../../schema/primitives/named-values.js';
import type { JobUpdate, JobUpdateField } from '../../../schema/services/job-updates.js';
import type { Cache, Cluster, JobInfo, Queue } from '../../types.js';
import { escapeText, hashIfLonger } from '../key-encoding.js';
import { hasCode, ignoring } from './failures.js';

/** A job that a worker of this process has received. */
export interface JobLock {
  readonly token: string;
  readonly id: number;
  readonly delivery: number;
  readonly failures: number;
  readonly saved: SavedState;
}

/** The entries that the backend keeps in a job's saved state. */
export interface SavedState {
  readonly attemptsMade?: number;
  /** The starts that the native failure count does not cover. That count has the stalls since the last retry. */
  readonly starts?: number;
  /** The stalls before the last retry of the finished job. */
  readonly stalls?: number;
  /** The native failure count at the end of the last attempt. */
  readonly failuresSeen?: number;
  /** The number of deliveries before the last retry of the finished job. */
  readonly retriedAfter?: number;
  readonly failedReason?: string | undefined;
  /** A JSON array. */
  readonly stacktrace?: string;
  /** JSON text. */
  readonly progress?: string;
  readonly delay?: number;
  readonly priority?: number;
  readonly processedBy?: string;
  readonly telemetry?: string | undefined;
}

/** What all backends of one factory share. */
export interface SharedState {
  readonly cluster: Cluster;
  readonly mapPriority: ((priority: number) => number) | undefined;
  readonly timeout_ms: number;
  /** By job key. A job that any `Queue` of the process has loaded can be settled with the worker's token. */
  readonly locks: Map<string, JobLock>;
}

export type Selection = ValuesByName<ArgumentOf<'queue.jobs'>[number]>;

export interface ListedJob {
  readonly id: number;
  readonly jobId: string;
  readonly body: Buffer | null;
  readonly priority: number;
  readonly until_ms: number;
  readonly startedAt: number | null;
  readonly finishedAt: number | null;
}

const KEY_LENGTH_MAX = 255;
/** BullMQ rejects custom ids of this form. */
const GENERATED_ID = /^[1-9]\d{0,14}$/;
/** Bounds the requests in flight, so that a request's timeout does not include the wait for thousands of others. */
const BATCH_SIZE = 1000;

export class NativeQueue {
  readonly shared: SharedState;
  readonly prefix: string;
  /** The name in BullMQ's job keys, such as `bull:mail`. */
  readonly qualifiedName: string;
  /** The native name, such as `{bull}mail`. The queues of a prefix share a shard, so that a flow can span them. */
  readonly name: string;
  readonly handle: Queue;
  readonly cache: Cache;
  readonly options: { readonly timeout_ms: number };
  readonly writeOptions: { readonly timeout_ms: number; readonly durability: 'quorum' };

  constructor(shared: SharedState, prefix: string, name: string) {
    this.shared = shared;
    this.prefix = prefix;
    this.qualifiedName = `${prefix}:${name}`;
    this.name = `{${prefix}}${name}`;
    this.handle = shared.cluster.queue(this.name);
    this.cache = shared.cluster.cache();
    this.options = { timeout_ms: shared.timeout_ms };
    this.writeOptions = { ...this.options, durability: 'quorum' };
  }

  /** Returns the queue of the same prefix that has this native name. */
  sibling(nativeName: string): NativeQueue {
    return new NativeQueue(this.shared, this.prefix, nativeName.slice(this.prefix.length + 2));
  }

  /** Returns a cache key of this queue. Without `id`, the result is the start of all keys of that kind. */
  keyOf(kind: string, id = ''): string {
    const start = `${this.name}:${kind}:`;
    return start + hashIfLonger(escapeText(id), KEY_LENGTH_MAX - start.length);
  }

  async valuesOf<T>(kind: string): Promise<T[]> {
    const values = await this.cache.getMany<T>(await this.keysFrom(this.keyOf(kind)), this.options);
    return [...values.values()];
  }

  async keysFrom(start: string): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.cache.keys(start, this.options)) keys.push(key);
    return keys;
  }

  async command<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: { readonly timeout_ms: number; readonly signal?: AbortSignal } = this.options,
  ): Promise<ResultOf<N>> {
    return (await this.shared.cluster.command(name, argument, { ...options, queue: this.name })).value as ResultOf<N>;
  }

  async read<N extends OperationName>(name: N, argument: ArgumentOf<N>): Promise<ResultOf<N>> {
    return (await this.shared.cluster.read(name, argument, { ...this.options, queue: this.name })).value as ResultOf<N>;
  }

  async get(jobId: string): Promise<JobInfo | undefined> {
    const isGenerated = GENERATED_ID.test(jobId);
    if (!isGenerated && !jobId) return undefined;
    const job = await this.handle.get(isGenerated ? Number(jobId) : { key: jobId }, this.options);
    // A job with a custom id also has a native id, which BullMQ must not see.
    return isGenerated && job?.key !== null ? undefined : job;
  }

  /** Returns a native id. That of a generated job id is returned even if the job is gone. */
  async idOf(jobId: string): Promise<number | undefined> {
    const lock = this.shared.locks.get(`${this.qualifiedName}:${jobId}`);
    if (lock !== undefined) return lock.id;
    if (GENERATED_ID.test(jobId)) return Number(jobId);
    return jobId ? fromPairs(await this.read('queue.lookup', [['key', jobId]])).id : undefined;
  }

  /** Returns false, and keeps the job, if it has left `state` since it was read, as when a worker has taken it. */
  async remove({
    id,
    state,
  }: {
    readonly id: number;
    readonly state?: JobInfo['state'] | undefined;
  }): Promise<boolean> {
    try {
      await this.command('queue.clean', toPairs<ArgumentOf<'queue.clean'>[number]>({ id, state }));
    } catch (error) {
      if (hasCode(error, 'WRONG_STATE')) return false;
      if (!hasCode(error, 'NOT_FOUND')) throw error;
    }
    return true;
  }

  /** An undefined entry of `saved` is deleted. Returns the number of log lines if the log has changed. */
  async update(change: JobUpdate, saved: SavedState = {}): Promise<number> {
    const state = Object.entries(saved).map(([name, value]): [string, Buffer | null] => [
      name,
      value === undefined ? null : encodeValue(value),
    ]);
    const argument = toPairs<JobUpdateField>({ ...change, state: state.length > 0 ? state : undefined });
    return fromPairs(await this.command('queue.update', argument)).log_lines ?? 0;
  }

  /** Returns up to `count` jobs. */
  async list(selection: Selection, count = Number.POSITIVE_INFINITY): Promise<ListedJob[]> {
    const jobs: ListedJob[] = [];
    for await (const job of count > 0 ? this.scan(selection, count) : []) if (jobs.push(job) >= count) break;
    return jobs;
  }

  async *scan(selection: Selection, pageSize = BATCH_SIZE): AsyncGenerator<ListedJob> {
    for (let position = {}; ; ) {
      const most = Math.min(pageSize, BATCH_SIZE);
      const argument = toPairs<ArgumentOf<'queue.jobs'>[number]>({ ...selection, ...position, most, brief: true });
      // A queue that no worker has configured yet rejects a listing of its completed jobs.
      const page = await this.read('queue.jobs', argument).catch(
        ignoring(...(selection.state === 'completed' ? (['INVALID'] as const) : [])),
      );
      const { jobs = [], cursor, offset = 0 } = fromPairs(page ?? []);
      for (const [id, , body, [priority, , , , until_ms], , , , [, startedAt, finishedAt], attributes] of jobs) {
        const jobId = String(attributes.find(([name]) => name === 'key')?.[1] ?? id);
        yield { id, jobId, body, priority, until_ms, startedAt, finishedAt };
      }
      if (cursor === undefined) return;
      position = { cursor, offset };
    }
  }

  /** Records an event that has no native counterpart. It is dropped if the queue has never had a `QueueEvents`. */
  async announce(fields: Readonly<Record<string, string | number>>): Promise<number> {
    return (await this.handle.emit(fields, this.options).catch(ignoring('INVALID'))) ?? 0;
  }
}

export async function mapInBatches<T, R>(
  items: readonly T[],
  map: (item: T, index: number) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  for (let start = 0; start < items.length; start += BATCH_SIZE)
    results.push(...(await Promise.all(items.slice(start, start + BATCH_SIZE).map((item, i) => map(item, start + i)))));
  return results;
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
