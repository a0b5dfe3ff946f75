/** The part of a seed that changes the members of its cluster. It is drawn after everything else, so that older seeds stay what they were. */
import type { MischiefName } from './mischief.js';
import { MEMBER_MISCHIEF } from './mischief-members.js';
import type { DateSwarm, Dice, Swarm } from './swarm.js';

/** The share of such seeds: most bugs have nothing to do with members, and show sooner without changes. */
const CHANGING = 0.25;
/** The share of members joining or leaving among all faults. */
const SHARE = 0.5;
/** Each of these queues is in another shard, if there are as many shards. */
const QUEUES = ['default', 'd', 'b', 'e'] as const;

/** The size of a cluster, and how it may change. */
export interface Changes {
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

const NONE: Changes = { shards: 1, copies: 3, replace_ms: 300_000, newcomers: 0 };

/** Draws whether a seed's members change, and how. */
export function drawChanges<S extends Omit<Swarm, keyof Changes | keyof DateSwarm>>(dice: Dice, swarm: S): S & Changes {
  if (!dice.happens(CHANGING)) return { ...swarm, ...NONE };
  const shards = dice.one([1, 1, 2, 3, 4]);
  const [first, ...others] = QUEUES.slice(0, Math.max(shards, swarm.queues.length));
  const { frail, mischief } = swarm;
  return {
    ...swarm,
    queues: [first ?? 'default', ...others],
    mischief: [...mischief, ...drawMischief(dice, Math.ceil(mischief.length * SHARE))],
    shards,
    // When a shard has only two replicas, none may be on a node whose disk is damaged.
    copies: dice.one([3, 3, 3, frail === '' ? 2 : 3, 5]),
    replace_ms: dice.one([3000, 10_000, 300_000]),
    newcomers: 1 + dice.below(4),
  };
}

function drawMischief(dice: Dice, count: number): MischiefName[] {
  const names = Object.keys(MEMBER_MISCHIEF) as [keyof typeof MEMBER_MISCHIEF];
  return Array.from({ length: count }, () => dice.one(names));
}
