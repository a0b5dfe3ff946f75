/** Derives the problems of a machine or cluster, and their remedies, from collected facts. Pure. */

import { memoryNeededFor } from '../../../protocol/config/memory-settings.js';
import { LOSS_REMEDY, LOSS_REPORTED_MS } from '../../../protocol/schema/cache-losses.js';
import { type ChainExpiry, describeExpiring } from '../../../protocol/tls/chain.js';
import { describeLoss } from '../../format/cache-text.js';
import { formatAge, formatLatency, formatSize } from '../../format/format.js';
import { avoidancesOf, describeAvoidance, describeSlowness, slownessRemedy } from '../../health/avoided-members.js';
import type { ClusterStatus } from '../../health/cluster-status.js';
import type { Condition, ConditionKind } from '../../health/conditions.js';
import { createProblemContext, type ProblemContext, renderProblems, renewalAdviceFor } from '../../health/problems.js';
import { DEFAULT_PLACE } from '../../syntax/advice.js';
import { DAY_MS } from '../../syntax/limits.js';

/** An `error` means that something does not work. A `warning` means that it works but needs attention. */
export interface DoctorFinding {
  readonly severity: 'warning' | 'error';
  readonly what: string;
  readonly mend: string;
}

export interface DiskFacts {
  readonly directory: string;
  readonly free: number;
  readonly total: number;
  /** The data on a `memory` file system is lost when the machine stops. */
  readonly kind: 'local' | 'network' | 'memory';
  /** Measured fsync latencies. Empty if the current user cannot write to the directory. */
  readonly syncs_ms: readonly number[];
}

export interface NodeFacts {
  readonly id: string;
  readonly isResponding: boolean;
  /** Why the node could not listen on its ports. Checked only if the node does not respond. */
  readonly portErrors: readonly string[];
  readonly openFileLimit: number | null;
}

export interface MachineFacts {
  readonly configPath: string;
  /** Why a node cannot start with this configuration, or '' if it is valid or was not checked. */
  readonly configError: string;
  /** Why `concord-node --check` gave no verdict, as in `did not finish within 10s`. */
  readonly configCheckFailure?: string | undefined;
  readonly nodes: readonly NodeFacts[];
  readonly settings: {
    readonly memory_budget: number;
    readonly cache_bytes: number;
    readonly log_budget: number;
    readonly connections: number;
  };
  /** Null if the file system of the data directory cannot be inspected. */
  readonly disk: DiskFacts | null;
  /** Memory available to all nodes on the machine, in bytes. */
  readonly memory: number;
  readonly isClockSynced: boolean | null;
  /** The expiry of the certificate chain, or null if there is no certificate. */
  readonly certificateExpiry: ChainExpiry | null;
}

/** `doctor` warns if the median fsync latency exceeds this, because every command waits for an fsync. */
const MEDIAN_FSYNC_MS_MAX = 20;
/** The p99 fsync latency threshold, which matches the monitoring alert. */
const P99_SYNC_SECONDS_MAX = 0.1;
/** File descriptors that a node needs besides established connections: files and pending handshakes. */
const RESERVED_DESCRIPTORS = 384;
const NTP_REMEDY = 'run `timedatectl set-ntp true`, or install chrony';
const WEEK_MS = 7 * DAY_MS;

/** `now` is in ms since the Unix epoch. */
export function diagnoseMachine(facts: MachineFacts, now: number): DoctorFinding[] {
  const { configPath, configError, configCheckFailure, nodes, disk, isClockSynced } = facts;
  return [
    ...(configError === ''
      ? []
      : [errorFinding(configError, `fix ${configPath}: the node cannot start with this configuration`)]),
    ...(configCheckFailure === undefined
      ? []
      : [
          warningFinding(
            `the settings were not checked: \`concord-node --check\` ${configCheckFailure}`,
            'check the load and the free memory of this machine, and run `doctor` again with a longer --timeout',
          ),
        ]),
    ...nodes.flatMap(({ id, portErrors }) =>
      portErrors.map((reason) =>
        errorFinding(
          reason,
          `unless the process on that port is ${id} itself, free the port or set another address in ${configPath}`,
        ),
      ),
    ),
    ...(disk === null ? [] : checkDisk(disk, facts.settings.log_budget * Math.max(1, nodes.length))),
    ...checkMemory(facts),
    ...nodes.flatMap((node) => checkOpenFileLimit(node, facts.settings.connections)),
    ...(isClockSynced === false
      ? [warningFinding('the clock of this machine is not synchronized by NTP', NTP_REMEDY)]
      : []),
    ...checkCertificateExpiry(facts, now),
  ];
}

function checkDisk({ directory, free, total, kind, syncs_ms }: DiskFacts, required: number): DoctorFinding[] {
  const medianSync_ms = [...syncs_ms].sort((a, b) => a - b)[Math.floor(syncs_ms.length / 2)];
  const moveRemedy = 'move the data directory to a local disk';
  const findings: DoctorFinding[] = [];
  const warn = (what: string, remedy: string) => findings.push(warningFinding(what, remedy));
  if (free < required)
    warn(
      `low disk space for ${directory}: ${formatSize(free)} of ${formatSize(total)} free, but the Raft logs alone can take ${formatSize(required)}`,
      'free or add disk space, or lower log_budget; do not delete anything inside the data directory',
    );
  if (kind === 'network') warn(`${directory} is on a network file system`, moveRemedy);
  if (kind === 'memory')
    warn(`${directory} is on an in-memory file system: its data is lost when this machine stops`, moveRemedy);
  if (medianSync_ms === undefined)
    warn(`disk latency was not measured: this user cannot write to ${directory}`, 'run `sudo concord doctor`');
  else if (medianSync_ms > MEDIAN_FSYNC_MS_MAX)
    warn(
      `slow disk: the median fsync takes ${formatLatency(medianSync_ms)}, and every command waits for an fsync`,
      'check what else writes to this disk, or move the data directory to a local SSD',
    );
  return findings;
}

function checkMemory({ configPath, nodes, settings, memory }: MachineFacts): DoctorFinding[] {
  const required = nodes.length * memoryNeededFor(settings);
  if (required <= memory) return [];
  const what = `with the current memory_budget and cache_bytes, the nodes on this machine can use ${formatSize(required)} of memory, but it has only ${formatSize(memory)}`;
  return [warningFinding(what, `add memory, or lower memory_budget or cache_bytes in ${configPath}`)];
}

function checkOpenFileLimit({ id, openFileLimit }: NodeFacts, connections: number): DoctorFinding[] {
  if (openFileLimit === null || openFileLimit >= connections + RESERVED_DESCRIPTORS) return [];
  const what = `the open file limit of ${id} is ${openFileLimit}, which is too low for ${connections} connections`;
  const required = connections + RESERVED_DESCRIPTORS;
  return [
    warningFinding(
      what,
      `set LimitNOFILE=65536 in the node's systemd unit, or run \`ulimit -n ${required}\` before you start the node`,
    ),
  ];
}

/** Checks expiry only if no local node responds, because a running node reports its own certificate. */
function checkCertificateExpiry({ nodes, certificateExpiry }: MachineFacts, now: number): DoctorFinding[] {
  if (certificateExpiry === null) return [];
  const { expires_at: expiresAt, expiring_ca } = certificateExpiry;
  if (expiresAt - now > WEEK_MS || nodes.some(({ isResponding }) => isResponding)) return [];
  const day = new Date(expiresAt).toISOString().slice(0, 10);
  const [certificate, remedy] = [describeExpiring(expiring_ca), renewalAdviceFor(expiring_ca)];
  return expiresAt <= now
    ? [errorFinding(`${certificate} expired on ${day}: new connections fail`, remedy)]
    : [warningFinding(`${certificate} expires on ${day}`, remedy)];
}

export function diagnoseCluster(
  status: ClusterStatus,
  p99SyncSeconds: ReadonlyMap<string, number>,
  place = DEFAULT_PLACE,
): DoctorFinding[] {
  const context = createProblemContext(status, place);
  return [
    ...context.conditions.flatMap((condition) => renderFindings(condition, context)),
    ...[...p99SyncSeconds]
      .filter(([, seconds]) => seconds > P99_SYNC_SECONDS_MAX)
      .map(([id, seconds]) =>
        warningFinding(
          `slow disk on ${id}: p99 fsync latency is at least ${formatLatency(seconds * 1000)}`,
          "check what else writes to the node's disk, or move its data directory to a local SSD",
        ),
      ),
  ];
}

/** A drained node is no finding even if it is slow, because an operator has already dealt with it. */
export function describeDrainedNodes(status: ClusterStatus, place = DEFAULT_PLACE): string[] {
  return [...avoidancesOf(status)].flatMap(([id, avoidance]) =>
    avoidance.drained ? [place.render(describeAvoidance(status, id, avoidance))] : [],
  );
}

function renderFindings<K extends ConditionKind>(condition: Condition<K>, context: ProblemContext): DoctorFinding[] {
  return RENDERERS[condition.kind]?.(condition, context) ?? [];
}

/** Words a condition as `health` does, and adds the remedy and the cause of a failed link. */
function renderAsProblem(condition: Condition, context: ProblemContext): DoctorFinding[] {
  return renderProblems(condition, context).map(({ description, linkFailureCause, remedy, isOutage }) =>
    (isOutage ? errorFinding : warningFinding)(
      linkFailureCause === undefined ? description : `${description}: ${linkFailureCause}`,
      remedy,
    ),
  );
}

/** A condition whose entry is null is no finding. */
const RENDERERS: {
  readonly [K in ConditionKind]: ((condition: Condition<K>, context: ProblemContext) => DoctorFinding[]) | null;
} = {
  partition: renderAsProblem,
  absent: renderAsProblem,
  unchecked: renderAsProblem,
  'no-link': renderAsProblem,
  repair: renderAsProblem,
  detached: renderAsProblem,
  'disk-stalled': renderAsProblem,
  'disk-full': renderAsProblem,
  'disk-low': renderAsProblem,
  'history-dropped': renderAsProblem,
  'deliveries-stopped': renderAsProblem,
  'catching-up': renderAsProblem,
  faults: renderAsProblem,
  snapshot: renderAsProblem,
  clock: renderAsProblem,
  certificate: renderAsProblem,
  limit: renderAsProblem,
  integrity: renderAsProblem,
  'files-lacking': renderAsProblem,
  'files-checking': renderAsProblem,
  'files-unreadable': renderAsProblem,
  'files-unreachable': renderAsProblem,
  'files-at-risk': renderAsProblem,
  'files-lost': renderAsProblem,
  'unchecked-groups': renderAsProblem,
  bootstrap: renderAsProblem,
  'no-replica': renderAsProblem,
  'no-majority': renderAsProblem,
  'no-leader': renderAsProblem,
  'at-risk': renderAsProblem,
  avoided: ({ node, avoidance: { drained, slow } }, { place }) =>
    drained || slow === null ? [] : [warningFinding(describeSlowness(node, slow), place.render(slownessRemedy(node)))],
  // `doctor` prints it as a note.
  'connection-limit': null,
  'cache-loss'({ loss }) {
    const time = `${new Date(loss.at).toISOString().slice(0, 19)}Z`;
    const what = `${describeLoss(loss)} at ${time}: both nodes that had their \`memory\` writes failed before a flush`;
    return [
      warningFinding(what, `${LOSS_REMEDY}. This warning ends ${LOSS_REPORTED_MS / 3_600_000} hours after the loss`),
    ];
  },
  'erasure-delay'({ node, delay: { since_ms, error } }) {
    const what = `${node} has not erased the contents of a file that was purged ${formatAge(since_ms)} ago`;
    return [
      error === null
        ? warningFinding(what, 'run `concord compact --purge` to erase them without pauses')
        : warningFinding(`${what}: ${error}`, `fix that cause, and ${node} retries automatically`),
    ];
  },
  'mixed-versions'({ nodesByVersion }) {
    const versions = [...nodesByVersion].map(([version, ids]) => `${ids.join(' ')} ${version}`).join(', ');
    return [
      warningFinding(`members run different versions: ${versions}`, 'finish the rolling upgrade, one node at a time'),
    ];
  },
};

export function errorFinding(what: string, remedy: string): DoctorFinding {
  return { severity: 'error', what, mend: remedy };
}

export function warningFinding(what: string, remedy: string): DoctorFinding {
  return { severity: 'warning', what, mend: remedy };
}
