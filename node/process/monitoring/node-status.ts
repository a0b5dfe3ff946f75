/** Builds the node state that the TUI and `status` display, and the rows of the `sessions` command. */

import { decode, encode } from '../../../protocol/encoding/codec.js';
import { diagnose } from '../../../protocol/schema/diagnosis.js';
import type {
  GroupState,
  LockState,
  MemberState,
  NodeState,
  QueueState,
  ReplicaHistory,
  SlowCommand,
} from '../../../protocol/schema/node-state.js';
import { OPERATIONS, type ResultOf } from '../../../protocol/schema/operations.js';
import { fromPairs } from '../../../protocol/schema/primitives/named-values.js';
import { lockModeName } from '../../../protocol/schema/services/locks.js';
import { SESSION_SERVICE } from '../../../protocol/schema/services/sessions.js';
import { CERTIFICATE_WARNING_MS, describeExpiring } from '../../../protocol/tls/chain.js';
import type { KeyEvictor } from '../../cache/key-evictor.js';
import type { LossReporter } from '../../cache/loss-reporter.js';
import type { NodeCache } from '../../cache/node-cache.js';
import type { Environment } from '../../environment/environment.js';
import type { NodeFiles } from '../../files/node-files.js';
import { clusterName } from '../../network/bootstrap.js';
import type { NodeNetwork } from '../../network/network.js';
import type { PressureController } from '../../replication/checkpoints/pressure-controller.js';
import type { StateStorage } from '../../replication/checkpoints/state-storage.js';
import type { DiskSpaceGuard } from '../../replication/groups/disk-space-guard.js';
import type { Groups } from '../../replication/groups/groups.js';
import type { IntegrityManager } from '../../replication/integrity/integrity-manager.js';
import type { Replica } from '../../replication/replicas/replica.js';
import type { Redirects } from '../../requests/redirects.js';
import type { SessionAddresses } from '../../requests/session-addresses.js';
import type { LockParty } from '../../services/locks/queries.js';
import type { QueueView } from '../../services/queues/commands/queries.js';
import { ShardQueueService } from '../../services/queues/queues.js';
import type { SessionService } from '../../services/sessions/sessions.js';
import type { WriteAheadLog } from '../../storage/write-ahead-log.js';
import type { NodeOptions } from '../config/node-options.js';
import type { DiskWatchdog } from './disk-watchdog.js';
import { findConnectionWarnings, findLimitWarnings } from './limit-usage.js';
import { reportLoads } from './load-report.js';
import { storedDataField } from './stored-data.js';

/** The node's status lists at most this many queues, and names at most `LISTED_WORKERS_MAX` workers for each. */
const LISTED_QUEUES_MAX = 8;
const LISTED_WORKERS_MAX = 3;
const LISTED_LOADS_MAX = 8;

export interface StatusSources {
  readonly env: Environment;
  readonly options: NodeOptions;
  readonly groups: Groups;
  readonly network: NodeNetwork;
  readonly redirects: Redirects;
  readonly returningClients: { countAwaited(): number };
  readonly log: WriteAheadLog;
  readonly diskGuard: DiskSpaceGuard;
  readonly pressure: PressureController;
  readonly diskWatchdog: DiskWatchdog;
  readonly stateStorage: StateStorage;
  readonly integrity: IntegrityManager;
  readonly cache: NodeCache;
  readonly evictor: KeyEvictor;
  readonly cacheLosses: LossReporter;
  readonly files: NodeFiles;
  readonly startedAt: number;
  now(): number;
}

export interface SessionListingRow {
  readonly id: number;
  readonly client: string;
  /** Null if the session was opened without a login. */
  readonly user: string | null;
  /** The client's `host:port`. Null after a leader change, until the session's next keepalive. */
  readonly address: string | null;
  /** The node that tracks the session's TTL. */
  readonly node: string;
  readonly ttl: number;
  /** Cluster time since the session was opened, in ms. */
  readonly age: number;
  /** The number of lock holds of the session. A lock that several of its owners share counts once per owner. */
  readonly locks: number;
  /** The session's commands that are waiting or have an unconfirmed outcome, excluding its poll for lock events. */
  readonly inflight: number;
  /** Cluster time since the session's last keepalive, in ms. Null while this node does not track the TTL. */
  readonly silence: number | null;
  /** The host name and the process ID that the client reported, or null. */
  readonly host: string | null;
  readonly pid: number | null;
  /** `old` if the last keepalive did not use the user's newest secret. Null if `user` or `address` is. */
  readonly secret: 'current' | 'old' | null;
}

export function buildNodeState(sources: StatusSources): NodeState {
  const { env, options, groups, network, log, stateStorage, cache } = sources;
  const members = sources.redirects.members();
  const now = sources.now();
  const expiresAt = env.certificate?.expires_at ?? Number.POSITIVE_INFINITY;
  const isExpiring = expiresAt - env.wall() < CERTIFICATE_WARNING_MS;
  const states: Record<string, GroupState> = {};
  const histories: Record<string, ReplicaHistory> = {};
  const ledReplicas: Replica[] = [];
  let leads = 0;
  for (const replica of groups.replicas()) {
    if (!groups.isMemberOf(replica)) continue;
    const { group, role, term, leader, commit, first, last, configuration, targetMembers, repairing } =
      replica.raft.view();
    if (role === 'leader') leads++;
    if (role === 'leader' && !replica.suspended) ledReplicas.push(replica);
    histories[group] = replica.raft.history();
    states[group] = {
      role,
      term,
      leader,
      commit,
      applied: replica.applied,
      first,
      last,
      checkpoint: stateStorage.checkpoints.indexOf(group),
      repairing,
      installing: stateStorage.isInstalling(group),
      installed: stateStorage.lastInstalledSnapshot(group),
      sending: stateStorage.snapshotSender.recipients(group),
      ...snapshotFields(stateStorage, group),
      match: replica.raft.matchIndexes(),
      since_ms: Math.round(groups.roleDuration_ms(group)),
      voters: configuration.voters,
      ...previousVotersField(replica),
      learners: configuration.learners,
      aim: targetMembers?.voters ?? null,
      ...sources.integrity.statusOf(replica),
    };
  }
  const queues = busiestQueues(ledReplicas, groups.sessions);
  const evictable = sources.evictor.reportedState;
  const pressure = sources.pressure.status;
  const leadsCoordination = groups.coordination.raft.isLeader;
  const { recentDeadlocks, lostHolds } = groups.locks.counts;
  const isResponsive = (id: string) =>
    (groups.coordination.raft.lastContactAt(id) ?? Number.NEGATIVE_INFINITY) > now - options.raft.election_ms;
  return {
    node: options.id,
    cluster: clusterName(network.members.identity.cluster),
    address: network.address,
    pid: options.pid,
    version: options.version,
    started_ms: Math.round(now - sources.startedAt),
    ...(network.members.gossip.isStarting && { starting: true }),
    ...awaitedClientsField(sources),
    leads,
    members: members.map(([id, address]) => ({
      id,
      address,
      connected: id === options.id || network.peers.isUp(id),
      leaving: groups.clusterMap.member(id)?.state === 'leaving',
      ...linkFailureField(network, id),
      ...avoidanceField(groups, id),
      ...roundTripField(network, id),
      ...(groups.clusterMap.zoneOf(id) !== '' && { zone: groups.clusterMap.zoneOf(id) }),
    })),
    responsive: leadsCoordination ? members.map(([id]) => id).filter(isResponsive) : [],
    shards: network.members.identity.shards,
    ...(groups.clusterMap.info && { replicas: groups.clusterMap.replicas }),
    groups: states,
    histories,
    sessions: groups.sessions.size,
    clients: network.clients.applicationCount,
    space: sources.diskGuard.spaceStatus,
    ...(sources.diskGuard.refusedData.length > 0 && { refused: sources.diskGuard.refusedData }),
    ...(sources.diskGuard.spaceStatus !== 'ok' && storedDataField(groups, sources.files, now)),
    ...(pressure && { pressure }),
    stall: sources.diskWatchdog.stall,
    bytes: { log: log.usedBytes(), base: stateStorage.store.bytes() },
    repair: stateStorage.repair,
    cache: { ...cache.state, loads: reportLoads(groups, LISTED_LOADS_MAX) },
    ...(evictable && { evictable }),
    evictions: cache.host.controller.history.latestEvictions,
    invalidations: cache.host.controller.history.invalidations,
    cache_losses: sources.cacheLosses.recentLosses,
    queues,
    unlisted_queues: Math.max(0, countQueues(ledReplicas) - queues.length),
    locks: leadsCoordination ? recentLocks(groups) : [],
    deadlocks: leadsCoordination ? ofCurrentTerm(groups, recentDeadlocks) : [],
    lost_holds: { count: lostHolds.count, latest: leadsCoordination ? ofCurrentTerm(groups, lostHolds.latest) : [] },
    files: leadsCoordination ? groups.files.recentFiles() : [],
    file_copies: sources.files.copies,
    erasure_delay: sources.files.eraser.delay,
    served: countServedRequests(sources),
    clocks: network.members.clocks.findWrongClocks(network.members.allIds()),
    certificate_ends: isExpiring ? expiresAt : null,
    ...(env.certificate && { certificate_expired: describeExpiredCertificate(sources) !== null }),
    expiring_ca: isExpiring ? (env.certificate?.expiring_ca ?? '') : '',
    near_limits: findLimitWarnings(groups),
    connection_warnings: findConnectionWarnings(options.id, network.slots),
    slowest: slowestCommands(groups),
    ...(options.faults && { faults: options.faults.activeFaults() }),
  };
}

/** The other replicas can still be in joint consensus until the entry that ends it is committed. */
export function previousVotersField({ raft }: Replica): Pick<GroupState, 'previous_voters'> {
  const configurations = [raft.configuration, raft.configurationAt(Math.max(raft.commit, raft.log.start.index))];
  const joint = configurations.find(({ outgoing }) => outgoing.length > 0);
  return joint === undefined ? {} : { previous_voters: joint.outgoing };
}

function snapshotFields(
  { snapshotSender, snapshotReceiver }: StateStorage,
  group: string,
): Pick<GroupState, 'incoming' | 'outgoing'> {
  const [incoming, outgoing] = [snapshotReceiver.progressOf(group), snapshotSender.progressOf(group)];
  return { ...(incoming && { incoming }), ...(outgoing.length > 0 && { outgoing }) };
}

function linkFailureField({ peers }: NodeNetwork, id: string): Pick<MemberState, 'unreachable'> {
  const linkFailure = peers.failureOf(id);
  return linkFailure === undefined ? {} : { unreachable: linkFailure };
}

function avoidanceField({ clusterMap }: Groups, id: string): Pick<MemberState, 'avoided'> {
  const avoided = clusterMap.avoidanceOf(id);
  return avoided === undefined ? {} : { avoided };
}

function roundTripField({ members }: NodeNetwork, id: string): Pick<MemberState, 'round_trip'> {
  const round_trip = members.gossip.roundTripTo(id);
  return round_trip === undefined ? {} : { round_trip };
}

function slowestCommands(groups: Groups): SlowCommand[] {
  return groups.slowCommands().map(({ session, since_ms, ms, waits, ...rest }) => ({
    ...rest,
    client: groups.sessions.find(session)?.client ?? '',
    ms: roundToTenth(ms),
    since_ms: Math.round(since_ms),
    waits: waits.map((wait) => ({ ...wait, ms: roundToTenth(wait.ms) })),
  }));
}

function roundToTenth(ms: number): number {
  return Math.round(ms * 10) / 10;
}

/** Returns the most recently active queues of the shards that this node leads, largest first. */
function busiestQueues(ledReplicas: readonly Replica[], allSessions: SessionService): QueueState[] {
  const views = ledReplicas.flatMap((replica) =>
    (replica.machine.service(ShardQueueService)?.recentQueues() ?? []).map((view) => ({ ...view, replica })),
  );
  const messageCount = ({ ready, delayed, taken, dead }: QueueView) => ready + delayed + taken + dead;
  return views
    .sort((a, b) => messageCount(b) - messageCount(a) || (a.name < b.name ? -1 : 1))
    .slice(0, LISTED_QUEUES_MAX)
    .map(({ sessions, replica, ...view }) => ({
      ...view,
      ...causeField(replica, view.name),
      left: view.came - messageCount({ ...view, sessions }),
      workers: sessions.length,
      clients: sessions.slice(0, LISTED_WORKERS_MAX).map((id) => allSessions.find(id)?.client ?? ''),
    }));
}

function causeField(replica: Replica, name: string): Pick<QueueState, 'cause'> {
  const outcome = replica.readState({
    operation: OPERATIONS['queue.why'].number,
    body: encode([['brief', true]]),
    name,
  });
  if (outcome.form !== 'result') return {};
  const [{ cause }] = diagnose(fromPairs(decode(outcome.bytes) as ResultOf<'queue.why'>), 'queue');
  return { cause };
}

function countQueues(replicas: readonly Replica[]): number {
  return replicas.reduce(
    (sum, { machine }) => sum + (machine.service(ShardQueueService)?.lifecycle.capacity.queueCount ?? 0),
    0,
  );
}

function recentLocks(groups: Groups): LockState[] {
  const { time } = groups.coordination;
  const withClientNames = (parties: readonly LockParty[]) =>
    parties.map(({ session, mode }) => ({
      session,
      client: groups.sessions.clientOf(session),
      mode: lockModeName(mode),
    }));
  return groups.locks.recentLocks().map(({ mode, since, holders, queue, ...lock }) => ({
    ...lock,
    mode: lockModeName(mode) ?? null,
    since_ms: since === 0 ? 0 : Math.max(0, time - since),
    holders: withClientNames(holders),
    queue: withClientNames(queue),
  }));
}

/** Every replica records each deadlock and lost hold, also when it replays its log, but only one leader must report it. */
function ofCurrentTerm<T extends { readonly index: number }>({ coordination }: Groups, items: readonly T[]): T[] {
  const termStart = coordination.raft.history().terms.at(-1)?.index ?? 0;
  return items.filter(({ index }) => index >= termStart);
}

/** Returns one page of the sessions whose ID is greater than `after`, in ID order. */
export function listSessions(
  groups: Groups,
  node: string,
  after = 0,
  addresses?: SessionAddresses,
): SessionListingRow[] {
  const rows: SessionListingRow[] = [];
  const now = groups.coordination.time;
  for (const { id, client, ttl_ms, openedAt } of groups.sessions.all(after + 1)) {
    if (rows.length === SESSION_SERVICE.limits.session_rows_max.value) break;
    const silence = groups.sessionExpirer.idleTimeOf(id);
    const age = Math.max(0, now - openedAt);
    const listening = groups.locks.isListening(id) ? 1 : 0;
    const inflight = [...groups.replicas()].reduce((sum, { machine }) => sum + machine.pendingCount(id), -listening);
    const locks = groups.locks.holdCountOf(id);
    const origin = { user: groups.sessions.userOf(id) || null, address: addresses?.addressOf(id) ?? null };
    const { host = null, pid = null } = groups.sessions.processOf(id) ?? {};
    const login = addresses?.loginOf(id);
    const isNewest = login && groups.users.find(login.user)?.secretHashes[0]?.equals(login.hash);
    const secret = login ? (isNewest ? 'current' : 'old') : null;
    rows.push({
      id,
      client,
      ...origin,
      node,
      ttl: ttl_ms,
      age,
      locks,
      inflight,
      silence: silence ?? null,
      host,
      pid,
      secret,
    });
  }
  return rows;
}

export interface ReplicaProgress {
  readonly group: string;
  readonly applied: number;
  /** The highest commit index that the replica has received since the node started, or 0 if none. */
  readonly leaderCommit: number;
  /** True while the replica is loading its own checkpoint or installing a snapshot. */
  readonly isInstalling: boolean;
}

/** Describes what the node must still catch up on, or returns null if it has caught up. */
export function describeLag(isRepairing: boolean, replicas: readonly ReplicaProgress[]): string | null {
  if (isRepairing) return 'the node is rebuilding corrupt data from its peers';
  const lagging = replicas.filter(
    ({ applied, leaderCommit, isInstalling }) => isInstalling || leaderCommit === 0 || applied < leaderCommit,
  );
  return lagging.length === 0
    ? null
    : `the node is catching up in ${describeGroups(lagging.map(({ group }) => group))}`;
}

export function describeGroups([first, ...others]: readonly string[]): string {
  return `Raft group ${first}${others.length === 0 ? '' : ` and ${others.length} more`}`;
}

export function countServedRequests({ groups, cache }: Pick<StatusSources, 'groups' | 'cache'>): number {
  return groups.commandCounts.applicationTotal + groups.readCounts.applicationTotal + cache.servedCount;
}

/** Returns the replicas on which the node's readiness depends. */
export function activeReplicas({ groups }: Pick<StatusSources, 'groups'>): Replica[] {
  // Ignore software faults, because a node that is not ready gets no clients, even if its other Raft groups work.
  return [...groups.replicas()].filter(
    (replica) => groups.isCurrentReplica(replica) && (replica.stopped?.cause ?? 'discarded') === 'discarded',
  );
}

export function catchUpStatus(sources: StatusSources): string | null {
  const { stateStorage } = sources;
  const progress = activeReplicas(sources).map(
    ({ raft: { id, commit, knownCommit }, applied, suspended, isApplyPostponed }) => ({
      group: id,
      applied: isApplyPostponed ? commit : applied,
      leaderCommit: knownCommit,
      isInstalling: stateStorage.isInstalling(id) || suspended,
    }),
  );
  return describeLag(stateStorage.repair !== null, progress);
}

/** Describes why the node's disk makes nothing durable, or returns null if it does. */
export function describeDiskProblem({ diskWatchdog, diskGuard }: StatusSources): string | null {
  const { stall } = diskWatchdog;
  if (stall !== null)
    return `the disk is stalled: a write to ${stall.file} has not finished for ${Math.round(stall.since_ms / 1000)} s`;
  return diskGuard.spaceStatus === 'full' ? 'the disk is full' : null;
}

/** Describes the expired certificate of the node's chain, or returns null if none has expired. */
export function describeExpiredCertificate({ env }: StatusSources): string | null {
  const { certificate } = env;
  if (certificate === undefined || env.wall() < certificate.expires_at) return null;
  return `${describeExpiring(certificate.expiring_ca)} has expired, so new connections fail: renew it`;
}

function awaitedClientsField({ returningClients }: StatusSources): Pick<NodeState, 'awaited_clients'> {
  const awaited_clients = returningClients.countAwaited();
  return awaited_clients > 0 ? { awaited_clients } : {};
}
