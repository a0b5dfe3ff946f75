/** Flow mutations: parents that run too early, never run, or read wrong results. */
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
    name: 'child-result-not-sent',
    description: "A worker sends a child's result only if the queue retains events, so the parent reads no result.",
    source: 'analysis of Concord',
    edits: [
      {
        file: FLOWS_FILE,
        before: "[['needs_result', true]]",
        after: '[]',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/queues/flows.ci.test.ts',
      title: "passes each child's result or error to the parent, although no queue has keep_ms",
    },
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
