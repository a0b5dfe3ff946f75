/** Bugs in how clients upload and download chunked values. */
import type { Mutation } from '../../mutation.js';

export const CHUNKED_TRANSFER_MUTATIONS: readonly Mutation[] = [
  {
    name: 'small-job-overtakes-upload',
    description: 'A command does not wait for an earlier upload, so jobs change their order.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/session/chunked/uploads.ts',
        before: 'return !this.isIdle && ',
        after: 'return this.isIdle && ',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/client.full.test.ts',
      title: 'keeps the order of unawaited small and large calls',
    },
  },
  {
    name: 'failed-call-keeps-chunks',
    description: 'The client does not release an unused upload, which fills the queue until its lease ends.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/session/chunked/uploads.ts',
        before: 'started.add(value);',
        after: 'started.delete(value);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/client.full.test.ts',
      title: 'frees the chunks of a duplicate, and of a batch that exceeds the queue',
    },
  },
  {
    name: 'upload-ends-with-session',
    description: 'An upload is not repeated in the next session, although the calls behind it continue.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/session/chunked/uploads.ts',
        before: 'const ATTEMPTS_MAX = 3;',
        after: 'const ATTEMPTS_MAX = 1;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/client.full.test.ts',
      title: 'repeats an upload whose session has ended',
    },
  },
  {
    name: 'download-outlasts-visibility',
    description: 'A worker does not extend a job during its download, so the job fails before its handler starts.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/queues/workers/delivery.ts',
        before: 'const FIRST_RENEWAL_MS = 250;',
        after: 'const FIRST_RENEWAL_MS = 250_000;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/client.full.test.ts',
      title: 'counts neither a slow nor a failed download against the job',
    },
  },
  {
    name: 'upload-outlasts-bullmq-lock',
    description: 'A lock is not renewed during the upload of a result, so the finished job runs again.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/transfer-locks.ts',
        before: 'this.#settling.add(lock);',
        after: 'this.#settling.delete(lock);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/bullmq.full.test.ts',
      title: 'keeps the locks of all fetched jobs during a slow download and a slow upload',
    },
  },
  {
    name: 'download-outlasts-bullmq-locks',
    description: 'The jobs that were fetched together with a large job lose their locks during its download.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/transfer-locks.ts',
        before: '[...this.#downloading, ...this.#untaken()]',
        after: '[...this.#downloading]',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/bullmq.full.test.ts',
      title: 'keeps the locks of all fetched jobs during a slow download and a slow upload',
    },
  },
  {
    name: 'renewal-waits-for-upload',
    description: 'A closing worker renews no lock during the upload of a result, so its running jobs stall.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/adapters/bullmq/method-table.ts',
        before: "extendLocks: { outage: 'fail' }",
        after: 'extendLocks: CHANGE',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/bullmq.full.test.ts',
      title: 'renews the lock of a running job while its closing worker',
    },
  },
  {
    name: 'upload-makes-jobs-late',
    description: 'The upload of a result counts as a delay of the next job, which the worker returns unstarted.',
    source: 'analysis: a transfer takes several requests',
    edits: [{ file: 'protocol/client/session/chunked/uploads.ts', before: 'command.onUploaded?.();', after: '' }],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/bullmq.full.test.ts',
      title: 'starts the job that a settlement fetches after a slow upload',
    },
  },
  {
    name: 'download-ignores-gate',
    description: 'A download ignores its gate, so the gateway and Bull Board hold any number of values.',
    source: 'analysis: a transfer takes several requests',
    edits: [{ file: 'protocol/client/session/chunked/downloads.ts', before: 'gateOf(options)', after: 'gateOf({})' }],
    caughtBy: {
      file: 'test/integration/cli/large-job-tools.full.test.ts',
      title: 'limits the concurrent downloads of the result route, before and after the job has completed',
    },
  },
  {
    name: 'upload-delays-other-acks',
    description: "The upload of a handler's ack delays the acks of other jobs, which run again.",
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/queues/workers/delivery.ts',
        before: "deliveries[0]?.uploadOrder ?? 'producer'",
        after: 'undefined',
      },
    ],
    caughtBy: { file: 'test/simulation/scenarios/large-jobs/settlements.full.test.ts', title: 'repeats no job' },
  },
  {
    name: 'close-abandons-upload',
    description: 'A closing client does not wait for the upload of a result, so the job runs again.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'protocol/client/session/connection.ts',
        before: 'if (this.isUploading) await this.#uploads.drain();',
        after: '',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/settlements.full.test.ts',
      title: 'of an unawaited job ends before close',
    },
  },
  {
    name: 'gateway-download-loses-jobs',
    description: 'The gateway does not renew its jobs, so a slow download never delivers them.',
    source: 'analysis: a transfer takes several requests',
    edits: [
      {
        file: 'tui/tools/gateway/routes/worker-routes.ts',
        before: 'bytes > 0 ? startRenewals',
        after: 'bytes < 0 ? startRenewals',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/large-jobs/tools.full.test.ts',
      title: 'jobs during a slow download, and then starts',
    },
  },
];
