/** Pure selectors that derive each node's liveness and condition from the screen state. */

import type { Fault, GroupState } from '../../../protocol/schema/node-state.js';
import { DEFAULT_QUEUE } from '../../../protocol/schema/operations.js';
import { COORDINATION_GROUP, routeQueue } from '../../../protocol/schema/routing.js';
import { AUTO_SELECTION } from '../../connection/selection.js';
import { type AvoidanceByMember, findAvoidances } from '../../health/avoided-members.js';
import { compareNames } from '../../syntax/names.js';
import type { NodeAbsence, NodeView, ScreenState } from './screen-state.js';

/** A node counts as unresponsive if its report has been overdue for this long. */
export const UNRESPONSIVE_AFTER_MS = 2000;

/** A live node's role in the focused Raft group, or else the reason for its absence. */
export type NodeCondition =
  | GroupState['role']
  /** The replica has no vote, because part of the node's data was corrupt. */
  | 'repairing'
  | 'installing'
  | 'no-replica'
  | NodeAbsence;

export function sortedNodes(state: ScreenState): NodeView[] {
  return Object.values(state.nodes).sort((a, b) => compareNames(a.id, b.id));
}

/** Returns the state from which the open panel, or else the output, is drawn. It does not change while it is scrolled. */
export function scrolledState(state: ScreenState): ScreenState {
  const { scroll, scrolledFrom } = state;
  return scroll === 0 || scrolledFrom === null ? state : { ...scrolledFrom, scroll };
}

/** Returns the cluster's name or, until a node has reported it, the connection target. */
export function clusterTitle({ nodes, title }: ScreenState): string {
  return Object.values(nodes).find(({ told }) => told.cluster)?.told.cluster ?? title;
}

/** True if the user lacks the permission to read the nodes' status. */
export function isStatusForbidden({ nodes }: ScreenState): boolean {
  return Object.values(nodes).some(({ isForbidden }) => isForbidden);
}

/** True if the user has `monitor` but not `read all`, so that the nodes report no keys, locks, files or commands. */
export function isStatusRestricted({ nodes }: ScreenState): boolean {
  return Object.values(nodes).some(({ link, told }) => link === 'up' && told.restricted === true);
}

/** True if no node is connected, and at least one refuses the user's login. */
export function isLoginRefused({ nodes }: ScreenState): boolean {
  const all = Object.values(nodes);
  return all.some(({ isRefused }) => isRefused) && all.every(({ link }) => link === 'down');
}

/** True only for a local cluster, because any other can hold production data. */
export function canSuggestWrites({ nodes, readonly }: ScreenState): boolean {
  return !readonly && Object.values(nodes).some(({ process }) => process !== null);
}

/** Returns the number of shards, or 0 until a node has reported it. */
export function shardCount(state: ScreenState): number {
  return Object.values(state.nodes).find((node) => node.told.shards)?.told.shards ?? 0;
}

/** Returns the displayed Raft group: the pinned one, the last command's, or the default queue's; '' while unknown. */
export function focusedGroup(state: ScreenState): string {
  const { focus } = state.view;
  if (focus !== AUTO_SELECTION) return focus;
  return state.followed?.group ?? groupOfQueue(state, DEFAULT_QUEUE);
}

/** True if the Raft panel is open, and the nodes have been asked for the messages of its Raft group. */
export function showsRaftMessages(state: ScreenState): boolean {
  return state.open === 'raft' && state.raftMessages.group !== '' && state.raftMessages.group === focusedGroup(state);
}

function groupOfQueue(state: ScreenState, queue: string): string {
  const shards = shardCount(state);
  return shards === 0 ? '' : routeQueue(queue, shards).group;
}

/** Names the displayed Raft group and what it stores, as in `s3 (queue default)`; '' while the group is unknown. */
export function groupTitle(state: ScreenState): string {
  const group = focusedGroup(state);
  if (group === '') return '';
  if (state.followed?.group === group && state.followed.subject !== '') return `${group} (${state.followed.subject})`;
  if (group === COORDINATION_GROUP) return `${group} (locks)`;
  const queue = [DEFAULT_QUEUE, ...Object.keys(state.queues)].find((name) => groupOfQueue(state, name) === group);
  return `${group} (${queue === undefined ? 'queues and keys' : `queue ${queue}`})`;
}

export function conditionOf(state: ScreenState, node: NodeView): NodeCondition {
  const absence = absenceOf(state, node);
  if (absence !== null) return absence;
  const replica = node.groups[focusedGroup(state)];
  if (replica === undefined) return 'no-replica';
  if (replica.repairing) return 'repairing';
  return replica.installing ? 'installing' : replica.role;
}

/**
 * Returns why a node is absent from this client's point of view, or null if it is live. An old report is no sign of
 * absence, because a node reports only changes. The client pings an idle node, and drops the link to a hung one.
 */
export function absenceOf(state: ScreenState, node: NodeView): NodeAbsence | null {
  const process = node.process?.state ?? 'running';
  if (process === 'starting') {
    if (node.link !== 'up') return 'starting';
  } else if (process !== 'running') {
    return process;
  }
  if (node.link === 'down') return 'down';
  if (node.isForbidden) return 'forbidden';
  // A status from before the last reconnect is stale.
  if (node.link === 'unknown' || node.heard === null || node.heard < node.linkSince) return 'connecting';
  return state.now - (node.reportDue ?? state.now) < UNRESPONSIVE_AFTER_MS ? null : 'silent';
}

export function isLive(state: ScreenState, node: NodeView): boolean {
  return absenceOf(state, node) === null;
}

/** Returns how long a node's values have been stale, in ms; null if they are current or were never reported. */
export function staleDuration(state: ScreenState, node: NodeView): number | null {
  if (isLive(state, node) || node.heard === null) return null;
  const times = [node.link === 'down' ? node.linkSince : null, processEndTime(node)].filter((time) => time !== null);
  const since = times.length > 0 ? Math.min(...times) : node.heard;
  return Math.max(0, state.now - since);
}

const NO_PROCESS_STATES: ReadonlySet<NodeAbsence | null> = new Set<NodeAbsence>([
  'stopped',
  'killed',
  'failed',
  'starting',
]);

/** Returns a node's injected faults. They end when its process exits, not when this client loses the connection. */
export function activeFaults(state: ScreenState, node: NodeView): readonly Fault[] {
  const absence = absenceOf(state, node);
  const hasEnded = NO_PROCESS_STATES.has(absence) || (absence === 'down' && !isReachedByPeers(state, node.id));
  return hasEnded ? [] : (node.told.faults ?? []);
}

function processEndTime(node: NodeView): number | null {
  return node.process && node.process.state !== 'running' ? node.process.since : null;
}

export function highestCommit(state: ScreenState, group: string): number {
  return Object.values(state.nodes).reduce((highest, node) => Math.max(highest, node.groups[group]?.commit ?? 0), 0);
}

export function isLeaving(state: ScreenState, id: string): boolean {
  return Object.values(state.nodes).some(
    (node) => isLive(state, node) && node.told.members?.some((member) => member.id === id && member.leaving) === true,
  );
}

export function selectAvoidances({ nodes }: ScreenState): AvoidanceByMember {
  return findAvoidances(Object.values(nodes).map(({ told, groups }) => ({ members: told.members, groups })));
}

export function isReachedByPeers(state: ScreenState, id: string): boolean {
  return Object.values(state.nodes).some(
    (node) =>
      node.id !== id &&
      isLive(state, node) &&
      (node.told.members ?? []).some((member) => member.id === id && member.connected),
  );
}
