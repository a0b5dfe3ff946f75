/** Pure reducers that update the TUI's view of the nodes from observations and the supervisor's process list. */

import type { NodeEvent } from '../../../protocol/client/types.js';
import type { GroupState, MemberState, NodeStateDelta } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { ownValue } from '../../../protocol/util/records.js';
import type { LocalNode } from '../../supervisor/types.js';
import {
  type CoordinationReport,
  type Disconnect,
  type NodeView,
  type ReplicaView,
  SCREEN_LIMITS,
} from './screen-state.js';

type NodeViews = Readonly<Record<string, NodeView>>;

/** For this long after a node's process starts, connection failures are ignored: it may not be listening yet. */
const PROCESS_STARTUP_GRACE_MS = 1000;

export function applyObservation(nodes: NodeViews, observation: NodeEvent, at: number): NodeViews {
  const node = ownValue(nodes, observation.node);
  if (!node && Object.keys(nodes).length >= SCREEN_LIMITS.nodes_max) return nodes;
  const known = node ?? emptyNodeView(observation.node, at);
  const next = syncPermission({ ...nodes, [observation.node]: updateNode(known, observation, at) }, at);
  const changesMembers =
    observation.kind === 'gone' || (observation.kind === 'status' && observation.state.members !== undefined);
  const synced = changesMembers ? syncMembers(next, at) : next;
  return observation.kind === 'status' ? markDueReports(synced, observation.state, at) : synced;
}

/** Applies the supervisor's process list. Local nodes first appear here, before they are reachable. */
export function applyProcessList(nodes: NodeViews, localNodes: readonly LocalNode[], at: number): NodeViews {
  const next: Record<string, NodeView> = {};
  const isFirstList = Object.values(nodes).every(({ process }) => process === null);
  for (const [id, node] of Object.entries(nodes)) next[id] = { ...node, process: null };
  for (const local of localNodes.slice(0, SCREEN_LIMITS.nodes_max)) {
    const known = ownValue(next, local.id) ?? emptyNodeView(local.id, at);
    const before = ownValue(nodes, local.id)?.process;
    const isUnchanged = before?.state === local.state && before.pid === local.pid;
    const since = isUnchanged ? before.since : at;
    const isOlder = isUnchanged ? before.isOlder : isFirstList && known.heard === null && local.state !== 'starting';
    const process = { state: local.state, pid: local.pid, reason: local.reason, since, ...(isOlder && { isOlder }) };
    // A restarted node's link state is unknown, even if its previous process was unreachable.
    const hasRestarted = known.link === 'down' && process.state === 'running' && since === at;
    next[local.id] = { ...known, address: local.address, process, link: hasRestarted ? 'unknown' : known.link };
  }
  return syncMembers(next, at);
}

function emptyNodeView(id: string, at: number): NodeView {
  return {
    id,
    address: '',
    link: 'unknown',
    linkSince: at,
    reason: '',
    heard: null,
    cacheTold: null,
    locksTold: null,
    started: null,
    told: {},
    groups: {},
    process: null,
  };
}

function updateNode(node: NodeView, observation: NodeEvent, at: number): NodeView {
  switch (observation.kind) {
    case 'up':
      return withLink(node, observation.address, 'up', '', at);
    case 'down':
      // The permission can have been revoked, so the earlier reports are dropped.
      if (observation.forbidden)
        return {
          ...emptyNodeView(node.id, at),
          address: observation.address,
          link: 'up',
          isForbidden: true,
          process: node.process,
        };
      return node.link !== 'up' && isJustStarted(node, at)
        ? node
        : {
            ...withLink(node, observation.address, 'down', observation.reason, at),
            isRefused: observation.refused === true,
          };
    case 'status':
      return applyStatus(node, observation.state, observation.whole, at);
    case 'gone':
      return { ...emptyNodeView(node.id, at), address: node.address, process: node.process };
  }
}

/** A node that is down cannot report that the user has lost or gained `monitor`, so it follows the connected nodes. */
function syncPermission(nodes: NodeViews, at: number): NodeViews {
  const connected = Object.values(nodes).filter(({ link }) => link === 'up');
  const isForbidden = connected.some((node) => node.isForbidden);
  if (!isForbidden && connected.every(({ heard }) => heard === null)) return nodes;
  const next = { ...nodes };
  for (const {
    id,
    address,
    link,
    linkSince,
    reason,
    process,
    isRefused = false,
    isForbidden: wasForbidden,
  } of Object.values(nodes))
    if (link === 'down' && (wasForbidden ?? false) !== isForbidden)
      next[id] = { ...emptyNodeView(id, at), address, link, linkSince, reason, process, isRefused, isForbidden };
  return next;
}

function isJustStarted({ process }: NodeView, at: number): boolean {
  return process?.state === 'running' && at - process.since < PROCESS_STARTUP_GRACE_MS;
}

/** Keeps `linkSince` if the link state is unchanged, so that repeated failed attempts count as one outage. */
function withLink(node: NodeView, address: string, link: 'up' | 'down', reason: string, at: number): NodeView {
  const linkSince = node.link === link ? node.linkSince : at;
  return { ...node, address: address || node.address, link, linkSince, reason, isRefused: false };
}

function applyStatus(node: NodeView, state: NodeStateDelta, isFullState: boolean, at: number): NodeView {
  const groups: Record<string, ReplicaView> = isFullState ? {} : { ...node.groups };
  for (const [id, group] of Object.entries(state.groups ?? {})) {
    if (group === null) delete groups[id];
    else groups[id] = toReplicaView(group, node.groups[id], at);
  }
  return {
    ...withLink(node, state.address ?? '', 'up', '', at),
    isForbidden: false,
    heard: at,
    reportDue: null,
    ...(state.members && { disconnects: trackDisconnects(node.disconnects ?? [], state.members, at) }),
    ...((isFullState || changesLinks(node, state)) && { linksTold: at }),
    cacheTold: state.cache === undefined ? node.cacheTold : at,
    locksTold: state.locks === undefined ? node.locksTold : at,
    formerReport: keepFormerReport(node, groups[COORDINATION_GROUP]),
    started: state.started_ms === undefined ? node.started : at - state.started_ms,
    replayEnds: trackReplay(isFullState ? findReplayEnds(state, groups) : node.replayEnds, groups),
    told: isFullState ? state : { ...node.told, ...state },
    groups,
  };
}

function findReplayEnds({ starting }: NodeStateDelta, groups: NodeView['groups']): Record<string, number> | null {
  return starting ? Object.fromEntries(Object.entries(groups).map(([id, { last }]) => [id, last])) : null;
}

/** In recordings up to 0.8.0, nodes never withdraw `starting`, so only applied entries show the replay's end. */
function trackReplay(
  ends: NodeView['replayEnds'],
  groups: NodeView['groups'],
): Readonly<Record<string, number>> | null {
  if (ends == null) return null;
  const isReplaying = Object.entries(groups).some(
    ([id, { applied, last, stopped }]) => !stopped && applied < Math.min(ends[id] ?? 0, last),
  );
  return isReplaying ? ends : null;
}

/** A leader that steps down or restarts reports no locks and files, which must not look as if there were none. */
function keepFormerReport(node: NodeView, replica: ReplicaView | undefined): CoordinationReport | null {
  if (replica?.leader !== '') return null;
  if (node.groups[COORDINATION_GROUP]?.role !== 'leader') return node.formerReport ?? null;
  const { locks = [], files = [] } = node.told;
  return { told: { locks, files }, locksTold: node.locksTold };
}

/** A node also reports its members if only a round-trip time has changed, which happens constantly on a lossy link. */
function changesLinks({ told }: NodeView, { members, faults }: NodeStateDelta): boolean {
  const linksOf = (list: readonly MemberState[] = []) => JSON.stringify(list.map(({ round_trip: _, ...link }) => link));
  return faults !== undefined || (members !== undefined && linksOf(members) !== linksOf(told.members));
}

function toReplicaView(group: GroupState, before: ReplicaView | undefined, at: number): ReplicaView {
  const since = at - group.since_ms;
  // For a replica seen for the first time, assume that it has had no leader since it took its role.
  const alone = before === undefined ? since : (before.alone ?? at);
  return { ...group, since, alone: group.leader === '' ? alone : null };
}

/** Adds members that any node lists, even before they report, and removes nodes that are no longer known. */
function syncMembers(nodes: NodeViews, at: number): NodeViews {
  const listed = new Map(
    Object.values(nodes).flatMap(({ told }) => (told.members ?? []).map(({ id, address }) => [id, address] as const)),
  );
  const retained = Object.values(nodes).filter(
    ({ id, link, process }) => link !== 'unknown' || process !== null || listed.has(id),
  );
  const next = Object.fromEntries(retained.map((node) => [node.id, node]));
  for (const [id, address] of [...listed].slice(0, SCREEN_LIMITS.nodes_max))
    next[id] = ownValue(next, id) ?? { ...emptyNodeView(id, at), address };
  return next;
}

/** Marks the followers that have acknowledged entries to the reporting leader, but have not reported those entries. */
function markDueReports(nodes: NodeViews, { groups = {} }: NodeStateDelta, at: number): NodeViews {
  const next: Record<string, NodeView> = { ...nodes };
  for (const [group, leader] of Object.entries(groups))
    for (const [id, match] of Object.entries(leader?.match ?? {})) {
      const node = ownValue(next, id);
      const replica = node?.groups[group];
      if (node === undefined || replica === undefined || node.reportDue != null) continue;
      // Any other replica may have lost or discarded entries that it acknowledged.
      const isIntactFollower =
        replica.role !== 'leader' && replica.term === leader?.term && !replica.repairing && !replica.installing;
      if (isIntactFollower && match > replica.last) next[id] = { ...node, reportDue: at };
    }
  return next;
}

/** Lists the disconnected members. One that is not among `known` gets the time `at`. */
export function trackDisconnects(
  known: readonly Disconnect[],
  members: readonly MemberState[] | undefined,
  at: number,
): Disconnect[] {
  const timeByPeer = new Map(known.map((disconnect) => [disconnect.peer, disconnect.at]));
  return (members ?? []).flatMap(({ id, connected }) => (connected ? [] : { peer: id, at: timeByPeer.get(id) ?? at }));
}
