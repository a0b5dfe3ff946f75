/** Lists a cluster's cache keys in sorted order, by merging the paged listings of all shards. */

import { isUnavailable } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import { allGroupNames, COORDINATION_GROUP } from '../../schema/routing.js';
import { CACHE_SERVICE } from '../../schema/services/cache.js';
import { checkFlag, checkOptions, describeValue, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { KeysOptions } from './types.js';

type KeyPage = ResultOf<'line.keys'>;

const KEYS_PER_PAGE = CACHE_SERVICE.limits.lines_per_command_max.value;

/** Lists the keys that start with `prefix`. `filterExisting` queries the caches for which keys have a value. */
export async function* listKeys(
  connection: ClusterConnection,
  prefix: string,
  readOptions: () => KeysOptions | undefined,
  filterExisting: (keys: readonly string[]) => Promise<ReadonlySet<string>>,
): AsyncGenerator<string, void, undefined> {
  const { after = '', includeLoading, onUnavailable, ...options } = checkOptions(readOptions());
  if ((prefix ?? null) === null) throwInvalid(`the key prefix must not be ${prefix}: pass '' to list all keys`);
  for (const text of [prefix, after])
    if (typeof text !== 'string' || text.length > LIMITS.name_length_max)
      throwInvalid(
        `the key prefix and \`after\` must be strings of at most ${LIMITS.name_length_max} characters, got ${describeValue(text)}`,
      );
  if (onUnavailable !== undefined && typeof onUnavailable !== 'function')
    throwInvalid(`\`onUnavailable\` must be a function, got ${describeValue(onUnavailable)}`);
  const listsUnknown = checkFlag('includeLoading', includeLoading);
  connection.checkCall(options);
  const incompleteShards = new Set<string>();
  /** Returns undefined if the shard is unavailable and the caller allows a partial listing. */
  async function skipIfUnavailable<T>(group: string, attempt: Promise<T>): Promise<T | undefined> {
    try {
      return await attempt;
    } catch (error) {
      if (onUnavailable === undefined || !isUnavailable(error)) throw error;
      if (!incompleteShards.has(group)) onUnavailable(group, error);
      incompleteShards.add(group);
      return undefined;
    }
  }
  function readPage(group: string, cursor: string): Promise<KeyPage> {
    const argument: ArgumentOf<'line.keys'> = listsUnknown
      ? [prefix, cursor, KEYS_PER_PAGE, true]
      : [prefix, cursor, KEYS_PER_PAGE];
    return connection.request({ group, name: '' }, 'line.keys', argument, options);
  }
  async function* listShardKeys(group: string): AsyncGenerator<string, void, undefined> {
    for (let cursor = after; ;) {
      const page = (await skipIfUnavailable(group, readPage(group, cursor))) ?? [];
      const lastRow = page.at(-1);
      if (lastRow === undefined) return;
      const ownedKeys = page.flatMap(([key, exists]) => (exists === null ? [key] : []));
      // Only a key's owning cache knows if it has a value. Skip that query after a failure, or each page would time
      // out.
      const existing =
        listsUnknown || ownedKeys.length === 0 || incompleteShards.has(group)
          ? undefined
          : await skipIfUnavailable(group, filterExisting(ownedKeys));
      for (const [key, exists] of page) if (exists ?? (listsUnknown || existing?.has(key))) yield key;
      [cursor] = lastRow;
    }
  }
  yield* mergeSorted(
    allGroupNames(connection.links.shards)
      .filter((group) => group !== COORDINATION_GROUP)
      .map(listShardKeys),
  );
}

async function* mergeSorted(
  lists: readonly AsyncGenerator<string, void, undefined>[],
): AsyncGenerator<string, void, undefined> {
  const heads = await Promise.all(lists.map(async (list) => ({ list, next: await list.next() })));
  for (;;) {
    let smallest: (typeof heads)[number] | undefined;
    for (const head of heads)
      if (head.next.done !== true && (smallest === undefined || head.next.value < (smallest.next.value as string)))
        smallest = head;
    if (smallest === undefined) return;
    yield smallest.next.value as string;
    smallest.next = await smallest.list.next();
  }
}

export const CONCURRENT_KEYS_MAX = 256;
/** Few longer values are written at a time, because a client rejects commands once 64 MiB of them wait for a shard. */
const SMALL_VALUE_LENGTH_MAX = 64 << 10;
const LARGE_VALUES_PER_BATCH_MAX = 16;

/** Yields consecutive batches of up to `size_max` items, in which few items write a long string or Buffer. */
export function* splitIntoBatches<I>(
  items: Iterable<I>,
  writtenValueOf: ((item: I) => unknown) | undefined,
  size_max = Number.POSITIVE_INFINITY,
): Iterable<I[]> {
  let [batch, largeCount]: [I[], number] = [[], 0];
  for (const item of items) {
    const value = writtenValueOf?.(item);
    if ((typeof value === 'string' || Buffer.isBuffer(value)) && value.length > SMALL_VALUE_LENGTH_MAX) largeCount++;
    if (batch.push(item) < size_max && largeCount < LARGE_VALUES_PER_BATCH_MAX) continue;
    yield batch;
    [batch, largeCount] = [[], 0];
  }
  if (batch.length > 0) yield batch;
}

/** Calls `action` with bounded concurrency, so a timeout excludes queueing. Rejects and stops at the first failure. */
export async function forEachConcurrent<I>(
  items: Iterable<I>,
  action: (item: I) => Promise<unknown>,
  concurrency = CONCURRENT_KEYS_MAX,
): Promise<void> {
  const all = [...items];
  let next = 0;
  const runWorker = async () => {
    try {
      while (next < all.length) await action(all[next++] as I);
    } catch (error) {
      next = all.length;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, all.length) }, runWorker));
}
