/** The part of a seed that concerns the feature workloads. It has its own random numbers, so other seeds are unaffected. */
import { QUEUE_LIMITS } from '../../../node/services/queues/limits.js';
import type { FaultName } from '../mischief.js';
import { drawSkew, SKEW_FAULTS } from '../mischief-dates.js';
import { type Dice, FEATURE_NAMES, type FeatureName, type SeedConfig, type WorkloadName } from '../swarm.js';

/** The share of seeds that use a feature workload. */
const FEATURE_SEED_SHARE = 0.2;
/** Of the seeds in which one clock can be wrong, the share in which it is wrong by seconds from the start. */
const SKEWED_SEED_SHARE = 0.7;
/** Faults of a skewed seed's clock for each other fault. */
const SKEW_FAULT_RATIO = 0.15;

export function isFeature(workload: WorkloadName): workload is FeatureName {
  return (FEATURE_NAMES as readonly string[]).includes(workload);
}

/** Draws a feature workload, or undefined if the seed uses another workload. */
export function drawFeature(dice: Dice): FeatureName | undefined {
  return dice.happens(FEATURE_SEED_SHARE) ? dice.pick(FEATURE_NAMES) : undefined;
}

/** Adds what a feature workload needs to a seed: several shards, a small queue, a skewed clock. */
export function drawFeatureConfig(dice: Dice, config: SeedConfig): SeedConfig {
  const { workload, newcomers, astray, faults } = config;
  const names = Object.keys(SKEW_FAULTS) as [FaultName];
  const skews = Array.from({ length: Math.ceil(faults.length * SKEW_FAULT_RATIO) }, () => dice.pick(names));
  return {
    ...config,
    ...(newcomers === 0 && { shards: dice.pick([1, 1, 2, 3]) }),
    ...(workload === 'batches' && { limits: { queue: { ...QUEUE_LIMITS, messages_max: dice.pick([10, 30]) } } }),
    ...(astray !== '' && dice.happens(SKEWED_SEED_SHARE) && { skew_ms: drawSkew(dice), faults: [...faults, ...skews] }),
  };
}
