/** How news change what is known of the nodes: pure steps from observations and from the keeper's list. */

import type { Observation } from '../../protocol/client/types.js';
import type { GroupState, NodeStateDelta } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import type { LocalNode } from '../cluster/types.js';
import { type NodeView, type ReplicaView, SCREEN_LIMITS } from './state.js';

type Nodes = Readonly<Record<string, NodeView>>;

/** Who was dialled before it listened tells so for up to this long after its process runs, ms. */
const BEGIN_MS = 1000;

/** The nodes after news of one of them. */
export function observed(nodes: Nodes, news: Observation, at: number): Nodes {
  const node = ownValue(nodes, news.node);
  if (!node && Object.keys(nodes).length >= SCREEN_LIMITS.nodes_max) return nodes;
  const known = node ?? unknownNode(news.node, at);
  const next = { ...nodes, [news.node]: stepped(known, news, at) };
  const hasOthers = news.kind === 'gone' || (news.kind === 'status' && news.state.members !== undefined);
  const seen = hasOthers ? inView(next, at) : next;
  return news.kind === 'status' ? overtaking(seen, news.node, at) : seen;
}

/** The nodes after a new list of processes. Local nodes come first into view here, before they can be reached. */
export function processesChanged(nodes: Nodes, list: readonly LocalNode[], at: number): Nodes {
  const next: Record<string, NodeView> = {};
  for (const [id, node] of Object.entries(nodes)) next[id] = { ...node, process: null };
  for (const local of list.slice(0, SCREEN_LIMITS.nodes_max)) {
    const known = ownValue(next, local.id) ?? unknownNode(local.id, at);
    const before = ownValue(nodes, local.id)?.process;
    const since = before?.state === local.state && before.pid === local.pid ? before.since : at;
    const process = { state: local.state, pid: local.pid, reason: local.reason, since };
    // That the one before it could not be reached says nothing of a process that runs from now on.
    const anew = known.link === 'down' && process.state === 'running' && since === at;
    next[local.id] = { ...known, address: local.address, process, link: anew ? 'unknown' : known.link };
  }
  return inView(next, at);
}

function unknownNode(id: string, at: number): NodeView {
  return {
    id,
    address: '',
    link: 'unknown',
    linkSince: at,
    reason: '',
    heard: null,
    overtaken: null,
    cacheTold: null,
    locksTold: null,
    started: null,
    told: {},
    groups: {},
    process: null,
  };
}

function stepped(node: NodeView, news: Observation, at: number): NodeView {
  switch (news.kind) {
    case 'up':
      return linked(node, news.address, 'up', '', at);
    case 'down':
      return node.link !== 'up' && begins(node, at) ? node : linked(node, news.address, 'down', news.reason, at);
    case 'status':
      return toldBy(node, news.state, news.whole, at);
    case 'gone':
      return { ...unknownNode(node.id, at), address: node.address, process: node.process };
  }
}

function begins({ process }: NodeView, at: number): boolean {
  return process?.state === 'running' && at - process.since < BEGIN_MS;
}

/** Repeated tries to reach a node that is down are one absence: its beginning stays. */
function linked(node: NodeView, address: string, link: 'up' | 'down', reason: string, at: number): NodeView {
  const linkSince = node.link === link ? node.linkSince : at;
  return { ...node, address: address || node.address, link, linkSince, reason };
}

function toldBy(node: NodeView, state: NodeStateDelta, whole: boolean, at: number): NodeView {
  const groups: Record<string, ReplicaView> = whole ? {} : { ...node.groups };
  for (const [id, group] of Object.entries(state.groups ?? {})) {
    if (group === null) delete groups[id];
    else groups[id] = replica(group, node.groups[id], at);
  }
  return {
    ...linked(node, state.address ?? '', 'up', '', at),
    heard: at,
    cacheTold: state.cache === undefined ? node.cacheTold : at,
    locksTold: state.locks === undefined ? node.locksTold : at,
    started: state.started_ms === undefined ? node.started : at - state.started_ms,
    told: whole ? state : { ...node.told, ...state },
    groups,
  };
}

function replica(group: GroupState, before: ReplicaView | undefined, at: number): ReplicaView {
  const since = at - group.since_ms;
  // Of one that is seen for the first time nobody knows since when: at most since it has its role.
  const alone = before === undefined ? since : (before.alone ?? at);
  return { ...group, since, alone: group.leader === '' ? alone : null };
}

/** Members that a node names come into view although nothing was heard of them yet; what nobody knows of any more goes out of it. */
function inView(nodes: Nodes, at: number): Nodes {
  const named = new Map(
    Object.values(nodes).flatMap(({ told }) => (told.members ?? []).map(({ id, address }) => [id, address] as const)),
  );
  const seen = Object.values(nodes).filter(
    ({ id, link, process }) => link !== 'unknown' || process !== null || named.has(id),
  );
  const next = Object.fromEntries(seen.map((node) => [node.id, node]));
  for (const [id, address] of [...named].slice(0, SCREEN_LIMITS.nodes_max))
    next[id] = ownValue(next, id) ?? { ...unknownNode(id, at), address };
  return next;
}

/** Notes which nodes others have gone past. Whoever spoke just now begins anew: what it says is what it has. */
function overtaking(nodes: Nodes, speaker: string, at: number): Nodes {
  const spoke = ownValue(nodes, speaker);
  if (spoke === undefined) return nodes;
  const next: Record<string, NodeView> = { ...nodes };
  let isBehind = false;
  for (const [id, node] of Object.entries(nodes)) {
    if (id === speaker) continue;
    isBehind ||= isAhead(node, spoke);
    if (node.overtaken === null && isAhead(spoke, node)) next[id] = { ...node, overtaken: at };
  }
  return { ...next, [speaker]: { ...spoke, overtaken: isBehind ? at : null } };
}

/** True when `one` has something newer of a group than `other`. */
function isAhead(one: NodeView, other: NodeView): boolean {
  for (const id in one.groups) {
    const mine = one.groups[id];
    const theirs = other.groups[id];
    if (mine && theirs && (mine.commit > theirs.commit || mine.term > theirs.term)) return true;
  }
  return false;
}
