/** Faults that target a cache and its backup replica, for seeds with the cache workload. */
import { blockLinks, type FaultInjector, linksBetween, noCleanup, pickCacheOwner } from './fault-context.js';

/**
 * Approximate time after which a cache suspects an unresponsive backup replica, in ms. The injected fault restores
 * their link at about that time.
 */
const BACKUP_REPLICA_TIMEOUT_MS = { min: 200, max: 400 };

export const CACHE_FAULTS = {
  // The session of a cache line's owner expires while its writes are still in flight to its backup replica, which by
  // then has taken over for the owner.
  'owner behind a slow link': (context) => {
    const { cluster, dice } = context;
    const [owner, backup] = pickCacheOwner(context);
    if (owner === '') return noCleanup;
    const others = cluster.ids.filter((id) => id !== owner && id !== backup);
    cluster.note(`${owner} can reach only ${backup}, over a slow link`);
    cluster.network.throttle(owner, backup, 0.5 + dice.fraction());
    const unblock = blockLinks(cluster, linksBetween(owner, others));
    return () => {
      unblock();
      cluster.network.throttle(owner, backup, Number.POSITIVE_INFINITY);
    };
  },

  // A cache line's owner dies while its latest writes exist only on its backup replica, or on its previous backup
  // replica while the shard already names the next one.
  'owner ends behind its writes': (context) => {
    const { cluster, dice, after } = context;
    const [owner, backup] = pickCacheOwner(context);
    if (owner === '') return noCleanup;
    const killOwner = () => {
      cluster.kill(owner);
      after(dice.between(20, 3000), () => cluster.start(owner));
    };
    if (dice.happens(0.5)) {
      killOwner();
      return noCleanup;
    }
    const unblockBackup = blockLinks(cluster, [[owner, [backup]]]);
    after(dice.between(BACKUP_REPLICA_TIMEOUT_MS.min, BACKUP_REPLICA_TIMEOUT_MS.max), () => {
      unblockBackup();
      after(50 * dice.fraction(), killOwner);
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;
