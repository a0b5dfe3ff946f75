/** The route that lists the keys of the cache. */
import * as z from 'zod';
import { LIMITS } from '../../../protocol/limits.js';
import { AFTER, type Listing, NEXT, pageLength, readPage } from '../pages.js';
import { defineRoute } from '../route.js';

async function* withCursors(keys: AsyncIterable<string>): Listing<string> {
  for await (const key of keys) yield [key, key];
}

export const KEY_LISTING_ROUTE = defineRoute({
  id: 'listKeys',
  method: 'GET',
  path: '/keys',
  summary: 'List the keys that the user can read, in sorted order',
  query: {
    prefix: z.string().max(LIMITS.name_length_max).default('').describe('The start of the keys.'),
    after: AFTER.max(LIMITS.name_length_max).default(''),
    n: pageLength('keys'),
  },
  result: z.object({ keys: z.array(z.string()), next: NEXT }),
  async run({ cluster, query: { prefix, after, n }, options }) {
    const [keys, next] = await readPage(withCursors(cluster.cache().keys(prefix, { ...options, after })), n);
    return { keys, next };
  },
});
