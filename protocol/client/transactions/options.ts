/** The option names of transactions, and the names that etcd's clients use for their parts. */
import { JOB_OPTION_KEYS } from '../queues/job-options.js';
import { RETRY_ALIASES } from '../queues/retry-policy.js';
import type { FollowUpMessage } from '../queues/types.js';
import {
  CALL_KEYS,
  callOptionNames,
  type KeysOf,
  noOptions,
  OptionNames,
  valueOrOmit,
} from '../session/option-names.js';
import type { KeyWrite, MessageAck, TransactionSpec } from './types.js';

const SPEC_KEYS: KeysOf<TransactionSpec> = {
  check: valueOrOmit('a list of conditions', 'for an unconditional transaction'),
  set: true,
  delete: true,
  produce: true,
  ack: true,
};
const SPEC_ALIASES = { if: 'check', compare: 'check', put: 'set', write: 'set', del: 'delete', jobs: 'produce' };
const MISPLACED_OPTIONS = Object.fromEntries(
  Object.keys(CALL_KEYS).map((key) => [key, 'the second argument of transaction()']),
);
const SET_KEYS = { expire_ms: true, evictable: true } as const;
const WRITE_KEYS: KeysOf<KeyWrite> = { key: true, value: true, ...SET_KEYS };
const WRITE_ALIASES = { ttl: 'expire_ms', ifVersion: 'a check of the key' };
const ACK_KEYS: KeysOf<MessageAck> = { message: true, result: true };
const JOB_KEYS: KeysOf<FollowUpMessage> = { queue: true, body: true, ...JOB_OPTION_KEYS };

export const TRANSACTION_OPTIONS = {
  call: callOptionNames('cluster.transaction'),
  get: noOptions('get() of a transaction'),
  set: new OptionNames('set() of a transaction', SET_KEYS, WRITE_ALIASES),
  ackOptions: new OptionNames('ack() of a transaction', { result: true }),
  delete: noOptions('delete() of a transaction'),
  produce: new OptionNames('produce() of a transaction', JOB_OPTION_KEYS, RETRY_ALIASES),
  spec: new OptionNames('a transaction', SPEC_KEYS, { ...SPEC_ALIASES, ...MISPLACED_OPTIONS }),
  check: new OptionNames(
    'a check of a transaction',
    { key: true, version: true, value: true },
    { ifVersion: 'version' },
  ),
  write: new OptionNames('a write of a transaction', WRITE_KEYS, WRITE_ALIASES),
  ack: new OptionNames('an ack of a transaction', ACK_KEYS, { task: 'message' }),
  job: new OptionNames('a job of a transaction', JOB_KEYS, { data: 'body', ...RETRY_ALIASES }),
};
