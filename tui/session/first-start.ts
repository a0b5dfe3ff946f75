/**
 * A new cluster needs all of its nodes once, until they have taken part in the first election. What is asked of it before waits for that, however slow the
 * disks are; and nobody takes a node away meanwhile.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/types.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';

/** It is worth a word when it takes longer than on most disks, ms. */
const SLOW_NOTICE_DELAY_MS = 10_000;
/** How often is looked, ms. */
const POLL_INTERVAL_MS = 50;
/** A node that does not answer for so long is none that has just begun, ms. */
const STATUS_TIMEOUT_MS = 1000;

/** Resolves once the cluster has begun, at once for any that ever has; `told` hears when that takes long. */
export async function waitForBootstrap(cluster: Cluster, onSlow: () => void, signal: AbortSignal): Promise<void> {
  const startedAt = performance.now();
  while (cluster.leaderOf(COORDINATION_GROUP) === '' && (await isBootstrapping(cluster))) {
    if (performance.now() - startedAt > SLOW_NOTICE_DELAY_MS) onSlow();
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
  }
}

/** Every node that answers has yet to see its first term. */
async function isBootstrapping(cluster: Cluster): Promise<boolean> {
  const states = await Promise.all(cluster.members.map(({ id }) => fetchNodeState(cluster, id)));
  const terms = states.flatMap((state) => state?.groups[COORDINATION_GROUP]?.term ?? []);
  return terms.length > 0 && terms.every((term) => term === 0);
}

/** The state of a node, or null if the node does not respond in time. */
export function fetchNodeState(cluster: Cluster, node: string): Promise<NodeState | null> {
  const request = cluster.admin('status', null, { node, timeout_ms: STATUS_TIMEOUT_MS });
  return request.then(({ value }) => value as NodeState).catch(() => null);
}
