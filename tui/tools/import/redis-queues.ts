/** Reads the keys of BullMQ 5 and 6. BullMQ's getters lack due times and deduplication ids, and some of them write. */
import type { JobsOptions } from 'bullmq';
import { ImportError } from './import-error.js';

export interface RedisSource {
  readonly db: number;
  read<T = string[]>(
    command: 'scan' | 'hgetall' | 'lrange' | 'zrange' | 'smembers' | 'get' | 'pttl',
    ...args: (string | number)[]
  ): Promise<T>;
  decodeOptions(json: string | undefined): JobsOptions;
}

export type Hash = Readonly<Record<string, string | undefined>>;
/** Delayed jobs are last, so that one that becomes due during the import does not overtake the waiting jobs. */
const SORTED_STATES = ['prioritized', 'waiting-children', 'failed', 'delayed'] as const;

export interface ListedJob {
  readonly id: string;
  readonly state: 'waiting' | (typeof SORTED_STATES)[number];
  /** The Unix time in ms at which a delayed job is due. */
  readonly due?: number | undefined;
}

export interface RedisChild {
  readonly key: string;
  readonly standing: 'unprocessed' | 'processed' | 'ignored' | 'failed';
  /** The return value as JSON text, or the reason of an ignored failure. */
  readonly result?: string | undefined;
}

const CONCURRENT_CALLS = 250;
const SCORES_PER_MS = 4096;

export async function mapInBatches<T, R>(
  items: readonly T[],
  call: (item: T) => Promise<R>,
  onProgress?: (count: number, total: number) => void,
): Promise<R[]> {
  const results: R[] = [];
  while (results.length < items.length) {
    results.push(...(await Promise.all(items.slice(results.length, results.length + CONCURRENT_CALLS).map(call))));
    onProgress?.(results.length, items.length);
  }
  return results;
}

/** Returns the selected queues of a prefix, and the other prefixes that have queues. @throws ConcordError INVALID */
export async function findQueues(redis: RedisSource, prefix: string, selected: readonly string[] | undefined) {
  const keysByQueue = new Map<string, Set<string>>();
  const prefixes = new Set<string>();
  let cursor = '0';
  do {
    const [next, keys] = await redis.read<[string, string[]]>('scan', cursor, 'COUNT', 5000);
    cursor = next;
    for (const key of keys) {
      const other = /^(.+):[^:]+:events$/.exec(key)?.[1];
      if (other !== undefined && other !== prefix) prefixes.add(other);
      if (!key.startsWith(`${prefix}:`)) continue;
      const [name = '', ...rest] = key.slice(prefix.length + 1).split(':');
      keysByQueue.set(name, (keysByQueue.get(name) ?? new Set<string>()).add(rest.join(':')));
    }
  } while (cursor !== '0');
  const found = [...keysByQueue].flatMap(([name, keys]) => (keys.has('meta') ? [name] : [])).sort();
  const otherPrefixes = [...prefixes].slice(0, 10).join(', ');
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

export class RedisQueue {
  readonly redis: RedisSource;
  readonly prefix: string;
  readonly name: string;
  /** The ends of the queue's keys. Most jobs have neither a log nor children, so this saves five calls for each. */
  readonly #keys: ReadonlySet<string>;

  constructor(redis: RedisSource, prefix: string, name: string, keys: ReadonlySet<string>) {
    this.redis = redis;
    this.prefix = prefix;
    this.name = name;
    this.#keys = keys;
  }

  keyOf(end: string): string {
    return `${this.prefix}:${this.name}:${end}`;
  }

  /** Returns the name on Concord of this queue, or of another one with its prefix. */
  toNativeName(name = this.name): string {
    return `{${this.prefix}${this.redis.db > 0 ? `@${this.redis.db}` : ''}}${name}`;
  }

  idsAfter(start: string): string[] {
    return [...this.#keys].filter((key) => key.startsWith(start)).map((key) => key.slice(start.length));
  }

  readHash(end: string): Promise<Hash> {
    return this.redis.read('hgetall', this.keyOf(end));
  }

  async readScores(end: string): Promise<[member: string, score: number][]> {
    const flat = (await this.redis.read('zrange', this.keyOf(end), 0, -1, 'WITHSCORES')).flat();
    return Array.from({ length: flat.length / 2 }, (_, i) => [flat[2 * i] as string, Number(flat[2 * i + 1])]);
  }

  /** Returns why the queue's jobs can still change, if they can. */
  async describeActivity(): Promise<string | undefined> {
    if (!(await this.readHash('meta'))['paused'])
      return `queue ${this.name} is not paused on Redis: call its pause(), or select other queues with --queue`;
    const { length } = await this.#readList('active');
    return length === 0
      ? undefined
      : `queue ${this.name} has active jobs on Redis (${length}): keep a worker running until they have ended`;
  }

  /** Lists the unfinished and failed jobs, each state in its order. */
  async listJobs(): Promise<ListedJob[]> {
    // A job that becomes due meanwhile is listed twice rather than missed.
    const sorted: ListedJob[][] = [];
    for (const state of SORTED_STATES.toReversed())
      sorted.unshift(
        (await this.readScores(state)).map(([id, score]) => ({
          id,
          state,
          due: state === 'delayed' ? Math.floor(score / SCORES_PER_MS) : undefined,
        })),
      );
    // BullMQ 5 moves the waiting jobs of a paused queue to another list.
    const waiting = [...(await this.#readList('wait')), ...(await this.#readList('paused'))].reverse();
    const seen = new Set<string>();
    return [...waiting.map((id): ListedJob => ({ id, state: 'waiting' })), ...sorted.flat()].filter(
      ({ id }) => !seen.has(id) && seen.add(id),
    );
  }

  /** The unprocessed children are last. */
  async readJob(id: string) {
    const has = (part: string) => !this.#keys.has(id) || this.#keys.has(`${id}:${part}`);
    const children: RedisChild[] = [];
    for (const [part, standing] of [
      ['processed', 'processed'],
      ['failed', 'ignored'],
    ] as const)
      if (has(part))
        for (const [key, result] of Object.entries(await this.readHash(`${id}:${part}`)))
          children.push({ key, standing, result });
    if (has('unsuccessful'))
      for (const [key] of await this.readScores(`${id}:unsuccessful`)) children.push({ key, standing: 'failed' });
    if (has('dependencies'))
      for (const key of await this.redis.read('smembers', this.keyOf(`${id}:dependencies`)))
        children.push({ key, standing: 'unprocessed' });
    return { children, hash: await this.readHash(id), log: has('logs') ? await this.#readList(`${id}:logs`) : [] };
  }

  /** `expires` is a Unix time in ms, or undefined for an id that lasts until its job ends. */
  async readDedupIds() {
    const ids = await mapInBatches(this.idsAfter('de:'), async (id) => {
      const jobId = await this.redis.read<string | null>('get', this.keyOf(`de:${id}`));
      const ttl_ms = await this.redis.read<number>('pttl', this.keyOf(`de:${id}`));
      return jobId === null ? [] : [{ id, jobId, expires: ttl_ms === -1 ? undefined : Date.now() + ttl_ms }];
    });
    return ids.flat();
  }

  #readList(end: string): Promise<string[]> {
    return this.redis.read('lrange', this.keyOf(end), 0, -1);
  }
}
