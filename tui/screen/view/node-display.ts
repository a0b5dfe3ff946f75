/** Derives the glyph, label and description of a node's state. Every state has a label, not only a colour. */

import type { CacheState } from '../../../protocol/schema/node-state.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { ownValue } from '../../../protocol/util/records.js';
import { formatAge, formatDuration, formatSize, pluralize } from '../../format/format.js';
import type { Tone } from '../../format/tone.js';
import { summarizeAvoidance } from '../../health/avoided-members.js';
import { describeFaults, describeRepairWait } from '../../health/fault-text.js';
import { describeSnapshotFailure } from '../../health/snapshot-problems.js';
import { compareNames, formatList, formatNames } from '../../syntax/names.js';
import { selectSafety } from '../state/cluster-safety.js';
import { isIsolated, selectGroup, selectModel } from '../state/group-summaries.js';
import { remedyFor } from '../state/health-summary.js';
import { findOlderPart, type OlderPart } from '../state/older-reports.js';
import { countUncommitted, selectNodeLogs } from '../state/raft-logs.js';
import { listLaggingGroups } from '../state/rate-samples.js';
import type { NodeView, ReplicaView, ScreenState } from '../state/screen-state.js';
import {
  activeFaults,
  conditionOf,
  focusedGroup,
  highestCommit,
  isLeaving,
  isLive,
  isReachedByPeers,
  type NodeCondition,
  selectAvoidances,
  staleDuration,
} from '../state/selectors.js';
import { cacheCountsRow } from './cache-states.js';
import type { ScreenRow } from './row.js';
import type { GlyphName, Theme } from './theme.js';

interface ConditionStyle {
  readonly glyph: GlyphName;
  readonly label: string;
  readonly tone: Tone;
}

const CONDITION_STYLES: Readonly<Record<NodeCondition | 'cut-off', ConditionStyle>> = {
  leader: { glyph: 'leader', label: 'LEADER', tone: 'good' },
  follower: { glyph: 'follower', label: 'follower', tone: 'plain' },
  candidate: { glyph: 'candidate', label: 'CANDIDATE', tone: 'warn' },
  precandidate: { glyph: 'candidate', label: 'pre-vote', tone: 'warn' },
  learner: { glyph: 'learner', label: 'learner', tone: 'plain' },
  repairing: { glyph: 'repair', label: 'REPAIRING', tone: 'warn' },
  installing: { glyph: 'snapshot', label: 'installing', tone: 'warn' },
  'no-replica': { glyph: 'dot', label: 'no replica', tone: 'plain' },
  'cut-off': { glyph: 'down', label: 'ISOLATED', tone: 'bad' },
  connecting: { glyph: 'waiting', label: 'connecting', tone: 'plain' },
  forbidden: { glyph: 'dot', label: 'connected', tone: 'plain' },
  silent: { glyph: 'waiting', label: 'NO RESPONSE', tone: 'warn' },
  down: { glyph: 'down', label: 'DOWN', tone: 'bad' },
  starting: { glyph: 'waiting', label: 'starting', tone: 'plain' },
  stopping: { glyph: 'waiting', label: 'stopping', tone: 'warn' },
  stopped: { glyph: 'down', label: 'STOPPED', tone: 'warn' },
  killed: { glyph: 'down', label: 'KILLED', tone: 'bad' },
  failed: { glyph: 'down', label: 'FAILED', tone: 'bad' },
  paused: { glyph: 'paused', label: 'PAUSED', tone: 'warn' },
};

const REFUSED_STYLE: ConditionStyle = { glyph: 'flag', label: 'REFUSED', tone: 'warn' };

/** Conditions that are past events, so their age is displayed as `3s ago`. */
const ENDED_CONDITIONS: ReadonlySet<string> = new Set(['killed', 'stopped', 'failed']);

export interface NodeDisplay {
  readonly id: string;
  readonly address: string;
  readonly condition: NodeCondition | 'cut-off';
  readonly glyph: string;
  readonly label: string;
  readonly tone: Tone;
  readonly description: string;
  /** How long an absent node has been in its condition (`3s`), or when it stopped (`3s ago`); '' while it is live. */
  readonly absenceText: string;
  /** True if the values are the last known ones of a node that is not live. */
  readonly isStale: boolean;
  /** The part of a live node's report that another node's report shows to be out of date; null if there is none. */
  readonly olderPart: OlderPart | null;
  readonly term: number | null;
  readonly commit: number | null;
  readonly applied: number | null;
  /** How many entries the node is behind the highest known commit index of the focused group. */
  readonly lag: number | null;
  /** Equals `lag` if the node lacks entries of the focused group that were committed a second ago; otherwise 0. */
  readonly missingEntries: number;
  /** The Raft groups in which the node lacks entries that were committed a second ago. */
  readonly laggingGroups: readonly string[];
  /** True if cut links separate the node from the leader of the focused group, or from its majority. */
  readonly isCutFromGroup: boolean;
  /** The node's recent request rates (commands and reads), sampled once per second. */
  readonly rates: readonly number[];
  /** The number of Raft groups that the node leads; null if it is not live. */
  readonly ledCount: number | null;
  /** The Raft groups in which the node last reported the role of leader, the displayed group first. */
  readonly ledGroups: readonly string[];
  /** How many entries of the focused group a node that is cut off has appended but cannot commit. */
  readonly uncommitted: number;
  readonly replicaCount: number | null;
  /** Cache line counts by state, and the hit rate; null if the node has no cache or is not live. */
  readonly cache: { readonly lines: ScreenRow; readonly hits: string } | null;
  readonly faults: string;
  /** A warning about a live node, such as a fault, a full disk or a suspended vote; '' if there is none. */
  readonly warning: string;
  /** Texts that describe the failover after this node's outage, longest first; empty if it is unknown. */
  readonly failoverTexts: readonly string[];
  readonly remedy: string;
  readonly uptime: string | null;
  readonly pid: number | null;
}

/** Computes a node's display values. A node that is not live gets its last reported values and `isStale`. */
export function describeNode(state: ScreenState, node: NodeView, theme: Theme): NodeDisplay {
  const condition = isIsolated(state, node) ? 'cut-off' : conditionOf(state, node);
  const group = focusedGroup(state);
  const logs = selectNodeLogs(state, group);
  const log = logs.find((other) => other.node.id === node.id);
  const focusedReplica = log?.replica;
  // A node without a replica of the focused group shows its role in the coordination group instead.
  const replica = focusedReplica ?? node.groups[COORDINATION_GROUP];
  const showsCoordination = condition === 'no-replica' && replica !== undefined;
  // Its symbol and colour stay plain, so that it does not look like a second leader of the displayed group.
  const style = condition === 'down' && node.isRefused ? REFUSED_STYLE : CONDITION_STYLES[condition];
  const stale_ms = staleDuration(state, node);
  const since = absenceStartOf(node, condition);
  const laggingGroups = listLaggingGroups(state, node);
  const isCutFromGroup = condition === 'cut-off' || isCutFrom(state, node, group);
  const ifLive = (value: number | undefined) => (stale_ms === null ? (value ?? null) : null);
  return {
    id: node.id,
    address: node.address,
    condition,
    glyph: theme.glyphs[style.glyph],
    label: showsCoordination
      ? `${CONDITION_STYLES[replica.role].label.toLowerCase()} in ${COORDINATION_GROUP}`
      : style.label,
    tone: style.tone,
    description: describeCondition(state, node, condition),
    absenceText:
      stale_ms === null || since === null
        ? ''
        : `${formatAge(state.now - since)}${ENDED_CONDITIONS.has(condition) ? ' ago' : ''}`,
    isStale: stale_ms !== null,
    olderPart: log === undefined ? null : findOlderPart(state, log, logs),
    term: replica?.term ?? null,
    commit: replica?.commit ?? null,
    applied: replica?.applied ?? null,
    lag: focusedReplica ? lagOf(state, focusedReplica) : null,
    ledCount: ifLive(node.told.leads),
    ledGroups: Object.keys(node.groups)
      .filter((id) => node.groups[id]?.role === 'leader')
      .sort((a, b) => Number(b === group) - Number(a === group) || compareNames(a, b)),
    uncommitted: isCutFromGroup && log ? countUncommitted(log, logs) : 0,
    replicaCount: node.heard === null ? null : Object.keys(node.groups).length,
    missingEntries: focusedReplica && laggingGroups.includes(group) ? lagOf(state, focusedReplica) : 0,
    laggingGroups,
    isCutFromGroup,
    rates: ownValue(state.work, node.id)?.rates ?? [],
    cache: stale_ms === null ? describeCache(node.told.cache) : null,
    faults: describeFaults(activeFaults(state, node)).join(', '),
    warning: stale_ms === null ? withAvoidance(state, node, warningFor(state, node, condition)) : '',
    failoverTexts: stale_ms === null ? [] : describeFailover(state, node),
    remedy: stale_ms === null ? '' : remedyFor(state, node),
    uptime: stale_ms === null && node.started !== null ? formatAge(state.now - node.started) : null,
    pid: node.process ? node.process.pid : (node.told.pid ?? null),
  };
}

/** Returns the time at which an absent node entered `condition`, or null if the TUI has not seen that happen. */
function absenceStartOf({ process, linkSince, reportDue }: NodeView, condition: NodeDisplay['condition']) {
  if (condition === 'down') return linkSince;
  if (condition === 'silent') return reportDue ?? null;
  return process?.state === condition && !process.isOlder ? process.since : null;
}

function describeCache(cache: CacheState | undefined): NodeDisplay['cache'] {
  if (cache === undefined) return null;
  const { hits, misses } = cache;
  const reads = hits + misses;
  return {
    lines: cacheCountsRow(cache),
    hits: reads === 0 ? '' : `${Math.floor((100 * hits) / reads)}% hits`,
  };
}

function isCutFrom(state: ScreenState, { id, groups }: NodeView, group: string): boolean {
  const voters = groups[group]?.voters ?? [];
  if (voters.length === 0) return false;
  const { network } = selectModel(state);
  const leader = selectGroup(state, group)?.leader;
  return leader ? network.isCut(id, leader) : !network.reachesMajority(id, voters);
}

/** The verdict comes first, because a card truncates its warning, and the fault that has caused it can be long. */
function withAvoidance(state: ScreenState, { id }: NodeView, warning: string): string {
  const avoidance = selectAvoidances(state).get(id);
  if (avoidance === undefined) return warning;
  const summary = summarizeAvoidance(avoidance);
  if (warning !== '') return `${summary}, ${warning}`;
  return `${summary}: ${avoidance.drained ? `undrain ${id}` : 'see status'}`;
}

function warningFor(state: ScreenState, node: NodeView, condition: NodeDisplay['condition']): string {
  const faults = describeFaults(activeFaults(state, node));
  if (node.told.stall != null) return 'disk stalled';
  const cutPeers = selectModel(state).network.listCutPeers(node.id);
  // The description of any other fault says more, such as the direction of the cut.
  const isOnlyCut =
    cutPeers.length > 0 && activeFaults(state, node).every(({ way, peer }) => way === 'both' && peer !== null);
  if (condition === 'cut-off' || isOnlyCut) return describeIsolation(state, node);
  if (faults.length > 0) return `fault: ${faults.join(', ')}`;
  if (condition === 'repairing' || condition === 'installing') return describeCondition(state, node, condition);
  if (isLeaving(state, node.id)) return `leaving: ${pluralize(Object.keys(node.groups).length, 'group')} to move`;
  const { space = 'ok' } = node.told;
  if (space !== 'ok') return `disk ${space === 'full' ? 'full' : 'nearly full'}`;
  const lacking = node.told.file_copies?.lacking;
  if (!lacking) return '';
  return `${lacking.obstacle === null ? 'fetching' : 'lacks'} ${formatSize(lacking.bytes)} of files`;
}

function describeFailover(state: ScreenState, { id }: NodeView): string[] {
  const outage = ownValue(state.outages, id);
  if (outage === undefined || !Object.values(state.nodes).some((node) => isLive(state, node))) return [];
  if (selectSafety(state).level === 'lost') return ['quorum lost'];
  const { taken, led } = outage;
  if (taken === null) return ['electing new leaders'];
  if (taken.by.length === 0) return led.length === 0 ? ['no failover was needed'] : [];
  const takeoverText = `${formatList(taken.by)} took over`;
  return outage.alone ? [`${takeoverText}: no data lost`, takeoverText] : [takeoverText];
}

function lagOf(state: ScreenState, replica: ReplicaView): number {
  return Math.max(0, highestCommit(state, focusedGroup(state)) - replica.commit);
}

function describeCondition(state: ScreenState, node: NodeView, condition: NodeDisplay['condition']): string {
  const group = focusedGroup(state);
  const replica = node.groups[group];
  const roleAge = replica ? formatAge(state.now - replica.since) : '';
  const term = replica?.term ?? 0;
  switch (condition) {
    case 'leader':
      return `leader of ${group} for ${roleAge}`;
    case 'follower':
      return describeFollower(state, replica);
    case 'candidate':
      return `requesting votes in term ${term}`;
    case 'precandidate':
      return `pre-vote for term ${term + 1}`;
    case 'learner':
      return `learner in ${group}${replica?.leader ? `, led by ${replica.leader}` : ''}`;
    case 'repairing':
      return describeResync(node, replica);
    case 'installing':
      return describeSnapshot(group, replica);
    case 'no-replica':
      return `no replica of ${group}`;
    case 'cut-off':
      return describeIsolation(state, node);
    case 'connecting':
      return 'no status received yet';
    case 'forbidden':
      return 'status needs `monitor`';
    case 'silent':
      return `no response for ${formatDuration(state.now - (absenceStartOf(node, condition) ?? state.now))}`;
    case 'down':
      if (node.isRefused) return `login: ${node.reason}`;
      return `${node.reason || 'no connection'}${isReachedByPeers(state, node.id) ? ', but peers reach it' : ''}`;
    default:
      return describeProcess(state, node, condition);
  }
}

function describeIsolation(state: ScreenState, node: NodeView): string {
  const peers = selectModel(state).network.listCutPeers(node.id);
  return `cut off from ${peers.length === 0 ? 'every leader' : formatNames(peers)}`;
}

function describeSnapshot(group: string, replica: ReplicaView | undefined): string {
  const failure = replica === undefined ? '' : describeSnapshotFailure(replica);
  if (failure !== '') return failure;
  const bytes = replica?.incoming?.bytes ?? 0;
  if (bytes > 0) return `${group} snapshot: ${formatSize(bytes)} received`;
  return `receiving ${group} snapshot${replica?.leader ? ` from ${replica.leader}` : ''}`;
}

function describeResync(node: NodeView, replica: ReplicaView | undefined): string {
  const waitingFor = node.told.repair == null ? '' : describeRepairWait(node.told.repair);
  if (waitingFor !== '') return waitingFor;
  const from = replica?.leader ? ` from ${replica.leader}` : '';
  return replica?.installing ? `receiving snapshot${from}` : `resyncing${from}`;
}

function describeFollower(state: ScreenState, replica: ReplicaView | undefined): string {
  if (!replica?.leader) return 'no known leader';
  const { leader, since } = replica;
  const { leader: currentLeader, leaderSince = null } = selectGroup(state, focusedGroup(state)) ?? {};
  if (currentLeader === leader && leaderSince !== null)
    return `following ${leader} for ${formatAge(state.now - Math.max(leaderSince, since))}`;
  // A live node may have just won or lost an election without having reported that yet.
  const node = ownValue(state.nodes, leader);
  return node === undefined || isLive(state, node) ? `following ${leader}` : `no status from its leader ${leader}`;
}

function describeProcess(state: ScreenState, node: NodeView, condition: NodeDisplay['condition']): string {
  if (condition === 'failed') return node.process?.reason || 'process exited unexpectedly';
  const since = absenceStartOf(node, condition);
  if (since === null) return condition;
  const age = formatDuration(state.now - since);
  return ENDED_CONDITIONS.has(condition) ? `${condition} ${age} ago` : `${condition} for ${age}`;
}
