/** The `concord doctor` subcommand: checks a cluster, and this machine if any of the cluster's nodes run here. */

import { existsSync } from 'node:fs';
import { NODE_CONFIG_FILE } from '../../protocol/config/settings.js';
import { ConcordError } from '../../protocol/errors.js';
import { fetchMetrics } from '../commands/definitions/cluster/metric-table.js';
import { cliHint } from '../commands/runtime/error-hints.js';
import type { GlobalOptions } from '../config/global-options.js';
import { clusterAddresses, findOwnNode, isReadable } from '../config/own-node.js';
import type { ClusterHandle } from '../connection/cluster-handle.js';
import { CommandCall } from '../connection/command-call.js';
import { fetchAuthorityStatus } from '../health/certificate-authorities.js';
import type { ClusterStatus } from '../health/cluster-status.js';
import { connectionNotes } from '../health/limit-problems.js';
import { fetchSettledStatus } from '../health/settled-status.js';
import { EXIT } from '../line-mode/exit-code.js';
import { createClusterHandle } from '../line-mode/line-mode.js';
import { standardOutput } from '../line-mode/standard-streams.js';
import { findSupervisor } from '../supervisor/attach.js';
import { type CommandPlace, errorTextOf, suggestInShell } from '../syntax/advice.js';
import { escapeHidden } from '../syntax/format-value.js';
import { type AuthorityReport, buildAuthorityReport } from '../tools/doctor/authorities.js';
import {
  type DoctorFinding,
  describeDrainedNodes,
  diagnoseCluster,
  diagnoseMachine,
  errorFinding,
  type MachineFacts,
} from '../tools/doctor/findings.js';
import {
  hasNodeProcess,
  hasSystemd,
  inspectDeployedMachine,
  inspectLocalClusterMachine,
  lacksIdentityFile,
  type PidsByNode,
  SUBPROCESS_TIMEOUT_MS,
} from '../tools/doctor/machine.js';
import {
  checkMembership,
  type OwnNodeProcess,
  unreachableFinding,
  withOwnProcess,
} from '../tools/doctor/own-process.js';
import { runAndReport } from './run-and-report.js';

/** With fewer fsync samples than this, the p99 latency is not meaningful. */
const FSYNC_SAMPLES_MIN = 1000;

interface Diagnosis {
  readonly healthy: boolean;
  readonly looked_at: readonly ('cluster' | 'machine')[];
  readonly findings: readonly DoctorFinding[];
  /** Information that is not a problem, such as the next step of a CA rotation. */
  readonly notes: readonly string[];
}

/** Prints problems and remedies. Resolves with 0 if there are none, 1 for warnings, and 3 for errors. */
export function runDoctor(options: GlobalOptions): Promise<number> {
  return runAndReport(
    'doctor',
    options,
    standardOutput(),
    () => diagnose(options),
    (diagnosis) => formatDiagnosis(diagnosis, options.place),
    exitCodeFor,
  );
}

function exitCodeFor({ healthy, findings }: Diagnosis): number {
  if (findings.some(({ severity }) => severity === 'error')) return EXIT.unreachable;
  return healthy ? EXIT.ok : EXIT.failed;
}

/** @throws ConcordError if there is no cluster or machine that can be checked */
async function diagnose(options: GlobalOptions): Promise<Diagnosis> {
  const { connect, temp, config, data } = options;
  if (temp) throw new ConcordError('USAGE', 'doctor checks an existing cluster, so it does not accept --temp');
  const targetsOwnNode = options.isOwnNode === true || (connect.length === 0 && config === null && data === null);
  const node = targetsOwnNode ? findOwnNode() : null;
  const isUnreadable =
    node === null
      ? existsSync(NODE_CONFIG_FILE)
      : existsSync(node.certificatePaths.key) && !isReadable(node.certificatePaths.key);
  if (targetsOwnNode && isUnreadable)
    throw new ConcordError(
      'USAGE',
      "the current user cannot read the files of this machine's node: run `sudo concord doctor`",
    );

  if (node !== null) {
    const ownProcess = {
      node,
      isRunning: await hasNodeProcess(node.dataDirectory),
      lacksData: lacksIdentityFile(node.dataDirectory),
      hasSystemd: hasSystemd(),
    };
    const addresses = connect.length > 0 ? connect : clusterAddresses(node);
    // Skip the cluster check if there are no addresses, because connecting would use the local cluster.
    const clusterCheck =
      addresses.length === 0 ? CLUSTER_NOT_CHECKED : await checkCluster({ ...options, connect: addresses }, ownProcess);
    const timeout_ms = Math.max(SUBPROCESS_TIMEOUT_MS, options.timeout);
    return buildDiagnosis(clusterCheck, await inspectDeployedMachine(node.file, clusterCheck.runningPids, timeout_ms));
  }
  if (connect.length > 0) return buildDiagnosis(await checkCluster(options), null);
  // Do not start a stopped local cluster, because the user may be diagnosing why it is not running.
  const supervisor = await findSupervisor(options);
  if (supervisor === null) return buildDiagnosis(null, await inspectLocalClusterMachine(options, new Map()));
  try {
    const clusterCheck = await checkCluster(options);
    return buildDiagnosis(clusterCheck, await inspectLocalClusterMachine(options, clusterCheck.runningPids));
  } finally {
    await supervisor.detach();
  }
}

interface ClusterCheck {
  readonly findings: readonly DoctorFinding[];
  readonly notes?: readonly string[];
  readonly runningPids: PidsByNode;
}

const CLUSTER_NOT_CHECKED: ClusterCheck = {
  findings: [],
  notes: ['the cluster was not checked: the settings have no valid address'],
  runningPids: new Map(),
};

async function checkCluster(options: GlobalOptions, ownProcess: OwnNodeProcess | null = null): Promise<ClusterCheck> {
  let handle: ClusterHandle | undefined;
  try {
    // On a node's machine, unusable certificate files are a finding, and must not hide the other checks.
    handle = createClusterHandle(options);
    const call = new CommandCall(
      { node: null, line: 'doctor', flags: {} },
      handle.context,
      new AbortController().signal,
      () => ({}),
    );
    // Run the checks concurrently, because each one waits for unresponsive nodes.
    const [status, { findings, notes }, syncLatencies] = await Promise.all([
      fetchSettledStatus(call),
      checkAuthorities(call),
      fetchSyncLatencies(call),
    ]);
    return {
      findings: [
        ...diagnoseCluster(
          ownProcess === null ? status : withOwnProcess(status, ownProcess),
          syncLatencies,
          options.place,
        ),
        ...(ownProcess === null ? [] : checkMembership(status, ownProcess)),
        ...findings,
      ],
      notes: [
        ...describeDrainedNodes(status, options.place),
        ...connectionNotes(status).map((note) => options.place.render(note)),
        ...notes,
      ],
      runningPids: getRunningPids(status),
    };
  } catch (thrown) {
    if (!(thrown instanceof ConcordError) || (handle === undefined && ownProcess === null)) throw thrown;
    const { code } = thrown;
    const message = options.place.render(errorTextOf(thrown));
    const finding =
      code === 'UNREACHABLE'
        ? unreachableFinding(message, ownProcess, thrown.details)
        : errorFinding(message, cliHint(thrown, options.place));
    return { findings: [finding], runningPids: new Map() };
  } finally {
    await handle?.close();
  }
}

async function checkAuthorities(call: CommandCall): Promise<AuthorityReport> {
  if (call.secretTemplate === null) return { findings: [], notes: [] };
  try {
    return buildAuthorityReport(await fetchAuthorityStatus(await call.cluster()), call.place);
  } catch (thrown) {
    if (!(thrown instanceof ConcordError)) throw thrown;
    // Either the user is not an operator, or the cluster has no quorum, which is already a finding.
    return { findings: [], notes: [`certificates and secrets were not checked: ${thrown.message}`] };
  }
}

/** Returns each node's p99 fsync latency in seconds, omitting nodes with too few samples. */
async function fetchSyncLatencies(call: CommandCall): Promise<ReadonlyMap<string, number>> {
  const { result } = await fetchMetrics('concord_disk_sync_seconds', call);
  const counts = result.filter(({ name }) => name.endsWith('_count'));
  const sampledNodes = new Set(counts.flatMap(({ node, value }) => (value >= FSYNC_SAMPLES_MIN ? [node] : [])));
  return new Map(
    result.flatMap(({ node, labels, value }) =>
      labels['quantile'] === '0.99' && sampledNodes.has(node) ? [[node, value] as const] : [],
    ),
  );
}

function getRunningPids({ members }: ClusterStatus): PidsByNode {
  return new Map(members.flatMap(({ id, state }) => (state === null ? [] : [[id, state.pid] as const])));
}

function buildDiagnosis(cluster: ClusterCheck | null, machine: MachineFacts | null): Diagnosis {
  const findings = [
    ...(cluster?.findings ?? []),
    ...(machine === null ? [] : diagnoseMachine(machine, Date.now())),
  ].sort((a, b) => Number(a.severity === 'warning') - Number(b.severity === 'warning'));
  const looked_at = [
    ...(cluster === null ? [] : ['cluster' as const]),
    ...(machine === null ? [] : ['machine' as const]),
  ];
  return { healthy: findings.length === 0, looked_at, findings, notes: cluster?.notes ?? [] };
}

function formatDiagnosis({ looked_at, findings, notes }: Diagnosis, place: CommandPlace): string {
  const labels = { cluster: 'the cluster', machine: 'this machine' };
  const checked = looked_at.map((target) => labels[target]).join(' and ');
  const stoppedHint = looked_at.includes('cluster')
    ? ''
    : `; the local cluster is not running: start it with ${place.render(suggestInShell('up'))}`;
  const noteLines = notes.map((note) => `note: ${escapeHidden(note)}`);
  if (findings.length === 0) return [...noteLines, `no problems found with ${checked}${stoppedHint}`].join('\n');
  const lines = findings.map(
    ({ severity, what, mend }) => `${severity}: ${escapeHidden(what)}\n  ${escapeHidden(mend)}`,
  );
  return [...lines, ...noteLines, `checked ${checked}${stoppedHint}`].join('\n');
}
