/** Mutations that prove that each check of the `web-cache` workload can fail. */
import type { Mutation } from '../../mutation.js';

const ARBITER_FILE = 'node/services/cache/line-arbiter.ts';
const source = 'the model of the cache protocol';

export const WEB_CACHE_MUTATIONS: readonly Mutation[] = [
  {
    name: 'web-cache-stale-read',
    description: 'A lookup returns the stored value of a key whose owner has acknowledged a newer one.',
    source,
    edits: [{ file: 'node/services/cache/key-lookup.ts', before: 'line.owner > 0', after: 'line.isOrphaned' }],
    caughtBy: { workload: 'web-cache', seed: 2600032 },
  },
  {
    name: 'web-cache-lost-write',
    description: 'A stopping node releases its cache lines before it has flushed them, and loses acknowledged writes.',
    source,
    edits: [
      {
        file: 'protocol/client/cache/host.ts',
        before: '!this.hasUnflushedWrites && !this.controller.isAwaitingGrant',
        after: 'true',
      },
    ],
    caughtBy: { workload: 'web-cache', seed: 2600032 },
  },
  {
    name: 'web-cache-permanent-key-evicted',
    description: 'An eviction deletes the permanent value that the recalled owner has written back.',
    source,
    edits: [{ file: ARBITER_FILE, before: 'isEvicted = this.#keys.isBeingEvicted(key)', after: 'isEvicted = true' }],
    caughtBy: { workload: 'web-cache', seed: 2500004 },
  },
  {
    name: 'web-cache-stale-load',
    description: 'The deletion of an absent key leaves its load lease valid, so getOrSet() stores a stale value.',
    source,
    edits: [{ file: ARBITER_FILE, before: "change === 'unchanged' && 'value' in write", after: 'false' }],
    caughtBy: { workload: 'web-cache', seed: 2600032 },
  },
];
