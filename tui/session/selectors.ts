/** What the state means for each node: is it there, and in which state. Pure functions of the state of the screen. */

import { routeQueue } from '../../protocol/groups.js';
import type { Fault, GroupState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import { compareNames } from '../names.js';
import type { NodeAbsence, NodeView, ScreenState } from './state.js';
import { AUTO } from './view.js';

/** A node is taken for silent when others have gone on for so long and nothing came from it, ms. */
export const UNRESPONSIVE_AFTER_MS = 2000;

/** What can be said of a node: its role in the focus group while it is alive, else what is wrong with it. */
export type NodeCondition =
  | GroupState['role']
  /** Its replica has no vote: part of the node's data was damaged. */
  | 'repairing'
  /** Its replica gets a snapshot. */
  | 'installing'
  | 'no-replica'
  | NodeAbsence;

/** All members in the order of their names, n2 before n10. */
export function sortedNodes(state: ScreenState): NodeView[] {
  return Object.values(state.nodes).sort((a, b) => compareNames(a.id, b.id));
}

/** What the cluster is called; before a node has told, what this terminal was told to connect to. */
export function clusterTitle({ nodes, title }: ScreenState): string {
  return Object.values(nodes).find(({ told }) => told.cluster)?.told.cluster ?? title;
}

/** How many shards the cluster has; 0 before a node has told. */
export function shardCount(state: ScreenState): number {
  return Object.values(state.nodes).find((node) => node.told.shards)?.told.shards ?? 0;
}

/** The group that cards and log show: while nobody asked for another, the one of queue `default`; '' before it is known which that is. */
export function focusedGroup(state: ScreenState): string {
  const { focus } = state.view;
  if (focus !== AUTO) return focus;
  const shards = shardCount(state);
  return shards === 0 ? '' : routeQueue('', shards).group;
}

/** The state of a node as far as it can be known from here. */
export function conditionOf(state: ScreenState, node: NodeView): NodeCondition {
  const absence = absenceOf(state, node);
  if (absence !== null) return absence;
  const replica = node.groups[focusedGroup(state)];
  if (replica === undefined) return 'no-replica';
  if (replica.repairing) return 'repairing';
  return replica.installing ? 'installing' : replica.role;
}

/** Why a node is not there, as far as it can be known from here; null when it is. */
export function absenceOf(state: ScreenState, node: NodeView): NodeAbsence | null {
  const process = node.process?.state ?? 'running';
  if (process === 'starting') {
    if (node.link !== 'up') return 'starting';
  } else if (process !== 'running') {
    return process;
  }
  if (node.link === 'down') return 'down';
  // What it said before it was away is not what it is now.
  if (node.link === 'unknown' || node.heard === null || node.heard < node.linkSince) return 'connecting';
  // One that hears nobody has no news.
  if (node.overtaken === null || state.now - node.overtaken < UNRESPONSIVE_AFTER_MS || hasNoLeader(state, node))
    return null;
  return 'silent';
}

/** True for a node that follows nobody in any group, or is kept by faults from hearing a majority. */
export function hasNoLeader(state: ScreenState, node: NodeView): boolean {
  const replicas = Object.values(node.groups);
  return isPartitioned(state, node) || (replicas.length > 0 && replicas.every(({ alone }) => alone !== null));
}

/** True while faults cut a node off from so many others that it has no majority with the rest. */
export function isPartitioned(state: ScreenState, { told }: NodeView): boolean {
  const blockedPeers = new Set((told.faults ?? []).flatMap(({ fault, peer }) => (fault === 'partition' ? [peer] : [])));
  const nodeCount = Object.keys(state.nodes).length;
  return blockedPeers.size > 0 && nodeCount - blockedPeers.size <= nodeCount / 2;
}

/** True when what is shown of the node is what it is now. */
export function isLive(state: ScreenState, node: NodeView): boolean {
  return absenceOf(state, node) === null;
}

/** For how long the values of a node have been out of date, ms; null while they are live or there are none. */
export function staleDuration(state: ScreenState, node: NodeView): number | null {
  if (isLive(state, node) || node.heard === null) return null;
  const times = [node.link === 'down' ? node.linkSince : null, processEndTime(node)].filter((time) => time !== null);
  const since = times.length > 0 ? Math.min(...times) : node.heard;
  return Math.max(0, state.now - since);
}

const NO_PROCESS_ABSENCES: ReadonlySet<NodeAbsence | null> = new Set<NodeAbsence>([
  'stopped',
  'killed',
  'failed',
  'starting',
]);

/** The faults of a node, as it told last: they end with its process, not with this terminal's connection to it. */
export function activeFaults(state: ScreenState, node: NodeView): readonly Fault[] {
  const absence = absenceOf(state, node);
  const hasEnded = NO_PROCESS_ABSENCES.has(absence) || (absence === 'down' && !isReachedByPeers(state, node.id));
  return hasEnded ? [] : (node.told.faults ?? []);
}

function processEndTime(node: NodeView): number | null {
  return node.process && node.process.state !== 'running' ? node.process.since : null;
}

/** The greatest commit index of a group that any node told of. */
export function highestCommit(state: ScreenState, group: string): number {
  return Object.values(state.nodes).reduce((highest, node) => Math.max(highest, node.groups[group]?.commit ?? 0), 0);
}

/** A voter counts when this terminal hears it, or when a node that it hears has a connection to it. */
export function countsTowardQuorum(state: ScreenState, id: string): boolean {
  const node = ownValue(state.nodes, id);
  if (!node) return false;
  const absence = absenceOf(state, node);
  if (absence === null) return !isPartitioned(state, node);
  return (absence === 'down' || absence === 'connecting') && isReachedByPeers(state, id);
}

/** True when that member was told to leave the cluster. */
export function isLeaving(state: ScreenState, id: string): boolean {
  return Object.values(state.nodes).some(
    (node) => isLive(state, node) && node.told.members?.some((member) => member.id === id && member.leaving) === true,
  );
}

/** True when a live node tells of a connection to this one. */
export function isReachedByPeers(state: ScreenState, id: string): boolean {
  return Object.values(state.nodes).some(
    (node) =>
      node.id !== id &&
      isLive(state, node) &&
      (node.told.members ?? []).some((member) => member.id === id && member.connected),
  );
}
