/** Builds the cluster model from the screen state, and selects from it. Pure. */

import { diskFailureOf } from '../../../protocol/schema/cluster-reports.js';
import { allGroupNames, routeQueue } from '../../../protocol/schema/routing.js';
import { ownValue } from '../../../protocol/util/records.js';
import {
  buildClusterModel,
  type ClusterModel,
  type GroupSummary,
  type NodeReport,
} from '../../health/cluster-model.js';
import { confirmsPeerUp } from '../../health/quorum-health.js';
import { NODE_CONNECT_GRACE_MS } from '../../health/reachability.js';
import { trackDisconnects } from './node-views.js';
import type { NodeView, ScreenState } from './screen-state.js';
import { absenceOf, isLive, isReachedByPeers, shardCount, sortedNodes } from './selectors.js';

/** A node replaces a lost connection within this time, as after a pause, unless the link is cut. */
const RECONNECT_GRACE_MS = 1000;

/** Caches the model, which many selectors read. `nodes` is immutable, so only a new `now` invalidates it. */
const modelCache = new WeakMap<ScreenState['nodes'], { now: number; model: ClusterModel }>();

export function selectModel(state: ScreenState): ClusterModel {
  const cached = modelCache.get(state.nodes);
  if (cached?.now === state.now) return cached.model;
  const shards = shardCount(state);
  const reports = sortedNodes(state).map((node) => toNodeReport(state, node));
  const model = buildClusterModel(reports, shards === 0 ? [] : allGroupNames(shards), state.now);
  modelCache.set(state.nodes, { now: state.now, model });
  return model;
}

function toNodeReport(state: ScreenState, node: NodeView): NodeReport {
  const { id, groups, told, started } = node;
  const absence = absenceOf(state, node);
  if (absence !== null) {
    const isStarting = absence === 'connecting';
    const mayRun = isStarting || absence === 'down' || absence === 'silent';
    const presence = mayRun && isReachedByPeers(state, id) ? 'via-peers' : 'absent';
    return { id, groups, presence, isStarting, canWrite: true, disconnected: null, faults: [] };
  }
  const disconnects = node.disconnects ?? trackDisconnects([], told.members, Number.NEGATIVE_INFINITY);
  return {
    id,
    groups,
    presence: 'reporting',
    isStarting: started !== null && state.now - started < NODE_CONNECT_GRACE_MS,
    canWrite: diskFailureOf(told) === null,
    disconnected: disconnects.filter(({ at }) => state.now - at >= RECONNECT_GRACE_MS).map(({ peer }) => peer),
    linksChangedAt: node.linksTold,
    faults: told.faults ?? [],
  };
}

/** True if node `id` has had no connection to `peer` for longer than a start or a reconnect takes. */
export function hasLastingDisconnect(state: ScreenState, id: string, peer: string): boolean {
  const [report, peerReport] = [id, peer].map((each) => state.nodes[each] && toNodeReport(state, state.nodes[each]));
  return report?.disconnected?.includes(peer) === true && !report.isStarting && !peerReport?.isStarting;
}

/** Returns all Raft groups: `c`, then the shards in order. Empty until a node reports the number of shards. */
export function selectGroups(state: ScreenState): readonly GroupSummary[] {
  return [...selectModel(state).groups.values()];
}

/** Returns the summary of one Raft group; undefined until a node has reported the number of shards. */
export function selectGroup(state: ScreenState, id: string): GroupSummary | undefined {
  return selectModel(state).groups.get(id);
}

/** True if the node is working in the cluster, or is connecting for the first time. */
export function isNodePresent(state: ScreenState, node: NodeView): boolean {
  const absence = absenceOf(state, node);
  // A failure of this client's own connection does not affect the cluster's health.
  if ((absence === 'down' || absence === 'connecting') && isUpViaPeers(state, node.id)) return true;
  return (absence === null && !isIsolated(state, node)) || (absence === 'connecting' && node.heard === null);
}

function isUpViaPeers(state: ScreenState, id: string): boolean {
  return sortedNodes(state).some((node) => isLive(state, node) && confirmsPeerUp(node.told, node.groups, id));
}

/** A leadership transfer for rebalancing leaves a group without a leader for up to this long. */
const LEADER_TRANSFER_MS = 1000;

/** True if a group has only just lost its leader and that node is still up, as in a leadership transfer. */
export function isTransferringLeader(state: ScreenState, group: string): boolean {
  const last = ownValue(state.nodes, state.leaders[group] ?? '');
  if (last === undefined || !isNodePresent(state, last)) return false;
  return Object.values(state.nodes).every(
    ({ groups }) => state.now - (groups[group]?.alone ?? state.now) < LEADER_TRANSFER_MS,
  );
}

/** True if the Raft group has a quorum, and a leader or a transfer. Otherwise its figures are the last known ones. */
export function isGroupAvailable(state: ScreenState, id: string): boolean {
  const group = selectGroup(state, id);
  return group !== undefined && group.level !== 'lost' && (group.leader !== '' || isTransferringLeader(state, id));
}

/** True while a working leader hands the Raft group over, so that its last report is about to be replaced. */
export function isHandingOver(state: ScreenState, id: string): boolean {
  const { leader, leaderSince = null } = selectGroup(state, id) ?? {};
  const node = ownValue(state.nodes, leader || (state.leaders[id] ?? ''));
  return (
    node !== undefined &&
    isLive(state, node) &&
    isGroupAvailable(state, id) &&
    (leaderSince === null || state.now - leaderSince < LEADER_TRANSFER_MS) &&
    Object.values(state.outages).every(({ back, led }) => back !== null || !led.includes(id))
  );
}

/** True if the shard that stores the queue or key `name` is available. */
export function isShardAvailable(state: ScreenState, name: string): boolean {
  return isGroupAvailable(state, routeQueue(name, shardCount(state)).group);
}

/** True if the node's report about the Raft group's contents is current: the node responds, and leads the group. */
export function isCurrentSource(state: ScreenState, node: NodeView, group: string): boolean {
  return isLive(state, node) && isGroupAvailable(state, group) && selectGroup(state, group)?.leader === node.id;
}

export function isIsolated(state: ScreenState, { id }: NodeView): boolean {
  return selectModel(state).isolated.has(id);
}
