/**
 * Faults that must not lose cache writes: a graceful shutdown of all nodes, and the failure of a cache followed later
 * by that of its backup replica. All other faults are healed first, and the guarantee applies only if no other fault
 * interferes.
 */

import { patch } from '../../support/stub.js';
import { type FaultContext, type FaultInjector, noCleanup, pickCacheOwner } from './fault-context.js';

/** Interval between checks of whether the cluster is healthy, in ms. */
const POLL_INTERVAL_MS = 50;
const HEALTHY_WAIT_MS_MAX = 20_000;
/** Delay before the stopped nodes are restarted, in ms. */
const RESTART_DELAY_MS = 5000;
/** Range of the time that a backup replica gets to flush its writes once all Raft groups have leaders, in ms. */
const BACKUP_FLUSH_MS_MIN = 200;
const BACKUP_FLUSH_MS_MAX = 1500;
/** One-way network delay during a shutdown, in ms. With a longer delay, a graceful shutdown could time out. */
const SHORT_NETWORK_DELAY = { min: 0.1, spread: 3 };

export const SHUTDOWN_FAULTS = {
  'all nodes are told to end': (context) => {
    const { cluster, dice, after } = context;
    healThenRun(context, (ids) => {
      const caches = ids.map((id) => cluster.node(id).cache.host.session.id);
      const isUndisturbed = watchForFaults(context);
      let remaining = ids.length;
      const onStopped = () => {
        if (--remaining > 0 || !isUndisturbed()) return;
        cluster.count('all nodes ended in good order');
        for (const owner of caches) for (const backup of caches) cluster.losslessCachePairs.add(`${owner}/${backup}`);
      };
      for (const id of ids) after(dice.between(0, 100), () => cluster.stop(id, onStopped));
      after(RESTART_DELAY_MS, () => cluster.start(...ids));
    });
    return noCleanup;
  },

  // Kills the node that owns a cache line, and then its backup replica before the owner's session expires. The owner's
  // cache lines are still blocked then, and its last writes were only in the backup replica's memory.
  'owner and backup end, one after the other': (context) => {
    const { cluster, dice, after } = context;
    healThenRun(context, (ids) => {
      const [owner, backup] = pickCacheOwner(context);
      if (owner === '') return;
      const caches = [owner, backup].map((id) => cluster.node(id).cache.host.session.id);
      const isUndisturbed = watchForFaults(context);
      cluster.kill(owner);
      after(RESTART_DELAY_MS, () => cluster.start(owner, backup));
      const others = ids.filter((id) => id !== owner);
      const killBackup = () => {
        if (isUndisturbed()) {
          cluster.count('backup ended behind its owner');
          cluster.losslessCachePairs.add(caches.join('/'));
        }
        cluster.kill(backup);
      };
      const hasLeader = (group: string) => others.some((id) => cluster.replica(id, group)?.raft.isEstablishedLeader);
      const poll = () =>
        cluster.groups.every(hasLeader)
          ? after(dice.between(BACKUP_FLUSH_MS_MIN, BACKUP_FLUSH_MS_MAX), killBackup)
          : after(POLL_INTERVAL_MS, poll);
      poll();
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/**
 * Heals all faults, and calls `action` once all nodes and their caches are ready. Does nothing if that takes too long.
 */
function healThenRun(context: FaultContext, action: (ids: readonly string[]) => void): void {
  const { cluster, config, after } = context;
  const ids = cluster.ids.filter((id) => !cluster.isRetired(id) && !cluster.isRemoved(id));
  const { network } = cluster;
  const { networkDelay_ms, frameFaults } = config;
  patch(network, { delay_ms: SHORT_NETWORK_DELAY, frameFaults: null });
  after(HEALTHY_WAIT_MS_MAX + RESTART_DELAY_MS, () => patch(network, { delay_ms: networkDelay_ms, frameFaults }));
  cluster.heal();
  for (const id of ids) {
    cluster.disk(id).faults.heal();
    cluster.resume(id);
    cluster.start(id);
  }
  const deadline = cluster.time.now() + HEALTHY_WAIT_MS_MAX;
  const isHealthy = (id: string) => {
    const cache = cluster.machine(id).node?.cache;
    return cache?.host.hasLease() === true && (cache.backupNode !== '' || ids.length === 1);
  };
  const poll = () => {
    if (cluster.network.isUnimpaired && ids.every(isHealthy)) action(ids);
    else if (cluster.time.now() < deadline) after(POLL_INTERVAL_MS, poll);
  };
  poll();
}

/** Returns a function that checks that no fault has started or ended since this call. */
function watchForFaults({ cluster, faultEventCount }: FaultContext): () => boolean {
  const before = faultEventCount();
  return () => faultEventCount() === before && cluster.network.isUnimpaired;
}
