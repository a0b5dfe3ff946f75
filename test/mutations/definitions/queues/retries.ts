/** Retry policy mutations: jobs that are retried too early, or too often. */
import type { Mutation } from '../../mutation.js';

export const RETRY_MUTATIONS: readonly Mutation[] = [
  {
    name: 'queue-policy-overrides-job',
    description:
      "The queue's settings override the retry options of a job, so the job gets the wrong attempts and delays.",
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/delivery/retry-policies.ts',
        before: '{ ...settings, ...options }',
        after: '{ ...options, ...settings }',
      },
    ],
    caughtBy: { workload: 'retries', seed: 193 },
  },
  {
    name: 'backoff-one-failure-behind',
    description: 'Exponential backoff starts to grow one failure too late, so a job is retried too early.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/schema/services/queues/retry-policy.ts',
        before: 'let failure = 1;',
        after: 'let failure = 2;',
      },
    ],
    caughtBy: { workload: 'retries', seed: 193 },
  },
];
