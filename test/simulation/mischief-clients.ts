/** Faults of the programs that use a cluster. This kind was added later than the others. */
import { type FaultInjector, noCleanup } from './stage.js';

export const CLIENT_FAULTS = {
  // Mostly for longer than its session lasts: the session must go on, with everything that the client has.
  'client computes': (context) => {
    const { cluster, dice, config } = context;
    const name = dice.pick(['', ...context.clients()]);
    if (name === '') return noCleanup;
    const process = cluster.processOf(name);
    if (process.paused) return noCleanup;
    cluster.note(`${name} blocks its event loop`);
    process.blockEventLoop();
    cluster.time.schedule(dice.between(config.ttl_ms / 2, 4 * config.ttl_ms), () => process.resume(), null);
    return noCleanup;
  },
} satisfies Record<string, FaultInjector>;
