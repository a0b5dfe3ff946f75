/** The caches of the nodes as programs use them: each call asks the cache of one node. */
import { decode, encode } from '../../codec.js';
import { ConcordError } from '../../errors.js';
import { placeOf } from '../../groups.js';
import type { ArgumentOf } from '../../operations.js';
import { CACHE } from '../../services/cache.js';
import { conditionOf, invalid, nameOf, needFunction, optionsOf, shown, type Terms } from '../session/arguments.js';
import type { Question } from '../session/ask.js';
import { bodyOf } from '../session/body.js';
import type { ClusterConnection } from '../session/connection.js';
import { same } from '../session/receipts.js';
import type { CallOptions, Receipt } from '../session/types.js';
import { keysIn } from './keys.js';
import type { Condition } from './line.js';
import type { Cache, CacheEntry, KeysOptions, NearCache, WriteOptions, Written } from './types.js';

/** Keys of one call that are under way at once. */
const TOGETHER_MAX = 256;
const VALUE_BYTES_MAX = CACHE.limits.value_bytes_max.value;

/** The reads of the near cache. They are used while the program listens to changes. */
export type NearReads<T> = Pick<NearCache<T>, 'get' | 'entry' | 'getMany' | 'onInvalidate'>;

export class RemoteCache<T> implements Cache<T> {
  readonly #connection: ClusterConnection;
  readonly #near: () => NearReads<T>;
  /** Names this client to the caches that it writes to; 0 before it has written. */
  #writer = 0;
  #writes = 0;
  /** Numbers of the writes that are not answered yet, in order. */
  readonly #waiting = new Set<number>();
  /** How many listeners want to hear of changes. */
  #listening = 0;

  /** `near`: returns the reads of the near cache. */
  constructor(connection: ClusterConnection, near: () => NearReads<T>) {
    this.#connection = connection;
    this.#near = near;
  }

  async get<V extends T = T>(key: string, options?: CallOptions): Promise<V | undefined> {
    if (this.#isHeld(options)) return this.#near().get<V>(key, options);
    return (await this.entry<V>(key, options))?.value;
  }

  async entry<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined> {
    if (this.#isHeld(options)) return this.#near().entry<V>(key, options);
    nameOf('a key', key);
    const terms = this.#connection.check(options);
    // A group promises to refuse smaller tokens from now on, and only an entry of the log can promise that.
    const answer =
      terms.fence === ''
        ? await this.#connection.ask(
            terms,
            { effect: false, answers: 'reply', group: '' },
            (correlation, deadline_ms) => ({ kind: 'cache_read', correlation, deadline_ms, key, flags: 0 }),
            same,
          )
        : await this.#connection.runAt(this.#place(key), 'line.read', [], options, same);
    return entryOf<V>(answer);
  }

  set(key: string, value: T, options?: WriteOptions): Promise<Written> {
    return this.#write(key, () => bytesOf(value), options);
  }

  cas(key: string, expected: T | undefined, value: T, options?: WriteOptions): Promise<Written> {
    const condition = (): Condition => ['value', expected === undefined ? null : bytesOf(expected)];
    return this.#write(key, () => bytesOf(value), options, condition);
  }

  async update<V extends T = T>(key: string, change: (value: V | undefined) => V, options?: WriteOptions): Promise<V> {
    needFunction('a change', change);
    const { alarms } = this.#connection;
    const end_ms = alarms.now() + this.#connection.check(options).timeout_ms;
    for (;;) {
      // All attempts together have the time of one call.
      const left = { ...options, timeout_ms: Math.max(1, end_ms - alarms.now()) };
      const seen = await this.entry<V>(key, left);
      const value = change(seen?.value);
      try {
        await this.set(key, value, { ...left, ifVersion: seen?.version ?? 0 });
        return value;
      } catch (error) {
        if (!(error instanceof ConcordError && error.code === 'CONFLICT') || alarms.now() >= end_ms) throw error;
      }
    }
  }

  delete(key: string, options?: WriteOptions): Promise<Written> {
    return this.#write(key, () => null, options);
  }

  async getMany<V extends T = T>(keys: Iterable<string>, options?: CallOptions): Promise<Map<string, V>> {
    if (this.#isHeld(options)) return this.#near().getMany<V>(keys, options);
    const values = new Map<string, V>();
    await forEach(new Set(keysOf(keys)), async (key) => {
      const value = await this.get<V>(key, options);
      if (value !== undefined) values.set(key, value);
    });
    return values;
  }

  async setMany(entries: Iterable<readonly [string, T]>, options?: WriteOptions): Promise<void> {
    if (!isList(entries))
      invalid(`entries are pairs of key and value, as Object.entries(object) gives them, not ${shown(entries)}`);
    await forEach(new Map(entries), ([key, value]) => this.set(key, value, options));
  }

  async deleteMany(keys: Iterable<string>, options?: WriteOptions): Promise<void> {
    await forEach(new Set(keysOf(keys)), (key) => this.delete(key, options));
  }

  keys(prefix = '', options?: KeysOptions): AsyncIterable<string> {
    const has = async (keys: readonly string[]) => {
      const there = new Set<string>();
      await forEach(keys, async (key) => {
        if ((await this.entry(key, options)) !== undefined) there.add(key);
      });
      return there;
    };
    return keysIn(this.#connection, prefix, options, has);
  }

  onInvalidate(listener: (key: string) => void): () => void {
    const stop = this.#near().onInvalidate(listener);
    let isOver = false;
    this.#listening++;
    return () => {
      if (!isOver) this.#listening--;
      isOver = true;
      stop();
    };
  }

  /** While the program listens to changes, it has to hold the lines that it reads. */
  #isHeld(options: CallOptions | undefined): boolean {
    return this.#listening > 0 && !options?.node && options?.fence === undefined;
  }

  /** `condition`: replaces `ifVersion`. */
  async #write(
    key: string,
    value: () => Buffer | null,
    options: WriteOptions | undefined,
    condition?: () => Condition,
  ): Promise<Written> {
    nameOf('a key', key);
    const terms = this.#connection.check(options);
    const { durability, expire_ms, ifVersion } = optionsOf(options);
    if (durability !== undefined && durability !== 'memory' && durability !== 'quorum')
      invalid(`durability is memory or quorum, not ${shown(durability)}`);
    const life_ms = expire_ms ?? 0;
    if (!Number.isSafeInteger(life_ms) || life_ms < 0)
      invalid(`expire_ms is a whole number of milliseconds below 2^53, 0 for never, not ${shown(life_ms)}`);
    const change: ArgumentOf<'line.write'> = [value(), life_ms, condition?.() ?? conditionOf(ifVersion)];
    try {
      if (durability === 'quorum' || terms.fence !== '')
        return await this.#connection.runAt(this.#place(key), 'line.write', change, options, writtenOf);
      return writtenOf(await this.#inMemory(key, bodyOf('line.write', 'command', change), terms));
    } catch (error) {
      throw readable(error);
    }
  }

  /** Has the cache of a node do the write. Without an answer it is sent again, to the same process only: that does it once. */
  #inMemory(key: string, change: Buffer, terms: Terms): Promise<Receipt> {
    const { random } = this.#connection;
    this.#writer ||= (random.uint32() & 0x1f_ffff) * 2 ** 32 + random.uint32() + 1;
    const number = ++this.#writes;
    this.#waiting.add(number);
    const kind = { effect: true, once: true, answers: 'reply', group: '' } as const;
    const message: Question['message'] = (correlation, deadline_ms) => ({
      kind: 'cache_write',
      correlation,
      deadline_ms,
      cache: 0,
      session: this.#writer,
      number,
      confirmed: this.#confirmed(),
      key,
      change,
    });
    return this.#connection.ask(terms, kind, message, same).finally(() => this.#waiting.delete(number));
  }

  /** No write up to this number is sent again. */
  #confirmed(): number {
    const [oldest = this.#writes + 1] = this.#waiting;
    return oldest - 1;
  }

  #place(key: string) {
    return placeOf('line.write', key, this.#connection.links.shards);
  }
}

/** Checks a list of keys. A text is iterable too, but its letters are not meant. @throws ConcordError INVALID */
export function keysOf(keys: Iterable<string>): Iterable<string> {
  return isList(keys) ? keys : invalid(`keys are a list of texts, not ${shown(keys)}`);
}

function isList(given: unknown): boolean {
  return typeof given === 'object' && given !== null && Symbol.iterator in given;
}

/** Decodes the value in a CONFLICT, which arrives as caches hold it. */
function readable(error: unknown): unknown {
  if (!(error instanceof ConcordError) || !Buffer.isBuffer(error.details['value'])) return error;
  const { code, message, definite, details } = error;
  return new ConcordError(code, message, { definite, details: { ...details, value: decode(error.details['value']) } });
}

/** @throws ConcordError INVALID, TOO_BIG */
function bytesOf(value: unknown): Buffer {
  const bytes = encode(value);
  if (bytes.length <= VALUE_BYTES_MAX) return bytes;
  throw new ConcordError('TOO_BIG', `a value of ${bytes.length} bytes; at most ${VALUE_BYTES_MAX} are allowed`);
}

function entryOf<V>({ value: answer, node }: Receipt): CacheEntry<V> | undefined {
  const [value, version, state = 'I', source = 'miss'] = Array.isArray(answer) ? (answer as unknown[]) : [];
  if (value === null) return undefined;
  if (!Buffer.isBuffer(value) || typeof version !== 'number')
    throw new ConcordError('INTERNAL', `${node} answered with no value`);
  return {
    value: decode(value) as V,
    version,
    state: state as CacheEntry<V>['state'],
    source: source as CacheEntry<V>['source'],
    node,
  };
}

/** The answer to a write. A shard tells only the version. */
function writtenOf({ value, node }: Receipt): Written {
  const [version, state] = Array.isArray(value) ? (value as [unknown, Written['state'] | undefined]) : [];
  if (typeof version === 'number')
    return { version, state: state ?? 'I', durability: state === undefined ? 'quorum' : 'memory' };
  throw new ConcordError('INTERNAL', `${node} answered with no version`);
}

/** Calls `act` with each item, many at a time. Rejects with the first failure: calls under way go on, and no others begin. */
async function forEach<I>(items: Iterable<I>, act: (item: I) => Promise<unknown>): Promise<void> {
  const left = items[Symbol.iterator]();
  let failed = false;
  const work = async () => {
    for (let next = left.next(); next.done !== true && !failed; next = left.next())
      await act(next.value).catch((error: unknown) => {
        failed = true;
        throw error;
      });
  };
  await Promise.all(Array.from({ length: TOGETHER_MAX }, work));
}
