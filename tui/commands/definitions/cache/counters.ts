/** CLI commands for counters and for the expiry of keys. */
import { ConcordError } from '../../../../protocol/errors.js';
import { type CommandOutcome, runWithReceipt } from '../../../connection/command-call.js';
import { inspectKey } from '../../../connection/key-inspection.js';
import { formatRoundedDuration } from '../../../format/table.js';
import { NEVER } from '../../../syntax/value.js';
import { defineCommand } from '../define-command.js';
import { DURABILITY_FLAG, EVICTABLE_FLAG, EVICTABLE_HELP, KEY_ARGUMENT } from './key-parameters.js';
import { fetchLine } from './line-fetch.js';

const TTL_HELP = '`ttl`: the time until the key expires, in milliseconds, or null if the key has no expiry.';

interface KeyExpiry {
  readonly key: string;
  readonly ttl: number | null;
  readonly evictable?: boolean | null;
}

export const COUNTER_COMMANDS = {
  increment: defineCommand({
    section: 'cache',
    arguments: [
      KEY_ARGUMENT,
      { name: 'by', kind: 'integer', help: 'the integer to add, which can be negative', default: 1 },
    ],
    flags: [
      {
        name: 'expire',
        kind: 'lifetime',
        help: 'if the command creates the key, delete the key after this time (default: never)',
      },
      DURABILITY_FLAG,
      EVICTABLE_FLAG,
    ],
    supportsFence: true,
    effect: 'changes',
    returns: '{key, value, ttl}',
    help: 'add to the integer in a key atomically',
    details: `A key that does not exist counts as 0. An existing key keeps its expiry. If the value of the key is not an integer, nothing changes and the command fails with INVALID.\n\`value\`: the new value of the key.\n${TTL_HELP}`,
    examples: ['increment visits', 'increment stock -5', 'increment requests:alice --expire 1m'],
    format: 'record',
    async run({ arguments: { key, by }, flags: { expire = Number.POSITIVE_INFINITY, durability, evictable } }, call) {
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.cache().incrementWithTtl(key, by, {
          ...options,
          expire_ms: expire,
          ...(durability && { durability }),
          ...(evictable && { evictable }),
        }),
      );
      if (durability !== 'memory' && call.isOnScreen) await fetchLine(key, call);
      return toOutcome({ key, value: entry.value, ttl: toTtlField(entry.ttl_ms) });
    },
    rawValues: ({ value }) => [value],
    successText: ({ key, value, ttl }) => `${key} is now ${value}${ttl === null ? '' : ` and ${describeTtl(ttl)}`}`,
  }),
  ttl: defineCommand({
    section: 'cache',
    synonyms: ['pttl'],
    arguments: [KEY_ARGUMENT],
    supportsFence: true,
    effect: 'reads',
    returns: '{key, ttl, evictable}',
    help: 'show the time until a key expires',
    details: `If the key does not exist, the result is null and the JSON reply has "found": false. --raw prints the milliseconds, or \`${NEVER}\`.\n${TTL_HELP}\n${EVICTABLE_HELP}`,
    examples: ['ttl seat'],
    format: 'record',
    async run({ arguments: { key } }, call): Promise<CommandOutcome<KeyExpiry | null>> {
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) => cluster.cache().ttl(key, options));
      if (entry === undefined) return { ...toOutcome(null), found: false };
      const { evictable } = await inspectKey(await call.cluster(), key, call.callOptions(undefined));
      return toOutcome({ key, ttl: toTtlField(entry), evictable });
    },
    rawValues: (result) => [result?.ttl ?? NEVER],
    successText: describeExpiry,
    notFoundText: ({ arguments: { key } }) => `key ${key} does not exist`,
    printsSummary: true,
  }),
  expire: defineCommand({
    section: 'cache',
    synonyms: ['pexpire'],
    arguments: [
      KEY_ARGUMENT,
      {
        name: 'time',
        kind: 'span',
        help: `the time from now until the key expires, or \`${NEVER}\` to remove the expiry`,
        keywords: [NEVER],
      },
    ],
    flags: [DURABILITY_FLAG],
    supportsFence: true,
    effect: 'changes',
    returns: '{key, ttl}',
    help: 'change or remove the expiry of a key',
    details: `The key keeps its value, and gets a new version. If the key does not exist, the result is null and the JSON reply has "found": false.\n${TTL_HELP}`,
    examples: ['expire seat 10m', 'expire seat never'],
    format: 'record',
    async run({ arguments: { key, time }, flags: { durability } }, call): Promise<CommandOutcome<KeyExpiry | null>> {
      // 0 deletes the key in Redis, and means "no expiry" in a write, so either meaning would surprise some users.
      if (time === 0)
        throw new ConcordError(
          'USAGE',
          `time must be more than 0: use \`${NEVER}\` to remove the expiry, or \`del\` to delete the key`,
        );
      const ttl = typeof time === 'number' ? time : null;
      const { entry, toOutcome } = await runWithReceipt(call, (options, cluster) =>
        cluster.cache().expire(key, ttl ?? Number.POSITIVE_INFINITY, { ...options, ...(durability && { durability }) }),
      );
      if (entry && durability !== 'memory' && call.isOnScreen) await fetchLine(key, call);
      return entry ? toOutcome({ key, ttl }) : { ...toOutcome(null), found: false };
    },
    successText: describeExpiry,
    notFoundText: ({ arguments: { key } }) => `key ${key} does not exist: nothing was changed`,
    printsSummary: true,
  }),
} as const;

/** JSON cannot represent Infinity, which the library returns for a key without an expiry. */
function toTtlField(ttl_ms: number): number | null {
  return Number.isFinite(ttl_ms) ? ttl_ms : null;
}

function describeExpiry({ key, ttl, evictable }: KeyExpiry): string {
  return `key ${key} ${describeTtl(ttl)}${evictable ? '; it is evictable, so the cluster can delete it to make room' : ''}`;
}

function describeTtl(ttl: number | null): string {
  return ttl === null ? 'never expires' : `expires in ${formatRoundedDuration(ttl)}`;
}
