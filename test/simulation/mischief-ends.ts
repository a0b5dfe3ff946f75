/**
 * Nodes that stop in good order, or end one after the other, in seeds whose clients use caches: nothing may be lost by that. All other faults are ended before,
 * and a stop counts only if no other fault happened meanwhile.
 */
import { type Mischief, nothing, type Stage, someOwner } from './stage.js';

/** Interval between checks whether all is well, and the longest wait for that, ms. */
const LOOK_MS = 50;
const WELL_MS_MAX = 20_000;
/** All nodes that were stopped are started again after this, ms. */
const RESTART_MS = 5000;
/** Time for a backup to write what it has, once all groups have leaders: between these two, ms. */
const WRITTEN_MS_MIN = 200;
const WRITTEN_MS_MAX = 1500;
/** One-way delay during the stop, ms: if nodes are far apart, a stop may take too long to end in good order. */
const NEAR = { min: 0.1, spread: 3 };

export const END_MISCHIEF = {
  'all nodes are told to end': (stage) => {
    const { cluster, dice, after } = stage;
    whenWell(stage, (ids) => {
      const caches = ids.map((id) => cluster.node(id).cache.host.session.id);
      const isUndisturbed = undisturbed(stage);
      let left = ids.length;
      const ended = () => {
        if (--left > 0 || !isUndisturbed()) return;
        cluster.count('all nodes ended in good order');
        for (const owner of caches) for (const backup of caches) cluster.survivors.add(`${owner}/${backup}`);
      };
      for (const id of ids) after(dice.between(0, 100), () => cluster.stop(id, ended));
      after(RESTART_MS, () => cluster.start(...ids));
    });
    return nothing;
  },

  // The session of the first node lasts longer than that. So its lines are closed, and its last writes were in the memory of the second one.
  'owner and backup end, one after the other': (stage) => {
    const { cluster, dice, after } = stage;
    whenWell(stage, (ids) => {
      const [owner, backup] = someOwner(stage);
      if (owner === '') return;
      const caches = [owner, backup].map((id) => cluster.node(id).cache.host.session.id);
      const isUndisturbed = undisturbed(stage);
      cluster.kill(owner);
      after(RESTART_MS, () => cluster.start(owner, backup));
      const others = ids.filter((id) => id !== owner);
      const end = () => {
        if (isUndisturbed()) {
          cluster.count('backup ended behind its owner');
          cluster.survivors.add(caches.join('/'));
        }
        cluster.kill(backup);
      };
      const isLed = (group: string) => others.some((id) => cluster.replica(id, group)?.raft.isEstablishedLeader);
      const look = () =>
        cluster.groups.every(isLed) ? after(dice.between(WRITTEN_MS_MIN, WRITTEN_MS_MAX), end) : after(LOOK_MS, look);
      look();
    });
    return nothing;
  },
} satisfies Record<string, Mischief>;

/** Ends all faults, and calls `act` once all nodes are up and their caches work; never if that takes too long. */
function whenWell(stage: Stage, act: (ids: readonly string[]) => void): void {
  const { cluster, swarm, after } = stage;
  const ids = cluster.ids.filter((id) => !cluster.isRetired(id) && !cluster.isRemoved(id));
  const { network } = cluster;
  const { delay_ms, frameFaults } = swarm;
  Object.assign(network, { delay_ms: NEAR, frameFaults: null });
  after(WELL_MS_MAX + RESTART_MS, () => Object.assign(network, { delay_ms, frameFaults }));
  cluster.heal();
  for (const id of ids) {
    cluster.disk(id).faults.heal();
    cluster.resume(id);
    cluster.start(id);
  }
  const until = cluster.time.now() + WELL_MS_MAX;
  const isWell = (id: string) => {
    const cache = cluster.machine(id).node?.cache;
    return cache?.host.hasLease() === true && (cache.backupNode !== '' || ids.length === 1);
  };
  const look = () => {
    if (cluster.network.isCalm && ids.every(isWell)) act(ids);
    else if (cluster.time.now() < until) after(LOOK_MS, look);
  };
  look();
}

/** Returns a function that tells whether no fault has begun or ended since. */
function undisturbed({ cluster, deeds }: Stage): () => boolean {
  const before = deeds();
  return () => deeds() === before && cluster.network.isCalm;
}
