/** Delays commands until a new cluster has bootstrapped, which needs all nodes up and is slow on slow disks. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { NodeState } from '../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';

/** The user is notified if bootstrapping takes longer than this, which is rare on most disks. */
const SLOW_NOTICE_DELAY_MS = 10_000;
/** The longest wait of a command that has no explicit timeout. */
const BOOTSTRAP_WAIT_MS_MAX = 60_000;
const POLL_INTERVAL_MS = 50;
/** A node that does not report its status within this time is ignored by the bootstrap check. */
const STATUS_TIMEOUT_MS = 1000;

/** Resolves once the cluster has bootstrapped, or cannot. Calls `onSlow` repeatedly if that takes more than 10 s. */
export async function waitForBootstrap(
  cluster: Cluster,
  canBootstrap: () => boolean,
  onSlow: () => void,
  signal: AbortSignal,
  timeout_ms = BOOTSTRAP_WAIT_MS_MAX,
): Promise<void> {
  const startedAt = performance.now();
  while (cluster.leaderOf(COORDINATION_GROUP) === '' && canBootstrap() && (await isBootstrapping(cluster))) {
    if (performance.now() - startedAt > timeout_ms)
      throw new ConcordError(
        'TIMEOUT',
        'the new cluster has no leader yet, so the command was not sent: start all initial members, and retry',
        { definite: true },
      );
    if (performance.now() - startedAt > SLOW_NOTICE_DELAY_MS) onSlow();
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
  }
}

/** True if every node that responds is still in term 0. */
async function isBootstrapping(cluster: Cluster): Promise<boolean> {
  const states = await Promise.all(cluster.members.map(({ id }) => fetchNodeState(cluster, id)));
  const terms = states.flatMap((state) => state?.groups[COORDINATION_GROUP]?.term ?? []);
  return terms.length > 0 && terms.every((term) => term === 0);
}

/** Returns the state of a node, or null if the node does not respond in time. */
export function fetchNodeState(cluster: Cluster, node: string): Promise<NodeState | null> {
  const request = cluster.admin('status', null, { node, timeout_ms: STATUS_TIMEOUT_MS });
  return request.then(({ value }) => value as NodeState).catch(() => null);
}
