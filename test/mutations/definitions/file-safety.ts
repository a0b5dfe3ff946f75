/** Mutations of the reported failure tolerance and of erasure. The simulator compares both with the disks. */
import type { Mutation } from '../mutation.js';

export const FILE_SAFETY_MUTATIONS: readonly Mutation[] = [
  {
    name: 'tolerance-ignores-files',
    description: 'The failure tolerance counts only the voters of Raft groups, although one node has the only copies.',
    source: 'Concord 0.8.0',
    edits: [
      {
        file: 'protocol/schema/failure-tolerance.ts',
        before: 'const files = fileSafetyOf(status);',
        after: 'const files = fileSafetyOf({ ...status, members: [] });',
      },
    ],
    caughtBy: { workload: 'file-safety', seed: 10 },
  },
  {
    name: 'unchecked-node-counts-as-holder',
    description: 'A node that has restarted without its files counts as a holder until it has reported the loss.',
    source: 'Analysis of Concord',
    edits: [
      { file: 'protocol/schema/cluster-reports.ts', before: 'state?.file_copies?.confirmed !== false && ', after: '' },
    ],
    caughtBy: { workload: 'file-safety', seed: 10 },
  },
  {
    name: 'census-ignores-fetched-versions',
    description: 'The census misses that a node has fetched its missing files, so the cluster never becomes healthy.',
    source: 'Analysis of Concord',
    edits: [
      {
        file: 'node/services/files/copy-census.ts',
        before: '[...a.missing, ...b.missing].filter(',
        after: '[...b.missing].filter(',
      },
    ],
    caughtBy: { workload: 'file-safety', seed: 10 },
  },
  {
    name: 'erasure-leaves-mostly-live-packs',
    description: 'An erasure rewrites only the packs that are mostly garbage, so small purged files stay on the disk.',
    source: 'Concord 0.8.0',
    edits: [
      { file: 'node/files/pack-set.ts', before: 'liveChunks < chunks.length', after: '2 * liveChunks < chunks.length' },
    ],
    caughtBy: { workload: 'file-safety', seed: 8 },
  },
  {
    name: 'path-purge-fails-other-uploads',
    description: 'The purge of one path voids the staged uploads of all other paths, as `file.purge` does.',
    source: 'Analysis of Concord',
    edits: [
      {
        file: 'node/services/files/file-service.ts',
        before: 'this.#changeCounter.put(ERASED_AT_KEY, at.time);',
        after: 'for (const key of [ERASED_AT_KEY, PURGED_AT_KEY]) this.#changeCounter.put(key, at.time);',
      },
    ],
    caughtBy: { workload: 'file-safety', seed: 10 },
  },
];
