/** Mutations of the BullMQ backend and its operations. */
import type { Mutation } from '../../mutation.js';

const SOURCE = 'Analysis of Concord: the BullMQ operations';

export const BULLMQ_MUTATIONS: readonly Mutation[] = [
  {
    name: 'bullmq-limiter-forgets-window',
    description: "A fetch replaces the count of the limiter's window, so that the window admits too many jobs.",
    source: SOURCE,
    edits: [{ file: 'node/services/queues/bullmq/attempts.ts', before: 'count + started,', after: 'started,' }],
    caughtBy: { workload: 'bullmq', seed: 239 },
  },
];
