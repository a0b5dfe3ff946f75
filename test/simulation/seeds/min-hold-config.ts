/** Decides whether a seed of the `locks` or `leases` workload uses minimum holds, and begins with older nodes. */
import type { Dice, SeedConfig } from './seed-config.js';

const RESTART = 'graceful restart with this release';

export function addMinHolds(dice: Dice, config: SeedConfig): SeedConfig {
  if (dice.happens(0.5)) return config;
  const { nodeIds, newcomers, scheduledFaults, locks, workload } = config;
  const olderNodes = nodeIds.slice(0, newcomers > 0 || workload !== 'locks' ? 0 : dice.pick([0, 0, 1, 3]));
  return {
    ...config,
    locks: { ...locks, hasMinHolds: true },
    olderNodes,
    scheduledFaults: [...olderNodes.map((): typeof RESTART => RESTART), ...scheduledFaults],
  };
}
