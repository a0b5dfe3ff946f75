/** Faults of the programs that use a cluster. This kind was added later than the others. */
import { type Mischief, nothing } from './stage.js';

export const CLIENT_MISCHIEF = {
  // Mostly for longer than its session lasts: the session must go on, with everything that the client has.
  'client computes': (stage) => {
    const { cluster, dice, swarm } = stage;
    const name = dice.one(['', ...stage.clients()]);
    if (name === '') return nothing;
    const process = cluster.processOf(name);
    if (process.paused) return nothing;
    cluster.note(`${name} blocks its event loop`);
    process.compute();
    cluster.time.add(dice.between(swarm.ttl_ms / 2, 4 * swarm.ttl_ms), () => process.resume(), null);
    return nothing;
  },
} satisfies Record<string, Mischief>;
