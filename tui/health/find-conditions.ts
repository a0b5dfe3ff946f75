/** Derives the conditions of a cluster from its nodes' reports. `health`, `doctor` and the TUI all use it. Pure. */
import { summarizeLatestLoss } from '../../protocol/schema/cache-losses.js';
import {
  type ClusterReports,
  diskFailureOf,
  fileSafetyOf,
  findNewestReplica,
  isUp,
  type MemberReport,
  replicasOf,
} from '../../protocol/schema/cluster-reports.js';
import { computeQuorumMargins } from '../../protocol/schema/failure-tolerance.js';
import { isCuttingFault } from '../../protocol/schema/quorum.js';
import { findAvoidances } from './avoided-members.js';
import type { ClusterModel, GroupSummary } from './cluster-model.js';
import type { Condition } from './conditions.js';
import { areAllReplicasStopped } from './integrity-problems.js';
import { collectConnectionWarnings, collectLimitWarnings } from './limit-problems.js';
import { findSnapshotLags } from './snapshot-problems.js';

type ReportedState = NonNullable<MemberReport['state']>;

/**
 * Returns a partition, the conditions of nodes, those of Raft groups, and then the notices. `model` describes the same
 * reports. The caller builds it, because only a continuous observer knows for how long a link or leader has been missing.
 */
export function findConditions(reports: ClusterReports, model: ClusterModel): Condition[] {
  const states = reports.members.map(({ state }) => state);
  return [
    ...(model.network.hasCuts ? [{ kind: 'partition', severity: 'problem' } as const] : []),
    ...reports.members.flatMap(({ id: node, state, isUpViaPeers }): Condition[] =>
      state === null
        ? [{ kind: isUpViaPeers ? 'unchecked' : 'absent', severity: 'problem', node }]
        : findNodeConditions(reports, model, node, state),
    ),
    ...findSnapshotConditions(reports),
    ...findClockConditions(reports),
    ...findCertificateConditions(reports),
    ...collectLimitWarnings(states).map((warning): Condition => ({ kind: 'limit', severity: 'problem', warning })),
    ...findIntegrityConditions(reports),
    ...findFileConditions(reports),
    ...findGroupConditions(reports, model),
    ...findNotices(reports),
  ];
}

function findNodeConditions(
  reports: ClusterReports,
  model: ClusterModel,
  node: string,
  state: ReportedState,
): Condition[] {
  const { repair, space, stall, pressure, refused, faults = [] } = state;
  const base = { severity: 'problem', node } as const;
  const groups = [...model.groups.values()];
  const detachedIn = groups.filter(({ detached }) => detached.includes(node)).map(({ id }) => id);
  const found = findUnlinkedPeers(reports, node, state).map((peer): Condition => ({ ...base, kind: 'no-link', peer }));
  // A node under repair is expected to have no leader, so report only the repair.
  if (repair != null) found.push({ ...base, kind: 'repair', repair });
  else if (detachedIn.length > 0) found.push({ ...base, kind: 'detached', groups: detachedIn });
  if (stall != null) found.push({ ...base, kind: 'disk-stalled', stall });
  if (space === 'full') found.push({ ...base, kind: 'disk-full' });
  if (space === 'low') found.push({ ...base, kind: 'disk-low', refused });
  if (pressure?.dropped) found.push({ ...base, kind: 'history-dropped', count: pressure.dropped });
  if (pressure?.stopped.length)
    found.push({ kind: 'deliveries-stopped', severity: 'problem', groups: pressure.stopped });
  // Without a leader, or with one of the conditions above, the node cannot catch up, so only that cause is reported.
  const needsSnapshot = Object.values(state.groups).some(({ installing }) => installing);
  if (state.starting && found.length === 0 && !needsSnapshot && groups.every(({ leader }) => leader !== ''))
    found.push({ ...base, kind: 'catching-up' });
  if (faults.length > 0) found.push({ ...base, kind: 'faults', faults });
  return found;
}

/** Returns the running members to which a node has no connection. An injected cut has its own condition and remedy. */
function findUnlinkedPeers({ members }: ClusterReports, node: string, state: ReportedState): string[] {
  const missing = state.members?.filter(({ id, connected }) => id !== node && !connected).map(({ id }) => id) ?? [];
  return members
    .filter((peer) => isUp(peer) && missing.includes(peer.id))
    .filter((peer) => !hasCuttingFault(state, peer.id) && !hasCuttingFault(peer.state, node))
    .map(({ id }) => id);
}

function hasCuttingFault(state: ReportedState | null, peer: string): boolean {
  return state?.faults?.some((fault) => fault.peer === peer && isCuttingFault(fault)) === true;
}

function* findSnapshotConditions(reports: ClusterReports): Generator<Condition> {
  for (const group of reports.groups) {
    const nodes = findSnapshotLags(replicasOf(reports, group)).map(({ id }) => id);
    if (nodes.length > 0) yield { kind: 'snapshot', severity: 'problem', group, nodes };
  }
}

/** Measures clock skew relative to a node whose clock agrees with a majority, or else to the first node. */
function* findClockConditions({ members }: ClusterReports): Generator<Condition> {
  const reports = members.flatMap(({ id, state }) => (state?.clocks ? [{ id, ...state.clocks }] : []));
  const report = reports.find(({ agreed }) => agreed) ?? reports[0];
  if (report === undefined) return;
  for (const [node, ahead_ms] of Object.entries(report.ahead_ms))
    yield { kind: 'clock', severity: 'problem', node, ahead_ms, reference: report.agreed ? null : report.id };
}

function* findCertificateConditions({ members }: ClusterReports): Generator<Condition> {
  for (const { id: node, state } of members) {
    const { certificate_ends: expires_at, expiring_ca = '', certificate_expired } = state ?? {};
    if (expires_at == null) continue;
    yield { kind: 'certificate', severity: certificate_expired ? 'outage' : 'problem', node, expires_at, expiring_ca };
  }
}

function* findIntegrityConditions(reports: ClusterReports): Generator<Condition> {
  for (const group of reports.groups) {
    const replicas = replicasOf(reports, group);
    if (replicas.some(({ state }) => state.stopped !== undefined || state.differs !== undefined))
      yield { kind: 'integrity', severity: areAllReplicasStopped(replicas) ? 'outage' : 'problem', group };
  }
}

export function* findFileConditions(reports: ClusterReports): Generator<Condition> {
  const safety = fileSafetyOf(reports);
  if (safety === null) return;
  for (const { id: node, state } of reports.members) {
    const { lacking = null, confirmed = true, census = null } = state?.file_copies ?? {};
    if (lacking !== null) yield { kind: 'files-lacking', severity: 'problem', node, lacking };
    // A node that is starting has a condition of its own.
    else if (!confirmed && !state?.starting && census?.groups.length !== 0)
      yield { kind: 'files-checking', severity: 'problem', node };
  }
  for (const { id: node, state } of reports.members)
    if (state?.file_copies?.unreadable) yield { kind: 'files-unreadable', severity: 'problem', node };
  const { lost, unreachable } = safety;
  // Files must survive what the Raft groups survive. A single copy is too few even if those survive no failure.
  const goal = computeQuorumMargins(reports).placement;
  const atRisk = safety.findAtRisk({ ...goal, nodes: Math.max(goal.nodes, Math.min(1, reports.members.length - 1)) });
  if (unreachable.versions > 0)
    yield { kind: 'files-unreachable', severity: unreachable.files > 0 ? 'outage' : 'problem', files: unreachable };
  else if (atRisk.versions > 0) yield { kind: 'files-at-risk', severity: 'problem', files: atRisk };
  if (lost > 0) yield { kind: 'files-lost', severity: 'outage', count: lost };
}

function* findGroupConditions(reports: ClusterReports, model: ClusterModel): Generator<Condition> {
  const hasUncheckedMember = reports.members.some(({ isUpViaPeers }) => isUpViaPeers);
  const unchecked = hasUncheckedMember ? reports.groups.filter((group) => votersOf(reports, group).length === 0) : [];
  if (unchecked.length > 0) yield { kind: 'unchecked-groups', severity: 'problem', groups: unchecked };
  if (awaitsBootstrap(reports)) {
    yield { kind: 'bootstrap', severity: 'outage' };
    return;
  }
  const checked = [...model.groups.values()].filter(({ id }) => !unchecked.includes(id));
  const outages = checked.flatMap((group) => {
    const outage = findOutage(reports, group);
    return outage === null ? [] : [{ id: group.id, outage }];
  });
  for (const alike of Map.groupBy(outages, ({ outage }) => JSON.stringify(outage)).values())
    if (alike[0]) yield { ...alike[0].outage, severity: 'outage', groups: alike.map(({ id }) => id) };
  const fragile = checked.filter(
    ({ level, alive, voters, criticalVoters }) =>
      level === 'edge' && criticalVoters.length > 0 && (alive < voters || model.network.hasCuts),
  );
  if (fragile.length > 0) yield { kind: 'at-risk', severity: 'problem', groups: fragile };
}

function findOutage(reports: ClusterReports, { id, voters, level, leader, alive, majority, repairing }: GroupSummary) {
  if (voters === 0) return { kind: 'no-replica' } as const;
  if (level !== 'lost') return leader === '' ? ({ kind: 'no-leader' } as const) : null;
  const ids = votersOf(reports, id);
  const hasUnwritable = reports.members.some(
    (member) => ids.includes(member.id) && diskFailureOf(member.state) !== null,
  );
  const obstacle = hasUnwritable ? 'write' : repairing.length > 0 ? 'vote' : null;
  return { kind: 'no-majority', alive, voters, majority, obstacle } as const;
}

function votersOf(reports: ClusterReports, group: string): readonly string[] {
  return findNewestReplica(reports, group)?.voters ?? [];
}

/** True if no Raft group has ever held an election, and a member is missing. */
function awaitsBootstrap({ members }: ClusterReports): boolean {
  const groups = members.flatMap(({ state }) => Object.values(state?.groups ?? {}));
  const isRepairing = members.some(({ state }) => state?.repair != null);
  return groups.length > 0 && groups.every(({ term }) => term === 0) && !isRepairing && !members.every(isUp);
}

function* findNotices({ members }: ClusterReports): Generator<Condition> {
  const severity = 'notice';
  const states = members.flatMap(({ state }) => state ?? []);
  for (const [node, avoidance] of findAvoidances(states)) yield { kind: 'avoided', severity, node, avoidance };
  for (const warning of collectConnectionWarnings(states)) yield { kind: 'connection-limit', severity, warning };
  const loss = summarizeLatestLoss(states.flatMap(({ cache_losses }) => cache_losses ?? []));
  if (loss !== undefined) yield { kind: 'cache-loss', severity, loss };
  const nodesByVersion = new Map<string, string[]>();
  for (const { id: node, state } of members) {
    if (state?.erasure_delay) yield { kind: 'erasure-delay', severity, node, delay: state.erasure_delay };
    if (state?.version !== undefined) nodesByVersion.getOrInsert(state.version, []).push(node);
  }
  if (nodesByVersion.size > 1) yield { kind: 'mixed-versions', severity, nodesByVersion };
}
