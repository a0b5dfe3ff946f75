/** Faults of checkpoints, of snapshots on their way, and of the data on a disk. */
import { toProposal } from '../../node/replicas/replica.js';
import { encodeTickEntry } from '../../node/services/entry.js';
import { SEGMENT_HEADER_BYTES } from '../../node/storage/segment.js';
import type { SimulatedCluster } from './cluster.js';
import { between, block, type Mischief, node, nothing, type Stage } from './stage.js';

/** The file of a state store: faults find the store by its path. */
const BASE_FILE = 'data.mdb';
/** Interval between checks whether something has happened, ms, and the most checks. */
const LOOK_MS = 20;
const LOOKS_MAX = 1000;
/** Entries that a leader without connection writes between two checks: more than the others commit meanwhile. */
const UNHEARD_ENTRIES = 20;
/** The part of the log budget that may be written again at most. With the default settings of a node, no more than that can be uncommitted. */
const UNHEARD_SHARE = 1 / 8;
/** Bytes of an entry that is alone in its run. */
const ENTRY_BYTES = 8;

export const STATE_MISCHIEF = {
  'failing base': (stage) => {
    const { cluster, dice } = stage;
    const id = node(stage);
    cluster.note(`a state store commit of ${id} will fail`);
    cluster.machine(id).mayEnd('EIO');
    cluster.disk(id).faults.fail({ operation: 'sync', code: 'EIO', path: BASE_FILE, skip: dice.below(4) });
    return nothing;
  },

  // The node ends when a commit is written but not flushed, flushed but not reported, or just reported.
  'end about a commit': (stage) => {
    const { cluster, dice } = stage;
    const id = node(stage);
    const power = dice.happens(0.7);
    const ms = dice.happens(0.5) ? 0 : 40 * dice.chance();
    cluster.disk(id).faults.ambush({ operation: 'sync', path: BASE_FILE, skip: dice.below(4) }, () => {
      cluster.count('node ended about a commit of its base');
      cluster.time.add(ms, () => (power ? cluster.cutPower(id) : cluster.kill(id)), null);
      cluster.time.add(ms + dice.between(20, 3000), () => cluster.start(id), null);
    });
    return nothing;
  },

  'slow base': (stage) => {
    const id = node(stage);
    const ms = stage.dice.between(2, 4000);
    stage.cluster.note(`the state store of ${id} takes ${ms.toFixed(0)} ms to commit`);
    const { faults } = stage.cluster.disk(id);
    faults.slow({ operation: 'sync', path: BASE_FILE, ms });
    return () => faults.hasten();
  },

  // As with other tenants of the machine, used-up bursts or copies of large files: no node is slower than the others.
  'slow disks everywhere': ({ cluster, dice }) => {
    const ms = dice.between(200, 3000);
    cluster.note(`all disks take ${ms.toFixed(0)} ms to sync`);
    const all = cluster.ids.map((id) => cluster.disk(id).faults);
    for (const faults of all) faults.slow({ operation: 'sync', ms });
    return () => {
      for (const faults of all) faults.hasten();
    };
  },

  // Keeps a node away until the log that it needs is removed, or for long. If it leads a group, it goes on writing for a while: then its log may reach beyond
  // the snapshot.
  'kept away': (stage) => {
    const { cluster } = stage;
    const id = node(stage);
    const others = cluster.ids.filter((other) => other !== id);
    if (others.length === 0) return nothing;
    cluster.note(`${id} is isolated until it needs a snapshot`);
    const comeBack = block(cluster, between(id, others));
    const last = new Map(cluster.groups.map((group) => [group, cluster.replica(id, group)?.raft.log.last ?? 0]));
    const isGone = (other: string, group: string) =>
      (cluster.replica(other, group)?.raft.log.start.index ?? 0) > (last.get(group) ?? 0);
    let over = false;
    const end = () => {
      if (!over) comeBack();
      over = true;
    };
    const isWanted = () => {
      for (const group of cluster.groups) writeOn(stage, id, group);
      return over || cluster.groups.some((group) => others.some((other) => isGone(other, group)));
    };
    once(stage, isWanted, end, end);
    return nothing;
  },

  'end during a snapshot': (stage) => {
    const { cluster, dice, after } = stage;
    cluster.onSnapshot((from, to) => {
      const id = dice.happens(0.5) ? from : to;
      const power = dice.happens(0.5);
      cluster.count('node ended during a snapshot');
      after(150 * dice.chance(), () => {
        if (power) cluster.cutPower(id);
        else cluster.kill(id);
        after(dice.between(20, 3000), () => cluster.start(id));
      });
    });
    return nothing;
  },

  'link lost during a snapshot': ({ cluster, dice, after }) => {
    cluster.onSnapshot((from, to) => {
      cluster.count('link lost during a snapshot');
      after(100 * dice.chance(), () => {
        if (dice.happens(0.5)) cluster.network.cut(from, to);
        else after(dice.between(20, 5000), block(cluster, between(to, [from])));
      });
    });
    return nothing;
  },

  'leader change during a snapshot': (stage) => {
    const { cluster, dice, after } = stage;
    cluster.onSnapshot((from, to, group) => {
      cluster.count('leader change during a snapshot');
      after(100 * dice.chance(), () => handOver(stage, group, from, to));
    });
    return nothing;
  },

  // The state store gets as far ahead of the log as it can, in a term that the log does not have yet. Then the power may fail.
  'leader change beside a slow log': (stage) => {
    const { cluster, dice, after } = stage;
    const id = node(stage);
    const ms = dice.between(100, 4000);
    cluster.note(`the log of ${id} takes ${ms.toFixed(0)} ms to sync`);
    const { faults } = cluster.disk(id);
    faults.slow({ operation: 'sync', path: '/log/', ms });
    after(ms * dice.chance(), () => {
      for (const group of cluster.groups)
        for (const leader of cluster.leaders(group)) handOver(stage, group, leader, id);
    });
    if (dice.happens(0.5))
      after(2 * ms * dice.chance(), () => {
        cluster.cutPower(id);
        after(dice.between(20, 3000), () => cluster.start(id));
      });
    return () => faults.hasten();
  },

  'rot of a row': ({ cluster, swarm: { frail } }) => {
    cluster.machine(frail).damaged();
    if (cluster.machine(frail).rotRow(cluster.random)) cluster.note(`${frail} has a corrupt row in its state store`);
    return nothing;
  },

  'rot in the middle of the log': ({ cluster, swarm: { frail }, dice }) => {
    const disk = cluster.disk(frail);
    const [path] = segments(cluster, frail);
    if (path === undefined) return nothing;
    const end = disk.contents(path).findLastIndex((byte) => byte !== 0);
    const bit = dice.below(Math.max(1, 4 * end));
    cluster.note(`${frail} ${path}: bit ${bit} of ${8 * end} is flipped`);
    cluster.machine(frail).damaged();
    disk.flip(path, bit);
    return nothing;
  },

  // Not the last segment with a batch, because nothing would show that it was there.
  'segment lost': (stage) =>
    lose(stage, (id) => {
      const paths = segments(stage.cluster, id).slice(0, -1);
      return paths[stage.dice.below(Math.max(1, paths.length))];
    }),

  'log lost': (stage) => lose(stage, (id) => `/${id}/log`),

  'base lost': (stage) => lose(stage, (id) => `/${id}/base`),

  // An older copy of the folder is put back. The node can find that out only because all others have met a later start of it.
  'older copy put back': ({ cluster, dice, swarm: { frail }, after }) => {
    if (!cluster.isUp(frail)) return nothing;
    cluster.kill(frail);
    const putBack = cluster.machine(frail).copy();
    const lastStart = () => cluster.machine(frail).identity()?.starts.at(-1);
    const copiedStart = lastStart();
    cluster.start(frail);
    after(dice.between(500, 8000), () => {
      // If the node died before it recorded its new start, the copy is not older, and the node has nothing to detect.
      if (lastStart() === copiedStart || !isMetByAll(cluster, frail)) return;
      cluster.kill(frail);
      cluster.note(`${frail} has its data directory rolled back`);
      cluster.count('node started on an older copy');
      putBack();
      after(dice.between(0, 3000), () => cluster.start(frail));
    });
    return nothing;
  },

  'power cut during repair': (stage) => {
    const { cluster, dice, swarm, after } = stage;
    const { frail } = swarm;
    const repairs = () => cluster.groups.some((group) => cluster.replica(frail, group)?.raft.isRepairing);
    once(stage, repairs, () => {
      after(dice.between(0, 500), () => {
        cluster.count('power cut during repair');
        cluster.cutPower(frail);
        after(dice.between(20, 3000), () => cluster.start(frail));
      });
    });
    return nothing;
  },
} satisfies Record<string, Mischief>;

/** True when all members have recorded the present start of a node. */
function isMetByAll(cluster: SimulatedCluster, id: string): boolean {
  const start = cluster.machine(id).identity()?.starts.at(-1);
  const isMember = (one: string) => ['member', 'leaving'].includes(cluster.map?.member(one)?.state ?? '');
  const others = cluster.ids.filter((one) => one !== id && !cluster.isRetired(one) && isMember(one));
  return (
    start !== undefined &&
    others.length > 0 &&
    others.every((one) => cluster.machine(one).identity()?.met[id] === start)
  );
}

/** Transfers leadership to a node other than `not`, if there is one. */
function handOver({ cluster, dice }: Stage, group: string, leader: string, not: string): void {
  const others = cluster.ids.filter((id) => id !== leader && id !== not);
  const successor = others[dice.below(Math.max(1, others.length))];
  if (successor !== undefined)
    cluster.replica(leader, group)?.raft.transferLeadership(successor, cluster.machine(leader).now);
}

/** Stops the frail node, and removes the file or folder that `what` names. */
function lose({ cluster, swarm: { frail }, dice }: Stage, what: (id: string) => string | undefined): () => void {
  if (dice.happens(0.5)) cluster.kill(frail);
  else cluster.cutPower(frail);
  const path = what(frail);
  if (path !== undefined) {
    cluster.note(`${frail} loses ${path}`);
    cluster.machine(frail).damaged();
    cluster.machine(frail).lose(path);
  }
  return () => cluster.start(frail);
}

/** Segments with at least one batch, oldest first. */
function segments(cluster: SimulatedCluster, id: string): string[] {
  const disk = cluster.disk(id);
  const isUsed = (path: string) =>
    disk
      .contents(path)
      .subarray(SEGMENT_HEADER_BYTES)
      .some((byte) => byte !== 0);
  return cluster.machine(id).segments().filter(isUsed);
}

/** Lets a leader without connection write entries that nobody will commit. */
function writeOn({ cluster, swarm }: Stage, id: string, group: string): void {
  const replica = cluster.replica(id, group);
  if (!replica?.raft.isLeader) return;
  const { log, commit } = replica.raft;
  const room = (swarm.budgets.log_budget * UNHEARD_SHARE) / ENTRY_BYTES - (log.last - commit);
  for (let i = 0; i < Math.min(UNHEARD_ENTRIES, room); i++) replica.propose(toProposal(encodeTickEntry()), null);
}

/** Calls `act` as soon as a condition holds, or `never` when it has not held for long. */
function once({ after }: Stage, condition: () => boolean, act: () => void, never: () => void = nothing): void {
  let looks = 0;
  const look = () => {
    if (condition()) act();
    else if (++looks < LOOKS_MAX) after(LOOK_MS, look);
    else never();
  };
  look();
}
