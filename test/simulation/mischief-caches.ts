/** Faults between the caches of nodes, in seeds whose clients use caches. */
import { blockLinks, type FaultInjector, linksBetween, noCleanup, pickCacheOwner } from './stage.js';

/** A backup that does not answer for this long is suspected, ms. About then it is heard again. */
const SUSPICION_MS = { min: 200, max: 400 };

export const CACHE_FAULTS = {
  // The owner's session ends while its writes are still on their way to the backup. By then the backup answers for the owner.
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

  // What the owner has just written is only with its backup; or with the former one, while the row already names the next.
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
    after(dice.between(SUSPICION_MS.min, SUSPICION_MS.max), () => {
      unblockBackup();
      after(50 * dice.fraction(), killOwner);
    });
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;
