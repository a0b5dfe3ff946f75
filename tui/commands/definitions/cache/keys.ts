/** The `keys` command, which lists keys in sorted order. */

import { runWithReceipt } from '../../../connection/command-call.js';
import { inspectKeys } from '../../../connection/key-inspection.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { defineCommand } from '../define-command.js';
import { PARTIAL_HELP, ShardListing } from '../partial-results.js';
import { EVICTABLE_HELP } from './key-parameters.js';

const LISTED_KEYS_DEFAULT = 100;

export const KEY_COMMANDS = {
  keys: defineCommand({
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
      { name: 'n', kind: 'count', help: `the maximum number of keys to list (default: ${LISTED_KEYS_DEFAULT})` },
      { name: 'after', kind: 'key', help: 'list only keys that sort after this key, to continue an earlier listing' },
    ],
    effect: 'reads',
    returns: '[{key, evictable}]',
    help: 'list keys in sorted order',
    details: `A key that is written or deleted during the listing may or may not be included.\n${EVICTABLE_HELP}`,
    failsIf: PARTIAL_HELP,
    examples: ['keys', 'keys user: --n 500', 'keys user: --after user:7'],
    format: 'rows',
    async run({ arguments: { prefix = '' }, flags: { n = LISTED_KEYS_DEFAULT, after } }, call) {
      const cluster = await call.cluster();
      const listing = new ShardListing(cluster, call);
      const { entry, toOutcome } = await runWithReceipt(call, async (callOptions) => {
        const options = { ...callOptions, ...listing.options, onUnavailable: listing.onUnavailable };
        const keys: string[] = [];
        const keyStream = cluster.cache().keys(prefix, after === undefined ? options : { ...options, after });
        // Read one extra key to detect whether more keys exist.
        for await (const key of keyStream) if (keys.push(key) > n) break;
        return keys;
      });
      const keys = entry.slice(0, n);
      const facts = await inspectKeys(cluster, keys, listing.options);
      const rows = keys.map((key) => ({ key, evictable: facts.get(key)?.evictable ?? null }));
      const page = { ...toOutcome(rows), truncated: entry.length > n };
      if (entry.length === 0 && prefix.includes('*'))
        return listing.finish({ ...page, notes: ['`keys` takes a prefix, not a pattern: omit the *'] });
      if (entry.length <= n) return listing.finish(page);
      const nextCommand = [
        'keys',
        ...(prefix === '' ? [] : [formatValue(prefix)]),
        '--after',
        formatValue(entry[n - 1]),
      ].join(' ');
      return listing.finish({ ...page, notes: [advice`more keys exist: continue with ${suggest(`${nextCommand}`)}`] });
    },
    screenResult: (rows) => (rows.some(({ evictable }) => evictable) ? rows : rows.map(({ key }) => ({ key }))),
    rawValues: (rows) => rows.map(({ key }) => key),
  }),
} as const;
