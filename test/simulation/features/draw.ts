/** The part of a seed that concerns the feature workloads. It has its own random numbers, so other seeds are unaffected. */
import { QUEUE_LIMITS } from '../../../node/services/queues/limits.js';
import type { MischiefName } from '../mischief.js';
import { drawSkew, SKEW_MISCHIEF } from '../mischief-dates.js';
import { type Dice, FEATURE_NAMES, type FeatureName, type Swarm, type WorkName } from '../swarm.js';

/** The share of seeds that use a feature workload. */
const SHARE = 0.2;
/** Of the seeds in which one clock can be wrong, the share in which it is wrong by seconds from the start. */
const SKEWED = 0.7;
/** Faults of a skewed seed's clock for each other fault. */
const SKEW_HARM = 0.15;

export function isFeature(work: WorkName): work is FeatureName {
  return (FEATURE_NAMES as readonly string[]).includes(work);
}

/** Draws a feature workload, or undefined if the seed uses another workload. */
export function drawFeature(dice: Dice): FeatureName | undefined {
  return dice.happens(SHARE) ? dice.one(FEATURE_NAMES) : undefined;
}

/** Adds what a feature workload needs to a seed: several shards, a small queue, a skewed clock. */
export function drawFeatureSwarm(dice: Dice, swarm: Swarm): Swarm {
  const { workload, newcomers, astray, mischief } = swarm;
  const names = Object.keys(SKEW_MISCHIEF) as [MischiefName];
  const skews = Array.from({ length: Math.ceil(mischief.length * SKEW_HARM) }, () => dice.one(names));
  return {
    ...swarm,
    ...(newcomers === 0 && { shards: dice.one([1, 1, 2, 3]) }),
    ...(workload === 'batches' && { limits: { queue: { ...QUEUE_LIMITS, messages_max: dice.one([10, 30]) } } }),
    ...(astray !== '' && dice.happens(SKEWED) && { skew_ms: drawSkew(dice), mischief: [...mischief, ...skews] }),
  };
}
