/** Reads the keys of BullMQ 5 and 6. BullMQ's getters lack due times and deduplication ids, and some of them write. */
import type { JobsOptions, Queue } from 'bullmq';
import type { StoredScheduler } from '../../../protocol/schema/services/bullmq-format.js';
import { ImportError } from './import-error.js';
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
  Source,
} from './queue-ends.js';
import { keyOf, mapInBatches } from './queue-ends.js';

export interface RedisServer {
  readonly db: number;
  call<T = string[]>(command: string, ...args: (string | number | readonly (string | number)[])[]): Promise<T>;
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

/** Returns the ends of each queue's keys, and the other prefixes that have queues. */
export async function scanKeys(redis: RedisServer, prefix: string) {
  const keysByQueue = new Map<string, Set<string>>();
  const prefixes = new Set<string>();
  let cursor = '0';
  do {
    const [next, keys] = await redis.call<[string, string[]]>('scan', cursor, 'COUNT', 5000);
    cursor = next;
    for (const key of keys) {
      const other = /^(.+):[^:]+:events$/.exec(key)?.[1];
      if (other !== undefined && other !== prefix) prefixes.add(other);
      if (!key.startsWith(`${prefix}:`)) continue;
      const [name = '', ...rest] = key.slice(prefix.length + 1).split(':');
      keysByQueue.set(name, (keysByQueue.get(name) ?? new Set<string>()).add(rest.join(':')));
    }
  } while (cursor !== '0');
  return { keysByQueue, otherPrefixes: [...prefixes].slice(0, 10).join(', ') };
}

/** Returns the selected queues of a prefix, and the other prefixes that have queues. @throws ConcordError INVALID */
export async function findRedisQueues(redis: RedisServer, prefix: string, selected: readonly string[] | undefined) {
  const { keysByQueue, otherPrefixes } = await scanKeys(redis, prefix);
  const found = [...keysByQueue].flatMap(([name, keys]) => (keys.has('meta') ? [name] : [])).sort();
  const missing = selected?.find((name) => !found.includes(name));
  if (found.length === 0 || missing !== undefined)
    throw new ImportError(
      'INVALID',
      `database ${redis.db} of Redis has no BullMQ queue ${prefix}:${missing ?? '*'} (queues: ${found.join(', ') || 'none'}; other prefixes: ${otherPrefixes || 'none'})`,
      'Check the URL, --prefix and --queue.',
    );
  const names = found.filter((name) => selected?.includes(name) ?? true);
  return {
    otherPrefixes,
    queues: names.map((name) => new RedisQueue(redis, prefix, name, keysByQueue.get(name) as Set<string>)),
  };
}

export class RedisQueue implements Source {
  readonly system = 'Redis';
  readonly redis: RedisServer;
  readonly prefix: string;
  readonly name: string;
  readonly label: string;
  /** The ends of the queue's keys. Most jobs have neither a log nor children, so this saves five calls for each. */
  readonly #keys: ReadonlySet<string>;

  constructor(redis: RedisServer, prefix: string, name: string, keys: ReadonlySet<string>) {
    this.redis = redis;
    this.prefix = prefix;
    this.name = name;
    this.label = name;
    this.#keys = keys;
  }

  #idsAfter(start: string): string[] {
    return [...this.#keys].filter((key) => key.startsWith(start)).map((key) => key.slice(start.length));
  }

  #readHash(end: string): Promise<Hash> {
    return this.redis.call('hgetall', keyOf(this, end));
  }

  async readStatus(): Promise<QueueStatus> {
    const { paused, concurrency, max, duration } = await this.#readHash('meta');
    const count = Number(await this.redis.call('get', keyOf(this, 'limiter')));
    return {
      isPaused: Boolean(paused),
      activeCount: (await this.#readList('active')).length,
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
      return [...(await this.#readList('wait')), ...(await this.#readList('paused'))]
        .reverse()
        .map((id) => ({ id, state }));
    return (await this.#readScores(state)).map(([id, score]) => ({
      id,
      state,
      due: state === 'delayed' ? Math.floor(score / SCORES_PER_MS) : undefined,
    }));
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

  async readJobs(listed: readonly ListedJob[], problems: Problems, onProgress: OnProgress): Promise<Job[]> {
    for (const id of this.#idsAfter('dn:'))
      problems.set(
        keyOf(this, `dn:${id}`),
        'this successor of keepLastIfActive is not a job yet: add it again on Concord',
      );
    const read = async (job: ListedJob): Promise<Job[]> => {
      const {
        hash: { opts, ...hash },
        log,
        children,
      } = await this.#readJob(job.id);
      // A list can have markers, and the ids of deleted jobs.
      if (hash['timestamp'] === undefined) return [];
      const key = keyOf(this, job.id);
      try {
        return [{ ...job, key, hash, log, children, opts: this.redis.decodeOptions(opts) }];
      } catch (error) {
        problems.set(key, (error as Error).message);
        return [];
      }
    };
    return (await mapInBatches(listed, read, onProgress)).flat();
  }

  async readSchedulers(problems: Problems): Promise<StoredScheduler[]> {
    const schedulers = await mapInBatches(await this.#readScores('repeat'), async ([id, next]) => {
      const hash = await this.#readHash(`repeat:${id}`);
      if (hash['ic'] !== undefined) return [this.#toScheduler(id, next, hash)];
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

  async readDedupIds(): Promise<DedupId[]> {
    const ids = await mapInBatches(this.#idsAfter('de:'), async (id) => {
      const jobId = await this.redis.call<string | null>('get', keyOf(this, `de:${id}`));
      const ttl_ms = await this.redis.call<number>('pttl', keyOf(this, `de:${id}`));
      return jobId === null ? [] : [{ id, jobId, expires: ttl_ms === -1 ? undefined : Date.now() + ttl_ms }];
    });
    return ids.flat();
  }

  async isUnfinished(key: string): Promise<boolean> {
    const { timestamp, returnvalue } = await this.redis.call<Hash>('hgetall', key);
    return timestamp !== undefined && returnvalue === undefined;
  }

  hasMetrics(): Promise<boolean> {
    return Promise.resolve(this.#idsAfter('metrics:').length > 0);
  }

  async #readJob(id: string) {
    const has = (part: string) => !this.#keys.has(id) || this.#keys.has(`${id}:${part}`);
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
