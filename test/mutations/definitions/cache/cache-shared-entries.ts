/** Mutations of the rules by which flushes, evictions and a stopping cache share log entries. */
import type { Mutation } from '../../mutation.js';

const file = 'test/simulation/scenarios/cache/cache-shared-entries.ci.test.ts';

export const CACHE_SHARED_ENTRY_MUTATIONS: readonly Mutation[] = [
  {
    name: 'released-lines-still-served',
    description: 'A stopping cache serves hits after it has sent `line.release`, and returns a stale value.',
    source: 'the cache design',
    edits: [
      {
        file: 'protocol/client/cache/host.ts',
        before: "this.#release = 'sent';\n    this.#stopServing();",
        after: "this.#release = 'sent';",
      },
    ],
    caughtBy: { file, title: 'that the stopping node still serves' },
  },
  {
    name: 'release-ignores-waiting-requests',
    description: 'A shard frees released cache lines in key order, so a request waits for all earlier keys.',
    source: 'the cache design',
    edits: [
      {
        file: 'node/services/cache/line-releases.ts',
        before: 'withinBudget(at, directory.keysRecalledFrom(session))',
        after: '[]',
      },
    ],
    caughtBy: { file: 'test/unit/node/services/cache/line-release.test.ts', title: 'for which a request waits' },
  },
];
