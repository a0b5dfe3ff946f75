/** Summarizes the cluster's health in one sentence, with the command that fixes it. Pure. */

import { diskFailureOf, fileSafetyOf } from '../../../protocol/schema/cluster-reports.js';
import { computeTolerance, type FailureTolerance } from '../../../protocol/schema/failure-tolerance.js';
import type { FileSafety } from '../../../protocol/schema/file-safety.js';
import type { GroupState } from '../../../protocol/schema/node-state.js';
import { describeExpiring } from '../../../protocol/tls/chain.js';
import { measureReplay } from '../../connection/replay-wait.js';
import { summarizeAvoidance } from '../../health/avoided-members.js';
import { countFiles, describeLack, describeLostFiles } from '../../health/file-copies.js';
import { areAllReplicasStopped } from '../../health/integrity-problems.js';
import { collectConnectionWarnings, collectLimitWarnings, summarizeLimit } from '../../health/limit-problems.js';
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
import { isNodePresent, isTransferringLeader, selectGroups, selectModel, unwritableNodes } from './group-summaries.js';
import type { NodeView, ScreenState } from './screen-state.js';
import {
  absenceOf,
  activeFaults,
  isLive,
  isLoginRefused,
  isStatusForbidden,
  selectAvoidances,
  sortedNodes,
} from './selectors.js';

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
  if (safety.level === 'lost') return noQuorumSummary(state, safety, missing);
  const integrity = integritySummary(state);
  if (integrity !== undefined) return integrity;
  const replay = replaySummary(state, nodes);
  if (replay !== undefined) return replay;
  const leaderless = selectGroups(state).filter(
    ({ id, leader }) => leader === '' && !isTransferringLeader(state, id),
  ).length;
  if (leaderless > 0) return electionSummary(state, leaderless);
  const reports = selectReports(state);
  const files = fileSafetyOf(reports);
  return (
    (files && unreadableFilesSummary(state, files, missing)) ??
    availableSummary(state, safety, missing, computeTolerance(reports))
  );
}

function unreadableFilesSummary(
  state: ScreenState,
  { lost, unreachable }: FileSafety,
  missing: readonly NodeView[],
): HealthSummary | undefined {
  if (unreachable.files > 0) {
    const without = ` without ${formatNames(unreachable.on)}`;
    const holders = missing.filter(({ id }) => unreachable.on.includes(id));
    const texts = [`${without}: no other node has ${countFiles(unreachable)}`, without, ''] as const;
    return { level: 'bad', label: 'PARTLY UNAVAILABLE', texts, remedyCommand: firstRemedy(state, holders) || 'health' };
  }
  if (lost === 0) return undefined;
  return { level: 'bad', label: 'FILES LOST', texts: [`: ${describeLostFiles(lost)}`, ''], remedyCommand: 'lost' };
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
    `${except}: health needs the permission \`read all\` and a restart of the TUI`,
    `${except}: health needs \`read all\` and a restart of the TUI`,
    `${except}: health needs \`read all\``,
    except,
  ] as const;
  return { level: down.length === 0 ? 'unknown' : 'warn', label: 'CONNECTED', texts, remedyCommand: '' };
}

function noQuorumSummary(state: ScreenState, safety: ClusterSafety, missing: readonly NodeView[]): HealthSummary {
  const isAll = safety.groups.length === selectGroups(state).length;
  const missingText = missing.length === 0 ? ' without a quorum' : ` without ${formatNodeIds(missing)}`;
  const disks = describeDiskFailures(state);
  const detail = disks === '' ? (isAll ? '' : describeAffectedGroups(state, safety)) : disks;
  return {
    level: 'bad',
    label: isAll ? 'UNAVAILABLE' : 'PARTLY UNAVAILABLE',
    texts: [detail === '' ? missingText : `${missingText}: ${detail}`, missingText, ''],
    remedyCommand: firstRemedy(state, [...missing, ...(selectModel(state).network.hasCuts ? sortedNodes(state) : [])]),
  };
}

/** Returns a summary if a software fault has stopped a replica or made replicas differ. */
function integritySummary(state: ScreenState): HealthSummary | undefined {
  const live = sortedNodes(state).filter((node) => isLive(state, node));
  const hasFault = ({ stopped: stop, differs }: GroupState) => stop !== undefined || differs !== undefined;
  const faulty = new Set(
    live.flatMap(({ groups }) => Object.entries(groups).flatMap(([id, replica]) => (hasFault(replica) ? [id] : []))),
  );
  if (faulty.size === 0) return undefined;
  const replicasOf = (group: string) =>
    live.flatMap(({ id, groups }) => (groups[group] === undefined ? [] : [{ id, state: groups[group] }]));
  const stoppedGroups = [...faulty].filter((group) => areAllReplicasStopped(replicasOf(group)));
  if (stoppedGroups.length > 0) {
    const texts = [`: a bug has stopped ${formatNames(stoppedGroups)}`, ' due to a bug', ''] as const;
    return { level: 'bad', label: 'PARTLY UNAVAILABLE', texts, remedyCommand: 'health' };
  }
  const texts = [`, but a replica of ${formatNames([...faulty])} is faulty`, ', with a faulty replica', ''] as const;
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

function availableSummary(
  state: ScreenState,
  safety: ClusterSafety,
  missing: readonly NodeView[],
  { node_failures_left: spareNodes, limited_by_files }: FailureTolerance,
): HealthSummary {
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
  const reports = nodes.filter((node) => isLive(state, node)).map(({ told }) => told);
  const [limit] = [...collectLimitWarnings(reports), ...collectConnectionWarnings(reports)];
  // A cluster of one or two nodes is always at risk, which must not hide a limit.
  const isSmallAndComplete = nodes.length < 3 && missing.length === 0;
  if (safety.level === 'edge' && !(isSmallAndComplete && limit !== undefined))
    return { ...base, texts: atRiskTexts(state, safety, missing, base.remedyCommand !== '') };
  const disks = describeDiskFailures(state);
  const low = nodes.filter((node) => isLive(state, node) && node.told.space === 'low');
  const fileWarnings = describeFileWarnings(state, limited_by_files);
  const avoided = [...selectAvoidances(state)];
  const describeAvoided = (isDrained: boolean) =>
    avoided.flatMap(([id, avoidance]) =>
      avoidance.drained === isDrained ? [`${id} is ${summarizeAvoidance(avoidance)}`] : [],
    );
  const slowWarnings = describeAvoided(false);
  const expiry = describeCertificateExpiry(nodes.filter((node) => isLive(state, node)));
  const unchecked = nodes.filter((node) => absenceOf(state, node) === 'down' && !missing.includes(node));
  const shortestTexts = [
    ...(low.length > 0 ? [', but a disk is nearly full'] : []),
    ...(expiry.length > 0 ? [', but a certificate expires'] : []),
    '',
  ];
  const warnings = [
    ...(missing.length > 0 ? [`${formatNodeIds(missing)} ${missing.length === 1 ? 'is' : 'are'} missing`] : []),
    ...(unchecked.length > 0 ? [`the TUI cannot reach ${formatNodeIds(unchecked)}`] : []),
    ...(disks === '' ? [] : [disks]),
    ...(low.length > 0 ? [`the disk of ${formatNodeIds(low)} is nearly full`] : []),
    ...fileWarnings.slice(0, 1),
    ...slowWarnings,
    ...(faulty.length > 0 ? [`faults are injected on ${formatNodeIds(faulty)}`] : []),
    ...expiry,
  ].join(', ');
  if (limit !== undefined) {
    const text = `, but ${warnings && `${warnings}, `}${summarizeLimit(limit)}`;
    const brief = warnings === '' ? ', near a limit' : `, but ${warnings}`;
    return {
      ...base,
      texts: [`${text} of ${limit.subject}`, text, brief, ...shortestTexts],
      remedyCommand: remedyCommand || 'health',
    };
  }
  if (warnings !== '') {
    const brief = faulty.length > 0 ? [', with faults'] : fileWarnings.map((warning) => `, but ${warning}`);
    const texts = [
      `, but ${warnings}`,
      ...slowWarnings.map((warning) => `, but ${warning}`),
      ...brief,
      ...shortestTexts,
    ] as const;
    return {
      ...base,
      texts,
      remedyCommand: remedyCommand || (unchecked.length > 0 ? 'health' : slowWarnings.length > 0 ? 'status' : ''),
    };
  }
  // The tolerance is unknown until a replica of every Raft group, and every node that is connecting, has reported.
  const isKnown = spareNodes !== null && nodes.every((node) => absenceOf(state, node) !== 'connecting');
  if (isKnown && spareNodes === 0)
    return { ...base, texts: [', but no node failure is tolerated', ', at risk', ''], remedyCommand: 'status' };
  const tolerance = isKnown ? `, ${describeTolerance(spareNodes)} can fail` : '';
  const drained = describeAvoided(true).join(', ');
  return {
    level: 'good',
    label: 'AVAILABLE',
    texts: drained === '' ? [tolerance, ''] : [`${tolerance}; ${drained}`, tolerance, ''],
    remedyCommand: '',
  };
}

/** Returns variants of a warning about the copies of files, longest first; empty if there is none. */
function describeFileWarnings(state: ScreenState, hasTooFewCopies: boolean): string[] {
  const behind = sortedNodes(state).filter((node) => isLive(state, node) && node.told.file_copies?.lacking);
  const lacks = behind.flatMap(({ id, told }) => {
    const lacking = told.file_copies?.lacking;
    return lacking ? [`${id} ${describeLack(lacking)}`] : [];
  });
  if (lacks.length > 0)
    return [lacks.join(', '), `${formatNodeIds(behind)} ${behind.length === 1 ? 'lacks' : 'lack'} files`];
  if (!hasTooFewCopies) return [];
  // A copy does not count until its node has checked it.
  const isChecking = ({ told: { file_copies: copies } }: NodeView) =>
    copies?.confirmed === false || copies?.census === null;
  const checking = sortedNodes(state).filter((node) => isLive(state, node) && isChecking(node));
  if (checking.length === 0) return ['files have too few copies'];
  return [`${formatNodeIds(checking)} ${checking.length === 1 ? 'is' : 'are'} checking files`];
}

function describeCertificateExpiry(nodes: readonly NodeView[]): string[] {
  const expiring = nodes.flatMap(({ id, told }) =>
    told.certificate_ends == null
      ? []
      : [{ id, expiresAt: told.certificate_ends, ca: told.expiring_ca, isExpired: told.certificate_expired }],
  );
  const [first] = expiring.sort((a, b) => a.expiresAt - b.expiresAt);
  if (first === undefined) return [];
  return [
    `${describeExpiring(first.ca)} of ${first.id} ${first.isExpired ? 'expired' : 'expires'} on ${new Date(first.expiresAt).toISOString().slice(0, 10)}`,
  ];
}

/** Describes what one more node failure would stop and, if no command can fix it, until when the risk lasts. */
function atRiskTexts(
  state: ScreenState,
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
  const disks = describeDiskFailures(state);
  if (disks !== '') return [`, but ${risk}: ${disks}`, `${brief}: ${disks}`, brief, ''];
  return [`, but ${risk}${missingText}${resyncText}`, `, but ${risk}`, brief, ''];
}

/** Returns, for example, `the disk of n1 is stalled`; '' if all live nodes can write. */
function describeDiskFailures(state: ScreenState): string {
  return (['stalled', 'full'] as const)
    .flatMap((failure) => {
      const nodes = unwritableNodes(state).filter(({ told }) => diskFailureOf(told) === failure);
      if (nodes.length === 0) return [];
      const ids = formatNodeIds(nodes);
      return [nodes.length === 1 ? `the disk of ${ids} is ${failure}` : `the disks of ${ids} are ${failure}`];
    })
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
