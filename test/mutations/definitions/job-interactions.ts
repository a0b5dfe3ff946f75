/** Mutations of the places where two job features meet. */
import type { Mutation } from '../mutation.js';

const DIRECTORY = 'node/services/queues';
const source = 'a past Concord bug';
const caughtBy = {
  file: 'test/unit/node/services/queues/job-combinations.full.test.ts',
  title: 'never run after their expiry, never block forever, end exactly once and leave no rows',
};

export const JOB_INTERACTION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'unblocked-job-ignores-expiry',
    description: 'A job that expired while it was blocked is delivered before its timer fires.',
    source,
    edits: [
      {
        file: `${DIRECTORY}/lifecycle/message-lifecycle.ts`,
        before: 'first === undefined || !hasExpired(',
        after: 'first === undefined || at.date > 0 || !hasExpired(',
      },
    ],
    caughtBy,
  },
  {
    name: 'returned-job-never-expires',
    description: 'A job that a worker returns unstarted loses its expiry.',
    source,
    edits: [
      {
        file: `${DIRECTORY}/consumers/settlement.ts`,
        before: "wasStarted ? 'interrupted' : 'unstarted'",
        after: "wasStarted ? 'interrupted' : 'interrupted'",
      },
    ],
    caughtBy,
  },
  {
    name: 'redriven-parent-not-examined',
    description: 'A redriven parent waits forever for a child that was removed or is dead again.',
    source,
    edits: [
      {
        file: `${DIRECTORY}/flows/flows.ts`,
        before: 'else this.failures.add([queue, id], UNEXAMINED, at);',
        after: '',
      },
    ],
    caughtBy,
  },
  {
    name: 'successor-waits-for-retries',
    description: 'The newest value of a unique job waits for all retries of the failed old value.',
    source,
    edits: [
      {
        file: `${DIRECTORY}/deduplication/unique-jobs.ts`,
        before: "cause !== 'unconfirmed'",
        after: "cause === 'unstarted'",
      },
    ],
    caughtBy,
  },
  {
    name: 'replacement-inherits-backoff',
    description: 'A replacement waits for the retry backoff or the quarantine of the job that it replaces.',
    source,
    edits: [
      {
        file: `${DIRECTORY}/deduplication/unique-jobs.ts`,
        before: 'if (holder.wasDelivered && at.rulesVersion >= RULES_V5) return options;',
        after: '',
      },
    ],
    caughtBy,
  },
];
