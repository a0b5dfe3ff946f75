/** Mutations of counters and transactions: moved expiries, repeated values, and transactions that are not isolated. */
import type { Mutation } from '../../mutation.js';

export const TRANSACTION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'increment-renews-expiry',
    description: 'Each increment applies its `expire_ms`, so the window of a busy rate limiter never ends.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/coherence/cache-write.ts',
        before: 'counter, expire_ms: null',
        after: 'counter, expire_ms: write.expire_ms || null',
      },
    ],
    caughtBy: { workload: 'transactions', seed: 3 },
  },
  {
    name: 'batched-increments-share-value',
    description: 'All increments of a batch return the value of the counter after the whole batch.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/client/cache/increment-batcher.ts',
        before: 'value: value - sum + call.sum',
        after: 'value',
      },
    ],
    caughtBy: { workload: 'transactions', seed: 3 },
  },
  {
    name: 'transaction-waits-for-one-key',
    description:
      'A transaction runs when it is first in all its wait queues, although a cache still has one of its keys.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/transactions/transaction-service.ts',
        before: 'return !this.#arbiter.isBlocked(line, session, decodeLineRequest(first) as LineRequest);',
        after: 'return (decodeLineRequest(first) as LineRequest | undefined) !== undefined;',
      },
    ],
    caughtBy: { workload: 'transactions', seed: 3 },
  },
  {
    name: 'transaction-writes-despite-stale-receipt',
    description: 'A transaction writes its keys although the queue has rejected its ack, so a job is counted twice.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/transactions/run-transaction.ts',
        before: "  if ('form' in added) return added;\n",
        after: '',
      },
      {
        file: 'node/services/transactions/run-transaction.ts',
        before: 'return encodeResult([versions, added]);',
        after: "return 'form' in added ? added : encodeResult([versions, added]);",
      },
    ],
    caughtBy: { workload: 'transactions', seed: 3 },
  },
];
