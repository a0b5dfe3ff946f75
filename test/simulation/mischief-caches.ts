/** Faults between the caches of nodes, in seeds whose clients use caches. */
import { between, block, type Mischief, nothing, someOwner } from './stage.js';

/** A backup that does not answer for this long is suspected, ms. About then it is heard again. */
const SUSPECTED_MS = { min: 200, max: 400 };

export const CACHE_MISCHIEF = {
  // The owner's session ends while its writes are still on their way to the backup. By then the backup answers for the owner.
  'owner behind a slow link': (stage) => {
    const { cluster, dice } = stage;
    const [owner, backup] = someOwner(stage);
    if (owner === '') return nothing;
    const others = cluster.ids.filter((id) => id !== owner && id !== backup);
    cluster.note(`${owner} can reach only ${backup}, over a slow link`);
    cluster.network.clog(owner, backup, 0.5 + dice.chance());
    const comeBack = block(cluster, between(owner, others));
    return () => {
      comeBack();
      cluster.network.clog(owner, backup, Number.POSITIVE_INFINITY);
    };
  },

  // What the owner has just written is only with its backup; or with the former one, while the row already names the next.
  'owner ends behind its writes': (stage) => {
    const { cluster, dice, after } = stage;
    const [owner, backup] = someOwner(stage);
    if (owner === '') return nothing;
    const end = () => {
      cluster.kill(owner);
      after(dice.between(20, 3000), () => cluster.start(owner));
    };
    if (dice.happens(0.5)) {
      end();
      return nothing;
    }
    const hear = block(cluster, [[owner, [backup]]]);
    after(dice.between(SUSPECTED_MS.min, SUSPECTED_MS.max), () => {
      hear();
      after(50 * dice.chance(), end);
    });
    return nothing;
  },
} satisfies Record<string, Mischief>;
