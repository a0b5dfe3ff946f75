/** Flow mutations: parents that run too early or never. */
import type { Mutation } from '../../mutation.js';

const FLOWS_FILE = 'node/services/queues/flows/flows.ts';

export const FLOW_MUTATIONS: readonly Mutation[] = [
  {
    name: 'redriven-parent-not-blocked',
    description: 'A failed parent that is redriven before its dead child is delivered without waiting for that child.',
    source: 'analysis of Concord',
    edits: [
      {
        file: FLOWS_FILE,
        before: '!== undefined) this.#block(queue, id);',
        after: "=== 'group') this.#block(queue, id);",
      },
    ],
    caughtBy: { workload: 'flows', seed: 154 },
  },
  {
    name: 'detached-child-still-awaited',
    description: 'A parent keeps waiting for a child that was detached.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/queues/extensions/job-update-service.ts',
        before: 'if (update.detach)',
        after: 'if (update.detach === false)',
      },
    ],
    caughtBy: { workload: 'flows', seed: 193 },
  },
];
