/**
 * Faults of client processes. They are drawn after the faults in `ORIGINAL_FAULTS`, so a seed's earlier random choices
 * do not change.
 */
import { type FaultInjector, noCleanup } from './fault-context.js';

export const CLIENT_FAULTS = {
  // Blocks the client's event loop, possibly for longer than its session TTL. The session and all its holds must
  // survive.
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
