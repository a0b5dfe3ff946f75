/** What a node says of itself: the state that panes and `status` show, and the rows of `sessions`. */

import type {
  CacheState,
  Fault,
  GroupState,
  LockState,
  MemberState,
  NodeState,
  QueueState,
  SlowState,
} from '../../protocol/node-state.js';
import { lockModeName } from '../../protocol/services/locks.js';
import { SESSIONS } from '../../protocol/services/sessions.js';
import type { StateKeeper } from '../checkpoints/state-keeper.js';
import type { Groups } from '../groups/groups.js';
import { clusterName } from '../network/bootstrap.js';
import type { Network } from '../network/network.js';
import type { Replica } from '../replicas/replica.js';
import type { SessionAddresses } from '../requests/session-addresses.js';
import type { GroupMachine } from '../services/group-machine.js';
import { Queues } from '../services/queues/queues.js';
import type { Sessions } from '../services/sessions.js';
import type { Log } from '../storage/log.js';

/** Queues that a node tells of, and workers of each that it names. */
const QUEUES_MAX = 8;
const CLIENTS_MAX = 3;

/** Facts that only the node itself has. */
export interface NodeFacts {
  readonly node: string;
  readonly version: string;
  readonly pid: number;
  readonly members: readonly (readonly [id: string, address: string])[];
  integrityOf(replica: Replica): Pick<GroupState, 'stopped' | 'differs'>;
  /** A member that answered a heartbeat after this monotonic time, in ms, is responsive. */
  readonly heardSince: number;
  /** Since its start, ms. */
  readonly started_ms: number;
  readonly cache: CacheState;
  /** Reads and writes that its cache has answered. */
  readonly cached: number;
  /** As in NodeState. */
  readonly certificate_ends: number | null;
  /** Only of a node that takes faults. */
  readonly faults?: readonly Fault[];
}

/** A row of `sessions`. */
export interface SessionRow {
  readonly id: number;
  readonly client: string;
  /** null if the session was opened without a login. */
  readonly user: string | null;
  /** `host:port` of the client; null after a leader change, until the session's next keepalive. */
  readonly address: string | null;
  /** The node that counts its TTL. */
  readonly node: string;
  readonly ttl: number;
  /** Since it was opened, cluster ms. */
  readonly age: number;
  /** Locks that it holds; of one that several of its owners share, each hold. */
  readonly locks: number;
  /** Commands of it that wait, or whose outcome it has not confirmed; not its listening for news of its locks. */
  readonly inflight: number;
  /** Since its last sign of life, cluster ms; null while nobody counts. */
  readonly silence: number | null;
}

/** The state of a node as it is now. */
export function nodeState(
  groups: Groups,
  network: Network,
  log: Log,
  keeper: StateKeeper,
  facts: NodeFacts,
): NodeState {
  const states: Record<string, GroupState> = {};
  const led: GroupMachine[] = [];
  let leads = 0;
  for (const replica of groups.replicas()) {
    if (!groups.takesPart(replica)) continue;
    const { group, role, term, leader, commit, first, last, configuration, aim, repairing } = replica.raft.view();
    if (role === 'leader') leads++;
    if (role === 'leader' && !replica.suspended) led.push(replica.machine);
    states[group] = {
      role,
      term,
      leader,
      commit,
      applied: replica.applied,
      first,
      last,
      checkpoint: keeper.checkpoints.index(group),
      repairing,
      installing: keeper.isInstalling(group),
      installed: keeper.installed(group),
      sending: keeper.sender.members(group),
      match: replica.raft.matches(),
      since_ms: Math.round(groups.since(group)),
      voters: configuration.voters,
      learners: configuration.learners,
      aim: aim?.voters ?? null,
      ...facts.integrityOf(replica),
    };
  }
  const leadsC = groups.coordination.raft.leads;
  const isResponsive = (id: string) =>
    (groups.coordination.raft.contactAt(id) ?? Number.NEGATIVE_INFINITY) > facts.heardSince;
  return {
    node: facts.node,
    cluster: clusterName(network.members.identity.cluster),
    address: network.address,
    pid: facts.pid,
    version: facts.version,
    started_ms: facts.started_ms,
    leads,
    members: facts.members.map(([id, address]) => ({
      id,
      address,
      connected: id === facts.node || network.peers.isUp(id),
      leaving: groups.map.member(id)?.state === 'leaving',
      ...unreachable(network, id),
      ...(groups.map.zoneOf(id) !== '' && { zone: groups.map.zoneOf(id) }),
    })),
    responsive: leadsC ? facts.members.map(([id]) => id).filter(isResponsive) : [],
    shards: network.members.identity.shards,
    ...(groups.map.facts && { replicas: groups.map.replicas }),
    groups: states,
    sessions: groups.sessions.size,
    clients: network.clients.programs,
    space: log.space(),
    bytes: { log: log.bytes(), base: keeper.store.bytes() },
    repair: keeper.repair,
    cache: facts.cache,
    queues: busiestQueues(led, groups.sessions),
    locks: leadsC ? recentLocks(groups) : [],
    files: leadsC ? groups.files.recent() : [],
    served: groups.commands.work + groups.reads.work + facts.cached,
    clocks: network.members.clocks.wrong(network.members.all()),
    certificate_ends: facts.certificate_ends,
    slowest: slowestCommands(groups),
    ...(facts.faults && { faults: facts.faults }),
  };
}

function unreachable({ peers }: Network, id: string): Pick<MemberState, 'unreachable'> {
  const failure = peers.failureOf(id);
  return failure === undefined ? {} : { unreachable: failure };
}

function slowestCommands(groups: Groups): SlowState[] {
  return groups.slowCommands().map(({ session, since_ms, ms, waits, ...rest }) => ({
    ...rest,
    client: groups.sessions.find(session)?.client ?? '',
    ms: rounded(ms),
    since_ms: Math.round(since_ms),
    waits: waits.map((wait) => ({ ...wait, ms: rounded(wait.ms) })),
  }));
}

/** To the tenth of a millisecond. */
function rounded(ms: number): number {
  return Math.round(ms * 10) / 10;
}

/** Of the shards that it leads: those that had something to do last, the fullest first. */
function busiestQueues(led: readonly GroupMachine[], clients: Sessions): QueueState[] {
  const views = led.flatMap((machine) => machine.service(Queues)?.recentQueues() ?? []);
  const held = ({ ready, delayed, taken, dead }: (typeof views)[number]) => ready + delayed + taken + dead;
  return views
    .sort((a, b) => held(b) - held(a) || (a.name < b.name ? -1 : 1))
    .slice(0, QUEUES_MAX)
    .map(({ sessions, ...view }) => ({
      ...view,
      left: view.came - held({ ...view, sessions }),
      workers: sessions.length,
      clients: sessions.slice(0, CLIENTS_MAX).map((id) => clients.find(id)?.client ?? ''),
    }));
}

function recentLocks(groups: Groups): LockState[] {
  const { time } = groups.coordination;
  const named = (sessions: readonly number[]) =>
    sessions.map((session) => ({ session, client: groups.sessions.find(session)?.client ?? '' }));
  return groups.locks.recentLocks().map(({ mode, since, holders, queue, ...lock }) => ({
    ...lock,
    mode: lockModeName(mode) ?? null,
    since_ms: since === 0 ? 0 : Math.max(0, time - since),
    holders: named(holders),
    queue: named(queue),
  }));
}

/** The sessions with ids greater than `after`, by id: as many as one answer holds. */
export function sessionRows(groups: Groups, node: string, after = 0, addresses?: SessionAddresses): SessionRow[] {
  const rows: SessionRow[] = [];
  const now = groups.coordination.time;
  for (const { id, client, ttl_ms, opened } of groups.sessions.all(after + 1)) {
    if (rows.length === SESSIONS.limits.session_rows_max.value) break;
    const silence = groups.watch.silence(id);
    const age = Math.max(0, now - opened);
    const listening = groups.locks.isListening(id) ? 1 : 0;
    const inflight = [...groups.replicas()].reduce((sum, { machine }) => sum + machine.pending(id), -listening);
    const locks = groups.locks.holdsOf(id);
    const origin = { user: groups.sessions.userOf(id) || null, address: addresses?.of(id) ?? null };
    rows.push({ id, client, ...origin, node, ttl: ttl_ms, age, locks, inflight, silence: silence ?? null });
  }
  return rows;
}
