/** The keys of a cluster in order. Each shard has some of them, and lists its own page by page. */

import { isUnavailable } from '../../errors.js';
import { allGroupNames, COORDINATION_GROUP } from '../../groups.js';
import { LIMITS } from '../../limits.js';
import type { ArgumentOf, ResultOf } from '../../operations.js';
import { CACHE } from '../../services/cache.js';
import { invalid, optionsOf, shown } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { valueIn } from '../session/receipts.js';
import { CACHE_OPTIONS } from './options.js';
import type { KeysOptions } from './types.js';

type Listed = ResultOf<'line.keys'>;

const PAGE = CACHE.limits.lines_per_command_max.value;

/** Keys that begin with `prefix`. `has`: whether these keys have values, asked of the caches. */
export async function* keysIn(
  connection: ClusterConnection,
  prefix: string,
  given: KeysOptions | undefined,
  has: (keys: readonly string[]) => Promise<ReadonlySet<string>>,
): AsyncGenerator<string, void, undefined> {
  const { after = '', onUnavailable, ...options } = optionsOf(CACHE_OPTIONS.keys.check(given));
  for (const text of [prefix, after])
    if (typeof text !== 'string' || text.length > LIMITS.name_length_max)
      invalid(
        `the key prefix and \`after\` must be strings of at most ${LIMITS.name_length_max} characters, got ${shown(text)}`,
      );
  if (onUnavailable !== undefined && typeof onUnavailable !== 'function')
    invalid(`\`onUnavailable\` must be a function, got ${shown(onUnavailable)}`);
  connection.check(options);
  const incomplete = new Set<string>();
  /** Returns undefined if the shard is unavailable and the caller accepts that. */
  async function tolerate<T>(group: string, attempt: Promise<T>): Promise<T | undefined> {
    try {
      return await attempt;
    } catch (error) {
      if (onUnavailable === undefined || !isUnavailable(error)) throw error;
      if (!incomplete.has(group)) onUnavailable(group, error);
      incomplete.add(group);
      return undefined;
    }
  }
  async function* keysOf(group: string): AsyncGenerator<string, void, undefined> {
    for (let last = after; ; ) {
      const argument: ArgumentOf<'line.keys'> = [prefix, last, PAGE];
      const page =
        (await tolerate(
          group,
          connection.askAt({ group, name: '' }, 'line.keys', argument, options, valueIn<Listed>),
        )) ?? [];
      const end = page.at(-1);
      if (end === undefined) return;
      const unsure = page.flatMap(([key, isThere]) => (isThere === null ? [key] : []));
      // Only the owner of a key knows whether it has a value. If the owner is down, each page would time out again.
      const there = unsure.length === 0 || incomplete.has(group) ? undefined : await tolerate(group, has(unsure));
      for (const [key, isThere] of page) if (isThere === true || there?.has(key)) yield key;
      [last] = end;
    }
  }
  yield* merged(
    allGroupNames(connection.links.shards)
      .filter((group) => group !== COORDINATION_GROUP)
      .map(keysOf),
  );
}

/** What several ordered lists hold, as one ordered list. */
async function* merged(
  lists: readonly AsyncGenerator<string, void, undefined>[],
): AsyncGenerator<string, void, undefined> {
  const heads = await Promise.all(lists.map(async (list) => ({ list, next: await list.next() })));
  for (;;) {
    let first: (typeof heads)[number] | undefined;
    for (const head of heads)
      if (head.next.done !== true && (first === undefined || head.next.value < (first.next.value as string)))
        first = head;
    if (first === undefined) return;
    yield first.next.value as string;
    first.next = await first.list.next();
  }
}

/** Calls in flight for one list of keys. */
const CONCURRENCY = 256;

/**
 * Calls `act` for each item with bounded concurrency, so that each call's timeout starts when it is sent. Rejects with
 * the first failure: calls in flight continue, and no others start.
 */
export async function forEach<I>(
  items: Iterable<I>,
  act: (item: I) => Promise<unknown>,
  concurrency = CONCURRENCY,
): Promise<void> {
  const all = [...items];
  let next = 0;
  const work = async () => {
    try {
      while (next < all.length) await act(all[next++] as I);
    } catch (error) {
      next = all.length;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, all.length) }, work));
}
