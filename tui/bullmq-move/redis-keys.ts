/** The Redis keys of one prefix. Most jobs have neither a log nor children, so this saves five calls for each. */
import { getOrInsert } from '../../protocol/util/maps.js';
import { ImportError } from './import-error.js';

export interface RedisDatabase {
  readonly db: number;
  call<T = string[]>(command: string, ...args: (string | number | readonly (string | number)[])[]): Promise<T>;
}

export class RedisKeyIndex {
  /** Some of the other prefixes that have queues, as text. */
  otherPrefixes = '';
  readonly #redis: RedisDatabase;
  readonly #prefix: string;
  readonly #endsByQueue = new Map<string, Set<string>>();

  constructor(redis: RedisDatabase, prefix: string) {
    this.#redis = redis;
    this.#prefix = prefix;
  }

  /** Redis can have evicted a queue's metadata. */
  get queueNames(): string[] {
    const isQueue = (ends: Set<string>) => ends.has('meta') || (ends.has('id') && ends.has('events'));
    return [...this.#endsByQueue].flatMap(([name, ends]) => (isQueue(ends) ? [name] : [])).sort();
  }

  /** Returns what follows `<prefix>:<queue>:` in each key of a queue. */
  endsOf(queue: string): Set<string> {
    return getOrInsert(this.#endsByQueue, queue, () => new Set());
  }

  async scan(): Promise<void> {
    const prefix = this.#prefix;
    const prefixes = new Set<string>();
    this.#endsByQueue.clear();
    let cursor = '0';
    do {
      const [next, keys] = await this.#redis.call<[string, string[]]>('scan', cursor, 'COUNT', 5000);
      cursor = next;
      for (const key of keys) {
        const other = /^(.+):[^:]+:events$/.exec(key)?.[1];
        if (other !== undefined && other !== prefix) prefixes.add(other);
        if (!key.startsWith(`${prefix}:`)) continue;
        const [name = '', ...rest] = key.slice(prefix.length + 1).split(':');
        this.endsOf(name).add(rest.join(':'));
      }
    } while (cursor !== '0');
    this.otherPrefixes = [...prefixes].slice(0, 10).join(', ');
  }

  /** Returns the names of the selected queues, or of all queues. @throws ConcordError INVALID */
  selectQueues(selected: readonly string[] | undefined): string[] {
    const found = this.queueNames;
    const missing = selected?.find((name) => !found.includes(name));
    if (found.length === 0 || missing !== undefined)
      throw new ImportError(
        'INVALID',
        `database ${this.#redis.db} of Redis has no BullMQ queue ${this.#prefix}:${missing ?? '*'} (queues: ${found.join(', ') || 'none'}; other prefixes: ${this.otherPrefixes || 'none'})`,
        'Check the URL, --prefix and --queue.',
      );
    return found.filter((name) => selected?.includes(name) ?? true);
  }
}
