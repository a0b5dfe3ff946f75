/** Reads the keys of BullMQ 5 and 6. BullMQ's getters lack due times and deduplication ids, and some of them write. */
import type { JobsOptions, Queue } from 'bullmq';
import type { StoredScheduler } from '../../protocol/schema/services/queues/bullmq-format.js';
import { tryOr } from '../platform/control-flow.js';
import { batchByBytes } from './job-values.js';
import type {
  Child,
  CopiedState,
  CopyRecord,
  DedupId,
  Hash,
  Job,
  ListedJob,
  OnProgress,
  Problems,
  QueueStatus,
  Reasons,
  Source,
  SourceMarker,
} from './queue-ends.js';
import { keyOf, mapInBatches } from './queue-ends.js';
import type { RedisDatabase, RedisKeyIndex } from './redis-keys.js';

export interface RedisServer extends RedisDatabase {
  /** Tries to replace a lost connection. Only an undo can continue on it, because Redis can have lost writes. */
  reconnect?(): Promise<unknown>;
  /** Runs a call of the application's BullMQ. */
  withQueue(prefix: string, name: string, use: (queue: Queue) => Promise<unknown>): Promise<void>;
  decodeOptions(json: string | undefined): JobsOptions;
  /** The short names under which BullMQ stores options. Undefined for BullMQ 5. */
  readonly encodedNames?: Hash | undefined;
}

export const SCORES_PER_MS = 4096;
/** The record is a field of the queue's metadata, so that `obliterate()` deletes it. The ledger counts only with it. */
export const RECORD_FIELD = 'concord:copy';
export const LEDGER_KEY = 'concord:ledger';
export const MARKER_FIELD = 'concord:moved';

export class RedisQueue implements Source {
  readonly system = 'Redis';
  readonly redis: RedisServer;
  readonly prefix: string;
  readonly name: string;
  readonly label: string;
  readonly #index: RedisKeyIndex;

  constructor(redis: RedisServer, prefix: string, name: string, index: RedisKeyIndex) {
    this.redis = redis;
    this.prefix = prefix;
    this.name = name;
    this.label = name;
    this.#index = index;
  }

  /** The ends of the queue's keys at the last scan. All parts of a job that it lacks are read. */
  get keys(): Set<string> {
    return this.#index.endsOf(this.name);
  }

  #idsAfter(start: string): string[] {
    return [...this.keys].filter((key) => key.startsWith(start)).map((key) => key.slice(start.length));
  }

  #readHash(end: string): Promise<Hash> {
    return this.redis.call('hgetall', keyOf(this, end));
  }

  async readStatus(): Promise<QueueStatus> {
    const { paused, concurrency, max, duration } = await this.#readHash('meta');
    const count = Number(await this.redis.call('get', keyOf(this, 'limiter')));
    return {
      isPaused: Boolean(paused),
      limits: { concurrency, max, duration },
      window: { count, expires: Date.now() + (await this.redis.call<number>('pttl', keyOf(this, 'limiter'))) },
    };
  }

  async readLastId(): Promise<number> {
    return Number(await this.redis.call('get', keyOf(this, 'id')));
  }

  async listIds(state: CopiedState): Promise<ListedJob[]> {
    // BullMQ 5 moves the waiting jobs of a paused queue to another list.
    if (state === 'waiting')
      return [
        ...(await this.#readList('wait')),
        ...(await this.#readList('paused')),
        ...(await this.#listActive(false)),
      ]
        .reverse()
        .map((id) => ({ id, state }));
    return (await this.#readScores(state)).map(([id, score]) => ({
      id,
      state,
      due:
        state === 'delayed'
          ? Math.min(Math.max(1, Math.floor(score / SCORES_PER_MS)), Number.MAX_SAFE_INTEGER)
          : undefined,
    }));
  }

  listActiveIds(): Promise<string[]> {
    return this.#listActive(true);
  }

  /** An active job without a lock has stalled. The next worker would requeue it, so it counts as waiting. */
  async #listActive(isLocked: boolean): Promise<string[]> {
    const ids = await this.#readList('active');
    const locks = await mapInBatches(ids, (id) => this.redis.call<number>('exists', keyOf(this, `${id}:lock`)));
    // A job that has ended meanwhile has no lock either.
    const remaining = new Set(isLocked || ids.length === 0 ? ids : await this.#readList('active'));
    return ids.filter((id, i) => (locks[i] === 1) === isLocked && remaining.has(id));
  }

  async readMarker(): Promise<SourceMarker | undefined> {
    const text = (await this.#readHash('meta'))[MARKER_FIELD];
    return text === undefined ? undefined : JSON.parse(text);
  }

  async readRecord(): Promise<CopyRecord | undefined> {
    const text = (await this.#readHash('meta'))[RECORD_FIELD];
    return text === undefined ? undefined : JSON.parse(text);
  }

  async readLedger(): Promise<string[]> {
    return (await this.readRecord()) === undefined ? [] : await this.redis.call('smembers', keyOf(this, LEDGER_KEY));
  }

  setPaused(isPaused: boolean): Promise<void> {
    return this.redis.withQueue(this.prefix, this.name, (queue) => (isPaused ? queue.pause() : queue.resume()));
  }

  async readJobs<T>(
    listed: readonly ListedJob[],
    convert: (job: Job) => T,
    problems: Problems,
    onProgress: OnProgress,
  ): Promise<T[]> {
    const read = async (job: ListedJob): Promise<Job[]> => {
      const {
        hash: { opts, ...hash },
        log,
        children,
      } = await this.#readJob(job);
      // A list can have markers, and the ids of deleted jobs.
      if (hash['timestamp'] === undefined && hash['data'] === undefined) return [];
      const key = keyOf(this, job.id);
      try {
        return [{ ...job, key, hash: { data: '{}', ...hash }, log, children, opts: this.redis.decodeOptions(opts) }];
      } catch (error) {
        problems.set(key, `its options are corrupt (${(error as Error).message}): remove it`);
        return [];
      }
    };
    // Redis buffers the responses to all pipelined calls, so the sizes come first. The user's ACL can forbid
    // reading them, and any other failure repeats in `read`.
    const sizes = await mapInBatches(listed, (job) => this.#measureJob(job).catch(() => 0));
    const results: T[][] = [];
    for (const batch of batchByBytes(listed, (_, i) => sizes[i] ?? 0)) {
      const report = (count: number) => onProgress(results.length + count, listed.length);
      for (const result of await mapInBatches(batch, async (job) => (await read(job)).map(convert), report))
        results.push(result);
    }
    return results.flat();
  }

  /** Returns the size of a job's data, its return value and its children's results. */
  async #measureJob(job: ListedJob): Promise<number> {
    const key = keyOf(this, job.id);
    const childKeys = this.#mayHave(job, 'processed') ? await this.redis.call('hkeys', `${key}:processed`) : [];
    const fields = [[key, 'data'], ...childKeys.map((child) => [`${key}:processed`, child])];
    if (job.state === 'completed') fields.push([key, 'returnvalue']);
    const sizes = await mapInBatches(fields, (field) => this.redis.call<number>('hstrlen', ...field));
    return sizes.reduce((sum, size) => sum + size, 0);
  }

  /** A scan can miss some keys of a parent that is added during the scan. */
  #mayHave({ id, state }: ListedJob, part: string): boolean {
    return state === 'waiting-children' || !this.keys.has(id) || this.keys.has(`${id}:${part}`);
  }

  async readSchedulers(problems: Problems): Promise<StoredScheduler[]> {
    const schedulers = await mapInBatches(await this.#readScores('repeat'), async ([id, next]) => {
      const hash = await this.#readHash(`repeat:${id}`);
      const scheduler = hash['ic'] && tryOr(() => this.#toScheduler(id, next, hash), undefined);
      if (scheduler) return [scheduler];
      problems.set(
        keyOf(this, `repeat:${id}`),
        'BullMQ 6 cannot run this repeatable job: remove it, and use upsertJobScheduler()',
      );
      return [];
    });
    return schedulers.flat();
  }

  #toScheduler(id: string, next: number, hash: Hash): StoredScheduler {
    const { name = '', data = '{}', pattern, tz } = hash;
    const opts = JSON.stringify(this.redis.decodeOptions(hash['opts']));
    const numbers = ['ic', 'every', 'offset', 'limit', 'startDate', 'endDate'].filter((field) => hash[field]);
    return Object.fromEntries([
      ...Object.entries({ id, next, name, data, opts, pattern, tz }).filter(([, value]) => value !== undefined),
      ...numbers.map((field) => [field, Number(hash[field])]),
    ]);
  }

  async readDedupIds(jobs: readonly Job[], { problems }: Reasons): Promise<DedupId[]> {
    const activeIds = new Set(await this.listActiveIds());
    await mapInBatches(this.#idsAfter('dn:'), async (id) => {
      // The successor becomes a job when its active predecessor ends.
      const key = keyOf(this, `dn:${id}`);
      if (activeIds.has(await this.redis.call<string>('get', keyOf(this, `de:${id}`)))) return;
      if ((await this.redis.call<number>('exists', key)) === 1)
        problems.set(
          key,
          'this successor of keepLastIfActive is not a job yet: let its predecessor end, or delete this key',
        );
    });
    // A job can be newer than the scan.
    const all = new Set([...this.#idsAfter('de:'), ...jobs.flatMap(({ hash }) => hash['deid'] ?? [])]);
    const ids = await mapInBatches([...all], async (id) => {
      const jobId = await this.redis.call<string | null>('get', keyOf(this, `de:${id}`));
      const ttl_ms = await this.redis.call<number>('pttl', keyOf(this, `de:${id}`));
      return jobId === null ? [] : [{ id, jobId, expires: ttl_ms === -1 ? undefined : Date.now() + ttl_ms }];
    });
    return ids.flat();
  }

  async isUnfinished(key: string): Promise<boolean> {
    // HEXISTS transfers no large value, but the user's ACL can forbid it.
    const has = (field: string) =>
      this.redis
        .call('hexists', key, field)
        .then(Boolean, async () => field in (await this.redis.call<Hash>('hgetall', key)));
    return (await has('timestamp')) && !(await has('returnvalue'));
  }

  hasMetrics(): Promise<boolean> {
    return Promise.resolve(this.#idsAfter('metrics:').length > 0);
  }

  async #readJob({ id, state }: ListedJob) {
    const has = (part: string) => this.#mayHave({ id, state }, part);
    const children: Child[] = [];
    for (const [part, standing] of [
      ['processed', 'processed'],
      ['failed', 'ignored'],
    ] as const)
      if (has(part))
        for (const [key, result] of Object.entries(await this.#readHash(`${id}:${part}`)))
          children.push({ key, standing, result });
    if (has('unsuccessful'))
      for (const [key] of await this.#readScores(`${id}:unsuccessful`)) children.push({ key, standing: 'failed' });
    if (has('dependencies'))
      for (const key of await this.redis.call('smembers', keyOf(this, `${id}:dependencies`)))
        children.push({ key, standing: 'unprocessed' });
    return { children, hash: await this.#readHash(id), log: has('logs') ? await this.#readList(`${id}:logs`) : [] };
  }

  async #readScores(end: string): Promise<[member: string, score: number][]> {
    const flat = (await this.redis.call('zrange', keyOf(this, end), 0, -1, 'WITHSCORES')).flat();
    return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as string, Number(flat[2 * i + 1])]);
  }

  #readList(end: string): Promise<string[]> {
    return this.redis.call('lrange', keyOf(this, end), 0, -1);
  }
}
