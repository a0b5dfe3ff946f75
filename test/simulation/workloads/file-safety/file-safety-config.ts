/** Draws the cluster of a seed of the `file-safety` workload. */

import type { FaultName } from '../../faults/cluster-faults.js';
import { drawZoneLayout, ZONE_FAULTS } from '../../faults/zone-faults.js';
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';

const FAULT_NAMES = ['kill -9', 'power cut', 'pause', 'isolation', ...Object.keys(ZONE_FAULTS)] as FaultName[];

/** Gives a seed a fast network and the default Raft timeouts, so that only its episodes delay the copies of files. */
export function addFileSafety(dice: Dice, config: SeedConfig): SeedConfig {
  const { zones: _, ...withoutZones } = config;
  return {
    ...withoutZones,
    ...(dice.happens(0.4) && { zones: drawZoneLayout(dice) }),
    nodeIds: Array.from({ length: dice.pick([1, 1, 3, 3, 3, 3, 3, 5]) }, (_, i) => `n${i + 1}`),
    shards: dice.pick([1, 1, 1, 2]),
    copies: 3,
    replace_ms: 300_000,
    compare_ms: 0,
    corruptibleNode: '',
    astray: '',
    raft: {},
    // With the shorter period, garbage collection runs during the episodes.
    files: { keep_ms: dice.pick([60_000, 3_600_000]) },
    faults: FAULT_NAMES,
    scheduledFaults: [],
    faultInterval_ms: 1000,
  };
}
