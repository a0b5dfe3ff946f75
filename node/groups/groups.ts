/** Drives all replicas of a node through the steps of a loop iteration: propose, take the output, apply. */
import type { Envelope } from '../../protocol/envelope.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { majorityOf } from '../../protocol/replication.js';
import { shardGroupNames } from '../../protocol/shards.js';
import { ElectionCounts } from '../counts/leadership.js';
import { ReplicaCounts } from '../counts/replica-counts.js';
import { SlowestItems } from '../counts/slowest.js';
import { RequestCounts } from '../counts/tally.js';
import type { SessionWatch } from '../leader/session-expiry.js';
import type { RaftGroup } from '../raft/group.js';
import { MultiRaft } from '../raft/multi.js';
import type { Run } from '../raft/run.js';
import type { GroupId, NodeId, Outgoing, Role } from '../raft/types.js';
import { Replica, type ReplicaHost } from '../replicas/replica.js';
import type { SlowCommand } from '../replicas/slow-command.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { Files } from '../services/files/files.js';
import type { GroupMachine } from '../services/group-machine.js';
import type { Locks } from '../services/locks/locks.js';
import { type MachineLimits, ServiceCounts } from '../services/machines.js';
import type { Messages } from '../services/messages/messages.js';
import type { Sessions } from '../services/sessions.js';
import type { Users } from '../services/users/users.js';
import { whyElsewhere } from '../shards/queue-shards.js';
import { DirtyLimit } from './dirty-limit.js';
import { type CoreOptions, coreOf } from './group-core.js';
import { LeaderTasks, type LeaderTasksHost } from './leader-tasks.js';
import { LogCache } from './log-cache.js';
import { type MachinesHost, StateMachines } from './state-machines.js';

/** Longest time for which a turn applies entries, ms: whoever asks, votes or sends heartbeats must not wait for a long replay. */
const APPLY_MS = 10;
/** Groups that have no more entries than this to apply come first. */
const BRIEF_ENTRIES = 100;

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
export interface GroupsHost
  extends Pick<ReplicaHost, 'now' | 'wake' | 'read' | 'wall' | 'spread' | 'outdated' | 'integrity'>,
    MachinesHost,
    LeaderTasksHost {}

/** A replica has a new role, term or leader. */
export interface RoleChange {
  readonly group: GroupId;
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId;
  /** Why the replica gave up leadership, or ''. */
  readonly reason: string;
}

interface Hosted {
  readonly replica: Replica;
  /** When the replica next has work unless an event comes first, monotonic ms. */
  dueAt: number;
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
  readonly commands = new RequestCounts();
  readonly reads = new RequestCounts();
  readonly #slowest = new SlowestItems<SlowCommand>();
  readonly #host: GroupsHost;
  readonly #replicas = new Map<GroupId, Replica>();
  readonly #machines: StateMachines;
  readonly #logCache: LogCache;
  readonly #dirtyLimit: DirtyLimit;
  readonly coordination: Replica;
  readonly #tasks: LeaderTasks;
  /** The term in which each group was transferred because this node stops. */
  readonly #parted = new Map<GroupId, number>();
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
    this.#machines = new StateMachines(options, this.counts, host, (change) => this.#tasks.userChanged(change));
    this.coordination = this.#add(COORDINATION_GROUP, this.#machines.services.machine, options);
    this.#tasks = new LeaderTasks(this, options.settings.election_ms, host);
    for (const id of shardGroupNames(options.shards))
      this.#tasks.addShard(this.#add(id, this.#machines.reset(id), options));
    this.#dirtyLimit = new DirtyLimit(this.replicas(), options.memory_budget);
  }

  get sessions(): Sessions {
    return this.#machines.services.sessions;
  }

  get locks(): Locks {
    return this.#machines.services.locks;
  }

  /** The map of the cluster, as this node has applied it. */
  get map(): ClusterMap {
    return this.#machines.services.cluster;
  }

  /** Users and their rights, as this node has applied them. */
  get users(): Users {
    return this.#machines.services.users;
  }

  /** Names and versions of files, as this node has applied them. */
  get files(): Files {
    return this.#machines.services.files;
  }

  /** The messages of all shards. */
  messages(): Messages[] {
    return [...this.#machines.messages.values()].flat();
  }

  /** The messages of one shard; empty for a group that has none. */
  messagesOf(group: GroupId): readonly Messages[] {
    return this.#machines.messages.get(group) ?? [];
  }

  get watch(): SessionWatch {
    return this.#tasks.watch;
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
      if (voters === undefined ? !raft.canDecide(isThere) : voters.filter(isThere).length < majorityOf(voters.length))
        return false;
    }
    return true;
  }

  /** The replicas of all shards. */
  *shards(): IterableIterator<Replica> {
    for (const replica of this.#replicas.values()) if (replica !== this.coordination) yield replica;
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
  elsewhere(asked: Pick<Envelope, 'group' | 'operation' | 'name' | 'body'>) {
    // As long as the group is not loaded, it may hold messages of any queue.
    const held = (queue: string) => {
      const [messages] = this.messagesOf(asked.group);
      return this.replica(asked.group)?.suspended ? 1 : (messages?.find(queue)?.size ?? 0);
    };
    return whyElsewhere(asked, this.#machines.messages.size, held);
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

  /** Applies committed entries. Returns true when more are left. */
  apply(): boolean {
    const until = this.#host.now() + APPLY_MS;
    // A replay takes seconds. Whoever asks for what another group has must not wait for its turn; and all need sessions and the map of the cluster.
    const first: Hosted[] = [];
    const later: Hosted[] = [];
    for (const one of this.#busy) {
      const { replica } = one;
      const isFirst = replica === this.coordination || replica.raft.commit - replica.applied <= BRIEF_ENTRIES;
      (isFirst ? first : later).push(one);
    }
    const advanced: Hosted[] = [];
    let more = false;
    for (const one of later.length === 0 ? first : [...first, ...later]) {
      const { replica } = one;
      const { applied: before, suspended: wasSuspended } = replica;
      // No checkpoint can begin while a replica replays, so waiting for one would never end.
      if (before < replica.raft.commit && !replica.suspended && this.#dirtyLimit.isExceededBy(replica)) replica.hold();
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

  /** Proposes what was queued, and what the watchers find due. */
  propose(now: number): void {
    this.#tasks.turn(now);
    if (this.#isAllDue || now >= this.#dueAt)
      for (const one of this.#hosted) if (this.#isAllDue || now >= one.dueAt) this.#busy.add(one);
    this.#isAllDue = false;
    for (const { replica } of this.#busy) {
      this.#tasks.run(replica, now);
      replica.reads.expire(now);
      replica.flush();
    }
    const { nextRound } = this.multi;
    this.multi.beat(now, this.busy());
    this.#hasBeaten = this.multi.nextRound !== nextRound;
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
      if (out.reads.length > 0) replica.reads.onResults(out.reads);
      if (!out.changed) continue;
      replica.onChange();
      replica.counts.elections.observe(raft);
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
      const { replica } = one;
      one.dueAt = Math.min(replica.deadline(), this.#tasks.deadline(replica));
      this.#dueAt = Math.min(this.#dueAt, one.dueAt, replica.raft.deadline());
      if (!replica.stirs) this.#busy.delete(one);
    }
    // A round moves the deadlines of all groups that are led here: a node at rest would wake for the old ones.
    if (now >= this.#dueAt || (this.#hasBeaten && this.#dueAt <= this.multi.beatAt))
      this.#dueAt = this.#hosted.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), this.multi.tickAt);
    return this.#isAllDue ? now : Math.min(this.#dueAt, this.multi.beatAt, now + this.watch.dueIn());
  }

  #add(id: GroupId, machine: GroupMachine, options: GroupsOptions): Replica {
    const stir = () => this.#busy.add(hosted);
    const raft: RaftGroup = coreOf(
      id,
      this.#replicas.size,
      options,
      { stir, underWay: (to) => this.multi.underWay(to, raft) },
      this.#host.now(),
    );
    this.multi.add(raft);
    const counts = new ReplicaCounts(this.commands, new ElectionCounts(options.self, raft.term));
    const replica = new Replica(raft, machine, options.heads.get(id)?.index ?? 0, counts, {
      ...this.#host,
      wake: () => {
        stir();
        this.#host.wake();
      },
      nextContext: () => ++this.#context,
      nextRound: () => this.multi.nextRound,
      self: options.self,
      trip: (member) => this.multi.trip(member),
      slowest: this.#slowest,
      applied: (one, { ended }) => this.#tasks.applied(one, ended),
    });
    this.#replicas.set(id, replica);
    const hosted: Hosted = { replica, dueAt: 0 };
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
    if (replica === this.coordination) this.#tasks.resetRevokers();
    replica.suspend(this.#machines.reset(replica.raft.id));
  }

  /** The state of a group was replaced: everything that is derived from it has to be told anew. */
  replaced(): void {
    this.#moved = true;
    this.#tasks.stateReplaced();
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
