/** Mutations of watches and ephemeral keys: missed changes, stale copies and keys that are deleted for the wrong session. */
import type { Mutation } from '../../mutation.js';

const ARBITER_FILE = 'node/services/cache/line-arbiter.ts';

export const WATCH_MUTATIONS: readonly Mutation[] = [
  {
    name: 'watch-lists-owned-key',
    description:
      "A listing returns the shard's value of a key that a cache still owns, and so misses acknowledged writes.",
    source: 'analysis of Concord',
    edits: [{ file: 'node/services/cache/watch-pages.ts', before: ' || (lines.get(key)?.owner ?? 0) > 0', after: '' }],
    caughtBy: { workload: 'watches', seed: 1200062 },
  },
  {
    name: 'ephemeral-key-deleted-without-recall',
    description: 'The key of an ended session is deleted without a recall, so caches keep serving its value.',
    source: 'analysis of Concord',
    edits: [
      {
        file: ARBITER_FILE,
        before: 'if (!this.directory.isExpiring(key)) this.#enqueueDeletion(key, at, effects);',
        after: 'this.applyChange(key, { value: null, expire_ms: 0 }, at);',
      },
    ],
    caughtBy: { workload: 'watches', seed: 1 },
  },
  {
    name: 'ephemeral-key-keeps-first-session',
    description: 'An ephemeral key that another session takes over is still deleted when its first session ends.',
    source: 'analysis of Concord',
    edits: [
      {
        file: ARBITER_FILE,
        before: 'if (boundSession > 0) bindings.set(',
        after: 'if (boundSession > 0 && !bindings.has(key)) bindings.set(',
      },
    ],
    caughtBy: { workload: 'watches', seed: 1 },
  },
];
