/** Mutations of the failure tolerance that the cluster reports. The simulator compares it with the disks. */
import type { Mutation } from '../mutation.js';

export const FILE_SAFETY_MUTATIONS: readonly Mutation[] = [
  {
    name: 'tolerance-ignores-files',
    description: 'The failure tolerance counts only the voters of Raft groups, although one node has the only copies.',
    source: 'Concord 0.8.0',
    edits: [
      {
        file: 'tui/health/failure-tolerance.ts',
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
    edits: [{ file: 'tui/health/file-copies.ts', before: 'state?.file_copies?.confirmed !== false && ', after: '' }],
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
    name: 'ordinary-upload-raises-warning',
    description: 'A node reports that it lacks files as soon as an upload commits without it.',
    source: 'Analysis of Concord',
    edits: [
      { file: 'node/files/version-sync.ts', before: 'const OVERDUE_MS = 10_000;', after: 'const OVERDUE_MS = 0;' },
    ],
    caughtBy: { file: 'test/simulation/workloads/file-safety/seeds.ci.test.ts', title: 'raises no alarm' },
  },
  {
    name: 'tolerance-ignores-previous-voters',
    description: 'During joint consensus only the new voters count, although they can still lack committed entries.',
    source: 'Concord 0.8.0',
    edits: [
      {
        file: 'node/monitoring/node-status.ts',
        before: 'outgoing.length > 0);',
        after: 'outgoing.length < 0);',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/membership/joint-tolerance.ci.test.ts',
      title: 'stays 0 until the previous voter',
    },
  },
];
