/** Zones that fail as a whole, nodes that move to another zone, and changes of the replication factor. */
import type { FaultName } from './mischief.js';
import { blockLinks, type FaultContext, type FaultInjector, linksBetween, noCleanup, pickNode } from './stage.js';
import type { Dice, SeedConfig } from './swarm.js';

/** The share of seeds with zones, among those whose members change. */
const ZONE_SEED_SHARE = 0.3;
/** Faults of this file for each other fault. */
const ZONE_FAULT_RATIO = 0.3;
/** Even, uneven, fewer than the replicas, and with nodes that have none. Node `n<i>` is in zone `i - 1`, cyclically. */
const ZONE_LAYOUTS: readonly [string[], ...string[][]] = [
  ['a', 'b', 'c'],
  ['a', 'b', 'c', 'a', 'a'],
  ['a', 'b'],
  ['a', 'a', '', 'b'],
];
/** No seed has more nodes. */
const NODES_MAX = 9;

/** Seeds in failed-seeds.ts that found their bug before seeds had zones. With zones they would no longer replay it. */
const SEEDS_BEFORE_ZONES: ReadonlySet<number> = new Set([
  1101, 1661, 3121, 3785, 17_562, 60_018, 401_307, 402_543, 403_116, 910_069,
]);

export const ZONE_FAULTS = {
  'a zone loses power': (context) => {
    const ids = pickZone(context);
    for (const id of ids) context.cluster.cutPower(id);
    return () => context.cluster.start(...ids);
  },

  'a zone is partitioned': (context) => {
    const ids = pickZone(context);
    const others = context.cluster.ids.filter((id) => !ids.includes(id));
    return blockLinks(
      context.cluster,
      ids.flatMap((id) => linksBetween(id, others)),
    );
  },

  'a node restarts in another zone': (context) => {
    const { cluster, dice } = context;
    const id = pickNode(context);
    cluster.kill(id);
    cluster.zones.set(id, dice.pick(['a', 'b', 'c', '']));
    return () => cluster.start(id);
  },

  'the replication factor changes': (context) => {
    if (!context.isOperatorBusy())
      context.sendOperatorRequest('shard.replicas', [context.dice.pick([3, 3, 4, 5, 5, 7])]);
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** Draws whether a seed has zones. A frail node is excluded: other faults rely on knowing which groups depend on it. */
export function drawZones(seed: number, dice: Dice, config: SeedConfig): SeedConfig {
  if (SEEDS_BEFORE_ZONES.has(seed)) return config;
  if (config.newcomers === 0 || config.corruptibleNode !== '' || !dice.happens(ZONE_SEED_SHARE)) return config;
  const layout = dice.pick(ZONE_LAYOUTS);
  const zones = Array.from({ length: NODES_MAX }, (_, i) => [`n${i + 1}`, layout[i % layout.length] ?? '']);
  const names = Object.keys(ZONE_FAULTS) as [FaultName];
  const zoneFaults = Array.from({ length: Math.ceil(config.faults.length * ZONE_FAULT_RATIO) }, () => dice.pick(names));
  return { ...config, zones: Object.fromEntries(zones), faults: [...config.faults, ...zoneFaults] };
}

/** The nodes in the zone of a random node. */
function pickZone(context: FaultContext): string[] {
  const { ids, zones } = context.cluster;
  const picked = pickNode(context);
  return ids.filter((id) => id === picked || (zones.get(id) && zones.get(id) === zones.get(picked)));
}
