/** Evidence from other members that a node works, for a client that cannot reach the node itself. Pure. */
import { COORDINATION } from '../../protocol/groups.js';
import type { NodeState } from '../../protocol/node-state.js';

/** True if the witness exchanges heartbeats with the node. An open connection can outlast a hung process. */
export function vouchesFor(
  { members, responsive }: Partial<Pick<NodeState, 'members' | 'responsive'>>,
  groups: NodeState['groups'],
  id: string,
): boolean {
  if (responsive === undefined || !members?.some((member) => member.id === id && member.connected)) return false;
  return responsive.includes(id) || groups[COORDINATION]?.leader === id;
}
