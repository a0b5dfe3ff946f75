/** The keys of a cluster in order. Each shard has some of them, and lists its own page by page. */

import { COORDINATION, groupsOf } from '../../groups.js';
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
  const { after = '', ...options } = optionsOf(CACHE_OPTIONS.keys.check(given));
  for (const text of [prefix, after])
    if (typeof text !== 'string' || text.length > LIMITS.name_length_max)
      invalid(`keys are listed by the text that they begin with, not ${shown(text)}`);
  connection.check(options);
  async function* keysOf(group: string): AsyncGenerator<string, void, undefined> {
    for (let last = after; ; ) {
      const argument: ArgumentOf<'line.keys'> = [prefix, last, PAGE];
      const page = await connection.askAt({ group, name: '' }, 'line.keys', argument, options, valueIn<Listed>);
      const end = page.at(-1);
      if (end === undefined) return;
      const unsure = page.flatMap(([key, isThere]) => (isThere === null ? [key] : []));
      const there = unsure.length === 0 ? new Set() : await has(unsure);
      for (const [key, isThere] of page) if (isThere === true || there.has(key)) yield key;
      [last] = end;
    }
  }
  yield* merged(
    groupsOf(connection.links.shards)
      .filter((group) => group !== COORDINATION)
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
