/** The word about many keys of the cache: their names, in order. */
import { formatValue } from '../grammar/write.js';
import { runWithReceipt } from '../session/call.js';
import { PARTIAL_HELP, ShardListing } from './partial.js';
import { row } from './row.js';

/** How many keys are told without a number. */
const ROWS = 100;

export const KEY_WORDS = {
  keys: row({
    section: 'cache',
    synonyms: ['scan'],
    arguments: [
      {
        name: 'prefix',
        kind: 'text',
        help: 'list only keys that start with this prefix (default: all keys)',
        optional: true,
      },
    ],
    flags: [
      { name: 'n', kind: 'count', help: `the maximum number of keys to list (default: ${ROWS})` },
      { name: 'after', kind: 'key', help: 'list only keys that sort after this key, to continue an earlier listing' },
    ],
    effect: 'reads',
    returns: '[{key}]',
    help: 'list keys in sorted order',
    details: 'A key that is written or deleted during the listing may or may not be included.',
    failsIf: PARTIAL_HELP,
    examples: ['keys', 'keys user: --n 500', 'keys user: --after user:7'],
    shown: 'rows',
    async run({ arguments: { prefix = '' }, flags: { n = ROWS, after } }, call) {
      const cluster = await call.cluster();
      const listing = new ShardListing(cluster, call);
      const { entry, toOutcome } = await runWithReceipt(call, async (asking) => {
        const options = { ...asking, ...listing.options, onUnavailable: listing.onUnavailable };
        const keys: string[] = [];
        const listed = cluster.cache().keys(prefix, after === undefined ? options : { ...options, after });
        // One more tells whether there are more.
        for await (const key of listed) if (keys.push(key) > n) break;
        return keys;
      });
      const told = toOutcome(entry.slice(0, n).map((key) => ({ key })));
      if (entry.length === 0 && prefix.includes('*'))
        return listing.finish({ ...told, notes: ['`keys` takes a prefix, not a pattern: omit the *'] });
      if (entry.length <= n) return listing.finish(told);
      const on = ['keys', ...(prefix === '' ? [] : [formatValue(prefix)]), '--after', formatValue(entry[n - 1])].join(
        ' ',
      );
      return listing.finish({ ...told, notes: [`more keys exist: continue with \`${on}\``] });
    },
    rawValues: (rows) => rows.map(({ key }) => key),
  }),
} as const;
