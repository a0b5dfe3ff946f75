/** What is wrong with a machine or a cluster, and how to mend it. Pure: facts in, findings out. */

import { mendableOf, RENEW } from '../session/problems.js';
import type { Survey } from '../session/survey.js';
import { formatLatency, formatSize } from '../spelling.js';

/** `error`: something does not work. `warning`: it works, and should be looked at. */
export interface Finding {
  readonly severity: 'warning' | 'error';
  readonly what: string;
  readonly mend: string;
}

/** The file system of a data folder. */
export interface DiskFacts {
  readonly folder: string;
  readonly free: number;
  readonly total: number;
  /** `memory`: gone when the machine stops. */
  readonly kind: 'local' | 'network' | 'memory';
  /** What some syncs took, ms; empty where this user may not write. */
  readonly syncs: readonly number[];
}

/** A node of this machine. */
export interface NodeFacts {
  readonly id: string;
  readonly answers: boolean;
  /** Why it could not listen, if it does not answer now. */
  readonly ports: readonly string[];
  /** How many files its process may open; null where that is not known. */
  readonly files: number | null;
}

/** A machine with nodes. */
export interface MachineFacts {
  /** Where their settings stand. */
  readonly file: string;
  /** Why no node starts with them; '' when they are good. */
  readonly unfit: string;
  readonly nodes: readonly NodeFacts[];
  /** Of each node. */
  readonly settings: {
    readonly memory_budget: number;
    readonly log_budget: number;
    readonly connections: number;
  };
  /** null while nothing is stored yet and there is no place for it. */
  readonly disk: DiskFacts | null;
  /** Bytes of memory that there are for all. */
  readonly memory: number;
  /** Whether something keeps its clock right; null where that is not known. */
  readonly clockKept: boolean | null;
  /** When the certificate ends, ms since 1970; null without one. */
  readonly certificateEnds: number | null;
}

/** A sync is waited for by every command, ms. */
const SYNC_MS_MAX = 20;
/** The same for one in a hundred, s: as the alert has it. */
const RARE_SYNC_SECONDS_MAX = 0.1;
/** What a node takes in memory beside its budget, bytes. */
const NODE_BYTES = 100 * 2 ** 20;
/** Descriptors of a node that are not for connections which it knows: files, and connections without a hello. */
const OTHER_FILES = 384;
const ENABLE_NTP = 'run `timedatectl set-ntp true`, or install chrony';
const WEEK_MS = 7 * 86_400_000;

/** What is wrong with a machine at `now`, ms since 1970. */
export function machineFindings(facts: MachineFacts, now: number): Finding[] {
  const { file, unfit, nodes, disk, clockKept } = facts;
  return [
    ...(unfit === '' ? [] : [error(unfit, `fix ${file}: the node cannot start with this configuration`)]),
    ...nodes.flatMap(({ id, ports }) =>
      ports.map((why) =>
        error(why, `unless the process on that port is ${id} itself, free the port or set another address in ${file}`),
      ),
    ),
    ...(disk === null ? [] : diskFindings(disk, facts.settings.log_budget * Math.max(1, nodes.length))),
    ...memoryFindings(facts),
    ...nodes.flatMap((node) => fileFindings(node, facts.settings.connections)),
    ...(clockKept === false ? [warning('the clock of this machine is not synchronized by NTP', ENABLE_NTP)] : []),
    ...certificateFindings(facts, now),
  ];
}

function diskFindings({ folder, free, total, kind, syncs }: DiskFacts, wanted: number): Finding[] {
  const sync = [...syncs].sort((a, b) => a - b)[Math.floor(syncs.length / 2)];
  const elsewhere = 'move the data directory to a local disk';
  const findings: Finding[] = [];
  const warn = (what: string, mend: string) => findings.push(warning(what, mend));
  if (free < wanted)
    warn(
      `low disk space for ${folder}: ${formatSize(free)} of ${formatSize(total)} free, but the Raft logs alone can take ${formatSize(wanted)}`,
      'free or add disk space, or lower log_budget; do not delete anything inside the data directory',
    );
  if (kind === 'network') warn(`${folder} is on a network file system`, elsewhere);
  if (kind === 'memory')
    warn(`${folder} is on an in-memory file system: its data is lost when this machine stops`, elsewhere);
  if (sync === undefined)
    warn(`disk latency was not measured: this user cannot write to ${folder}`, 'run `sudo concord doctor`');
  else if (sync > SYNC_MS_MAX)
    warn(
      `slow disk: the median fsync takes ${formatLatency(sync)}, and every command waits for an fsync`,
      'check what else writes to this disk, or move the data directory to a local SSD',
    );
  return findings;
}

function memoryFindings({ file, nodes, settings, memory }: MachineFacts): Finding[] {
  const wanted = nodes.length * (settings.memory_budget + NODE_BYTES);
  if (wanted <= memory) return [];
  const what = `with the current memory_budget, the nodes on this machine can use ${formatSize(wanted)} of memory, but it has only ${formatSize(memory)}`;
  return [warning(what, `lower memory_budget in ${file}`)];
}

function fileFindings({ id, files }: NodeFacts, connections: number): Finding[] {
  if (files === null || files >= connections + OTHER_FILES) return [];
  const what = `the open file limit of ${id} is ${files}, which is too low for ${connections} connections`;
  const wanted = connections + OTHER_FILES;
  return [
    warning(
      what,
      `set LimitNOFILE=65536 in the node's systemd unit, or run \`ulimit -n ${wanted}\` before you start the node`,
    ),
  ];
}

/** A node that answers tells of its certificate itself. */
function certificateFindings({ nodes, certificateEnds: ends }: MachineFacts, now: number): Finding[] {
  if (ends === null || ends - now > WEEK_MS || nodes.some(({ answers }) => answers)) return [];
  const day = new Date(ends).toISOString().slice(0, 10);
  return ends <= now
    ? [error(`the certificate expired on ${day}: new connections fail`, RENEW)]
    : [warning(`the certificate expires on ${day}`, RENEW)];
}

/** What is wrong with a cluster. `syncs`: by node, how long one sync in a hundred took at least, s. */
export function clusterFindings(found: Survey, syncs: ReadonlyMap<string, number>): Finding[] {
  return [
    ...mendableOf(found).map(({ what, cause, mend, stops }) =>
      (stops ? error : warning)(cause === undefined ? what : `${what}: ${cause}`, mend),
    ),
    ...versionFindings(found),
    ...[...syncs]
      .filter(([, seconds]) => seconds > RARE_SYNC_SECONDS_MAX)
      .map(([id, seconds]) =>
        warning(
          `slow disk on ${id}: p99 fsync latency is at least ${formatLatency(seconds * 1000)}`,
          "check what else writes to the node's disk, or move its data directory to a local SSD",
        ),
      ),
  ];
}

function versionFindings({ members }: Survey): Finding[] {
  const versions = new Map<string, string[]>();
  for (const { id, state } of members)
    if (state !== null) versions.set(state.version, [...(versions.get(state.version) ?? []), id]);
  if (versions.size < 2) return [];
  const which = [...versions].map(([version, ids]) => `${ids.join(' ')} ${version}`).join(', ');
  return [warning(`members run different versions: ${which}`, 'finish the rolling upgrade, one node at a time')];
}

export function error(what: string, mend: string): Finding {
  return { severity: 'error', what, mend };
}

export function warning(what: string, mend: string): Finding {
  return { severity: 'warning', what, mend };
}
