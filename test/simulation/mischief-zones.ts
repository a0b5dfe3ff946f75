/** Zones that fail as a whole, nodes that move to another zone, and changes of the replication factor. */
import type { MischiefName } from './mischief.js';
import { between, block, type Mischief, node, nothing, type Stage } from './stage.js';
import type { Dice, Swarm } from './swarm.js';

/** The share of seeds with zones, among those whose members change. */
const ZONED = 0.3;
/** Faults of this file for each other fault. */
const HARM = 0.3;
/** Even, uneven, fewer than the replicas, and with nodes that have none. Node `n<i>` is in zone `i - 1`, cyclically. */
const LAYOUTS: readonly [string[], ...string[][]] = [
  ['a', 'b', 'c'],
  ['a', 'b', 'c', 'a', 'a'],
  ['a', 'b'],
  ['a', 'a', '', 'b'],
];
/** No seed has more nodes. */
const NODES_MAX = 9;

export const ZONE_MISCHIEF = {
  'a zone loses power': (stage) => {
    const ids = someZone(stage);
    for (const id of ids) stage.cluster.cutPower(id);
    return () => stage.cluster.start(...ids);
  },

  'a zone is partitioned': (stage) => {
    const ids = someZone(stage);
    const others = stage.cluster.ids.filter((id) => !ids.includes(id));
    return block(
      stage.cluster,
      ids.flatMap((id) => between(id, others)),
    );
  },

  'a node restarts in another zone': (stage) => {
    const { cluster, dice } = stage;
    const id = node(stage);
    cluster.kill(id);
    cluster.zones.set(id, dice.one(['a', 'b', 'c', '']));
    return () => cluster.start(id);
  },

  'the replication factor changes': (stage) => {
    if (!stage.isAsked()) stage.ask('shard.replicas', [stage.dice.one([3, 3, 4, 5, 5, 7])]);
    return nothing;
  },
} satisfies Record<string, Mischief>;

/** Draws whether a seed has zones. A frail node is excluded: other faults rely on knowing which groups depend on it. */
export function drawZones(dice: Dice, swarm: Swarm): Swarm {
  if (swarm.newcomers === 0 || swarm.frail !== '' || !dice.happens(ZONED)) return swarm;
  const layout = dice.one(LAYOUTS);
  const zones = Array.from({ length: NODES_MAX }, (_, i) => [`n${i + 1}`, layout[i % layout.length] ?? '']);
  const names = Object.keys(ZONE_MISCHIEF) as [MischiefName];
  const more = Array.from({ length: Math.ceil(swarm.mischief.length * HARM) }, () => dice.one(names));
  return { ...swarm, zones: Object.fromEntries(zones), mischief: [...swarm.mischief, ...more] };
}

/** The nodes in the zone of a random node. */
function someZone(stage: Stage): string[] {
  const { ids, zones } = stage.cluster;
  const one = node(stage);
  return ids.filter((id) => id === one || (zones.get(id) && zones.get(id) === zones.get(one)));
}
