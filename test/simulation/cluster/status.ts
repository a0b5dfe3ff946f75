/** The status that `concord health` would collect, if it could query all members of a simulated cluster at once. */
import type { ClusterStatus } from '../../../tui/health/cluster-status.js';
import type { SimulatedCluster } from './cluster.js';
import { CLUSTER_NAME } from './nodes.js';

export function readStatus(cluster: SimulatedCluster): ClusterStatus {
  const members = [...(cluster.map?.members() ?? [])].map(({ id }) => {
    const { node, process, address } = cluster.machine(id);
    const state = node === null || process?.paused ? null : node.state();
    return { id, address, condition: state === null ? 'down' : 'up', reason: '', state };
  });
  return { cluster: CLUSTER_NAME, groups: cluster.groups, members };
}
