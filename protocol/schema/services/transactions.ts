/** Declares transactions, which check and write keys, and acknowledge and add jobs, in one log entry. */

import { decode } from '../../encoding/codec.js';
import { type FieldValue, list, text, tuple, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { limitedGauge } from '../primitives/metric.js';
import { type Decoded, param, params } from '../primitives/params.js';
import { type AccessRequirement, readAccess, writeAccess } from '../primitives/permissions.js';
import { EVICTABLE, EXPIRY, KEY, KEY_CONDITION, KEY_NAMING, VALUE } from './cache.js';
import { ADD_RESULTS, ADDRESSED_JOBS } from './queues/jobs.js';
import { handoverAccess } from './queues/queue-access.js';
import { JOB_RESULT, RECEIPT } from './queues/queue-fields.js';
import { QUEUE_SERVICE } from './queues/queues.js';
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

const { messages_per_command_max } = QUEUE_SERVICE.limits;
const name = text(LIMITS.name_length_max);
const KEYS_MAX = limits.transaction_keys_max.value;

export const WRITE = params(KEY, VALUE, EXPIRY, EVICTABLE);
const ACK = params(param('queue', name, 'the queue of the message'), ...RECEIPT, JOB_RESULT);

export const TRANSACTION = params(
  param('checks', list(tuple(name, KEY_CONDITION), KEYS_MAX), '`[key, condition]`, with a condition of `line.write`'),
  param('writes', list(WRITE, KEYS_MAX), 'the keys to write or delete'),
  param('acks', list(ACK, messages_per_command_max.value), 'the messages to acknowledge'),
  param('jobs', ADDRESSED_JOBS, '`[queue, body, options]` of each job to add, with the options of `queue.add`'),
);

export type Transaction = Decoded<typeof TRANSACTION>;

export const isDeletion = (write: FieldValue<typeof WRITE>) => WRITE.toFields(write).value === null;

/** The state of all checked keys in the log entry that rejected a read-only transaction. */
export type KeySnapshot = (readonly [key: string, value: Buffer | null, version: number])[];

/** Returns the permissions that a transaction needs. A failed condition reveals the key's value. */
export function transactionAccess({ checks, writes, acks, jobs }: Transaction): AccessRequirement[] {
  return [
    ...checks.map(([key]) => readAccess('key', key)),
    ...writes.map(([key]) => writeAccess('key', key)),
    ...handoverAccess(
      acks.map(([queue]) => queue),
      jobs.map(([queue]) => queue),
    ),
  ];
}

/** Checks, deletions and acks without a result must stay possible while disks are nearly full. */
function addsData(argument: Buffer): boolean {
  try {
    const { writes, acks, jobs } = TRANSACTION.toFields(TRANSACTION.check(decode(argument)));
    return jobs.length > 0 || !writes.every(isDeletion) || acks.some((ack) => ACK.toFields(ack).result !== null);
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
      result: tuple(list(u53, KEYS_MAX), ADD_RESULTS),
      description:
        'Checks conditions on cache keys, and then writes keys, acknowledges messages and adds jobs, all or nothing. All keys and queues must have the same hashed part as the name in the envelope, which is normally a shared `{tag}`. Result: `[[version of each written key...], [[id, status] of each job...]]`. Fails with `CONFLICT` and the details `key`, `version` and `value` if a condition does not hold, and with the errors of `queue.commit`. If the transaction has several conditions and no changes, the detail `snapshot` can list `[key, value or nil, version or 0]` for all of them. If caches must first relinquish keys, the leader responds with `pending` and sends the result later.',
      text: ({ checks, writes, acks, jobs }, firstName) => {
        const sets = writes.filter((write) => !isDeletion(write));
        const deletions = writes.filter(isDeletion);
        const parts = Object.entries({ check: checks, set: sets, delete: deletions, produce: jobs, ack: acks });
        const counts = parts.flatMap(([verb, { length }]) => (length === 0 ? [] : `${verb} ${length}`));
        return `transaction ${firstName}: ${counts.join(', ') || 'empty'}`;
      },
    }),
  },
} as const;
