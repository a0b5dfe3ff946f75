/** Unique job mutations: jobs of one key that overlap, and latest values that are lost. */
import type { Mutation } from '../../mutation.js';

const UNIQUE_JOBS_FILE = 'node/services/queues/deduplication/unique-jobs.ts';

export const UNIQUE_JOB_MUTATIONS: readonly Mutation[] = [
  {
    name: 'unique-successor-not-blocked',
    description: 'The successor of a running unique job is ready immediately, so two jobs of one key run concurrently.',
    source: 'analysis of Concord',
    edits: [
      {
        file: UNIQUE_JOBS_FILE,
        before: "const due = previousId !== 0 && group === '' ? this.#block(queue, id) : 0;",
        after: "const due = previousId !== 0 && group === '' && !isNew ? this.#block(queue, id) : 0;",
      },
    ],
    caughtBy: { workload: 'unique', seed: 189 },
  },
  {
    name: 'debounce-dropped-while-running',
    description: 'A replacement is ignored while the job with its key is in flight, so the latest value never runs.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/deduplication/unique-growth.ts',
        before: "return holder.isInFlight ? 'add' : 'replace';",
        after: "return holder.isInFlight ? 'ignore' : 'replace';",
      },
    ],
    caughtBy: { workload: 'unique', seed: 189 },
  },
  {
    name: 'removed-unique-job-unblocks-early',
    description: 'Removing a running unique job unblocks the next job of its key while the handler still runs.',
    source: 'analysis of Concord',
    edits: [
      {
        file: UNIQUE_JOBS_FILE,
        before: 'if (!isStillRunning) this.release(queue, id);',
        after: 'if (!isStillRunning || id > 0) this.release(queue, id);',
      },
    ],
    caughtBy: { workload: 'unique', seed: 189 },
  },
  {
    name: 'freed-unique-key-still-held',
    description: 'A job keeps its unique key after `free_unique`.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/extensions/job-update-service.ts',
        before: '&& update.free_unique)',
        after: '&& update.free_unique === false)',
      },
    ],
    caughtBy: { workload: 'unique', seed: 189 },
  },
];
