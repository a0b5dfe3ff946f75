/** Generates the configuration of `slow-nodes`, which runs a basic workload beside slow and drained nodes. */
import { SLOW_MINORITY_FAULTS } from '../faults/slow-node-faults.js';
import type { Dice, SeedConfig, WorkloadName } from './seed-config.js';

const RESTART = 'graceful restart with this release';
const MINORITY_FAULT_NAMES = Object.keys(SLOW_MINORITY_FAULTS) as [keyof typeof SLOW_MINORITY_FAULTS];

export function drawSlowNodeWorkload(dice: Dice): WorkloadName {
  return dice.pick(['queue', 'locks', 'caches', 'caches', 'workers', 'files']);
}

export function addSlowNodes(dice: Dice, { zones: _, ...config }: SeedConfig): SeedConfig {
  const size = dice.pick([3, 3, 5]);
  const nodeIds = Array.from({ length: size }, (_, i) => `n${i + 1}`);
  const firstSlow = dice.below(size);
  const slowNodes = [...nodeIds, ...nodeIds].slice(firstSlow, firstSlow + (size === 5 ? dice.pick([1, 2]) : 1));
  const olderNodes = nodeIds.slice(0, dice.pick([0, 0, 0, 0, 1, 2]));
  const upgrades = dice.happens(0.5) ? olderNodes.map((): typeof RESTART => RESTART) : [];
  const { election_ms, heartbeat_ms, thrift_ms, ...limits } = config.raft;
  return {
    ...config,
    nodeIds,
    slowNodes,
    olderNodes,
    shards: dice.pick([2, 3, 4]),
    copies: dice.pick([3, 3, size]),
    newcomers: 0,
    replace_ms: 300_000,
    corruptibleNode: '',
    astray: '',
    // A node is slow only in comparison, so the others need a fast network, and the default timeouts.
    raft: limits,
    networkDelay_ms: { min: 0.1, spread: dice.pick([0.4, 3]) },
    frameFaults: null,
    scheduledFaults: [dice.pick(MINORITY_FAULT_NAMES), ...upgrades],
    faults: ['drain', 'drain', 'death of a fast node', 'death of a fast node', 'stop', 'kill -9', 'slow sync'],
    faultInterval_ms: dice.pick([6000, 12_000]),
    faultPhase_ms: 60_000,
  };
}
