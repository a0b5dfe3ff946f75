/** Mutations of durable steps: steps that run again. */
import type { Mutation } from '../../mutation.js';

const SOURCE = 'Analysis of Concord: durable steps';

export const STEP_MUTATIONS: readonly Mutation[] = [
  {
    name: 'large-state-not-marked',
    description: 'A job whose state is too large for its delivery arrives without any, so its stored steps run again.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/state/job-records.ts',
        before: "return state === undefined ? [] : [['state', state]];",
        after: "return state ? [['state', state]] : [];",
      },
    ],
    caughtBy: { workload: 'steps', seed: 154 },
  },
];
