/** The registry of all faults of a simulated cluster. */

import type { SimulatedCluster } from '../cluster/cluster.js';
import type { DiskOperation } from '../environment/disk-faults.js';
import { CACHE_FAULTS } from './cache-faults.js';
import { CLIENT_FAULTS } from './client-faults.js';
import { SKEW_FAULTS, SKIP_FAULTS, WALL_CLOCK_FAULTS } from './clock-faults.js';
import { ELECTION_FAULTS } from './election-faults.js';
import {
  blockLinks,
  type FaultInjector,
  linksBetween,
  linksTo,
  noCleanup,
  pickLeader,
  pickNode,
  pickNodePair,
} from './fault-context.js';
import { MEMBERSHIP_FAULTS } from './membership-faults.js';
import { SHUTDOWN_FAULTS } from './shutdown-faults.js';
import { SLOW_NODE_FAULTS } from './slow-node-faults.js';
import { DISCARD_FAULTS, STORAGE_FAULTS } from './storage-faults.js';
import { UPGRADE_FAULTS } from './upgrade-faults.js';
import { ZONE_FAULTS } from './zone-faults.js';

/** Interval between checks of whether an isolated leader has a successor, in ms. */
const SUCCESSOR_POLL_MS = 20;
/** Number of bytes at the end of a file's data that count as recently written. */
const RECENT_TAIL_BYTES = 1024;

/** Disk operations that can fail or be interrupted by a crash. A repeated entry is chosen twice as often. */
const FAULTABLE_DISK_OPERATIONS: readonly [DiskOperation, ...DiskOperation[]] = [
  'sync',
  'sync',
  'write',
  'read',
  'syncDirectory',
  'open',
  'rename',
];

const ORIGINAL_FAULTS = {
  'kill -9': (context) => {
    const id = pickNode(context);
    context.cluster.kill(id);
    return () => context.cluster.start(id);
  },

  'power cut': (context) => {
    const id = pickNode(context);
    context.cluster.cutPower(id);
    return () => context.cluster.start(id);
  },

  // Crashes the node up to four times, sometimes while it is recovering from the previous crash.
  'end in the middle of a call to the disk': (context) => {
    const { cluster, dice } = context;
    const id = pickNode(context);
    let remaining = 1 + dice.below(4);
    const scheduleCrash = () => {
      const operation = dice.pick(FAULTABLE_DISK_OPERATIONS);
      const skip = dice.below(operation === 'sync' || operation === 'write' ? 20 : 2);
      const isPowerFailure = dice.happens(0.7);
      cluster.disk(id).faults.onCall({ operation, skip }, () => {
        cluster.count('node ended in the middle of a call');
        if (isPowerFailure) cluster.cutPower(id);
        else cluster.kill(id);
        cluster.time.schedule(dice.between(20, 3000), () => cluster.start(id), null);
        if (--remaining > 0) scheduleCrash();
      });
    };
    scheduleCrash();
    return noCleanup;
  },

  'power cut, twice': (context) => {
    const { cluster, dice } = context;
    const id = pickNode(context);
    cluster.cutPower(id);
    return () => {
      cluster.start(id);
      const cutPowerAgain = () => {
        cluster.cutPower(id);
        cluster.start(id);
      };
      cluster.time.schedule(dice.between(1, 300), cutPowerAgain, null);
    };
  },

  'power cut of all': ({ cluster }) => {
    for (const id of cluster.ids) cluster.cutPower(id);
    return () => cluster.start(...cluster.ids);
  },

  stop: (context) => {
    const id = pickNode(context);
    context.cluster.stop(id);
    return () => context.cluster.start(id);
  },

  pause: (context) => {
    const id = pickNode(context);
    context.cluster.pause(id);
    return () => context.cluster.resume(id);
  },

  'pause of all': ({ cluster }) => {
    for (const id of cluster.ids) cluster.pause(id);
    return () => {
      for (const id of cluster.ids) cluster.resume(id);
    };
  },

  isolation: (context) => {
    const id = pickNode(context);
    const others = context.cluster.ids.filter((other) => other !== id);
    return blockLinks(context.cluster, linksBetween(id, others));
  },

  // The leader is partitioned. Its followers see their connections reset and elect a new leader, but the old leader
  // notices only after a timeout.
  'leader cut off unawares': (context) => {
    const [leader] = pickLeader(context);
    return leader === '' ? noCleanup : isolateLeaderSilently(context.cluster, leader);
  },

  // The old leader regains contact with the new leader's followers, but not with the new leader.
  'leader back behind its successor': (context) => {
    const { cluster, after } = context;
    const [leader, group] = pickLeader(context);
    if (leader === '') return noCleanup;
    const unblock = isolateLeaderSilently(cluster, leader);
    const poll = () => {
      const leaders = cluster.leaders(group);
      if (!leaders.includes(leader)) return;
      const successor = leaders.find((id) => id !== leader);
      if (successor === undefined) after(SUCCESSOR_POLL_MS, poll);
      else {
        unblock();
        blockLinks(cluster, linksBetween(leader, [successor]));
      }
    };
    poll();
    return unblock;
  },

  'one-way isolation': (context) => {
    const id = pickNode(context);
    const others = context.cluster.ids.filter((other) => other !== id);
    return blockLinks(context.cluster, context.dice.happens(0.5) ? [[id, others]] : linksTo(others, id));
  },

  'cut between two': (context) => {
    const [a, b] = pickNodePair(context);
    return blockLinks(context.cluster, linksBetween(a, [b]));
  },

  'one-way cut between two': (context) => {
    const [a, b] = pickNodePair(context);
    return blockLinks(context.cluster, [[a, [b]]]);
  },

  // Isolates a client for about its session TTL, longer in one direction than in the other. The response to its last
  // request can arrive late.
  'client alone': (context) => {
    const { cluster, dice, config, after } = context;
    const { ids } = cluster;
    const { ttl_ms } = config;
    const name = dice.pick(['', ...context.clients()]);
    if (name === '') return noCleanup;
    cluster.note(`${name} is isolated`);
    const unblockResponses = blockLinks(cluster, linksTo(ids, name));
    const sendBlockDelay_ms = dice.happens(0.5) ? 0 : 0.4 * dice.fraction() * ttl_ms;
    const ms = (0.3 + 1.2 * dice.fraction()) * ttl_ms;
    const late_ms = dice.pick([ms, dice.fraction() * ms, 0.3 * dice.fraction() * ttl_ms]);
    after(sendBlockDelay_ms, () => after(ms, blockLinks(cluster, [[name, ids]])));
    after(sendBlockDelay_ms + late_ms, unblockResponses);
    return noCleanup;
  },

  'client cut off': (context) => {
    const client = context.dice.pick(['', ...context.clients()]);
    const id = pickNode(context);
    return context.dice.happens(0.5)
      ? blockLinks(context.cluster, [[client, [id]]])
      : blockLinks(context.cluster, linksBetween(client, [id]));
  },

  'clogged link': (context) => {
    const [a, b] = context.dice.happens(0.7)
      ? pickNodePair(context)
      : [context.dice.pick(['', ...context.clients()]), pickNode(context)];
    const { network } = context.cluster;
    context.cluster.note(`the link from ${a} to ${b} is congested`);
    network.throttle(a, b, 0.5 + context.dice.fraction() * 5);
    return () => network.throttle(a, b, Number.POSITIVE_INFINITY);
  },

  'reset in mid-frame': (context) => {
    const [a, b] = pickNodePair(context);
    context.cluster.network.resetMidTransfer(a, b);
    return noCleanup;
  },

  'reset of a client': (context) => {
    context.cluster.network.resetMidTransfer(context.dice.pick(['', ...context.clients()]), pickNode(context));
    return noCleanup;
  },

  'client stands still': (context) => {
    const name = context.dice.pick(['', ...context.clients()]);
    if (name === '') return noCleanup;
    const process = context.cluster.processOf(name);
    context.cluster.note(`${name} is paused`);
    process.pause();
    // Some clients are paused for longer than their session TTL.
    const { time } = context.cluster;
    time.schedule(context.dice.between(100, 3 * context.config.ttl_ms), () => process.resume(), null);
    return noCleanup;
  },

  'slow sync': (context) => {
    const id = pickNode(context);
    const ms = context.dice.between(2, 4000);
    context.cluster.note(`${id} takes ${ms.toFixed(0)} ms to sync`);
    const { faults } = context.cluster.disk(id);
    faults.slow({ operation: 'sync', ms });
    return () => faults.clearDelays();
  },

  'failing disk': (context) => {
    const id = pickNode(context);
    const operation = context.dice.pick(FAULTABLE_DISK_OPERATIONS);
    context.cluster.note(`a disk ${operation} of ${id} will fail`);
    context.cluster.machine(id).allowExit('EIO');
    context.cluster.disk(id).faults.fail({ operation, code: 'EIO', skip: context.dice.below(20) });
    return noCleanup;
  },

  'full disk': (context) => {
    const id = pickNode(context);
    context.cluster.note(`the disk of ${id} is full`);
    const { faults } = context.cluster.disk(id);
    faults.setFreeSpace(context.dice.below(100_000));
    return () => faults.setFreeSpace(Number.POSITIVE_INFINITY);
  },

  'bit rot': ({ cluster, config, dice }) => {
    const { corruptibleNode } = config;
    const disk = cluster.disk(corruptibleNode);
    const [first, ...others] = disk.paths().filter((path) => !path.includes('.damaged-'));
    if (first === undefined) return noCleanup;
    const path = dice.pick([first, ...others]);
    const bytes = disk.contents(path);
    // Large parts of a file are zeros, so favour the most recently written bytes, which matter most.
    const end = bytes.findLastIndex((byte) => byte !== 0);
    const from = dice.happens(0.5) ? 0 : Math.max(0, end - RECENT_TAIL_BYTES);
    const to = dice.happens(0.5) ? bytes.length : end + 1;
    const bit = 8 * from + dice.below(Math.max(1, 8 * (to - from)));
    cluster.note(`${corruptibleNode} ${path}: bit ${bit} is flipped`);
    cluster.machine(corruptibleNode).recordCorruption();
    disk.flipBit(path, bit);
    return noCleanup;
  },

  'mislaid write': ({ cluster, config, dice }) => {
    const { corruptibleNode } = config;
    const disk = cluster.disk(corruptibleNode);
    const path = disk
      .paths()
      .findLast((candidate) => candidate.endsWith('.log') && hasWriteBatches(disk.contents(candidate)));
    if (path === undefined) return noCleanup;
    const shift_bytes = 512 * (1 + dice.below(8)) * (dice.happens(0.5) ? 1 : -1);
    cluster.note(`${corruptibleNode} ${path}: the next write will be misdirected by ${shift_bytes} bytes`);
    cluster.machine(corruptibleNode).recordCorruption();
    disk.faults.misdirect(path, shift_bytes);
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** All faults by name. Faults that corrupt a disk affect only one node per seed, `config.corruptibleNode`. */
export const CLUSTER_FAULTS = {
  ...ORIGINAL_FAULTS,
  ...STORAGE_FAULTS,
  ...MEMBERSHIP_FAULTS,
  ...CACHE_FAULTS,
  ...CLIENT_FAULTS,
  ...SHUTDOWN_FAULTS,
  ...WALL_CLOCK_FAULTS,
  ...SKEW_FAULTS,
  ...ZONE_FAULTS,
  ...DISCARD_FAULTS,
  ...UPGRADE_FAULTS,
  ...SLOW_NODE_FAULTS,
  ...SKIP_FAULTS,
  ...ELECTION_FAULTS,
};

export type FaultName = keyof typeof CLUSTER_FAULTS;

/** Faults that corrupt or delete stored data, which the node must repair at its next start. */
export const CORRUPTING_FAULTS: ReadonlySet<string> = new Set<FaultName>([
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

/** Names of the simulator's original faults, from which every seed chooses randomly. */
export const ORIGINAL_FAULT_NAMES = Object.keys(ORIGINAL_FAULTS) as FaultName[];

/**
 * Names of the faults that were added to the simulator later. A seed chooses among them last, so its earlier random
 * choices do not change.
 */
export const LATER_FAULT_NAMES: ReadonlySet<FaultName> = new Set([
  ...Object.keys(STORAGE_FAULTS),
  ...Object.keys(CLIENT_FAULTS),
] as FaultName[]);

// A log segment starts with a header of one sector, and is initially filled with zeros.
function hasWriteBatches(segment: Buffer): boolean {
  return segment.subarray(512, 1024).some((byte) => byte !== 0);
}

function isolateLeaderSilently(cluster: SimulatedCluster, leader: string): () => void {
  const others = cluster.ids.filter((id) => id !== leader);
  cluster.count('leader isolated');
  for (const other of others) cluster.network.resetOneSide(other, leader);
  return blockLinks(cluster, linksBetween(leader, others));
}
