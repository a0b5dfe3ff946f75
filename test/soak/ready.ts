/** Checks whether a restarted node has caught up. */
import type { Cluster, NodeState } from '../../protocol/client/index.js';

/**
 * True if each replica on the node knows its leader and has applied all entries that another node reports as committed.
 */
export async function hasNodeCaughtUp(client: Cluster, id: string): Promise<boolean> {
  const readGroups = async (node: string) => ((await client.admin('status', {}, { node })).value as NodeState).groups;
  try {
    const referenceNode = client.members.find(({ id: memberId, connected }) => memberId !== id && connected)?.id ?? id;
    const [referenceGroups, nodeGroups] = [await readGroups(referenceNode), await readGroups(id)];
    return Object.entries(referenceGroups).every(([group, { commit }]) => {
      const replica = nodeGroups[group];
      return replica !== undefined && replica.leader !== '' && replica.applied >= commit;
    });
  } catch {
    return false;
  }
}
