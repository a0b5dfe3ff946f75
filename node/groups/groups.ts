/** All groups of a node: their consensus cores, state machines and watchers. Each turn drives them together. */
import { COORDINATION } from '../../protocol/groups.js';
import { groupsOfShards } from '../../protocol/shards.js';
import { Leadership } from '../counts/leadership.js';
import { ReplicaCounts } from '../counts/replica-counts.js';
import { Slowest } from '../counts/slowest.js';
import { Tally } from '../counts/tally.js';
import { FenceFloor } from '../leader/fence-floor.js';
import { OutOfTouch } from '../leader/out-of-touch.js';
import { Planner, type ProblemReporter } from '../leader/planner.js';
import { Revoker } from '../leader/revoker.js';
import { SessionWatch } from '../leader/session-expiry.js';
import { Sweeper } from '../leader/sweeper.js';
import type { RaftGroup } from '../raft/group.js';
import { MultiRaft } from '../raft/multi.js';
import type { Run } from '../raft/run.js';
import type { GroupId, NodeId, Outgoing, Role } from '../raft/types.js';
import { type IntegrityHooks, Replica } from '../replicas/replica.js';
import type { SlowCommand } from '../replicas/slow-command.js';
import { VALUES_TABLE, Values } from '../services/cache/entries.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import { prefixOf } from '../services/cut.js';
import type { Files } from '../services/files/files.js';
import type { Version } from '../services/files/rows.js';
import type { GroupMachine } from '../services/group-machine.js';
import type { Locks } from '../services/locks/locks.js';
import {
  type Coordination,
  coordinationMachine,
  type MachineLimits,
  ServiceCounts,
  shardMachine,
} from '../services/machines.js';
import { MESSAGES_TABLE, Messages } from '../services/messages/messages.js';
import { ReadBudget } from '../services/read-cache.js';
import type { Sessions } from '../services/sessions.js';
import { Tables } from '../services/tables.js';
import type { UserChange, Users } from '../services/users/users.js';
import { whyElsewhere } from '../shards/queue-shards.js';
import type { StoredRow } from '../world/state-store.js';
import { type CoreOptions, coreOf } from './group-core.js';
import { GroupRows } from './group-rows.js';
import { LogCache } from './log-cache.js';

/** The key prefixes of messages, and of values of keys, among the rows of a group. */
const MESSAGES = prefixOf(MESSAGES_TABLE);
const VALUES = prefixOf(VALUES_TABLE);

/** Longest time for which a turn applies entries, ms: whoever asks, votes or sends heartbeats must not wait for a long replay. */
const APPLY_MS = 10;
/** Groups that have no more entries than this to apply come first. */
const BRIEF_ENTRIES = 100;
/** If changed rows take more than this share of the memory budget, their groups wait for a checkpoint. */
const UNWRITTEN_SHARE_MAX = 1 / 2;
/** All groups together may always have this many bytes: each checkpoint writes one group, and small ones are slow. */
const UNWRITTEN_TOTAL_MIN = 16 << 20;
/** The share of the memory budget for rows that paged tables have read from the state store. */
const READ_SHARE = 1 / 16;
/**
 * Changed rows are counted again once a group has applied entries of this share of their limit, or LOOK_ENTRIES
 * entries, since a small entry can change many rows. Counting takes longer than a small entry.
 */
const LOOK_SHARE = 1 / 1024;
const LOOK_ENTRIES = 16;

/** Delay before the watchers of a group run again after one of them has thrown, ms. */
const WATCHER_RETRY_MS = 1000;

/** What a node's groups are made from. */
export interface GroupsOptions extends CoreOptions {
  /** Number of shards. */
  readonly shards: number;
  /** Bytes of messages in memory. */
  readonly memory_budget: number;
  /** True if clients must log in. Default: false. */
  readonly hasLogins?: boolean;
  /** Limits for the state machines. */
  readonly limits?: MachineLimits;
}

/** What groups need from their node. */
export interface GroupsHost {
  now(): number;
  wake(): void;
  /** The date by the clocks of a majority of the group's voters, ms since 1970; 0 when it is not known, undefined when it may be known in a moment. */
  wall(raft: RaftGroup): number | undefined;
  /** How much later than `wall` the true time can be, ms. Default: 0. */
  spread?(raft: RaftGroup): number;
  /** A member that is not known to understand entries of that version, or ''. */
  outdated(raft: RaftGroup, version: number): string;
  /** Reads a run's bytes from its place on disk. `done` is not called when that part of the log was removed. */
  read(place: unknown, done: (bytes: Buffer) => void): void;
  /** Reads a row of a group from the state store. */
  row(group: GroupId, key: Buffer): Buffer | undefined;
  /** The rows of a group behind that key, ascending. */
  rowsBehind(group: GroupId, key: Buffer): IterableIterator<StoredRow>;
  /** Called when a version of a file was removed. */
  forgotten(version: Version): void;
  /** These users were changed or removed. Null: any user may have been. */
  usersChanged?(users: ReadonlySet<string> | null): void;
  readonly integrity?: IntegrityHooks;
  readonly scheduleProblem?: ProblemReporter;
}

/** A replica has a new role, term or leader. */
export interface RoleChange {
  readonly group: GroupId;
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId;
  /** Why the replica gave up leadership, or ''. */
  readonly reason: string;
}

/** A replica, and the watchers that propose what is due in its group. */
interface Hosted {
  readonly replica: Replica;
  readonly watchers: readonly { turn(now: number): void; deadline(): number }[];
  /** When there is something to do next unless an event comes first, monotonic ms. */
  dueAt: number;
  /** Up to so many applied bytes, its changed rows are known not to take too much. */
  roomUntil: number;
  /** The applied index at which its changed rows were last counted. */
  countedAt: number;
  /** Bytes of its changed rows as of the applied index `dirtyAt`. */
  dirty: number;
  dirtyAt: number;
  /** The watchers do not run before this monotonic time, ms. */
  watchFrom: number;
}

/** The output of a turn. */
export interface GroupsOutput {
  readonly messages: Outgoing[];
  readonly changes: RoleChange[];
  /** Members that need entries which are no longer in the log. */
  readonly snapshots: { readonly group: GroupId; readonly to: NodeId }[];
  /** Groups whose replica holds everything again that it can have acknowledged. */
  readonly repaired: GroupId[];
  /** True when a commit or applied index, a role or the sessions have changed. */
  readonly moved: boolean;
}

export class Groups {
  readonly multi: MultiRaft;
  readonly hasLogins: boolean;
  readonly counts = new ServiceCounts();
  /** Counts of commands and reads of all groups by outcome. */
  readonly commands = new Tally();
  readonly reads = new Tally();
  readonly #slowest = new Slowest<SlowCommand>();
  readonly #host: GroupsHost;
  readonly #replicas = new Map<GroupId, Replica>();
  /** For each shard, the messages of its queues and the values of its keys. */
  readonly #messages = new Map<GroupId, readonly Messages[]>();
  readonly #unwritten_max: number;
  readonly #readBudget: ReadBudget;
  readonly #logCache: LogCache;
  readonly #limits: MachineLimits;
  #services: Coordination;
  readonly #coordination: Replica;
  readonly #watch: SessionWatch;
  readonly #outOfTouch: OutOfTouch;
  /** The term in which each group was transferred because this node stops. */
  readonly #parted = new Map<GroupId, number>();
  readonly #sweepers: Sweeper[] = [];
  readonly #revokers: Revoker[] = [];
  /** Changes of users in the entry of `c` that is being applied. */
  #userChanges: UserChange[] = [];
  readonly #hosted: Hosted[] = [];
  /** Groups with something to do. A turn looks only at these, because of many groups only a few are busy at a time. */
  readonly #busy = new Set<Hosted>();
  /** When there is something to do next in any group unless an event comes first, monotonic ms. May be too early, because deadlines move. */
  #dueAt = 0;
  /** True when this turn has sent a round of heartbeats. */
  #hasBeaten = false;
  /** True when the next turn has to look at every group. */
  #isAllDue = false;
  /** When each replica took its present role, monotonic ms. */
  readonly #since = new Map<GroupId, { role: Role; at: number }>();
  #context = 0;
  #moved = true;

  constructor(options: GroupsOptions, host: GroupsHost) {
    this.#host = host;
    this.hasLogins = options.hasLogins ?? false;
    this.multi = new MultiRaft(options.self, options.settings);
    this.#logCache = new LogCache(options.settings.log_cache_bytes_max);
    this.#unwritten_max = options.memory_budget * UNWRITTEN_SHARE_MAX;
    this.#readBudget = new ReadBudget(options.memory_budget * READ_SHARE);
    this.#limits = options.limits ?? {};
    this.#services = this.#coordinationMachine();
    this.#coordination = this.#add(COORDINATION, this.#services.machine, options, () => []);
    this.#watch = new SessionWatch(this.#coordination, this);
    this.#outOfTouch = new OutOfTouch(this.#coordination, () => this.shards(), options.settings.election_ms);
    for (const id of groupsOfShards(options.shards))
      this.#add(id, this.#shardMachine(id), options, (shard) => {
        const sweeper = new Sweeper(shard, this.#coordination, this);
        this.#sweepers.push(sweeper);
        return [sweeper, new FenceFloor(shard, () => this.#lowestFence()), new Planner(shard, host.scheduleProblem)];
      });
  }

  get sessions(): Sessions {
    return this.#services.sessions;
  }

  get locks(): Locks {
    return this.#services.locks;
  }

  /** The map of the cluster, as this node has applied it. */
  get map(): ClusterMap {
    return this.#services.cluster;
  }

  /** Users and their rights, as this node has applied them. */
  get users(): Users {
    return this.#services.users;
  }

  /** Names and versions of files, as this node has applied them. */
  get files(): Files {
    return this.#services.files;
  }

  /** The messages of all shards. */
  *messages(): IterableIterator<Messages> {
    for (const stores of this.#messages.values()) yield* stores;
  }

  /** The messages of one shard; empty for a group that has none. */
  messagesOf(group: GroupId): readonly Messages[] {
    return this.#messages.get(group) ?? [];
  }

  get coordination(): Replica {
    return this.#coordination;
  }

  get watch(): SessionWatch {
    return this.#watch;
  }

  replica(group: GroupId): Replica | undefined {
    return this.#replicas.get(group);
  }

  replicas(): IterableIterator<Replica> {
    return this.#replicas.values();
  }

  /** True when this node has a part in the group. A replica that lost its log cannot tell from it whether it still has: then the map decides. */
  takesPart({ raft }: Replica): boolean {
    if (!raft.takesPart || !raft.repairing) return raft.takesPart;
    return this.map.placement(raft.id)?.replicas.includes(this.multi.self) ?? true;
  }

  /** True when these nodes are a majority in every group, as far as this node knows. */
  suffice(nodes: ReadonlySet<NodeId>): boolean {
    const isThere = (id: NodeId) => nodes.has(id);
    for (const { raft } of this.#replicas.values()) {
      const voters = raft.takesPart ? undefined : this.map.placement(raft.id)?.replicas;
      if (voters === undefined ? !raft.canDecide(isThere) : 2 * voters.filter(isThere).length <= voters.length)
        return false;
    }
    return true;
  }

  /** The number of requests that wait for each cache to give back a line, in the shards that this node leads. The greatest number comes first. */
  waitedFor(): (readonly [requests: number, cache: string])[] {
    const requests = new Map<string, number>();
    for (const { raft, machine, suspended } of this.shards()) {
      if (!raft.leads || suspended) continue;
      for (const [session, waiting] of machine.waitedFor()) {
        const cache = this.sessions.find(session)?.client ?? `session ${session}`;
        requests.set(cache, (requests.get(cache) ?? 0) + waiting);
      }
    }
    return [...requests].map(([cache, waiting]) => [waiting, cache] as const).sort(([a], [b]) => b - a);
  }

  /** The replicas of all shards. */
  *shards(): IterableIterator<Replica> {
    for (const replica of this.#replicas.values()) if (replica !== this.#coordination) yield replica;
  }

  /** The member whose word a read of the group waits for here: the leader, or on a leader the member that it heard last; '' for none. */
  confirmer({ raft }: Replica): NodeId {
    return raft.leads ? this.multi.heard : raft.leader;
  }

  /** The commands of the last hour that took longest, of all groups that this node led; and how long ago each was answered, ms. */
  slowCommands(): (Omit<SlowCommand, 'at'> & { readonly since_ms: number })[] {
    const now = this.#host.now();
    return this.#slowest.list(now).map(({ at, ...rest }) => ({ ...rest, since_ms: now - at }));
  }

  /** How long a replica has had its role, ms. */
  since(group: GroupId): number {
    return this.#host.now() - (this.#since.get(group)?.at ?? this.#host.now());
  }

  /** Why a group does not serve the queue or the key that a request names; undefined when it does, or when the request names none. */
  elsewhere(asked: {
    readonly group: GroupId;
    readonly operation: number;
    readonly name: string;
    readonly body: Buffer;
  }) {
    // As long as the group is not loaded, it may hold messages of any queue.
    const held = (queue: string) =>
      this.#replicas.get(asked.group)?.suspended ? 1 : (this.#messages.get(asked.group)?.[0]?.find(queue)?.size ?? 0);
    return whyElsewhere(asked, this.#messages.size, held);
  }

  /**
   * Transfers every leadership to the member that is the least behind, if possible among those that stay: when a target is gone before it has stood, the
   * group waits for an election timeout. True while there is a leadership to transfer and a member to take it. A leadership that comes back stays here, because
   * the other member stops as well.
   */
  handOver(now: number, stays?: (id: NodeId) => boolean): boolean {
    let waiting = false;
    for (const { raft } of this.#replicas.values()) {
      const transferTarget = raft.leads ? raft.transferTarget(now, stays) || raft.transferTarget(now) : '';
      if (transferTarget === '' || (this.#parted.get(raft.id) ?? raft.term) !== raft.term) continue;
      this.#parted.set(raft.id, raft.term);
      raft.transfer(transferTarget, now);
      waiting = true;
    }
    return waiting;
  }

  /** The groups that this node leads. */
  *led(): IterableIterator<RaftGroup> {
    for (const { raft } of this.#replicas.values()) if (raft.leads) yield raft;
  }

  /** Stops leading everywhere. */
  resign(reason: string, now: number): void {
    for (const { raft } of this.#replicas.values()) raft.resign(reason, now);
  }

  /** Applies committed entries. Returns true when more are left. */
  apply(): boolean {
    const until = this.#host.now() + APPLY_MS;
    // A replay takes seconds. Whoever asks for what another group has must not wait for its turn; and all need sessions and the map of the cluster.
    const first: Hosted[] = [];
    const later: Hosted[] = [];
    for (const one of this.#busy) {
      const { replica } = one;
      const isFirst = replica === this.#coordination || replica.raft.commit - replica.applied <= BRIEF_ENTRIES;
      (isFirst ? first : later).push(one);
    }
    const advanced: Hosted[] = [];
    let more = false;
    for (const one of later.length === 0 ? first : [...first, ...later]) {
      const { replica } = one;
      const { applied: before, suspended: wasSuspended } = replica;
      // No checkpoint can begin while a replica replays, so waiting for one would never end.
      if (before < replica.raft.commit && !replica.suspended && this.#hasTooMuch(one)) replica.hold();
      else if (replica.apply(until)) {
        more = true;
        if (replica.applied !== before || wasSuspended) advanced.push(one);
      }
      if (replica.applied !== before) this.#moved = true;
      if (wasSuspended && !replica.suspended) this.replaced();
      this.#logCache.look(replica.raft);
    }
    // Whoever had time in this turn, and needs more, comes last in the next one.
    for (const one of advanced) if (this.#busy.delete(one)) this.#busy.add(one);
    this.#logCache.trim(() => this.#idleFirst());
    return more;
  }

  /** Counting is slow, so a group that has applied nothing keeps its last count, unless `isExact`. */
  #dirtyTotal(isExact: boolean): number {
    let total = 0;
    for (const one of this.#hosted) {
      const { applied, machine } = one.replica;
      if (isExact || one.dirtyAt !== applied) one.dirty = machine.dirty;
      one.dirtyAt = applied;
      total += one.dirty;
    }
    return total;
  }

  #hasTooMuch(one: Hosted): boolean {
    const { applied, appliedBytes, machine } = one.replica;
    if (appliedBytes < one.roomUntil && applied < one.countedAt + LOOK_ENTRIES) return false;
    const { dirty } = machine;
    if (dirty > this.#unwritten_max) return true;
    const total_max = Math.max(this.#unwritten_max, UNWRITTEN_TOTAL_MIN);
    // A group within its equal share does not wait for the others, so busy shards cannot stop `c` or quiet shards.
    const isLarge = dirty > total_max / this.#hosted.length;
    one.dirty = dirty;
    one.dirtyAt = applied;
    // A last count is too high if that group has written a checkpoint since.
    if (isLarge && this.#dirtyTotal(false) > total_max && this.#dirtyTotal(true) > total_max) return true;
    one.countedAt = applied;
    one.roomUntil = appliedBytes + this.#unwritten_max * LOOK_SHARE;
    return false;
  }

  /** Proposes what was queued, and what the watchers find due. */
  propose(now: number): void {
    this.#watch.turn();
    this.#outOfTouch.turn(now);
    if (this.#isAllDue || now >= this.#dueAt)
      for (const one of this.#hosted) if (this.#isAllDue || now >= one.dueAt) this.#busy.add(one);
    this.#isAllDue = false;
    for (const one of this.#busy) {
      const { replica } = one;
      this.#runWatchers(one, now);
      replica.expire(now);
      replica.flush();
    }
    const { nextRound } = this.multi;
    this.multi.beat(now, this.busy());
    this.#hasBeaten = this.multi.nextRound !== nextRound;
  }

  // Watchers only read the state, so an exception in one of them is no reason to stop the replica.
  #runWatchers(one: Hosted, now: number): void {
    if (one.replica.stopped !== null || now < one.watchFrom) return;
    for (const watcher of one.watchers) {
      try {
        watcher.turn(now);
      } catch (error) {
        if (this.#host.integrity === undefined) throw error;
        this.#host.integrity.failed(`a leader task of ${one.replica.raft.id}`, error);
        one.watchFrom = now + WATCHER_RETRY_MS;
      }
    }
  }

  /** Takes the output of all cores, and passes on the results of reads and the runs to load. */
  take(): GroupsOutput {
    const messages: Outgoing[] = [];
    const changes: RoleChange[] = [];
    const snapshots: GroupsOutput['snapshots'] = [];
    const repaired: GroupId[] = [];
    for (const { replica } of this.#busy) {
      const { raft } = replica;
      const out = raft.take();
      messages.push(...out.messages);
      for (const to of out.snapshots) snapshots.push({ group: raft.id, to });
      if (out.repaired) repaired.push(raft.id);
      for (const run of out.loads) this.#load(replica, run);
      if (out.reads.length > 0) replica.onReads(out.reads);
      if (!out.changed) continue;
      replica.onChange();
      replica.counts.leadership.see(raft);
      changes.push(this.#changed(raft, out.reason));
    }
    messages.push(...this.multi.take());
    const moved = this.#moved || changes.length > 0;
    this.#moved = false;
    return { messages, changes, snapshots, repaired, moved };
  }

  /** True when there is something to do in this turn. */
  get isBusy(): boolean {
    return this.#busy.size > 0;
  }

  /** The cores that have something to do in this turn. */
  *busy(): IterableIterator<RaftGroup> {
    for (const { replica } of this.#busy) yield replica.raft;
  }

  /** Monotonic time at which something is due. Called at the end of each turn: the next one does not look at groups with nothing left to do. */
  deadline(): number {
    const now = this.#host.now();
    for (const one of this.#busy) {
      const { replica, watchers } = one;
      one.dueAt = replica.deadline();
      if (replica.stopped === null)
        for (const watcher of watchers) one.dueAt = Math.min(one.dueAt, Math.max(one.watchFrom, watcher.deadline()));
      this.#dueAt = Math.min(this.#dueAt, one.dueAt, replica.raft.deadline());
      if (!replica.stirs) this.#busy.delete(one);
    }
    // A round moves the deadlines of all groups that are led here: a node at rest would wake for the old ones.
    if (now >= this.#dueAt || (this.#hasBeaten && this.#dueAt <= this.multi.beatAt))
      this.#dueAt = this.#hosted.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), this.multi.tickAt);
    return this.#isAllDue ? now : Math.min(this.#dueAt, this.multi.beatAt, now + this.#watch.dueIn());
  }

  #add(
    id: GroupId,
    machine: GroupMachine,
    options: GroupsOptions,
    watchersOf: (replica: Replica) => Hosted['watchers'],
  ) {
    const stir = () => this.#busy.add(hosted);
    const raft: RaftGroup = coreOf(
      id,
      this.#replicas.size,
      options,
      { stir, underWay: (to) => this.multi.underWay(to, raft) },
      this.#host.now(),
    );
    this.multi.add(raft);
    const counts = new ReplicaCounts(this.commands, new Leadership(options.self, raft.term));
    const replica = new Replica(raft, machine, options.heads.get(id)?.index ?? 0, counts, {
      now: () => this.#host.now(),
      wake: () => {
        stir();
        this.#host.wake();
      },
      load: (run, done) => this.#host.read(run.place, done),
      nextContext: () => ++this.#context,
      nextRound: () => this.multi.nextRound,
      wall: (one) => this.#host.wall(one),
      spread: (one) => this.#host.spread?.(one) ?? 0,
      outdated: (one, version) => this.#host.outdated(one, version),
      integrity: this.#host.integrity,
      self: options.self,
      trip: (member) => this.multi.trip(member),
      slowest: this.#slowest,
      applied: (one, applied) => {
        if (applied.ended.length > 0 || one === this.#coordination) this.#sessionsMoved(applied.ended);
        if (this.#userChanges.length > 0) this.#usersChanged();
      },
    });
    const revoker = new Revoker(replica, this);
    this.#revokers.push(revoker);
    this.#replicas.set(id, replica);
    const hosted: Hosted = {
      replica,
      watchers: [revoker, ...watchersOf(replica)],
      dueAt: 0,
      roomUntil: 0,
      countedAt: 0,
      dirty: 0,
      dirtyAt: 0,
      watchFrom: 0,
    };
    this.#hosted.push(hosted);
    stir();
    return replica;
  }

  #idleFirst(): RaftGroup[] {
    const isBusy = (one: Hosted) => Number(this.#busy.has(one));
    return [...this.#hosted].sort((a, b) => isBusy(a) - isBusy(b)).map(({ replica }) => replica.raft);
  }

  /** Empties the state of a group that is about to get another one. Meanwhile its replica applies and answers nothing. */
  empty(replica: Replica): void {
    const { id } = replica.raft;
    if (id === COORDINATION) {
      this.#services = this.#coordinationMachine();
      for (const revoker of this.#revokers) revoker.reset();
    }
    replica.suspend(id === COORDINATION ? this.#services.machine : this.#shardMachine(id));
  }

  /** The state of a group was replaced: everything that is derived from it has to be told anew. */
  replaced(): void {
    this.#moved = true;
    this.#sessionsMoved([]);
    this.#sweep();
    this.#host.usersChanged?.(null);
  }

  #usersChanged(): void {
    const changes = this.#userChanges;
    this.#userChanges = [];
    const revocations = changes.flatMap(({ revocation }) => (revocation?.sessions.length ? [revocation] : []));
    if (revocations.length > 0) {
      for (const revoker of this.#revokers) revoker.revoke(revocations);
      this.lookAtAll();
    }
    this.#host.usersChanged?.(new Set(changes.map(({ user }) => user)));
  }

  #coordinationMachine(): Coordination {
    return coordinationMachine(
      new Tables(),
      this.#limits,
      this.counts,
      (version) => this.#host.forgotten(version),
      // After a replay, leaders and connections are checked against all users.
      (change) => this.#coordination.suspended || this.#userChanges.push(change),
    );
  }

  #shardMachine(id: GroupId): GroupMachine {
    const rowsOf = (table: Buffer) => (key: Buffer) => this.#host.row(id, Buffer.concat([table, key]));
    const messages = new Messages(rowsOf(MESSAGES));
    const values = new Values(rowsOf(VALUES));
    this.#messages.set(id, [messages, values]);
    const tables = new Tables(undefined, (table) => new GroupRows(this.#host, id, prefixOf(table), this.#readBudget));
    return shardMachine(id, tables, this.#limits, messages, values, this.counts);
  }

  /** The lowest fencing token that any client can have, as far as this node knows. */
  #lowestFence(): number {
    const { suspended, applied, machine } = this.#coordination;
    return suspended ? 0 : machine.fences.floor(applied + 1);
  }

  #sessionsMoved(ended: readonly number[]): void {
    this.#watch.changed(ended);
    if (ended.length > 0) this.#sweep();
  }

  /** Shards may have lanes of sessions that have ended: all of them look for those in the next turn. */
  #sweep(): void {
    for (const sweeper of this.#sweepers) sweeper.changed();
    this.lookAtAll();
  }

  /** Something may be due in any group. */
  lookAtAll(): void {
    this.#isAllDue = true;
  }

  #load(replica: Replica, run: Run): void {
    this.#host.read(run.place, (bytes) => {
      replica.raft.loaded(run, bytes, this.#host.now());
      this.#host.wake();
    });
  }

  #changed(raft: RaftGroup, reason: string): RoleChange {
    const { group, role, term, leader } = raft.view();
    if (this.#since.get(group)?.role !== role) this.#since.set(group, { role, at: this.#host.now() });
    return { group, role, term, leader, reason };
  }
}
