/** File storage mutations: contents that are not durable, and removed files that are still found. */
import type { Mutation } from '../mutation.js';

const SERVICE_FILE = 'node/services/files/file-service.ts';

const PACKS_FILE = 'node/files/pack-files.ts';
const REPLICATOR_FILE = 'node/files/chunk-replicator.ts';

export const FILE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'removed-file-still-found',
    description: 'A lookup still finds a file that was removed.',
    source: 'minio: deleted objects that reappear',
    edits: [
      {
        file: SERVICE_FILE,
        before: 'return row === undefined || row.deletionNumber > 0 ? undefined : row;',
        after: 'return row;',
      },
    ],
    caughtBy: { workload: 'files', seed: 400011 },
  },
  {
    name: 'chunks-not-synced',
    description: 'A node acknowledges a chunk before the chunk is synced to its disk.',
    source: "Concord's checklist: acknowledged data survives a power failure",
    edits: [{ file: PACKS_FILE, before: 'else file.sync(next);', after: 'else next(null);' }],
    caughtBy: {
      file: 'test/unit/node/files/chunk-store.ci.test.ts',
      title: 'keeps every acknowledged chunk after a power failure at any moment, and never returns a partial chunk',
    },
  },
  {
    name: 'file-committed-with-one-replica',
    description: 'A file is committed when only one node has its contents.',
    source: "Concord's checklist: the cluster survives the loss of any one node",
    edits: [
      {
        file: REPLICATOR_FILE,
        before: 'Math.max(Math.min(2, members.length), this.#host.quorumOf(members).nodes)',
        after: '1',
      },
      {
        file: REPLICATOR_FILE,
        before: 'confirmedAt.size >= needed && quorum.isMetBy([...confirmedAt.keys()])',
        after: "confirmedAt.size >= (wanted === 'all' ? needed : 1)",
      },
      { file: SERVICE_FILE, before: '!this.quorumOf(memberIds).isMetBy(staged)', after: 'staged.length < 1' },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/files/files.ci.test.ts',
      title: 'does not count a node as a replica of a chunk that it has lost and not yet refetched',
    },
  },
];
