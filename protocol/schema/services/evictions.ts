/** Declares the eviction of keys that were written as evictable. */

import { list, u53 } from '../../encoding/fields.js';
import { identifier } from '../primitives/bounds.js';
import { counter, gauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { OPERATE_ACCESS } from '../primitives/permissions.js';
import { formatCounted } from './command-format.js';
import { command, limit } from './service.js';

const spared_keys_max = limit(200, 'Recently used keys that one `line.evict` exempts from eviction.');
const rank = identifier('rank', u53);

export const EVICTION_SERVICE = {
  home: 'shard',
  limits: { spared_keys_max },
  // A full budget is normal, so these are not gauges with a limit, which would raise alerts.
  metrics: {
    evictable_keys: gauge('keys', [], 'Evictable keys in the shards that have a replica on this node.'),
    evictable_budget_keys: gauge('keys', [], "Evictable keys that this node's shards can have before they evict some."),
    evictable_bytes: gauge(
      'bytes',
      [],
      'Approximate size of the evictable keys in the shards that have a replica on this node.',
    ),
    evictable_budget_bytes: gauge(
      'bytes',
      [],
      "Size that the evictable keys of this node's shards can reach within its own budget. A shard evicts keys once a majority of its replicas is over budget.",
    ),
    evicted_keys_total: counter(
      'keys',
      [],
      'Evictable keys that were deleted to make room, in the shards that have a replica on this node.',
    ),
  },
  operations: {
    'line.evict': command(144, {
      isHousekeeping: true,
      // Nodes send this command continually while the budget is full.
      audit: 'if forbidden',
      since: 8,
      needs: OPERATE_ACCESS,
      argument: params(
        param('through', rank, 'the highest rank to evict'),
        param('spared', list(rank, spared_keys_max.value), 'the ranks of the keys that get a new rank instead'),
      ),
      result: u53,
      description:
        "Deletes a shard's oldest evictable keys. Each stored write of an evictable value gets the shard's next number, its rank, so a key that has been written again is not affected. The deletions continue in later log entries, and each first recalls the key's cached copies. Nodes send this command if the keys exceed their budget. Result: the number of spared keys.",
      text: ({ through, spared }) => `evict keys through ${through}, spare ${spared.length}`,
      summary: ({ spared }) => `evict the oldest evictable keys, except ${formatCounted(spared.length, 'key')} in use`,
    }),
  },
} as const;
