/** Mutations of job keys, retention, listings and lifecycle events. */
import type { Mutation } from '../../mutation.js';

const SOURCE = 'Analysis of Concord: job keys, retention, listings and lifecycle events';

export const KEYED_JOB_MUTATIONS: readonly Mutation[] = [
  {
    name: 'retained-job-does-not-hold-key',
    description: 'Only a job in its queue counts as a duplicate, so the key of a retained job is added a second time.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/commands/job-adder.ts',
        before: 'lifecycle.identities.findId(job.queue, job.options.key)',
        after: 'lifecycle.locate(job.queue, lifecycle.identities.findId(job.queue, job.options.key) ?? 0)?.id',
      },
    ],
    caughtBy: { workload: 'keys', seed: 1 },
  },
  {
    name: 'retention-drops-newest-job',
    description: 'At its count, retention drops the job that has just finished instead of the oldest one.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/retention/finished-lists.ts',
        before: 'return { oldestId: ends[OLDEST] as number, size };',
        after: 'return { oldestId: ends[NEWEST] as number, size };',
      },
    ],
    caughtBy: { workload: 'keys', seed: 1 },
  },
  {
    name: 'offset-counts-unselected-jobs',
    description: 'Jobs in other states count towards the offset of a listing, so a page repeats jobs.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/commands/job-listing.ts',
        before: 'if (candidate.isSelected && !isWanted) offset--;',
        after: 'if (offset > 0) offset--;',
      },
      {
        file: 'node/services/queues/commands/job-listing.ts',
        before: 'const canSkip = now.rulesVersion >= RULES_V6;',
        after: 'const canSkip = now.rulesVersion >= RULES_V6 * Infinity;',
      },
    ],
    caughtBy: { workload: 'keys', seed: 1 },
  },
  {
    name: 'requeued-job-has-no-ready-event',
    description: 'A job that becomes ready after a delay or a retry records no event, so listeners miss the change.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/lifecycle/message-lifecycle.ts',
        before: 'if (state === STATES.ready || state === STATES.delayed)',
        after: 'if (state === STATES.delayed)',
      },
    ],
    caughtBy: { workload: 'keys', seed: 1 },
  },
];
