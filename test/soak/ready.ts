/** Waits until a restarted node has caught up. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, NodeState } from '../../protocol/client/index.js';
import { until } from '../support/until.js';

/** The status of a node with many shards takes milliseconds of its CPU time. */
const POLL_INTERVAL_MS = 100;

/**
 * Waits until each replica on the node knows its leader and has applied the entries that another node reported as
 * committed. That report is read once, because under load some follower is always an entry behind.
 */
export async function waitUntilCaughtUp(client: Cluster, id: string, timeout_ms?: number): Promise<void> {
  const readGroups = async (node: string) => ((await client.admin('status', {}, { node })).value as NodeState).groups;
  let reference: NodeState['groups'] | undefined;
  const hasCaughtUp = async () => {
    await sleep(POLL_INTERVAL_MS);
    if (reference === undefined || Object.values(reference).some(({ leader }) => leader === ''))
      reference = await readGroups(client.members.find((member) => member.id !== id && member.connected)?.id ?? id);
    const groups = await readGroups(id);
    return Object.entries(reference).every(([group, { commit }]) => {
      const replica = groups[group];
      return replica !== undefined && replica.leader !== '' && replica.applied >= commit;
    });
  };
  await until(`${id} has caught up`, () => hasCaughtUp().catch(() => false), undefined, timeout_ms);
}
