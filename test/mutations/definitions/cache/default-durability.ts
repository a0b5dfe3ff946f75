/** Mutations of the default durability, which power failures of all nodes must reveal. */
import type { Mutation } from '../../mutation.js';

const source = 'the default of release 0.9.0';

export const DEFAULT_DURABILITY_MUTATIONS: readonly Mutation[] = [
  {
    name: 'writes-default-to-memory',
    description: 'A write without `durability` is acknowledged from memory, so a power failure undoes it.',
    source,
    edits: [
      {
        file: 'protocol/client/cache/options.ts',
        before: "durability: unknown = 'quorum'",
        after: "durability: unknown = 'memory'",
      },
    ],
    caughtBy: { workload: 'power-cuts', seed: 1 },
  },
  {
    name: 'stores-default-to-memory',
    description: "An adapter's store without `durability` writes to memory, so a power failure restores an old value.",
    source,
    edits: [
      {
        file: 'protocol/client/adapters/key-space.ts',
        before: 'durability ?? undefined',
        after: "durability ?? 'memory'",
      },
    ],
    caughtBy: { workload: 'power-cuts', seed: 8 },
  },
];
