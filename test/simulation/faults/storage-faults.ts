/** Faults that affect checkpoints, snapshot transfers and stored data. */

import { encodeTickEntry } from '../../../node/engine/log-entries.js';
import { toProposal } from '../../../node/replication/replicas/replica.js';
import { SEGMENT_HEADER_BYTES } from '../../../node/storage/segment.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import {
  blockLinks,
  type FaultContext,
  type FaultInjector,
  linksBetween,
  noCleanup,
  pickNode,
} from './fault-context.js';

/** File name of a state store. Disk faults select the store by this path. */
const STATE_STORE_FILE = 'data.mdb';
/** Interval between checks of a condition in `pollUntil`, in ms. */
const POLL_INTERVAL_MS = 20;
const POLLS_MAX = 1000;
/**
 * Number of entries that an isolated leader appends per poll interval, chosen to exceed what the other nodes commit in
 * that time.
 */
const UNCOMMITTED_ENTRIES_PER_POLL = 20;
/**
 * Maximum share of the log budget for uncommitted entries, which the log may have to rewrite. A node with default
 * settings cannot exceed this share.
 */
const UNCOMMITTED_LOG_SHARE_MAX = 1 / 8;
/** Size of a log entry that is alone in its entry batch, in bytes. */
const LOG_ENTRY_BYTES = 8;

export const STORAGE_FAULTS = {
  'failing base': (context) => {
    const { cluster, dice } = context;
    const id = pickNode(context);
    cluster.note(`a state store commit of ${id} will fail`);
    cluster.machine(id).allowExit('EIO');
    cluster.disk(id).faults.fail({ operation: 'sync', code: 'EIO', path: STATE_STORE_FILE, skip: dice.below(4) });
    return noCleanup;
  },

  // The node crashes when a state store commit is written but not flushed, flushed but not reported, or just reported.
  'end about a commit': (context) => {
    const { cluster, dice } = context;
    const id = pickNode(context);
    const isPowerFailure = dice.happens(0.7);
    const ms = dice.happens(0.5) ? 0 : 40 * dice.fraction();
    cluster.disk(id).faults.onCall({ operation: 'sync', path: STATE_STORE_FILE, skip: dice.below(4) }, () => {
      cluster.count('node ended about a commit of its base');
      cluster.time.schedule(ms, () => (isPowerFailure ? cluster.cutPower(id) : cluster.kill(id)), null);
      cluster.time.schedule(ms + dice.between(20, 3000), () => cluster.start(id), null);
    });
    return noCleanup;
  },

  'slow base': (context) => {
    const id = pickNode(context);
    const ms = context.dice.between(2, 4000);
    context.cluster.note(`the state store of ${id} takes ${ms.toFixed(0)} ms to commit`);
    const { faults } = context.cluster.disk(id);
    faults.slow({ operation: 'sync', path: STATE_STORE_FILE, ms });
    return () => faults.clearDelays();
  },

  // Simulates noisy neighbours, exhausted I/O burst credits or large file copies, which slow all nodes equally.
  'slow disks everywhere': ({ cluster, dice }) => {
    const ms = dice.between(200, 3000);
    cluster.note(`all disks take ${ms.toFixed(0)} ms to sync`);
    const all = cluster.ids.map((id) => cluster.disk(id).faults);
    for (const faults of all) faults.slow({ operation: 'sync', ms });
    return () => {
      for (const faults of all) faults.clearDelays();
    };
  },

  // Isolates a node until the entries that it needs are compacted, or until a timeout. If it leads a Raft group, it
  // keeps appending for a while, so its log can extend beyond the snapshot.
  'kept away': (context) => {
    const { cluster } = context;
    const id = pickNode(context);
    const others = cluster.ids.filter((other) => other !== id);
    if (others.length === 0) return noCleanup;
    cluster.note(`${id} is isolated until it needs a snapshot`);
    const unblock = blockLinks(cluster, linksBetween(id, others));
    const last = new Map(cluster.groups.map((group) => [group, cluster.replica(id, group)?.raft.log.last ?? 0]));
    const isCompacted = (other: string, group: string) =>
      (cluster.replica(other, group)?.raft.log.start.index ?? 0) > (last.get(group) ?? 0);
    let isOver = false;
    const end = () => {
      if (!isOver) unblock();
      isOver = true;
    };
    const shouldRejoin = () => {
      for (const group of cluster.groups) appendUncommitted(context, id, group);
      return isOver || cluster.groups.some((group) => others.some((other) => isCompacted(other, group)));
    };
    pollUntil(context, shouldRejoin, end, end);
    return noCleanup;
  },

  'end during a snapshot': (context) => {
    const { cluster, dice, after } = context;
    cluster.onSnapshot((from, to) => {
      const id = dice.happens(0.5) ? from : to;
      const isPowerFailure = dice.happens(0.5);
      cluster.count('node ended during a snapshot');
      after(150 * dice.fraction(), () => {
        if (isPowerFailure) cluster.cutPower(id);
        else cluster.kill(id);
        after(dice.between(20, 3000), () => cluster.start(id));
      });
    });
    return noCleanup;
  },

  'link lost during a snapshot': ({ cluster, dice, after }) => {
    cluster.onSnapshot((from, to) => {
      cluster.count('link lost during a snapshot');
      after(100 * dice.fraction(), () => {
        if (dice.happens(0.5)) cluster.network.resetMidTransfer(from, to);
        else after(dice.between(20, 5000), blockLinks(cluster, linksBetween(to, [from])));
      });
    });
    return noCleanup;
  },

  'leader change during a snapshot': (context) => {
    const { cluster, dice, after } = context;
    cluster.onSnapshot((from, to, group) => {
      cluster.count('leader change during a snapshot');
      after(100 * dice.fraction(), () => transferLeadership(context, group, from, to));
    });
    return noCleanup;
  },

  // Slows a node's log syncs during a leader change, so that its state store reaches a term that its log has not
  // persisted yet. May then cut the node's power.
  'leader change beside a slow log': (context) => {
    const { cluster, dice, after } = context;
    const id = pickNode(context);
    const ms = dice.between(100, 4000);
    cluster.note(`the log of ${id} takes ${ms.toFixed(0)} ms to sync`);
    const { faults } = cluster.disk(id);
    faults.slow({ operation: 'sync', path: '/log/', ms });
    after(ms * dice.fraction(), () => {
      for (const group of cluster.groups)
        for (const leader of cluster.leaders(group)) transferLeadership(context, group, leader, id);
    });
    if (dice.happens(0.5))
      after(2 * ms * dice.fraction(), () => {
        cluster.cutPower(id);
        after(dice.between(20, 3000), () => cluster.start(id));
      });
    return () => faults.clearDelays();
  },

  'rot of a row': ({ cluster, dice, config: { corruptibleNode } }) => {
    cluster.machine(corruptibleNode).recordCorruption();
    if (cluster.machine(corruptibleNode).corruptRow(dice.random))
      cluster.note(`${corruptibleNode} has a corrupt row in its state store`);
    return noCleanup;
  },

  'rot in the middle of the log': ({ cluster, config: { corruptibleNode }, dice }) => {
    const disk = cluster.disk(corruptibleNode);
    const [path] = usedSegments(cluster, corruptibleNode);
    if (path === undefined) return noCleanup;
    const end = disk.contents(path).findLastIndex((byte) => byte !== 0);
    const bit = dice.below(Math.max(1, 4 * end));
    cluster.note(`${corruptibleNode} ${path}: bit ${bit} of ${8 * end} is flipped`);
    cluster.machine(corruptibleNode).recordCorruption();
    disk.flipBit(path, bit);
    return noCleanup;
  },

  // Never delete the last segment that contains data, because the node could not detect that loss.
  'segment lost': (context) =>
    crashAndDelete(context, (id) => {
      const paths = usedSegments(context.cluster, id).slice(0, -1);
      return paths[context.dice.below(Math.max(1, paths.length))];
    }),

  'log lost': (context) => crashAndDelete(context, (id) => `/${id}/log`),

  'base lost': (context) => crashAndDelete(context, (id) => `/${id}/base`),

  // Rolls the data directory back to an older copy. The node can detect that only because all other members have
  // recorded a later boot ID for it.
  'older copy put back': ({ cluster, dice, config: { corruptibleNode }, after }) => {
    if (!cluster.isUp(corruptibleNode)) return noCleanup;
    cluster.kill(corruptibleNode);
    const restore = cluster.machine(corruptibleNode).snapshotData();
    const lastBootId = () => cluster.machine(corruptibleNode).identity()?.starts.at(-1);
    const copiedBootId = lastBootId();
    cluster.start(corruptibleNode);
    after(dice.between(500, 8000), () => {
      // If the node died before it recorded a new boot ID, the copy has the current boot ID, so there is no rollback to
      // detect.
      if (lastBootId() === copiedBootId || !isBootKnownToAll(cluster, corruptibleNode)) return;
      cluster.kill(corruptibleNode);
      cluster.note(`${corruptibleNode} has its data directory rolled back`);
      cluster.count('node started on an older copy');
      restore();
      after(dice.between(0, 3000), () => cluster.start(corruptibleNode));
    });
    return noCleanup;
  },

  'power cut during repair': (context) => {
    const { cluster, dice, config, after } = context;
    const { corruptibleNode } = config;
    const isRepairing = () => cluster.groups.some((group) => cluster.replica(corruptibleNode, group)?.raft.isRepairing);
    pollUntil(context, isRepairing, () => {
      after(dice.between(0, 500), () => {
        cluster.count('power cut during repair');
        cluster.cutPower(corruptibleNode);
        after(dice.between(20, 3000), () => cluster.start(corruptibleNode));
      });
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** Faults of the `small-disks` workload. They are not in `STORAGE_FAULTS`, from which every seed chooses. */
export const DISCARD_FAULTS = {
  // A crash without delay precedes the flush of the discarded checkpoint. A later one can interrupt the deletion of the
  // rows, or the snapshot. The crash of another node can remove the sender, or the only other complete replica.
  'crash after a discard': (context) => {
    const { cluster, dice, after } = context;
    const crash = (id: string, eventName: string) =>
      after(dice.happens(0.3) ? 0 : dice.between(0, 1500), () => {
        if (!cluster.isUp(id)) return;
        cluster.count(eventName);
        if (dice.happens(0.7)) cluster.cutPower(id);
        else cluster.kill(id);
        after(dice.between(20, 3000), () => cluster.start(id));
      });
    cluster.onDiscard((id) => {
      const victims = dice.pick(['self', 'self', 'other', 'both']);
      const others = cluster.ids.filter((other) => other !== id);
      if (victims !== 'other') crash(id, 'node crashed after its discard');
      if (victims !== 'self') crash(others[dice.below(others.length)] ?? id, 'other node crashed after a discard');
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** True if all other members have recorded the node's current boot ID. */
function isBootKnownToAll(cluster: SimulatedCluster, id: string): boolean {
  const bootId = cluster.machine(id).identity()?.starts.at(-1);
  const isMember = (other: string) => ['member', 'leaving'].includes(cluster.map?.member(other)?.state ?? '');
  const others = cluster.ids.filter((other) => other !== id && !cluster.isRetired(other) && isMember(other));
  return (
    bootId !== undefined &&
    others.length > 0 &&
    others.every((other) => cluster.machine(other).identity()?.met[id] === bootId)
  );
}

/** Transfers leadership to a random node other than `excluded`, if there is one. */
function transferLeadership({ cluster, dice }: FaultContext, group: string, leader: string, excluded: string): void {
  const others = cluster.ids.filter((id) => id !== leader && id !== excluded);
  const successor = others[dice.below(Math.max(1, others.length))];
  if (successor !== undefined)
    cluster.replica(leader, group)?.raft.transferLeadership(successor, cluster.machine(leader).now);
}

/** Crashes the one node whose disk may be corrupted, and deletes the file or directory that `choosePath` returns. */
function crashAndDelete(
  { cluster, config: { corruptibleNode }, dice }: FaultContext,
  choosePath: (id: string) => string | undefined,
): () => void {
  if (dice.happens(0.5)) cluster.kill(corruptibleNode);
  else cluster.cutPower(corruptibleNode);
  const path = choosePath(corruptibleNode);
  if (path !== undefined) {
    cluster.note(`${corruptibleNode} loses ${path}`);
    cluster.machine(corruptibleNode).recordCorruption();
    cluster.machine(corruptibleNode).erase(path);
  }
  return () => cluster.start(corruptibleNode);
}

/** Returns the log segments that contain at least one write batch, oldest first. */
function usedSegments(cluster: SimulatedCluster, id: string): string[] {
  const disk = cluster.disk(id);
  const isUsed = (path: string) =>
    disk
      .contents(path)
      .subarray(SEGMENT_HEADER_BYTES)
      .some((byte) => byte !== 0);
  return cluster.machine(id).segments().filter(isUsed);
}

/** Makes an isolated leader append entries that will never be committed. */
function appendUncommitted({ cluster, config }: FaultContext, id: string, group: string): void {
  const replica = cluster.replica(id, group);
  if (!replica?.raft.isLeader) return;
  const { log, commit } = replica.raft;
  const capacity = (config.budgets.log_budget * UNCOMMITTED_LOG_SHARE_MAX) / LOG_ENTRY_BYTES - (log.last - commit);
  for (let i = 0; i < Math.min(UNCOMMITTED_ENTRIES_PER_POLL, capacity); i++)
    replica.propose(toProposal(encodeTickEntry()), null);
}

/** Calls `action` as soon as `condition` holds, or `onTimeout` after `POLLS_MAX` checks. */
function pollUntil(
  { after }: FaultContext,
  condition: () => boolean,
  action: () => void,
  onTimeout: () => void = noCleanup,
): void {
  let polls = 0;
  const poll = () => {
    if (condition()) action();
    else if (++polls < POLLS_MAX) after(POLL_INTERVAL_MS, poll);
    else onTimeout();
  };
  poll();
}
