/** Mutations of evictable keys: lost permanent values and stale copies. */
import type { Mutation } from '../../mutation.js';

const SCENARIOS = 'test/simulation/scenarios/cache/evictable-keys.ci.test.ts';
const DIFFERENTIAL = 'test/differential/scenarios/evictions.ci.test.ts';

export const EVICTION_MUTATIONS: readonly Mutation[] = [
  {
    name: 'eviction-ignores-write-back',
    description: 'A recalled key is deleted although its owner has written it.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/cache/key-store.ts',
        before: 'rank !== undefined && !this.evictionOrder.has(rank)',
        after: 'rank === undefined || !this.evictionOrder.has(rank)',
      },
    ],
    caughtBy: { file: DIFFERENTIAL, title: 'only if its owner has not written it' },
  },
  {
    name: 'eviction-without-recall',
    description: 'An eviction leaves the cached copies of the key.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/cache/eviction-service.ts',
        before: 'deleteAbandonedKey(key, at, effects)',
        after: 'applyChange(key, { value: null, expire_ms: 0 }, at)',
      },
    ],
    caughtBy: { file: SCENARIOS, title: 'are deleted for near caches' },
  },
  {
    name: 'eviction-includes-later-writes',
    description: 'An eviction also deletes keys that are written after it.',
    source: 'analysis of Concord',
    edits: [
      { file: 'node/services/cache/eviction-order.ts', before: 'Math.min(through, this.lastRank)', after: 'through' },
    ],
    caughtBy: { file: DIFFERENTIAL, title: 'evicts within the work budget' },
  },
  {
    name: 'eviction-behind-waiters',
    description: 'A key is evicted although requests wait for it.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/cache/eviction-service.ts',
        before: 'lines.get(key)?.waiting.length',
        after: 'lines.get(key)?.isOrphaned',
      },
    ],
    caughtBy: { file: DIFFERENTIAL, title: 'spares a key for which a request waits' },
  },
  {
    name: 'evictable-before-rules-switch',
    description: 'A shard stores the mark while older replicas ignore it.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'node/services/cache/coherence-service.ts',
        before: 'at.rulesVersion >= RULES_V8 && endsWithMarker',
        after: 'endsWithMarker',
      },
    ],
    caughtBy: { file: DIFFERENTIAL, title: 'under the rules of 0.7.0' },
  },
  {
    name: 'plain-write-stays-evictable',
    description: 'A permanent value inherits the mark of the value that it replaces.',
    source: 'analysis of Concord',
    edits: [
      {
        file: 'protocol/coherence/cache-write.ts',
        before: 'evictable ?? wasEvictable',
        after: 'evictable || wasEvictable',
      },
    ],
    caughtBy: { file: SCENARIOS, title: 'get, keep and lose the mark' },
  },
  {
    name: 'backup-record-loses-mark',
    description: 'A recovered value is no longer evictable.',
    source: 'analysis of Concord',
    edits: [{ file: 'protocol/coherence/wire.ts', before: '[...fields, true]', after: 'fields' }],
    caughtBy: { file: SCENARIOS, title: 'are recovered from the backup replica' },
  },
];
