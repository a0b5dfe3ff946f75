/** The part of a seed that changes the members of its cluster. It is drawn after everything else, so that older seeds stay what they were. */
import type { FaultName } from './mischief.js';
import { MEMBERSHIP_FAULTS } from './mischief-members.js';
import type { Dice, SeedConfig, WallClockConfig } from './swarm.js';

/** The share of such seeds: most bugs have nothing to do with members, and show sooner without changes. */
const MEMBERSHIP_SEED_SHARE = 0.25;
/** The share of members joining or leaving among all faults. */
const MEMBERSHIP_FAULT_RATIO = 0.5;
/** Each of these queues is in another shard, if there are as many shards. */
const QUEUES = ['default', 'd', 'b', 'e'] as const;

/** The size of a cluster, and how it may change. */
export interface MembershipConfig {
  readonly shards: number;
  /** Wanted replicas of each shard. */
  readonly copies: number;
  /** The zone of each node. Absent from seeds without zones, whose replication factor also never changes. */
  readonly zones?: Readonly<Record<string, string>>;
  /** A member that has been silent for this long is replaced, ms. */
  readonly replace_ms: number;
  /** Nodes that may join; 0: the members never change. */
  readonly newcomers: number;
}

const FIXED_MEMBERSHIP: MembershipConfig = { shards: 1, copies: 3, replace_ms: 300_000, newcomers: 0 };

/** Draws whether a seed's members change, and how. */
export function drawMembershipConfig<S extends Omit<SeedConfig, keyof MembershipConfig | keyof WallClockConfig>>(
  dice: Dice,
  config: S,
): S & MembershipConfig {
  if (!dice.happens(MEMBERSHIP_SEED_SHARE)) return { ...config, ...FIXED_MEMBERSHIP };
  const shards = dice.pick([1, 1, 2, 3, 4]);
  const [first, ...others] = QUEUES.slice(0, Math.max(shards, config.queues.length));
  const { corruptibleNode, faults } = config;
  return {
    ...config,
    queues: [first ?? 'default', ...others],
    faults: [...faults, ...drawMembershipFaults(dice, Math.ceil(faults.length * MEMBERSHIP_FAULT_RATIO))],
    shards,
    // When a shard has only two replicas, none may be on a node whose disk is damaged.
    copies: dice.pick([3, 3, 3, corruptibleNode === '' ? 2 : 3, 5]),
    replace_ms: dice.pick([3000, 10_000, 300_000]),
    newcomers: 1 + dice.below(4),
  };
}

function drawMembershipFaults(dice: Dice, count: number): FaultName[] {
  const names = Object.keys(MEMBERSHIP_FAULTS) as [keyof typeof MEMBERSHIP_FAULTS];
  return Array.from({ length: count }, () => dice.pick(names));
}
