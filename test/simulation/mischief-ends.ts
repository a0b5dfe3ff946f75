/**
 * Nodes that stop in good order, or end one after the other, in seeds whose clients use caches: nothing may be lost by that. All other faults are ended before,
 * and a stop counts only if no other fault happened meanwhile.
 */
import { type FaultContext, type FaultInjector, noCleanup, pickCacheOwner } from './stage.js';

/** Interval between checks whether all is well, and the longest wait for that, ms. */
const POLL_INTERVAL_MS = 50;
const HEALTHY_WAIT_MS_MAX = 20_000;
/** All nodes that were stopped are started again after this, ms. */
const RESTART_DELAY_MS = 5000;
/** Time for a backup to write what it has, once all groups have leaders: between these two, ms. */
const FLUSH_WAIT_MS_MIN = 200;
const FLUSH_WAIT_MS_MAX = 1500;
/** One-way delay during the stop, ms: if nodes are far apart, a stop may take too long to end in good order. */
const SHORT_DELAY = { min: 0.1, spread: 3 };

export const SHUTDOWN_FAULTS = {
  'all nodes are told to end': (context) => {
    const { cluster, dice, after } = context;
    whenHealthy(context, (ids) => {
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

  // The session of the first node lasts longer than that. So its lines are closed, and its last writes were in the memory of the second one.
  'owner and backup end, one after the other': (context) => {
    const { cluster, dice, after } = context;
    whenHealthy(context, (ids) => {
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
          ? after(dice.between(FLUSH_WAIT_MS_MIN, FLUSH_WAIT_MS_MAX), killBackup)
          : after(POLL_INTERVAL_MS, poll);
      poll();
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;

/** Ends all faults, and calls `act` once all nodes are up and their caches work; never if that takes too long. */
function whenHealthy(context: FaultContext, action: (ids: readonly string[]) => void): void {
  const { cluster, config, after } = context;
  const ids = cluster.ids.filter((id) => !cluster.isRetired(id) && !cluster.isRemoved(id));
  const { network } = cluster;
  const { delay_ms, frameFaults } = config;
  Object.assign(network, { delay_ms: SHORT_DELAY, frameFaults: null });
  after(HEALTHY_WAIT_MS_MAX + RESTART_DELAY_MS, () => Object.assign(network, { delay_ms, frameFaults }));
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

/** Returns a function that tells whether no fault has begun or ended since. */
function watchForFaults({ cluster, faultEvents }: FaultContext): () => boolean {
  const before = faultEvents();
  return () => faultEvents() === before && cluster.network.isUnimpaired;
}
