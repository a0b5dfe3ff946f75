/**
 * Generates a seed's configuration for the feature workloads. It uses a separate random stream, so seeds with other
 * workloads are unaffected.
 */
import { DEFAULT_RAFT_SETTINGS } from '../../../../node/raft/types.js';
import { CACHE_LINE_LIMITS } from '../../../../node/services/cache/limits.js';
import { QUEUE_LIMITS } from '../../../../node/services/queues/core/limits.js';
import { drawSkew, SKEW_FAULTS } from '../../faults/clock-faults.js';
import type { FaultName } from '../../faults/cluster-faults.js';
import {
  type Dice,
  FEATURE_NAMES,
  type FeatureName,
  type SeedConfig,
  type WorkloadName,
} from '../../seeds/seed-config.js';

/** Fraction of seeds that run a feature workload. */
const FEATURE_SEED_SHARE = 0.2;
/**
 * Groups of workloads that each take a fraction of the remaining seeds, in this order. Appending a group leaves the
 * workload of nearly all other seeds unchanged.
 */
const SEPARATE_DRAWS: { names: [FeatureName, ...FeatureName[]]; share: number }[] = [
  { names: ['flows'], share: 0.04 },
  { names: ['elections'], share: 0.02 },
  { names: ['watches', 'watched-caches'], share: 0.04 },
  { names: ['transactions'], share: 0.03 },
  { names: ['steps'], share: 0.03 },
  { names: ['keys'], share: 0.03 },
  { names: ['partitions'], share: 0.02 },
  { names: ['guards'], share: 0.02 },
  // These run only with `--work` or `--each-work`, so that no other seed changes its workload.
  { names: ['bullmq', 'leases', 'large-jobs'], share: 0 },
];
const SEPARATELY_DRAWN = SEPARATE_DRAWS.flatMap(({ names }) => names);
/** A watcher that misses two changes must list the keys again. */
const LOW_WATCH_LIMITS = { ...CACHE_LINE_LIMITS, prefix_changes_max: 1, watch_changes_max: 4 };
/** Among seeds in which one clock can be wrong, the fraction in which it is off by seconds from the start. */
const SKEWED_SEED_SHARE = 0.7;
/** Ratio of clock skew faults to other faults in a seed with a skewed clock. */
const SKEW_FAULT_RATIO = 0.15;
/** The other workloads keep the seeds whose network is too slow for their election timeout, and that have no leader. */
const WORKLOADS_WITH_FITTED_TIMEOUTS: readonly WorkloadName[] = [
  'bullmq',
  'keys',
  'partitions',
  'unique',
  'large-jobs',
  'guards',
];

export function isFeatureWorkload(workload: WorkloadName): workload is FeatureName {
  return (FEATURE_NAMES as readonly string[]).includes(workload);
}

/** Picks a random feature workload. Returns undefined if the seed uses another kind of workload. */
export function pickFeatureWorkload(dice: Dice): FeatureName | undefined {
  if (dice.happens(FEATURE_SEED_SHARE))
    return dice.pick(FEATURE_NAMES.filter((name) => !SEPARATELY_DRAWN.includes(name)) as [FeatureName]);
  for (const { names, share } of SEPARATE_DRAWS) if (dice.happens(share)) return dice.pick(names);
  return undefined;
}

/** Extends a seed's configuration with what a feature workload needs: several shards, a small queue, a skewed clock. */
export function drawFeatureConfig(seed: number, dice: Dice, config: SeedConfig): SeedConfig {
  const { workload, newcomers, astray, faults, raft, networkDelay_ms } = config;
  const { election_ms, heartbeat_ms } = DEFAULT_RAFT_SETTINGS;
  const needsDefaultTimeouts =
    WORKLOADS_WITH_FITTED_TIMEOUTS.includes(workload) && (raft.election_ms ?? election_ms) <= networkDelay_ms.spread;
  const names = Object.keys(SKEW_FAULTS) as [FaultName];
  const skews = Array.from({ length: Math.ceil(faults.length * SKEW_FAULT_RATIO) }, () => dice.pick(names));
  return {
    ...config,
    ...(needsDefaultTimeouts && { raft: { ...raft, election_ms, heartbeat_ms } }),
    ...(newcomers === 0 && { shards: dice.pick([1, 1, 2, 3]) }),
    ...(workload === 'batches' && { limits: { queue: { ...QUEUE_LIMITS, messages_max: dice.pick([10, 30]) } } }),
    ...(workload === 'bullmq' && { limits: { work_rows_max: dice.pick([20, 100]) } }),
    // A change of the backend then cannot affect what the odd seeds do.
    ...(workload === 'bullmq' && { usesBullMQBackend: seed % 2 === 0 }),
    ...(workload === 'guards' && newcomers === 0 && dice.happens(0.3) && { olderNodes: config.nodeIds.slice(0, 1) }),
    ...(workload === 'watches' && dice.happens(0.5) && { limits: { cacheLines: LOW_WATCH_LIMITS } }),
    ...(astray !== '' &&
      dice.happens(SKEWED_SEED_SHARE) && { wrongClockError_ms: drawSkew(dice), faults: [...faults, ...skews] }),
  };
}
