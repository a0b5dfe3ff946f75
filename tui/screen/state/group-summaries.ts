/** Builds the cluster model from the screen state, and selects from it. Pure. */
import { allGroupNames, routeQueue } from '../../../protocol/schema/routing.js';
import {
  buildClusterModel,
  type ClusterModel,
  type GroupSummary,
  type NodeReport,
} from '../../health/cluster-model.js';
import { diskFailureOf } from '../../health/quorum-health.js';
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

/** Returns all Raft groups: `c`, then the shards in order. Empty until a node reports the number of shards. */
export function selectGroups(state: ScreenState): readonly GroupSummary[] {
  return [...selectModel(state).groups.values()];
}

/** Returns the summary of one Raft group; undefined until a node has reported the number of shards. */
export function selectGroup(state: ScreenState, id: string): GroupSummary | undefined {
  return selectModel(state).groups.get(id);
}

/** True if the Raft group has a leader and a quorum. Otherwise its figures are only the last known ones. */
export function isGroupAvailable(state: ScreenState, id: string): boolean {
  const group = selectGroup(state, id);
  return group !== undefined && group.leader !== '' && group.level !== 'lost';
}

/** True if the shard that stores the queue or key `name` is available. */
export function isShardAvailable(state: ScreenState, name: string): boolean {
  return isGroupAvailable(state, routeQueue(name, shardCount(state)).group);
}

/** True if the node's report about the Raft group's contents is current: the node responds, and leads the group. */
export function isCurrentSource(state: ScreenState, node: NodeView, group: string): boolean {
  return isLive(state, node) && isGroupAvailable(state, group) && selectGroup(state, group)?.leader === node.id;
}

/** Returns the live nodes whose disk is stalled or full. */
export function unwritableNodes(state: ScreenState): NodeView[] {
  return sortedNodes(state).filter((node) => isLive(state, node) && diskFailureOf(node.told) !== null);
}

export function isIsolated(state: ScreenState, { id }: NodeView): boolean {
  return selectModel(state).isolated.has(id);
}
