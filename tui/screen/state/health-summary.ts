/** Summarizes the cluster's health in one sentence, with the command that fixes it. Pure. */

import { computeTolerance } from '../../../protocol/schema/failure-tolerance.js';
import { measureReplay } from '../../connection/replay-wait.js';
import { summarizeAvoidance } from '../../health/avoided-members.js';
import { type Condition, type ConditionKind, filterConditions } from '../../health/conditions.js';
import { countFiles, describeLostFiles } from '../../health/file-copies.js';
import { summarizeLimit } from '../../health/limit-problems.js';
import { describeNetwork, formatSides, isSingleIsolation } from '../../health/partition-text.js';
import { formatList, formatNames } from '../../syntax/names.js';
import {
  type ClusterSafety,
  describeAffectedGroups,
  describeClusterRisk,
  describeTolerance,
  selectReports,
  selectSafety,
} from './cluster-safety.js';
import { isNodePresent, isTransferringLeader, selectGroups, selectModel } from './group-summaries.js';
import { type HeaderWarning, renderWarnings, selectConditions } from './header-warnings.js';
import type { NodeView, ScreenState } from './screen-state.js';
import { absenceOf, activeFaults, isLive, isLoginRefused, isStatusForbidden, sortedNodes } from './selectors.js';

export interface HealthSummary {
  readonly level: 'unknown' | 'good' | 'warn' | 'bad';
  readonly label: string;
  /** Variants of the text after the label, longest first. Each includes its leading punctuation. */
  readonly texts: readonly [string, ...string[]];
  /** The command that fixes the problem; '' if there is no such command or no problem. */
  readonly remedyCommand: string;
}

export function summarizeHealth(state: ScreenState): HealthSummary {
  const nodes = sortedNodes(state);
  const safety = selectSafety(state);
  const missing = nodes.filter((node) => !isNodePresent(state, node));
  if (isLoginRefused(state)) return refusedSummary(nodes);
  if (nodes.length > 0 && nodes.every(({ link }) => link === 'down')) return noResponseSummary(state, nodes);
  if (isStatusForbidden(state)) return forbiddenSummary(nodes);
  if (safety.level === 'unknown')
    return { ...CONNECTING_SUMMARY, label: nodes.some(isStarting) ? 'STARTING' : 'CONNECTING' };
  const conditions = selectConditions(state);
  if (safety.level === 'lost') return noQuorumSummary(state, conditions, safety, missing);
  const integrity = integritySummary(conditions);
  if (integrity !== undefined) return integrity;
  const replay = replaySummary(state, nodes);
  if (replay !== undefined) return replay;
  const leaderless = selectGroups(state).filter(
    ({ id, leader }) => leader === '' && !isTransferringLeader(state, id),
  ).length;
  if (leaderless > 0) return electionSummary(state, leaderless);
  return unreadableFilesSummary(state, conditions, missing) ?? availableSummary(state, conditions, safety, missing);
}

function unreadableFilesSummary(
  state: ScreenState,
  conditions: readonly Condition[],
  missing: readonly NodeView[],
): HealthSummary | undefined {
  const [unreachable] = filterConditions(conditions, 'files-unreachable');
  if (unreachable?.severity === 'outage') {
    const { files } = unreachable;
    const without = ` without ${formatNames(files.on)}`;
    const holders = missing.filter(({ id }) => files.on.includes(id));
    const texts = [`${without}: no other node has ${countFiles(files)}`, without, ''] as const;
    return { level: 'bad', label: 'PARTLY UNAVAILABLE', texts, remedyCommand: firstRemedy(state, holders) || 'health' };
  }
  const [lost] = filterConditions(conditions, 'files-lost');
  if (lost === undefined) return undefined;
  return {
    level: 'bad',
    label: 'FILES LOST',
    texts: [`: ${describeLostFiles(lost.count)}`, ''],
    remedyCommand: 'lost',
  };
}

const CONNECTING_SUMMARY = { level: 'unknown', texts: [''], remedyCommand: '' } as const;

const isStarting = ({ process }: NodeView) => process?.state === 'starting';

function noResponseSummary(state: ScreenState, nodes: readonly NodeView[]): HealthSummary {
  const reason = nodes.find((node) => node.reason !== '')?.reason ?? '';
  const texts = [` from any node${reason === '' ? '' : `: ${reason}`}`, ' from any node', ''] as const;
  return { level: 'bad', label: 'NO RESPONSE', texts, remedyCommand: firstRemedy(state, nodes) };
}

function refusedSummary(nodes: readonly NodeView[]): HealthSummary {
  const texts = [`: ${nodes.find(({ isRefused }) => isRefused)?.reason}`, ''] as const;
  return { level: 'bad', label: 'LOGIN REFUSED', texts, remedyCommand: '' };
}

function forbiddenSummary(nodes: readonly NodeView[]): HealthSummary {
  const down = nodes.filter(({ link }) => link === 'down');
  const except = down.length === 0 ? '' : `, but not to ${formatNodeIds(down)}`;
  const texts = [
    `${except}: health needs the permission \`monitor\` and a restart of the TUI`,
    `${except}: health needs \`monitor\` and a restart of the TUI`,
    `${except}: health needs \`monitor\``,
    except,
  ] as const;
  return { level: down.length === 0 ? 'unknown' : 'warn', label: 'CONNECTED', texts, remedyCommand: '' };
}

function noQuorumSummary(
  state: ScreenState,
  conditions: readonly Condition[],
  safety: ClusterSafety,
  missing: readonly NodeView[],
): HealthSummary {
  const isAll = safety.groups.length === selectGroups(state).length;
  const missingText = missing.length === 0 ? ' without a quorum' : ` without ${formatNodeIds(missing)}`;
  const disks = describeDiskFailures(state, conditions);
  const detail = disks === '' ? (isAll ? '' : describeAffectedGroups(state, safety)) : disks;
  return {
    level: 'bad',
    label: isAll ? 'UNAVAILABLE' : 'PARTLY UNAVAILABLE',
    texts: [detail === '' ? missingText : `${missingText}: ${detail}`, missingText, ''],
    remedyCommand: firstRemedy(state, [...missing, ...(selectModel(state).network.hasCuts ? sortedNodes(state) : [])]),
  };
}

/** Returns a summary if a software fault has stopped a replica or made replicas differ. */
function integritySummary(conditions: readonly Condition[]): HealthSummary | undefined {
  const faults = filterConditions(conditions, 'integrity');
  if (faults.length === 0) return undefined;
  const stoppedGroups = faults.filter(({ severity }) => severity === 'outage').map(({ group }) => group);
  if (stoppedGroups.length > 0) {
    const texts = [`: a bug has stopped ${formatNames(stoppedGroups)}`, ' due to a bug', ''] as const;
    return { level: 'bad', label: 'PARTLY UNAVAILABLE', texts, remedyCommand: 'health' };
  }
  const texts = [
    `, but a replica of ${formatNames(faults.map(({ group }) => group))} is faulty`,
    ', with a faulty replica',
    '',
  ] as const;
  return { level: 'warn', label: 'AVAILABLE', texts, remedyCommand: 'health' };
}

function replaySummary(state: ScreenState, nodes: readonly NodeView[]): HealthSummary | undefined {
  if (nodes.every(({ replayEnds }) => replayEnds == null)) return undefined;
  const reports = nodes
    .filter((node) => isLive(state, node))
    .map(({ id, groups, told, replayEnds }) => ({
      node: id,
      groups,
      members: told.members ?? [],
      starting: replayEnds != null,
    }));
  const percent = measureReplay(reports, nodes.length);
  if (percent === null) return undefined;
  const text = `: replaying the log, ${percent}%`;
  return {
    level: 'warn',
    label: 'STARTING',
    texts: [`${text}. Commands wait`, text, ` ${percent}%`],
    remedyCommand: '',
  };
}

function electionSummary(state: ScreenState, leaderless: number): HealthSummary {
  const total = selectGroups(state).length;
  const isNew = Object.keys(state.leaders).length === 0;
  if (isNew) return { level: 'warn', label: 'STARTING', texts: [': electing leaders', ''], remedyCommand: '' };
  const texts = [` new leaders for ${leaderless} of ${total} groups`, ' new leaders', ''] as const;
  return { level: 'warn', label: 'ELECTING', texts, remedyCommand: '' };
}

/** The warnings that `start`, `resume` and `heal` cannot end. */
const KINDS_WITHOUT_REMEDY: ConditionKind[] = [
  'certificate',
  'clock',
  'disk-low',
  'history-dropped',
  'files-unreadable',
];

function availableSummary(
  state: ScreenState,
  conditions: readonly Condition[],
  safety: ClusterSafety,
  missing: readonly NodeView[],
): HealthSummary {
  const { node_failures_left: spareNodes, limited_by_files } = computeTolerance(selectReports(state));
  const nodes = sortedNodes(state);
  const faulty = nodes.filter((node) => activeFaults(state, node).length > 0);
  const remedyCommand = firstRemedy(state, [...missing, ...faulty]);
  const base = { level: 'warn', label: 'AVAILABLE', remedyCommand } as const;
  const { network } = selectModel(state);
  if (network.hasCuts && !isSingleIsolation(network)) {
    const brief =
      network.sides.length > 1 ? [`, but split into ${formatSides(network)}`, ', but split'] : [', with cut links'];
    return { ...base, texts: [`, but ${describeNetwork(network)}`, ...brief, ''] };
  }
  const limit = filterConditions(conditions, 'limit', 'connection-limit')[0]?.warning;
  // A cluster of one or two nodes is always at risk, which must not hide a limit.
  const isSmallAndComplete = nodes.length < 3 && missing.length === 0;
  if (safety.level === 'edge' && !(isSmallAndComplete && limit !== undefined))
    return { ...base, texts: atRiskTexts(state, conditions, safety, missing, base.remedyCommand !== '') };
  // The tolerance is unknown until a replica of every Raft group, and every node that is connecting, has reported.
  const isKnown = spareNodes !== null && nodes.every((node) => absenceOf(state, node) !== 'connecting');
  const isAtRisk = isKnown && spareNodes === 0;
  const all: HeaderWarning[] = [
    ...(missing.length > 0
      ? [{ text: `${formatNodeIds(missing)} ${missing.length === 1 ? 'is' : 'are'} missing` }]
      : []),
    ...describeTooFewCopies(state, conditions, limited_by_files),
    // If a snapshot leaves no failure to spare, the header shows that consequence, and the node's card the cause.
    ...renderWarnings(
      conditions.filter(({ kind }) => kind !== 'snapshot' || !isAtRisk),
      state,
    ),
  ];
  const warnings = all.map(({ text }) => text).join(', ');
  // A brief text is displayed alone before the remedy, which must not seem to fix an unrelated condition.
  const unrelated = remedyCommand === '' ? [] : renderWarnings(conditions, state, KINDS_WITHOUT_REMEDY);
  const briefs = all
    .filter(({ text }) => !unrelated.some((warning) => warning.text === text))
    .flatMap(({ brief }) => brief ?? [])
    .sort((a, b) => b.length - a.length);
  if (limit !== undefined) {
    const text = `, but ${warnings && `${warnings}, `}${summarizeLimit(limit)}`;
    const brief = warnings === '' ? ', near a limit' : `, but ${warnings}`;
    return {
      ...base,
      texts: [`${text} of ${limit.subject}`, text, brief, ...briefs, ''],
      remedyCommand: remedyCommand || 'health',
    };
  }
  if (warnings !== '') {
    const [command = ''] = all.flatMap(({ command }) => command ?? []);
    return { ...base, texts: [`, but ${warnings}`, ...briefs, ''], remedyCommand: remedyCommand || command };
  }
  if (isAtRisk)
    return { ...base, texts: [', but no node failure is tolerated', ', at risk', ''], remedyCommand: 'status' };
  const tolerance = isKnown ? `, ${describeTolerance(spareNodes)} can fail` : '';
  // A slow node that is not drained would have caused a warning.
  const drained = filterConditions(conditions, 'avoided')
    .map(({ node, avoidance }) => `${node} is ${summarizeAvoidance(avoidance)}`)
    .join(', ');
  return {
    level: 'good',
    label: 'AVAILABLE',
    texts: drained === '' ? [tolerance, ''] : [`${tolerance}; ${drained}`, tolerance, ''],
    remedyCommand: '',
  };
}

/** Warns about the copies of files, unless the warning about nodes that lack files already gives the cause. */
function describeTooFewCopies(
  state: ScreenState,
  conditions: readonly Condition[],
  limitsTolerance: boolean,
): HeaderWarning[] {
  const hasTooFew =
    limitsTolerance || filterConditions(conditions, 'files-checking', 'files-unreachable', 'files-at-risk').length > 0;
  if (!hasTooFew || filterConditions(conditions, 'files-lacking').length > 0) return [];
  // A copy does not count until its node has checked it.
  const isChecking = ({ told: { file_copies: copies } }: NodeView) =>
    copies?.confirmed === false || copies?.census === null;
  const checking = sortedNodes(state).filter((node) => isLive(state, node) && isChecking(node));
  const text =
    checking.length === 0
      ? 'files have too few copies'
      : `${formatNodeIds(checking)} ${checking.length === 1 ? 'is' : 'are'} checking files`;
  return [{ text, brief: `, but ${text}` }];
}

/** Describes what one more node failure would stop and, if no command can fix it, until when the risk lasts. */
function atRiskTexts(
  state: ScreenState,
  conditions: readonly Condition[],
  safety: ClusterSafety,
  missing: readonly NodeView[],
  hasRemedy: boolean,
): HealthSummary['texts'] {
  const repairing = sortedNodes(state).filter((node) => isLive(state, node) && node.told.repair != null);
  const isAll = isEveryNodeCritical(state, safety);
  const risk = isAll ? 'one more failure stops it' : describeClusterRisk(state, safety, true);
  const missingText =
    hasRemedy || missing.length === 0
      ? ''
      : ` while ${formatNodeIds(missing)} ${missing.length === 1 ? 'is' : 'are'} missing`;
  const resyncText =
    missing.length > 0 || repairing.length === 0 ? '' : ` until ${formatNodeIds(repairing)} has resynced`;
  const brief = isAll ? ', at risk' : ', partly at risk';
  const disks = describeDiskFailures(state, conditions);
  if (disks !== '') return [`, but ${risk}: ${disks}`, `${brief}: ${disks}`, brief, ''];
  return [`, but ${risk}${missingText}${resyncText}`, `, but ${risk}`, brief, ''];
}

/** Returns, for example, `the disk of n1 is stalled`; '' if all live nodes can write. */
function describeDiskFailures(state: ScreenState, conditions: readonly Condition[]): string {
  return renderWarnings(conditions, state, ['disk-stalled', 'disk-full'])
    .map(({ text }) => text)
    .join(', ');
}

const formatNodeIds = (nodes: readonly NodeView[]) => formatList(nodes.map(({ id }) => id));

/** True if the failure of any node would stop all Raft groups, so the summary need not name nodes. */
function isEveryNodeCritical(state: ScreenState, { groups }: ClusterSafety): boolean {
  const { working } = selectModel(state);
  const isFragile = ({ criticalVoters }: (typeof groups)[number]) => working.every((id) => criticalVoters.includes(id));
  return groups.length === selectGroups(state).length && groups.every(isFragile);
}

function firstRemedy(state: ScreenState, nodes: readonly NodeView[]): string {
  return nodes.map((node) => remedyFor(state, node)).find((command) => command !== '') ?? '';
}

/** Returns the command that recovers a node (`start n1`, `resume n1`, `heal`), or '' if the prompt has none. */
export function remedyFor(state: ScreenState, node: NodeView): string {
  const isReplay = state.past !== null && state.past.liveState === undefined;
  if (state.readonly || isReplay) return '';
  switch (node.process?.state) {
    case 'stopped':
    case 'killed':
    case 'failed':
      return `start ${node.id}`;
    case 'paused':
      return `resume ${node.id}`;
    default:
      return activeFaults(state, node).length > 0 ? 'heal' : '';
  }
}
