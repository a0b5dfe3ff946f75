/** All faults of a simulated cluster by name: how each begins and how it ends. */

import type { SimulatedCluster } from './cluster.js';
import type { Operation } from './faults.js';
import { CACHE_MISCHIEF } from './mischief-caches.js';
import { CLIENT_MISCHIEF } from './mischief-clients.js';
import { DATE_MISCHIEF, SKEW_MISCHIEF } from './mischief-dates.js';
import { END_MISCHIEF } from './mischief-ends.js';
import { MEMBER_MISCHIEF } from './mischief-members.js';
import { STATE_MISCHIEF } from './mischief-state.js';
import { ZONE_MISCHIEF } from './mischief-zones.js';
import { between, block, type Mischief, node, nothing, pair, someLeader, toAll } from './stage.js';

/** Interval between checks whether a leader that was cut off has a successor, ms. */
const SUCCESSION_LOOK_MS = 20;
/** The last bytes that were written to a file, roughly. */
const NEWEST_BYTES = 1024;

/** Calls that fail, or during which a node ends. A call that is named twice is drawn twice as often. */
const CALLS: readonly [Operation, ...Operation[]] = ['sync', 'sync', 'write', 'read', 'syncFolder', 'open', 'rename'];

const OLD_MISCHIEF = {
  'kill -9': (stage) => {
    const id = node(stage);
    stage.cluster.kill(id);
    return () => stage.cluster.start(id);
  },

  'power cut': (stage) => {
    const id = node(stage);
    stage.cluster.cutPower(id);
    return () => stage.cluster.start(id);
  },

  // Several times, sometimes while the node recovers from the last time.
  'end in the middle of a call to the disk': (stage) => {
    const { cluster, dice } = stage;
    const id = node(stage);
    let left = 1 + dice.below(4);
    const lieInWait = () => {
      const operation = dice.one(CALLS);
      const skip = dice.below(operation === 'sync' || operation === 'write' ? 20 : 2);
      const power = dice.happens(0.7);
      cluster.disk(id).faults.ambush({ operation, skip }, () => {
        cluster.count('node ended in the middle of a call');
        if (power) cluster.cutPower(id);
        else cluster.kill(id);
        cluster.time.add(dice.between(20, 3000), () => cluster.start(id), null);
        if (--left > 0) lieInWait();
      });
    };
    lieInWait();
    return nothing;
  },

  'power cut, twice': (stage) => {
    const { cluster, dice } = stage;
    const id = node(stage);
    cluster.cutPower(id);
    return () => {
      cluster.start(id);
      const again = () => {
        cluster.cutPower(id);
        cluster.start(id);
      };
      cluster.time.add(dice.between(1, 300), again, null);
    };
  },

  'power cut of all': ({ cluster }) => {
    for (const id of cluster.ids) cluster.cutPower(id);
    return () => cluster.start(...cluster.ids);
  },

  stop: (stage) => {
    const id = node(stage);
    stage.cluster.stop(id);
    return () => stage.cluster.start(id);
  },

  pause: (stage) => {
    const id = node(stage);
    stage.cluster.pause(id);
    return () => stage.cluster.resume(id);
  },

  'pause of all': ({ cluster }) => {
    for (const id of cluster.ids) cluster.pause(id);
    return () => {
      for (const id of cluster.ids) cluster.resume(id);
    };
  },

  isolation: (stage) => {
    const id = node(stage);
    const others = stage.cluster.ids.filter((other) => other !== id);
    return block(stage.cluster, between(id, others));
  },

  // The others know at once, and elect a new leader. The old one learns nothing until it notices their silence.
  'leader cut off unawares': (stage) => {
    const [leader] = someLeader(stage);
    return leader === '' ? nothing : cutOffUnawares(stage.cluster, leader);
  },

  // The old leader hears nodes that follow the new one, but not the new leader itself.
  'leader back behind its successor': (stage) => {
    const { cluster, after } = stage;
    const [leader, group] = someLeader(stage);
    if (leader === '') return nothing;
    const comeBack = cutOffUnawares(cluster, leader);
    const look = () => {
      const leaders = cluster.leaders(group);
      if (!leaders.includes(leader)) return;
      const successor = leaders.find((id) => id !== leader);
      if (successor === undefined) after(SUCCESSION_LOOK_MS, look);
      else {
        comeBack();
        block(cluster, between(leader, [successor]));
      }
    };
    look();
    return comeBack;
  },

  'one-way isolation': (stage) => {
    const id = node(stage);
    const others = stage.cluster.ids.filter((other) => other !== id);
    return block(stage.cluster, stage.dice.happens(0.5) ? [[id, others]] : toAll(others, id));
  },

  'cut between two': (stage) => {
    const [a, b] = pair(stage);
    return block(stage.cluster, between(a, [b]));
  },

  'one-way cut between two': (stage) => {
    const [a, b] = pair(stage);
    return block(stage.cluster, [[a, [b]]]);
  },

  // For about as long as its session lasts, and in one direction longer than in the other. The last request may be answered late.
  'client alone': (stage) => {
    const { cluster, dice, swarm, after } = stage;
    const { ids } = cluster;
    const { ttl_ms } = swarm;
    const name = dice.one(['', ...stage.clients()]);
    if (name === '') return nothing;
    cluster.note(`${name} is isolated`);
    const unanswered = block(cluster, toAll(ids, name));
    const mute_ms = dice.happens(0.5) ? 0 : 0.4 * dice.chance() * ttl_ms;
    const ms = (0.3 + 1.2 * dice.chance()) * ttl_ms;
    const late_ms = dice.one([ms, dice.chance() * ms, 0.3 * dice.chance() * ttl_ms]);
    after(mute_ms, () => after(ms, block(cluster, [[name, ids]])));
    after(mute_ms + late_ms, unanswered);
    return nothing;
  },

  'client cut off': (stage) => {
    const client = stage.dice.one(['', ...stage.clients()]);
    const id = node(stage);
    return stage.dice.happens(0.5)
      ? block(stage.cluster, [[client, [id]]])
      : block(stage.cluster, between(client, [id]));
  },

  'clogged link': (stage) => {
    const [a, b] = stage.dice.happens(0.7) ? pair(stage) : [stage.dice.one(['', ...stage.clients()]), node(stage)];
    const { network } = stage.cluster;
    stage.cluster.note(`the link from ${a} to ${b} is congested`);
    network.clog(a, b, 0.5 + stage.dice.chance() * 5);
    return () => network.clog(a, b, Number.POSITIVE_INFINITY);
  },

  'reset in mid-frame': (stage) => {
    const [a, b] = pair(stage);
    stage.cluster.network.cut(a, b);
    return nothing;
  },

  'reset of a client': (stage) => {
    stage.cluster.network.cut(stage.dice.one(['', ...stage.clients()]), node(stage));
    return nothing;
  },

  'client stands still': (stage) => {
    const name = stage.dice.one(['', ...stage.clients()]);
    if (name === '') return nothing;
    const process = stage.cluster.processOf(name);
    stage.cluster.note(`${name} is paused`);
    process.pause();
    // Some clients are paused for longer than their sessions last.
    const { time } = stage.cluster;
    time.add(stage.dice.between(100, 3 * stage.swarm.ttl_ms), () => process.resume(), null);
    return nothing;
  },

  'slow sync': (stage) => {
    const id = node(stage);
    const ms = stage.dice.between(2, 4000);
    stage.cluster.note(`${id} takes ${ms.toFixed(0)} ms to sync`);
    const { faults } = stage.cluster.disk(id);
    faults.slow({ operation: 'sync', ms });
    return () => faults.hasten();
  },

  'failing disk': (stage) => {
    const id = node(stage);
    const operation = stage.dice.one(CALLS);
    stage.cluster.note(`a disk ${operation} of ${id} will fail`);
    stage.cluster.machine(id).mayEnd('EIO');
    stage.cluster.disk(id).faults.fail({ operation, code: 'EIO', skip: stage.dice.below(20) });
    return nothing;
  },

  'full disk': (stage) => {
    const id = node(stage);
    stage.cluster.note(`the disk of ${id} is full`);
    const { faults } = stage.cluster.disk(id);
    faults.leave(stage.dice.below(100_000));
    return () => faults.leave(Number.POSITIVE_INFINITY);
  },

  'bit rot': ({ cluster, swarm, dice }) => {
    const { frail } = swarm;
    const disk = cluster.disk(frail);
    const [first, ...others] = disk.paths().filter((path) => !path.includes('.damaged-'));
    if (first === undefined) return nothing;
    const path = dice.one([first, ...others]);
    const bytes = disk.contents(path);
    // Large parts of a file are zeros, and the bytes that were written last matter most.
    const end = bytes.findLastIndex((byte) => byte !== 0);
    const from = dice.happens(0.5) ? 0 : Math.max(0, end - NEWEST_BYTES);
    const to = dice.happens(0.5) ? bytes.length : end + 1;
    const bit = 8 * from + dice.below(Math.max(1, 8 * (to - from)));
    cluster.note(`${frail} ${path}: bit ${bit} is flipped`);
    cluster.machine(frail).damaged();
    disk.flip(path, bit);
    return nothing;
  },

  'mislaid write': ({ cluster, swarm, dice }) => {
    const { frail } = swarm;
    const disk = cluster.disk(frail);
    const path = disk.paths().findLast((one) => one.endsWith('.log') && hasBatches(disk.contents(one)));
    if (path === undefined) return nothing;
    const by = 512 * (1 + dice.below(8)) * (dice.happens(0.5) ? 1 : -1);
    cluster.note(`${frail} ${path}: the next write will be misdirected by ${by} bytes`);
    cluster.machine(frail).damaged();
    disk.faults.misdirect(path, by);
    return nothing;
  },
} satisfies Record<string, Mischief>;

/** All faults. Those that damage a disk happen only to the frail node of the seed. */
export const MISCHIEF = {
  ...OLD_MISCHIEF,
  ...STATE_MISCHIEF,
  ...MEMBER_MISCHIEF,
  ...CACHE_MISCHIEF,
  ...CLIENT_MISCHIEF,
  ...END_MISCHIEF,
  ...DATE_MISCHIEF,
  ...SKEW_MISCHIEF,
  ...ZONE_MISCHIEF,
};

/** The name of a kind of mischief. */
export type MischiefName = keyof typeof MISCHIEF;

/** Faults that damage the data on a disk: the next start has to repair it. */
export const DAMAGE: ReadonlySet<string> = new Set<MischiefName>([
  'bit rot',
  'mislaid write',
  'rot of a row',
  'rot in the middle of the log',
  'segment lost',
  'log lost',
  'base lost',
  'older copy put back',
  'power cut during repair',
]);

/** Faults that every seed draws from. */
export const EARLY = Object.keys(OLD_MISCHIEF) as MischiefName[];

/** Faults that were added later: a seed draws them last. */
export const LATER: ReadonlySet<MischiefName> = new Set([
  ...Object.keys(STATE_MISCHIEF),
  ...Object.keys(CLIENT_MISCHIEF),
] as MischiefName[]);

// A segment starts with a header of one sector, and is filled with zeros.
function hasBatches(segment: Buffer): boolean {
  return segment.subarray(512, 1024).some((byte) => byte !== 0);
}

function cutOffUnawares(cluster: SimulatedCluster, leader: string): () => void {
  const others = cluster.ids.filter((id) => id !== leader);
  for (const other of others) cluster.network.drop(other, leader);
  return block(cluster, between(leader, others));
}
