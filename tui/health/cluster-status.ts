/** Fetches the status of all nodes concurrently. The responses are not a consistent snapshot. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import {
  type ClusterReports,
  diskFailureOf,
  findLeader,
  type MemberReport,
} from '../../protocol/schema/cluster-reports.js';
import type { NodeState } from '../../protocol/schema/node-state.js';
import type { CommandCall } from '../connection/command-call.js';
import type { LocalNode } from '../supervisor/types.js';
import { compareNames } from '../syntax/names.js';
import { buildClusterModel, type ClusterModel, type NodeReport } from './cluster-model.js';
import { confirmsPeerUp } from './quorum-health.js';
import { NODE_CONNECT_GRACE_MS } from './reachability.js';

/** A node that does not respond within this time counts as down. A status request normally takes a few ms. */
const RESPONSE_TIMEOUT_MS = 2000;
/** Status timeout for a node to which this client has no connection, once `CLIENT_STARTUP_GRACE_MS` has passed. */
const UNCONNECTED_STATUS_TIMEOUT_MS = 500;
const CLIENT_STARTUP_GRACE_MS = 5000;
/** A node with a lower uptime than this counts as still starting. */
const NODE_STARTUP_MS = 3000;
const POLL_INTERVAL_MS = 100;
/** Error codes that prove that the node is up, because the node itself sends them. */
export const NODE_SENT_ERROR_CODES: ReadonlySet<string> = new Set([
  'INVALID',
  'UNKNOWN_COMMAND',
  'NOT_TEMPORARY',
  'INTERNAL',
]);

export interface MemberStatus extends MemberReport {
  readonly address: string;
  /** `up`, `down`, `paused` or `starting` (per the supervisor), or `unknown` if the status request threw. */
  readonly condition: string;
  /** Whether the node's process exists. Absent unless the node runs on this machine. */
  readonly hasProcess?: boolean;
  /** A specific remedy, shown instead of the generic advice if this member does not respond. */
  readonly advice?: string;
  /** Why the node's process ended, if its supervisor knows; otherwise ''. */
  readonly reason: string;
  readonly state: NodeState | null;
}

export interface ClusterStatus extends ClusterReports {
  /** The cluster's name; '' if no node has reported it. */
  readonly cluster: string;
  readonly members: readonly MemberStatus[];
}

/** Fetches the status, waiting while the cluster starts. @throws ConcordError UNREACHABLE if no member is known */
export async function fetchClusterStatus(call: CommandCall): Promise<ClusterStatus> {
  for (;;) {
    const status = await fetchStatusOnce(call);
    if (!isStarting(status)) return status;
    call.reportProgress('the cluster is starting');
    await call.awaitOrCancel(sleep(POLL_INTERVAL_MS), false);
  }
}

/** True if all nodes have only just started, and are still connecting or electing leaders, which is normal. */
function isStarting(status: ClusterStatus): boolean {
  const states = status.members.flatMap(({ state }) => state ?? []);
  if (states.length === 0 || states.some(({ started_ms }) => started_ms >= NODE_STARTUP_MS)) return false;
  const areAllConnected =
    states.length === status.members.length &&
    states.every((state) => disconnectedPeers(state.node, state).length === 0);
  return !areAllConnected || status.groups.some((group) => findLeader(status, group) === undefined);
}

/** Queries all members once. `skipped` members count as unresponsive. @throws ConcordError as `queryMembers` */
export async function fetchStatusOnce(call: CommandCall, skipped: readonly string[] = []): Promise<ClusterStatus> {
  const status = await collectMemberStates(call, skipped);
  const unresponsive = unresponsiveMembers(status);
  if (!unresponsive.some((id) => isUpViaPeers(status, id))) return status;
  // Query again, because a member that hung just before the first query still looked responsive to its peers.
  const later = unresponsive.every((id) => skipped.includes(id))
    ? status
    : await collectMemberStates(call, unresponsive);
  const members = later.members.map((member) => {
    const first = status.members.find(({ id }) => id === member.id);
    if (first?.state === null && first.condition !== 'down') return first;
    const isWorking = member.condition === 'down' && member.hasProcess !== false && isUpViaPeers(later, member.id);
    return isWorking ? { ...member, condition: 'unreachable', isUpViaPeers: true as const } : member;
  });
  return { ...later, members };
}

export function unresponsiveMembers({ members }: ClusterStatus): string[] {
  return members.filter(({ state }) => state === null).map(({ id }) => id);
}

function isUpViaPeers({ members }: ClusterStatus, id: string): boolean {
  return members.some(({ state }) => state !== null && confirmsPeerUp(state, state.groups, id));
}

async function collectMemberStates(call: CommandCall, skipped: readonly string[]): Promise<ClusterStatus> {
  const statusQuery: NodeQuery = async (cluster, options) => {
    if (skipped.includes(options.node ?? '')) throw new ConcordError('UNREACHABLE');
    return (await cluster.admin('status', null, options)).value;
  };
  const [responses, supervisor, cluster] = await Promise.all([
    queryMembers(call, statusQuery),
    call.supervisor(),
    call.cluster(),
  ]);
  const { groups } = cluster;
  // A member whose removal finished during the query is not down.
  const current = responses.filter(
    ({ id, local }) => local !== undefined || cluster.members.some((node) => node.id === id),
  );
  const members = current.map(({ id, address, local, response }): MemberStatus => {
    const state = response instanceof ConcordError ? null : (response as NodeState);
    if (response instanceof ConcordError && response.code === 'INTERNAL')
      return { id, address, condition: 'unknown', reason: response.message, state };
    const process = local === undefined ? {} : { hasProcess: local.pid !== null };
    return { id, address, condition: conditionOf(state, local), reason: local?.reason ?? '', state, ...process };
  });
  const name = members.find(({ state }) => state !== null)?.state?.cluster ?? supervisor?.cluster ?? '';
  return { cluster: name, groups, members };
}

export interface MemberResponse {
  readonly id: string;
  readonly address: string;
  /** The member's process, if a local supervisor manages it. */
  readonly local: LocalNode | undefined;
  /** The member's response, or the `ConcordError` of the failed request. */
  readonly response: unknown;
}

export type NodeQuery = (cluster: Cluster, options: CallOptions) => Promise<unknown>;

/**
 * Sends the same request to all members, and returns the responses sorted by ID.
 * @throws ConcordError UNREACHABLE if no member responds and no supervisor knows why; FORBIDDEN; CANCELLED
 */
export async function queryMembers(call: CommandCall, query: NodeQuery): Promise<MemberResponse[]> {
  const [cluster, supervisor] = await Promise.all([call.cluster(), call.supervisor()]);
  const local = new Map((supervisor?.nodes ?? []).map((node) => [node.id, node]));
  const addresses = new Map([...local.values()].map((node) => [node.id, node.address]));
  for (const member of cluster.members) if (member.id !== '') addresses.set(member.id, member.address);
  const ids = [...addresses.keys()].sort(compareNames);
  const connected = new Set(cluster.members.filter((member) => member.connected).map((member) => member.id));
  const responses = await Promise.all(
    ids.map((id) => {
      if (isStoppedOrPaused(local.get(id))) return new ConcordError('UNREACHABLE', `${id} is not running`);
      // The client may not have reconnected yet to a local node that has just started.
      const isExpected = connected.has(id) || local.get(id)?.state === 'running';
      const timeout_ms = Math.min(call.timeout_ms, statusTimeoutMs(isExpected, performance.now()));
      return queryOrError(cluster, query, { ...call.callOptions(id), timeout_ms });
    }),
  );
  // Nodes that reject the user must not be reported as down.
  const forbidden = responses.find((response) => response instanceof ConcordError && response.code === 'FORBIDDEN');
  if (forbidden !== undefined && responses.every((response) => response instanceof ConcordError)) throw forbidden;
  if (
    responses.every((response) => response instanceof ConcordError && !NODE_SENT_ERROR_CODES.has(response.code)) &&
    local.size === 0
  )
    throw new ConcordError('UNREACHABLE');
  return ids.map((id, i) => ({ id, address: addresses.get(id) ?? '', local: local.get(id), response: responses[i] }));
}

/** Returns a node's status timeout. A new CLI process waits in full for distant nodes that are still connecting. */
export function statusTimeoutMs(isConnected: boolean, uptime_ms: number): number {
  return isConnected || uptime_ms < CLIENT_STARTUP_GRACE_MS ? RESPONSE_TIMEOUT_MS : UNCONNECTED_STATUS_TIMEOUT_MS;
}

export function isStoppedOrPaused(local: LocalNode | undefined): boolean {
  return local !== undefined && (local.pid === null || local.state === 'paused');
}

async function queryOrError(cluster: Cluster, query: NodeQuery, options: CallOptions): Promise<unknown> {
  try {
    return await query(cluster, options);
  } catch (error) {
    if (error instanceof ConcordError && error.code !== 'CANCELLED') return error;
    throw error;
  }
}

function conditionOf(state: NodeState | null, local: LocalNode | undefined): string {
  if (state !== null) return 'up';
  return local?.state === 'paused' || local?.state === 'starting' ? local.state : 'down';
}

const modelByStatus = new WeakMap<ClusterStatus, ClusterModel>();

export function modelOf(status: ClusterStatus): ClusterModel {
  const model = modelByStatus.get(status) ?? buildClusterModel(status.members.map(toNodeReport), status.groups);
  modelByStatus.set(status, model);
  return model;
}

function toNodeReport({ id, state, isUpViaPeers }: MemberStatus): NodeReport {
  return {
    id,
    presence: state !== null ? 'reporting' : isUpViaPeers ? 'via-peers' : 'absent',
    isStarting: state !== null && state.started_ms < NODE_CONNECT_GRACE_MS,
    canWrite: diskFailureOf(state) === null,
    disconnected: state && disconnectedPeers(id, state),
    faults: state?.faults ?? [],
    groups: state?.groups ?? {},
  };
}

/** Returns the ID of a group's working leader, even if only its followers responded; otherwise null. */
export function findLeaderId(status: ClusterStatus, group: string): string | null {
  return modelOf(status).groups.get(group)?.leader || null;
}

export function disconnectedPeers(id: string, { members }: NodeState): string[] {
  return members.filter((member) => member.id !== id && !member.connected).map((member) => member.id);
}

export function adminQuery(request: string, argument: unknown): NodeQuery {
  return async (cluster, options) => (await cluster.admin(request, argument, options)).value;
}
