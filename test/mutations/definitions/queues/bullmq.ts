/** Mutations of the BullMQ backend and its operations. */
import type { Mutation } from '../../mutation.js';

const SOURCE = 'Analysis of Concord: the BullMQ operations';
const COMMANDS_TEST = 'test/unit/node/services/queues/bullmq/bullmq-commands.test.ts';
const LOAD_TEST = {
  file: 'test/integration/bullmq/bullmq-oracle.full.test.ts',
  title: 'gets the same answers from Concord and from Redis under load',
};

export const BULLMQ_MUTATIONS: readonly Mutation[] = [
  {
    name: 'bullmq-stalled-worker-settles',
    description: 'A worker whose job has stalled completes that job while another worker holds its lock.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/bullmq/attempts.ts',
        before: '!isProven || delivery === current',
        after: '!isProven || delivery !== undefined',
      },
    ],
    caughtBy: { file: COMMANDS_TEST, title: 'refuses the delivery and the token of a worker whose job has stalled' },
  },
  {
    name: 'bullmq-manual-job-ends-with-session',
    description: 'A manually fetched job runs again when the fetching process exits, although its lock is valid.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/bullmq/attempts.ts',
        before: 'if (at.rulesVersion < RULES_V8) return;',
        after: 'if (at.rulesVersion > 0) return;',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/bullmq/bullmq-manual-jobs.test.ts',
      title: "outlives its session, unlike a processor's job",
    },
  },
  {
    name: 'bullmq-manual-job-never-returns',
    description:
      "Without a stalled check, a dead process's manually fetched job stays active after its lock has expired.",
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/consumers/settlement.ts',
        before: 'NO_SESSION, due - LOCK_MARGIN_MS',
        after: 'NO_SESSION, due',
      },
    ],
    caughtBy: {
      file: 'test/unit/node/services/queues/bullmq/bullmq-manual-jobs.test.ts',
      title: 'returns without a stalled check once its lock has expired',
    },
  },
  {
    name: 'bullmq-ping-skips-quorum',
    description: 'A readiness probe passes although the cluster has just lost its quorum.',
    source: SOURCE,
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/redis/probe-client.ts',
        before: 'await cluster.ping({ timeout_ms: PROBE_TIMEOUT_MS });',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/bullmq/bullmq-raw-access.ci.test.ts',
      title: 'fails the probe without a quorum, and emits the changes',
    },
  },
  {
    name: 'bullmq-limiter-forgets-window',
    description: "A fetch replaces the count of the limiter's window, so that the window admits too many jobs.",
    source: SOURCE,
    edits: [{ file: 'node/services/queues/bullmq/attempts.ts', before: 'count + started,', after: 'started,' }],
    caughtBy: { workload: 'bullmq', seed: 239 },
  },
  {
    name: 'bullmq-scheduler-advances-twice',
    description: 'A redelivered job advances its scheduler again, which then has two next jobs.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/bullmq/job-schedulers.ts',
        before: 'fields.producer !== jobIdAt(previous.id, previous.next)',
        after: 'fields.producer === undefined',
      },
    ],
    caughtBy: { file: COMMANDS_TEST, title: 'adds one next job if a redelivered job advances it again' },
  },
  {
    name: 'bullmq-committed-flow-discarded',
    description: 'The end of a session discards the rest of a committed flow, whose parent then waits for ever.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/bullmq/job-uploads.ts',
        before: "if (upload?.state === 'open')",
        after: 'if (upload !== undefined)',
      },
    ],
    caughtBy: {
      file: COMMANDS_TEST,
      title:
        'is completed after a restore from a backup if it was committed, and is otherwise discarded with its session',
    },
  },
  {
    name: 'bullmq-upload-key-reused',
    description: 'Two flows that continue after the same log entry overwrite the remaining jobs of each other.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/bullmq/job-uploads.ts',
        before: 'return [0, number];',
        after: 'return [0, index];',
      },
    ],
    caughtBy: {
      file: COMMANDS_TEST,
      title: 'loses no job if two flows have waited for one key, which a cache takes again before they continue',
    },
  },
  {
    name: 'bullmq-job-end-overtakes-calls',
    description: "A job's end bypasses the pipeline, so that its handler's unawaited calls find the job removed.",
    source: 'A bug of Concord 0.5.0',
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/fetcher.ts',
        before: 'this.#queue.pipeline.join(this.#batcher, request);',
        after: 'void this.#batcher.send([request]);',
      },
    ],
    caughtBy: LOAD_TEST,
  },
  {
    name: 'bullmq-bulk-call-blocks-queue',
    description: 'A bulk call keeps its turn until its last page, so that all later calls of its queue wait.',
    source: 'A bug of Concord 0.5.0',
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/pipeline.ts',
        before: "if (call.order === 'bulk')",
        after: 'if (false)',
      },
    ],
    caughtBy: LOAD_TEST,
  },
];
