/** Mutations of the places where two job features meet. */
import type { Mutation } from '../../mutation.js';

const DIRECTORY = 'node/services/queues';
const source = 'a past Concord bug';
const caughtBy = {
  file: 'test/unit/node/services/queues/jobs/job-combinations.full.test.ts',
  title: 'never run after their expiry, never block forever, end exactly once and leave no rows',
};

const CHUNK_TEST = 'test/differential/chunks/chunked-values.ci.test.ts';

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
  {
    name: 'chunks-of-another-queue',
    description: 'A job can have a value that was uploaded to another queue.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/chunks/chunked-values.ts',
        before: 'value?.queue === queue &&',
        after: 'value !== undefined &&',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'is rejected by every storing command' },
  },
  {
    name: 'chunks-incomplete',
    description: 'A job can have a value whose upload is incomplete.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/chunks/chunked-values.ts',
        before: ' && value.chunkCount === chunkCountOf(size)',
        after: '',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'is rejected by every storing command' },
  },
  {
    name: 'chunks-readable-by-any-queue',
    description: 'A reader of one queue can download the bodies of another.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/queues/chunks/chunked-values.ts', before: 'value.parentQueue !== queue', after: 'false' },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'only if they are the result of a child' },
  },
  {
    name: 'chunks-deleted-at-once',
    description: 'One log entry deletes any number of chunks.',
    source: 'analysis of Concord',
    edits: [{ file: 'node/services/queues/chunks/chunked-values.ts', before: ' && hasBudget(at, steps)', after: '' }],
    caughtBy: { file: CHUNK_TEST, title: 'survives a restore' },
  },
  {
    name: 'chunks-before-rules-switch',
    description: 'A replica interprets references that a replica of an earlier release stores as bytes.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/queues/chunks/job-chunks.ts', before: 'this.#rules.version >= RULES_V8', after: 'true' },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'is an ordinary body before' },
  },
  {
    name: 'chunks-outlive-session',
    description: 'An abandoned upload stays after the end of its session.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/extensions/chunk-service.ts',
        before: 'this.#chunks.leases.firstOf(session) !== undefined',
        after: 'false',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'ends with its release' },
  },
  {
    name: 'chunks-gone-before-download',
    description: 'A dequeued message loses its chunks before the consumer has them.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/consumers/consumers.ts',
        before: 'next.body, needsAck(request))',
        after: 'next.body)',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'are not delivered without' },
  },
  {
    name: 'chunks-gone-before-event',
    description: 'The result of a job that is not retained is deleted before listeners download it.',
    source: 'analysis of Concord',
    edits: [{ file: 'node/services/queues/chunks/job-chunks.ts', before: '&& hasEvent', after: '&& isRetained' }],
    caughtBy: { file: CHUNK_TEST, title: 'stay for the listeners' },
  },
  {
    name: 'event-results-before-rules-switch',
    description: 'A replica drops the result of a removed job that a replica of release 0.8.0 keeps.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/chunks/job-chunks.ts',
        before: 'at.rulesVersion >= RULES_V9',
        after: 'at.rulesVersion >= RULES_V9 - 1',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'while new data is refused, under the rules' },
  },
  {
    name: 'chunks-of-staged-job-unheld',
    description: 'A committed flow loses its chunks with the session of its producer.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/bullmq/job-uploads.ts',
        before: 'number, slot, bytes,',
        after: 'number, slot, null,',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'outlive the session of the producer' },
  },
  {
    name: 'chunks-outside-queue-size',
    description: 'Chunked bodies do not count towards the size of their queue.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/queues/core/capacity.ts', before: 'unfinished + leased + dead === 0', after: 'true' },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'count an upload and a body' },
  },
  {
    name: 'chunks-outside-history',
    description: 'The chunks of completed jobs do not count towards the limit of history.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/queues/retention/retained-jobs.ts', before: ' + this.#chunks.total.completed', after: '' },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'drop completed jobs by their chunked size' },
  },
  {
    name: 'chunked-result-refused',
    description: 'A full queue refuses the result of a running job.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/queues/extensions/chunk-service.ts', before: 'if (isRunning &&', after: 'if (false &&' },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'accept the result of a running job' },
  },
  {
    name: 'reference-delivered-as-body',
    description: 'A released client gets a reference after a small job in the same response.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/consumers/consumers.ts',
        before: ' && chunks.canReceive(session, next.body, worker !== undefined)',
        after: '',
      },
    ],
    caughtBy: { file: CHUNK_TEST, title: 'gets the jobs before a chunked one' },
  },
  {
    name: 'reference-read-as-body',
    description: 'A released client reads a reference as the body of a job.',
    source: 'analysis of Concord',
    edits: [{ file: 'node/requests/chunk-screening.ts', before: "'queue.get': bodyOf,", after: '' }],
    caughtBy: { file: CHUNK_TEST, title: 'cannot read a chunked body' },
  },
];
