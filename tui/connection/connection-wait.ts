/** Waits for this client to connect to a running node, so that a command does not report that node as unreachable. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/types.js';

/** Longer than the client's maximum backoff between two connection attempts. */
export const CONNECTION_WAIT_MS = 2000;
const POLL_INTERVAL_MS = 10;

/** Resolves when the member is connected, or after `timeout_ms`. */
export async function waitForConnection(cluster: Cluster, node: string, timeout_ms: number): Promise<void> {
  const deadline = performance.now() + timeout_ms;
  while (cluster.members.some(({ id, connected }) => id === node && !connected) && performance.now() < deadline)
    await sleep(POLL_INTERVAL_MS);
}
