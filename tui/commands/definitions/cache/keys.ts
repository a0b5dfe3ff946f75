/** The `keys` command, which lists keys in sorted order. */

import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandOutcome, runWithReceipt } from '../../../connection/command-call.js';
import { inspectKeys } from '../../../connection/key-inspection.js';
import { advice, suggest } from '../../../syntax/advice.js';
import { formatValue } from '../../../syntax/format-value.js';
import { LISTED_ROWS_MAX } from '../../../syntax/limits.js';
import { readAllPages } from '../complete-listing.js';
import { defineCommand } from '../define-command.js';
import { PARTIAL_HELP, ShardListing } from '../partial-results.js';
import { EVICTABLE_HELP } from './key-parameters.js';

const SCREEN_KEYS_DEFAULT = 100;
const LIMIT_ADVICE = 'List one page at a time with --n and --after, or pipe all keys with --raw.';

interface KeyRow {
  readonly key: string;
  readonly evictable: boolean | null;
}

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
      {
        name: 'n',
        kind: 'count',
        help: `the maximum number of keys to list (default: all; ${SCREEN_KEYS_DEFAULT} in the TUI)`,
      },
      { name: 'after', kind: 'key', help: 'list only keys that sort after this key, to continue an earlier listing' },
    ],
    effect: 'reads',
    returns: '[{key, evictable}]',
    help: 'list keys in sorted order',
    details: `A key that is written or deleted during the listing may or may not be included.\n${EVICTABLE_HELP}`,
    failsIf: PARTIAL_HELP,
    examples: ['keys', 'keys user: --n 500', 'keys user: --after user:7'],
    format: 'rows',
    async run({ arguments: { prefix = '' }, flags }, call): Promise<CommandOutcome<KeyRow[] | null>> {
      const { n = call.isOnScreen ? SCREEN_KEYS_DEFAULT : undefined, after } = flags;
      const cluster = await call.cluster();
      const listing = new ShardListing(cluster, call);
      const { entry, toOutcome } = await runWithReceipt(call, async (callOptions) => {
        const options = { ...callOptions, ...listing.options, onUnavailable: listing.onUnavailable };
        const keys = cluster.cache().keys(prefix, after === undefined ? options : { ...options, after });
        if (n === undefined)
          return readAllPages(
            { pages: toPages(keys, LISTED_ROWS_MAX), advice: LIMIT_ADVICE, toRawValues: (page) => page },
            call,
          );
        // Read one extra key to detect whether more keys exist.
        for await (const page of toPages(keys, n + 1)) return page;
        return [];
      });
      if (entry === null) return listing.finish({ ...toOutcome(null), truncated: false });
      const keys = entry.slice(0, n);
      const facts = await inspectKeys(cluster, keys, listing.options);
      const rows = keys.map((key) => ({ key, evictable: facts.get(key)?.evictable ?? null }));
      const truncated = entry.length > keys.length;
      const outcome = listing.finish({ ...toOutcome(rows), truncated });
      if (entry.length === 0 && !outcome.unavailable && after === undefined && prefix.includes('*'))
        throw new ConcordError(
          'USAGE',
          `no key starts with ${prefix}: \`keys\` takes a prefix, not a pattern, so omit the *`,
        );
      if (!truncated) return outcome;
      const nextCommand = [
        'keys',
        ...(prefix === '' ? [] : [/^\w[\w:./-]*$/.test(prefix) ? prefix : formatValue(prefix)]),
        '--after',
        formatValue(keys.at(-1)),
      ].join(' ');
      const note = advice`more keys exist: continue with ${suggest(`${nextCommand}`)}`;
      return { ...outcome, notes: [...(outcome.notes ?? []), note] };
    },
    screenResult: (rows) => (rows.some(({ evictable }) => evictable) ? rows : rows.map(({ key }) => ({ key }))),
    rawValues: (rows) => rows?.map(({ key }) => key) ?? null,
  }),
} as const;

async function* toPages(keys: AsyncIterable<string>, length: number): AsyncGenerator<string[]> {
  const page: string[] = [];
  for await (const key of keys) if (page.push(key) === length) yield page.splice(0);
  yield page;
}
