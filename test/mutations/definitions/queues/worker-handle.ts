/** Worker handle mutations: a worker that ignores a pause or a lower concurrency, or strands jobs. */
import type { Mutation } from '../../mutation.js';

const WORKER_FILE = 'protocol/client/queues/workers/worker.ts';

export const WORKER_HANDLE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'pause-ignores-running-handlers',
    description: 'A pause resolves while a handler is running, so the application closes resources that are in use.',
    source: 'analysis of Concord',
    edits: [
      {
        file: WORKER_FILE,
        before: 'this.#pause?.update(this.#running.size, this.#inFlightTasks.size + this.#pendingRequeueCount);',
        after: 'this.#pause?.update(0, this.#inFlightTasks.size + this.#pendingRequeueCount - this.#running.size);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/worker-handle.ci.test.ts',
      title: 'returns prefetched jobs immediately and without a failure, and waits for the running handler',
    },
  },
  {
    name: 'pause-keeps-prefetched-jobs',
    description: 'A paused worker keeps its prefetched jobs, so other workers cannot take them.',
    source: 'analysis of Concord',
    edits: [
      {
        file: WORKER_FILE,
        before: 'this.#fetcher.withdraw();\n      this.#requeueUnstarted(this.#prefetched.clear());',
        after: 'this.#fetcher.withdraw();',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/worker-handle.ci.test.ts',
      title: 'returns prefetched jobs immediately and without a failure, and waits for the running handler',
    },
  },
];
