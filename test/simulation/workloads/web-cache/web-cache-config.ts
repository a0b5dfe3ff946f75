/** Generates a seed's configuration for the `web-cache` workload. */
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';

const RESTART = 'graceful restart with this release';
/** Ratio of graceful restarts to a seed's other faults. */
const RESTART_RATIO = 0.15;
/** Space for about one or three keys. */
const EVICTION_BUDGETS_BYTES = [300, 700] as const;

export function addWebCache(dice: Dice, config: SeedConfig): SeedConfig {
  const { nodeIds, newcomers, faults, scheduledFaults, cache, caches } = config;
  const olderNodes = nodeIds.slice(0, newcomers > 0 ? 0 : dice.pick([0, 0, 0, 1, 3]));
  const restarts = (count: number) => Array.from({ length: count }, (): typeof RESTART => RESTART);
  return {
    ...config,
    ...(newcomers === 0 && { shards: dice.pick([1, 2, 3]) }),
    olderNodes,
    faults: [...faults, ...restarts(Math.ceil(faults.length * RESTART_RATIO))],
    scheduledFaults: [...restarts(Math.max(1, olderNodes.length)), ...scheduledFaults],
    cache: { ...cache, evictable_bytes: dice.pick(EVICTION_BUDGETS_BYTES) },
    // The register's versions count without gaps, because no two keys of the workload share a version counter.
    caches: { ...caches, keys: [...caches.keys, 'e', 'f'] },
  };
}
