/**
 * Generates a seed's membership changes. They are chosen after the simulator's older settings, so that existing seeds
 * keep their behaviour.
 */
import type { FaultName } from '../faults/cluster-faults.js';
import { MEMBERSHIP_FAULTS } from '../faults/membership-faults.js';
import type { Dice, SeedConfig, WallClockConfig } from './seed-config.js';

/** Share of seeds with membership changes. Most bugs are unrelated to membership and appear sooner without them. */
const MEMBERSHIP_SEED_SHARE = 0.25;
/** Number of membership faults added per existing fault in a seed's fault list. */
const MEMBERSHIP_FAULT_RATIO = 0.5;
/** Queue names that hash to different shards, if the cluster has enough shards. */
const QUEUE_NAMES = ['default', 'd', 'b', 'e'] as const;

/** A seed's shard count, replica placement and membership settings. */
export interface MembershipConfig {
  readonly shards: number;
  /** Replication factor of each shard. */
  readonly copies: number;
  /** The zone of each node. Absent from seeds without zones, whose replication factor also never changes. */
  readonly zones?: Readonly<Record<string, string>>;
  /** Time after which an unresponsive member's replicas are moved to other nodes, in ms. */
  readonly replace_ms: number;
  /** Maximum number of nodes that can join. 0 disables membership changes. */
  readonly newcomers: number;
}

const FIXED_MEMBERSHIP: MembershipConfig = { shards: 1, copies: 3, replace_ms: 300_000, newcomers: 0 };

/** Randomly decides whether a seed has membership changes, and adds their settings and faults. */
export function drawMembershipConfig<S extends Omit<SeedConfig, keyof MembershipConfig | keyof WallClockConfig>>(
  dice: Dice,
  config: S,
): S & MembershipConfig {
  if (!dice.happens(MEMBERSHIP_SEED_SHARE)) return { ...config, ...FIXED_MEMBERSHIP };
  const shards = dice.pick([1, 1, 2, 3, 4]);
  const [first, ...others] = QUEUE_NAMES.slice(0, Math.max(shards, config.queues.length));
  const { corruptibleNode, faults } = config;
  return {
    ...config,
    queues: [first ?? 'default', ...others],
    faults: [...faults, ...drawMembershipFaults(dice, Math.ceil(faults.length * MEMBERSHIP_FAULT_RATIO))],
    shards,
    // Use two replicas only if no node's disk can be corrupted, because a shard with two replicas needs both.
    copies: dice.pick([3, 3, 3, corruptibleNode === '' ? 2 : 3, 5]),
    replace_ms: dice.pick([3000, 10_000, 300_000]),
    newcomers: 1 + dice.below(4),
  };
}

function drawMembershipFaults(dice: Dice, count: number): FaultName[] {
  const names = Object.keys(MEMBERSHIP_FAULTS) as [keyof typeof MEMBERSHIP_FAULTS];
  return Array.from({ length: count }, () => dice.pick(names));
}
