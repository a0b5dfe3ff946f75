/** Declares transactions, which check and write keys, and acknowledge and add jobs, in one log entry. */

import { decode } from '../../encoding/codec.js';
import { list, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier, opaqueBytes, quantity } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { type AccessRequirement, readAccess, writeAccess } from '../primitives/permissions.js';
import { CACHE_SERVICE, KEY_CONDITION, KEY_NAMING } from './cache.js';
import { jobOptionsSince } from './job-options.js';
import { ADD_RESULTS, ADDRESSED_JOBS } from './jobs.js';
import { DEFAULT_QUEUE } from './queue-model.js';
import { QUEUE_SERVICE } from './queues.js';
import { command, limit } from './service.js';

const limits = {
  transaction_keys_max: limit(128, 'Conditions in one transaction, and separately the keys that it writes or deletes.'),
  transaction_snapshot_bytes_max: limit(
    16 << 10,
    'Total size of the keys and values in the `snapshot` of a `CONFLICT`. A larger snapshot is omitted.',
  ),
  transaction_waiting_bytes_max: limit(
    64 << 20,
    'Total size of the transactions that wait for keys of a shard, plus 256 bytes for each of their keys. At the limit: `WAIT_LIMIT`.',
  ),
};

const { messages_per_command_max, job_value_bytes_max } = QUEUE_SERVICE.limits;
const name = text(LIMITS.name_length_max);
const KEYS_MAX = limits.transaction_keys_max.value;
const value = orNull(opaqueBytes('value', CACHE_SERVICE.limits.value_bytes_max.value));
const jobResult = orNull(opaqueBytes('result', job_value_bytes_max.value));

const TRANSACTION = tuple(
  list(tuple(name, KEY_CONDITION), KEYS_MAX),
  list(tuple(name, value, quantity('expire_ms', u53)), KEYS_MAX),
  list(tuple(name, identifier('id', u53), identifier('delivery', u32), jobResult), messages_per_command_max.value),
  ADDRESSED_JOBS,
);

/** The state of all checked keys in the log entry that rejected a read-only transaction. */
export type KeySnapshot = (readonly [key: string, value: Buffer | null, version: number])[];

type NamedItems = readonly (readonly [name: string, ...unknown[]])[];

/** Returns the permissions that a transaction needs. A failed condition reveals the key's value. */
export function transactionAccess([checks, writes, acks, jobs]: readonly [
  NamedItems,
  NamedItems,
  NamedItems,
  NamedItems,
]): AccessRequirement[] {
  return [
    ...checks.map(([key]) => readAccess('key', key)),
    ...writes.map(([key]) => writeAccess('key', key)),
    ...[...new Set([...acks, ...jobs].map(([queue]) => queue))].map((queue) =>
      writeAccess('queue', queue || DEFAULT_QUEUE),
    ),
  ];
}

/** Checks, deletions and acks without a result must stay possible while disks are nearly full. */
function addsData(argument: Buffer): boolean {
  try {
    const [, writes, acks, jobs] = TRANSACTION.check(decode(argument));
    return (
      jobs.length > 0 || writes.some(([, bytes]) => bytes !== null) || acks.some(([, , , bytes]) => bytes !== null)
    );
  } catch {
    return true;
  }
}

export const TRANSACTION_SERVICE = {
  home: 'shard',
  limits,
  metrics: {
    transaction_waiting_bytes: limitedGauge(
      'bytes',
      ['group'],
      'Total size of the transactions that wait for keys of the shard.',
    ),
  },
  operations: {
    'transaction.commit': command(237, {
      lasting: ['wait'],
      since: 4,
      needs: transactionAccess,
      grows: addsData,
      nameRule: KEY_NAMING,
      argument: TRANSACTION,
      argumentSince: ([, , , jobs]) => jobOptionsSince(jobs),
      result: tuple(list(u53, KEYS_MAX), ADD_RESULTS),
      description:
        'Checks conditions on cache keys, and then writes keys, acknowledges messages and adds jobs, all or nothing. Argument: `[[[key, condition]...], [[key, value or nil to delete it, TTL in ms or 0]...], [[queue, id, delivery number, job result or nil]...], [[queue, body, options]...]]`, with the conditions of `line.write` and the options of `queue.add`. All keys and queues must have the same hashed part as the name in the envelope, which is normally a shared `{tag}`. Result: `[[version of each written key...], [[id, status] of each job...]]`. Fails with `CONFLICT` and the details `key`, `version` and `value` if a condition does not hold, and with the errors of `queue.commit`. If the transaction has several conditions and no changes, the detail `snapshot` can list `[key, value or nil, version or 0]` for all of them. If caches must first relinquish keys, the leader responds with `pending` and sends the result later.',
      text: ([checks, writes, acks, jobs], firstName) => {
        const sets = writes.filter(([, newValue]) => newValue !== null);
        const deletions = writes.filter(([, newValue]) => newValue === null);
        const parts = Object.entries({ check: checks, set: sets, delete: deletions, produce: jobs, ack: acks });
        const counts = parts.flatMap(([verb, { length }]) => (length === 0 ? [] : `${verb} ${length}`));
        return `transaction ${firstName}: ${counts.join(', ') || 'empty'}`;
      },
    }),
  },
} as const;
