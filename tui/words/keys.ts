/** The word about many keys of the cache: their names, in order. */
import { write } from '../grammar/write.js';
import { receipted } from '../session/call.js';
import { PARTIAL_HELP, ShardListing } from './partial.js';
import { row } from './row.js';

/** How many keys are told without a number. */
const ROWS = 100;

export const KEY_WORDS = {
  keys: row({
    section: 'cache',
    otherNames: ['scan'],
    arguments: [{ name: 'prefix', kind: 'text', help: 'how they begin', optional: true }],
    flags: [
      { name: 'n', kind: 'count', help: `how many at most, ${ROWS} when not said` },
      { name: 'after', kind: 'key', help: 'only those behind this key, to go on from there' },
    ],
    effect: 'reads',
    returns: '[{key}]',
    help: 'the keys that there are, in order',
    text: 'One that is written or deleted meanwhile may be there or not.',
    unwell: PARTIAL_HELP,
    examples: ['keys', 'keys user: --n 500', 'keys user: --after user:7'],
    shown: 'rows',
    async run({ arguments: { prefix = '' }, flags: { n = ROWS, after } }, call) {
      const cluster = await call.cluster();
      const listing = new ShardListing(cluster, call);
      const { entry, answer } = await receipted(call, async (asking) => {
        const options = { ...asking, ...listing.options, onUnavailable: listing.onUnavailable };
        const keys: string[] = [];
        const listed = cluster.cache().keys(prefix, after === undefined ? options : { ...options, after });
        // One more tells whether there are more.
        for await (const key of listed) if (keys.push(key) > n) break;
        return keys;
      });
      const told = answer(entry.slice(0, n).map((key) => ({ key })));
      if (entry.length <= n) return listing.finish(told);
      const on = ['keys', ...(prefix === '' ? [] : [write(prefix)]), '--after', write(entry[n - 1])].join(' ');
      return listing.finish({ ...told, notes: [`there are more: \`${on}\` goes on`] });
    },
    values: (rows) => rows.map(({ key }) => key),
  }),
} as const;
