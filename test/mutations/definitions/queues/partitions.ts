/** Mutations of the limits per partition. */
import type { Mutation } from '../../mutation.js';

export const PARTITION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'late-extend-bypasses-partition-limit',
    description: 'A worker regains its requeued job although the partition is at its concurrency limit.',
    source: 'Analysis of Concord: limits per partition',
    edits: [
      {
        file: 'node/services/queues/consumers/dispatch.ts',
        before: ' > 0 && lifecycle.partitions.canBeInFlight(queue, id);',
        after: ' > 0 && id > 0;',
      },
    ],
    caughtBy: { workload: 'partitions', seed: 2000004 },
  },
];
