/** Mutations of watches and ephemeral keys: missed changes, stale copies and keys that are deleted for the wrong session. */
import type { Mutation } from '../../mutation.js';

const ARBITER_FILE = 'node/services/cache/line-arbiter.ts';
const MONITOR_FILE = 'protocol/client/session/connection-monitor.ts';

export const WATCH_MUTATIONS: readonly Mutation[] = [
  {
    name: 'restore-needs-all-nodes',
    description:
      'A client notices a restore only if every address refuses it, so its calls wait for a smaller cluster.',
    source: 'analysis of Concord',
    edits: [{ file: MONITOR_FILE, before: 'refusing.find(isMember)', after: 'refusing.filter(isMember)[all.length]' }],
    caughtBy: {
      file: 'test/simulation/scenarios/sessions/long-running-calls.ci.test.ts',
      title: 'report the other cluster to',
    },
  },
  {
    name: 'stray-node-counts-as-restore',
    description: "Another cluster's node at one member's address ends all watches while the right nodes restart.",
    source: 'analysis of Concord',
    edits: [{ file: MONITOR_FILE, before: ' && !this.#strayAddresses.has(address)', after: " && address !== ''" }],
    caughtBy: {
      file: 'test/simulation/scenarios/sessions/long-running-reports.ci.test.ts',
      title: 'for a restore, even while the right nodes restart',
    },
  },
  {
    name: 'watch-lists-owned-key',
    description:
      "A listing returns the shard's value of a key that a cache still owns, and so misses acknowledged writes.",
    source: 'analysis of Concord',
    edits: [{ file: 'node/services/cache/watch-pages.ts', before: ' || (lines.get(key)?.owner ?? 0) > 0', after: '' }],
    caughtBy: { workload: 'watches', seed: 1200062 },
  },
  {
    name: 'watch-keeps-unlisted-keys',
    description: 'A watcher that lists the keys again does not report the keys that were deleted in the meantime.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/client/cache/shard-watch.ts',
        before: 'new Set(this.#versionByKey.keys())',
        after: 'new Set()',
      },
    ],
    caughtBy: {
      file: 'test/simulation/scenarios/cache/watches.ci.test.ts',
      title: 'lists again after the loss of its session, and reports only the differences',
    },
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
