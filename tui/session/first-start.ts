/**
 * A new cluster needs all of its nodes once, until they have taken part in the first election. What is asked of it before waits for that, however slow the
 * disks are; and nobody takes a node away meanwhile.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/types.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';

/** It is worth a word when it takes longer than on most disks, ms. */
const TELL_AFTER_MS = 10_000;
/** How often is looked, ms. */
const LOOK_MS = 50;
/** A node that does not answer for so long is none that has just begun, ms. */
const ANSWER_MS_MAX = 1000;

/** Resolves once the cluster has begun, at once for any that ever has; `told` hears when that takes long. */
export async function firstStart(cluster: Cluster, told: () => void, signal: AbortSignal): Promise<void> {
  const since = performance.now();
  while (cluster.leaderOf(COORDINATION_GROUP) === '' && (await isNew(cluster))) {
    if (performance.now() - since > TELL_AFTER_MS) told();
    await sleep(LOOK_MS, undefined, { signal });
  }
}

/** Every node that answers has yet to see its first term. */
async function isNew(cluster: Cluster): Promise<boolean> {
  const states = await Promise.all(cluster.members.map(({ id }) => statusOf(cluster, id)));
  const known = states.flatMap((state) => state?.groups[COORDINATION_GROUP]?.term ?? []);
  return known.length > 0 && known.every((term) => term === 0);
}

/** The state of a node, or null if the node does not respond in time. */
export function statusOf(cluster: Cluster, node: string): Promise<NodeState | null> {
  const request = cluster.admin('status', null, { node, timeout_ms: ANSWER_MS_MAX });
  return request.then(({ value }) => value as NodeState).catch(() => null);
}
