/** Zone faults: a whole zone fails, a node moves to another zone, or the replication factor changes. */

import type { Dice, SeedConfig } from '../seeds/seed-config.js';
import type { FaultName } from './cluster-faults.js';
import {
  blockLinks,
  type FaultContext,
  type FaultInjector,
  linksBetween,
  noCleanup,
  pickNode,
} from './fault-context.js';

/** Share of the seeds with membership changes that also have zones. */
const ZONE_SEED_SHARE = 0.3;
/** Number of zone faults added per existing fault in a seed's fault list. */
const ZONE_FAULT_RATIO = 0.3;
/**
 * Zone layouts: even, uneven, fewer zones than replicas, and some nodes without a zone. Node `n<i>` gets the zone at
 * index `i - 1`, cyclically.
 */
const ZONE_LAYOUTS: readonly [string[], ...string[][]] = [
  ['a', 'b', 'c'],
  ['a', 'b', 'c', 'a', 'a'],
  ['a', 'b'],
  ['a', 'a', '', 'b'],
];
/** Maximum number of nodes in any seed. */
const NODES_MAX = 9;

export const ZONE_FAULTS = {
  'a zone loses power': (context) => {
    const ids = pickNodesOfOneZone(context);
    for (const id of ids) context.cluster.cutPower(id);
    return () => context.cluster.start(...ids);
  },

  'a zone is partitioned': (context) => {
    const ids = pickNodesOfOneZone(context);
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

/**
 * Randomly adds zones and zone faults to a seed. Skips seeds in which a node's disk can be corrupted, because those
 * faults must know which Raft groups depend on that node.
 */
export function drawZones(dice: Dice, config: SeedConfig): SeedConfig {
  if (config.newcomers === 0 || config.corruptibleNode !== '' || !dice.happens(ZONE_SEED_SHARE)) return config;
  const zones = drawZoneLayout(dice);
  const names = Object.keys(ZONE_FAULTS) as [FaultName];
  const zoneFaults = Array.from({ length: Math.ceil(config.faults.length * ZONE_FAULT_RATIO) }, () => dice.pick(names));
  return { ...config, zones, faults: [...config.faults, ...zoneFaults] };
}

/** Returns a random zone for each node ID. */
export function drawZoneLayout(dice: Dice): Record<string, string> {
  const layout = dice.pick(ZONE_LAYOUTS);
  return Object.fromEntries(
    Array.from({ length: NODES_MAX }, (_, i) => [`n${i + 1}`, layout[i % layout.length] ?? '']),
  );
}

/** Returns all nodes in the zone of a random node. */
function pickNodesOfOneZone(context: FaultContext): string[] {
  const { ids, zones } = context.cluster;
  const picked = pickNode(context);
  return ids.filter((id) => id === picked || (zones.get(id) && zones.get(id) === zones.get(picked)));
}
