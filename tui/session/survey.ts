/** Asks every node of the cluster for its state at once. The answers are not of one instant. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { CallOptions, Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import type { GroupState, NodeState } from '../../protocol/node-state.js';
import type { ZoneLookup } from '../../protocol/replication.js';
import type { LocalNode } from '../cluster/types.js';
import { compareNames } from '../names.js';
import type { CommandCall } from './call.js';
import { confirmsPeerUp } from './standing.js';

/** A node that says nothing for so long is called down, ms: to tell its state takes it a few. */
const RESPONSE_TIMEOUT_MS = 2000;
/** The same for one that this terminal has no connection to; and for how long after its own start it may only not have one yet. */
const UNCONNECTED_TIMEOUT_MS = 500;
const STARTUP_GRACE_MS = 5000;
/** A start takes less, ms, and how often it is looked whether it is over. */
const NODE_STARTUP_MS = 3000;
const POLL_INTERVAL_MS = 100;
/** A refusal is an answer too: whoever gives one is there. */
export const NODE_RESPONSE_CODES: ReadonlySet<string> = new Set(['INVALID', 'UNKNOWN_COMMAND', 'INTERNAL']);

/** One member as the survey found it. */
export interface MemberStatus {
  readonly id: string;
  readonly address: string;
  /** `up`, `down`, or why it is silent as far as its keeper knows: `paused`, `starting`. `unknown`: its status request has thrown. */
  readonly condition: string;
  /** It did not answer this client, but other members exchange heartbeats with it. Its condition is `unreachable`. */
  readonly isUpViaPeers?: true;
  /** Whether its process exists. Absent unless the node runs on this machine. */
  readonly hasProcess?: boolean;
  /** Replaces the generic advice about a member that does not answer. */
  readonly advice?: string;
  /** Why its process ended, where its keeper knows; else ''. */
  readonly reason: string;
  /** null when it did not answer. */
  readonly state: NodeState | null;
}

/** All members as the survey found them, sorted by id. */
export interface ClusterStatus {
  /** '' while no node has told. */
  readonly cluster: string;
  /** All groups, whether anybody told of them or not. */
  readonly groups: readonly string[];
  readonly members: readonly MemberStatus[];
}

/** Asks all members; of a cluster that has just been started only once it works. @throws ConcordError UNREACHABLE when not even their names are known */
export async function fetchClusterStatus(call: CommandCall): Promise<ClusterStatus> {
  for (;;) {
    const status = await fetchStatusOnce(call);
    if (!isStarting(status)) return status;
    call.reportProgress('the cluster is starting');
    await call.abortable(sleep(POLL_INTERVAL_MS), false);
  }
}

/** All nodes are new, and do not work together yet: that is what a start looks like, and no trouble. */
function isStarting(status: ClusterStatus): boolean {
  const states = status.members.flatMap(({ state }) => state ?? []);
  if (states.length === 0 || states.some(({ started_ms }) => started_ms >= NODE_STARTUP_MS)) return false;
  const areAllConnected =
    states.length === status.members.length &&
    states.every((state) => disconnectedPeers(state.node, state).length === 0);
  return !areAllConnected || status.groups.some((group) => findLeader(status, group) === undefined);
}

/** Asks all members once, except the `skipped` ones, which count as not answering. @throws ConcordError as `askMembers` */
export async function fetchStatusOnce(call: CommandCall, skipped: readonly string[] = []): Promise<ClusterStatus> {
  const status = await collectStates(call, skipped);
  const unresponsive = unresponsiveMembers(status);
  if (!unresponsive.some((id) => isUpViaPeers(status, id))) return status;
  // The replies predate the timeout. A member that hung just before it was asked still looked responsive in them.
  const later = unresponsive.every((id) => skipped.includes(id)) ? status : await collectStates(call, unresponsive);
  const members = later.members.map((member) => {
    const first = status.members.find(({ id }) => id === member.id);
    if (first?.state === null && first.condition !== 'down') return first;
    const isWorking = member.condition === 'down' && member.hasProcess !== false && isUpViaPeers(later, member.id);
    return isWorking ? { ...member, condition: 'unreachable', isUpViaPeers: true as const } : member;
  });
  return { ...later, members };
}

/** The members whose state is missing from a survey. */
export function unresponsiveMembers({ members }: ClusterStatus): string[] {
  return members.filter(({ state }) => state === null).map(({ id }) => id);
}

/** True if the member answered, or if other members report that it works. */
export function isUp({ state, isUpViaPeers }: MemberStatus): boolean {
  return state !== null || isUpViaPeers === true;
}

function isUpViaPeers({ members }: ClusterStatus, id: string): boolean {
  return members.some(({ state }) => state !== null && confirmsPeerUp(state, state.groups, id));
}

async function collectStates(call: CommandCall, skipped: readonly string[]): Promise<ClusterStatus> {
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
  // A member whose removal finished during the survey is not down.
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

/** What one member answered. */
export interface MemberResponse {
  readonly id: string;
  readonly address: string;
  /** Its process, where its keeper knows it. */
  readonly local: LocalNode | undefined;
  /** What it said, or why it said nothing. */
  readonly response: unknown;
}

/** A question to the node that the options name. @throws ConcordError */
export type NodeQuery = (cluster: Cluster, options: CallOptions) => Promise<unknown>;

/** Asks all members the same, sorted by id. @throws ConcordError UNREACHABLE when nobody answers and no keeper knows why; FORBIDDEN; CANCELLED */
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
      const timeout_ms = Math.min(call.timeout_ms, statusTimeoutMs(connected.has(id), performance.now()));
      return queryOrError(cluster, query, { ...call.callOptions(id), timeout_ms });
    }),
  );
  // Nodes that reject the user must not be reported as down.
  const forbidden = responses.find((response) => response instanceof ConcordError && response.code === 'FORBIDDEN');
  if (forbidden !== undefined && responses.every((response) => response instanceof ConcordError)) throw forbidden;
  if (
    responses.every((response) => response instanceof ConcordError && !NODE_RESPONSE_CODES.has(response.code)) &&
    local.size === 0
  )
    throw new ConcordError('UNREACHABLE');
  return ids.map((id, i) => ({ id, address: addresses.get(id) ?? '', local: local.get(id), response: responses[i] }));
}

/**
 * For how long a node may say nothing before it is called down, ms, `uptime_ms` after the start of this process: a word of the shell asks as soon as the first
 * node has welcomed it, and others are only further away.
 */
export function statusTimeoutMs(isConnected: boolean, uptime_ms: number): number {
  return isConnected || uptime_ms < STARTUP_GRACE_MS ? RESPONSE_TIMEOUT_MS : UNCONNECTED_TIMEOUT_MS;
}

/** True when its keeper knows that there is nobody to answer. */
export function isStoppedOrPaused(local: LocalNode | undefined): boolean {
  return local !== undefined && (local.pid === null || local.state === 'paused');
}

/** @throws ConcordError CANCELLED */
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

/** The replicas of a group that answered, with the nodes they are on. */
export function replicasOf({ members }: ClusterStatus, group: string): { id: string; state: GroupState }[] {
  return members.flatMap(({ id, state }) => {
    const replica = state?.groups[group];
    return replica === undefined ? [] : [{ id, state: replica }];
  });
}

/** The leader of a group: of several that take themselves for it, the one of the highest term is. */
export function findLeader(status: ClusterStatus, group: string): { id: string; state: GroupState } | undefined {
  return replicasOf(status, group)
    .filter(({ state }) => state.role === 'leader')
    .sort((a, b) => b.state.term - a.state.term)[0];
}

/** The id of a group's leader, even if only its followers answered; otherwise null. */
export function findLeaderId(status: ClusterStatus, group: string): string | null {
  const upViaPeers = status.members.filter(({ isUpViaPeers }) => isUpViaPeers).map(({ id }) => id);
  const follower = replicasOf(status, group).find(({ state }) => upViaPeers.includes(state.leader));
  return findLeader(status, group)?.id ?? follower?.state.leader ?? null;
}

/** Members without a connection to `id`, as it says itself. */
export function disconnectedPeers(id: string, { members }: NodeState): string[] {
  return members.filter((member) => member.id !== id && !member.connected).map((member) => member.id);
}

/** Uses the node that has applied most of `c`. `replicas` is null if no node reports it. */
export function clusterMapOf({ members }: ClusterStatus): {
  readonly replicas: number | null;
  readonly zoneOf: ZoneLookup;
} {
  const applied = (state: NodeState) => state.groups[COORDINATION_GROUP]?.applied ?? 0;
  const [newest] = members
    .flatMap(({ state }) => (state?.replicas === undefined ? [] : [state]))
    .sort((a, b) => applied(b) - applied(a));
  const zones = new Map(newest?.members.map(({ id, zone }) => [id, zone]));
  return { replicas: newest?.replicas ?? null, zoneOf: (id) => zones.get(id) ?? '' };
}

/** A question that sends an admin request to each node. */
export function adminQuery(request: string, argument: unknown): NodeQuery {
  return async (cluster, options) => (await cluster.admin(request, argument, options)).value;
}
