/** Helpers for the tests of network links. */
import { startCluster } from '../scenario-helpers.js';

/** Service must resume within this time after the network recovers, in ms. */
export const RECOVERY_MS_MAX = 3000;

export function forEachPair(names: readonly string[], task: (from: string, to: string) => void): void {
  for (const from of names) for (const to of names) if (from !== to) task(from, to);
}

export async function startWithClient() {
  const cluster = await startCluster();
  const client = await cluster.result(cluster.client('a'));
  const enqueue = (body: unknown = 1) => client.queue().enqueue(body, { timeout_ms: 120_000 });
  await cluster.result(enqueue());
  const timeToEnqueue = async () => {
    const startedAt = cluster.time.now();
    await cluster.result(enqueue());
    return cluster.time.now() - startedAt;
  };
  return { cluster, client, enqueue, timeToEnqueue };
}
