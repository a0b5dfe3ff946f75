/** Runs the loads on Concord, through its public client library with the default settings. */
import { connect } from '../../../protocol/client/index.js';
import type { CoordinationClient } from './clients.js';

export async function connectConcord(addresses: readonly string[]): Promise<CoordinationClient> {
  const cluster = await connect({ nodes: addresses });
  const cache = cluster.cache();
  return {
    write: (key, value) => cache.set(key, value),
    async watch(key, onValue) {
      const watch = cache.watch(key);
      await watch.ready;
      // A failure is an unhandled rejection, which ends the benchmark.
      void (async () => {
        for await (const { value } of watch) onValue(value as string);
      })();
    },
    campaign: (election) => cluster.election(election).campaign('candidate'),
    close: () => cluster.close(),
  };
}
