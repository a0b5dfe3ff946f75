/** Mutations of durable steps: steps that run again, and stale workers that write. */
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
  {
    name: 'stale-worker-stores-step',
    description: 'A worker whose job was redelivered replaces the step result with which the new worker has continued.',
    source: SOURCE,
    edits: [
      {
        file: 'node/services/queues/extensions/job-update-service.ts',
        before: 'if (delivery === undefined) return undefined;',
        after: 'if (delivery === undefined || !endsDelivery(update)) return undefined;',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/steps.ci.test.ts',
      title: 'do not continue in a handler whose job was redelivered',
    },
  },
];
