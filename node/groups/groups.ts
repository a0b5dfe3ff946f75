/** Drives all replicas of a node through the steps of a loop iteration: propose, take the output, apply. */
import type { Envelope } from '../../protocol/envelope.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { majorityOf } from '../../protocol/replication.js';
import { shardGroupNames } from '../../protocol/shards.js';
import { ElectionCounts } from '../counts/leadership.js';
import { ReplicaCounts } from '../counts/replica-counts.js';
import { SlowestItems } from '../counts/slowest.js';
import { RequestCounts } from '../counts/tally.js';
import type { SessionExpirer } from '../leader/session-expiry.js';
import type { RaftGroup } from '../raft/group.js';
import { MultiRaft } from '../raft/multi.js';
import type { EntryBatch } from '../raft/run.js';
import type { GroupId, NodeId, OutgoingMessage, Role } from '../raft/types.js';
import { Replica, type ReplicaHost } from '../replicas/replica.js';
import type { SlowCommand } from '../replicas/slow-command.js';
import type { ClusterMap } from '../services/cluster/cluster-map.js';
import type { FileService } from '../services/files/files.js';
import type { GroupMachine } from '../services/group-machine.js';
import type { LockService } from '../services/locks/locks.js';
import { type MachineLimits, ServiceCounts } from '../services/machines.js';
import type { MessageStore } from '../services/messages/messages.js';
import type { SessionService } from '../services/sessions.js';
import type { UserService } from '../services/users/users.js';
import { checkShard } from '../shards/queue-shards.js';
import { DirtyLimit } from './dirty-limit.js';
import { createRaftGroup, type SharedRaftOptions } from './group-core.js';
import { LeaderTasks, type LeaderTasksHost } from './leader-tasks.js';
import { LogCache } from './log-cache.js';
import { StateMachines, type StateMachinesHost } from './state-machines.js';

/** Longest time for which a turn applies entries, ms: whoever asks, votes or sends heartbeats must not wait for a long replay. */
const APPLY_BUDGET_MS = 10;
/** Groups that have no more entries than this to apply come first. */
const SHORT_BACKLOG_ENTRIES = 100;

/** What a node's groups are made from. */
export interface GroupsOptions extends SharedRaftOptions {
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
  extends Pick<ReplicaHost, 'now' | 'wake' | 'readBatch' | 'wall' | 'spread' | 'findOutdated' | 'integrity'>,
    StateMachinesHost,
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

interface HostedReplica {
  readonly replica: Replica;
  /** When the replica next has work unless an event comes first, monotonic ms. */
  dueAt: number;
}

/** The output of a turn. */
export interface GroupsOutput {
  readonly messages: OutgoingMessage[];
  readonly changes: RoleChange[];
  /** Members that need entries which are no longer in the log. */
  readonly snapshots: { readonly group: GroupId; readonly to: NodeId }[];
  /** Groups whose replica holds everything again that it can have acknowledged. */
  readonly repaired: GroupId[];
  /** True when a commit or applied index, a role or the sessions have changed. */
  readonly hasProgress: boolean;
}

export class Groups {
  readonly multiRaft: MultiRaft;
  readonly requiresLogin: boolean;
  readonly counts = new ServiceCounts();
  /** Counts of commands and reads of all groups by outcome. */
  readonly commandCounts = new RequestCounts();
  readonly readCounts = new RequestCounts();
  readonly #slowest = new SlowestItems<SlowCommand>();
  readonly #host: GroupsHost;
  readonly #replicas = new Map<GroupId, Replica>();
  readonly #machines: StateMachines;
  readonly #logCache: LogCache;
  readonly #dirtyLimit: DirtyLimit;
  readonly coordination: Replica;
  readonly #tasks: LeaderTasks;
  /** The term in which each group was transferred because this node stops. */
  readonly #transferredInTerm = new Map<GroupId, number>();
  readonly #hosted: HostedReplica[] = [];
  /** Groups with something to do. A turn looks only at these, because of many groups only a few are busy at a time. */
  readonly #busyReplicas = new Set<HostedReplica>();
  /** When there is something to do next in any group unless an event comes first, monotonic ms. May be too early, because deadlines move. */
  #dueAt = 0;
  /** True when this turn has sent a round of heartbeats. */
  #hasSentHeartbeats = false;
  /** True when the next turn has to look at every group. */
  #isAllDue = false;
  /** When each replica took its present role, monotonic ms. */
  readonly #roleSince = new Map<GroupId, { role: Role; at: number }>();
  #lastReadContext = 0;
  #hasProgress = true;

  constructor(options: GroupsOptions, host: GroupsHost) {
    this.#host = host;
    this.requiresLogin = options.hasLogins ?? false;
    this.multiRaft = new MultiRaft(options.self, options.settings);
    this.#logCache = new LogCache(options.settings.log_cache_bytes_max);
    this.#machines = new StateMachines(options, this.counts, host, (change) => this.#tasks.onUserChanged(change));
    this.coordination = this.#addReplica(COORDINATION_GROUP, this.#machines.services.machine, options);
    this.#tasks = new LeaderTasks(this, options.settings.election_ms, host);
    for (const id of shardGroupNames(options.shards))
      this.#tasks.addShard(this.#addReplica(id, this.#machines.reset(id), options));
    this.#dirtyLimit = new DirtyLimit(this.replicas(), options.memory_budget);
  }

  get sessions(): SessionService {
    return this.#machines.services.sessions;
  }

  get locks(): LockService {
    return this.#machines.services.locks;
  }

  /** The map of the cluster, as this node has applied it. */
  get clusterMap(): ClusterMap {
    return this.#machines.services.cluster;
  }

  /** Users and their rights, as this node has applied them. */
  get users(): UserService {
    return this.#machines.services.users;
  }

  /** Names and versions of files, as this node has applied them. */
  get files(): FileService {
    return this.#machines.services.files;
  }

  /** The messages of all shards. */
  messageStores(): MessageStore[] {
    return [...this.#machines.messageStores.values()].flat();
  }

  /** The messages of one shard; empty for a group that has none. */
  messageStoresOf(group: GroupId): readonly MessageStore[] {
    return this.#machines.messageStores.get(group) ?? [];
  }

  get sessionWatch(): SessionExpirer {
    return this.#tasks.sessionWatch;
  }

  replica(group: GroupId): Replica | undefined {
    return this.#replicas.get(group);
  }

  replicas(): IterableIterator<Replica> {
    return this.#replicas.values();
  }

  /** True when this node has a part in the group. A replica that lost its log cannot tell from it whether it still has: then the map decides. */
  isMemberOf({ raft }: Replica): boolean {
    if (!raft.isMember || !raft.isRepairing) return raft.isMember;
    return this.clusterMap.placement(raft.id)?.replicas.includes(this.multiRaft.self) ?? true;
  }

  /** True when these nodes are a majority in every group, as far as this node knows. */
  isQuorum(nodes: ReadonlySet<NodeId>): boolean {
    const isIncluded = (id: NodeId) => nodes.has(id);
    for (const { raft } of this.#replicas.values()) {
      const voters = raft.isMember ? undefined : this.clusterMap.placement(raft.id)?.replicas;
      if (
        voters === undefined ? !raft.isQuorum(isIncluded) : voters.filter(isIncluded).length < majorityOf(voters.length)
      )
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
  roleDuration_ms(group: GroupId): number {
    return this.#host.now() - (this.#roleSince.get(group)?.at ?? this.#host.now());
  }

  /** Why a group does not serve the queue or the key that a request names; undefined when it does, or when the request names none. */
  checkRouting(request: Pick<Envelope, 'group' | 'operation' | 'name' | 'body'>) {
    // As long as the group is not loaded, it may hold messages of any queue.
    const messageCount = (queue: string) => {
      const [messages] = this.messageStoresOf(request.group);
      return this.replica(request.group)?.suspended ? 1 : (messages?.find(queue)?.size ?? 0);
    };
    return checkShard(request, this.#machines.messageStores.size, messageCount);
  }

  /**
   * Transfers every leadership to the member that is the least behind, if possible among those that stay: when a target is gone before it has stood, the
   * group waits for an election timeout. True while there is a leadership to transfer and a member to take it. A leadership that comes back stays here, because
   * the other member stops as well.
   */
  transferLeaderships(now: number, isStaying?: (id: NodeId) => boolean): boolean {
    let isTransferring = false;
    for (const { raft } of this.#replicas.values()) {
      const transferTarget = raft.isLeader
        ? raft.bestTransferTarget(now, isStaying) || raft.bestTransferTarget(now)
        : '';
      if (transferTarget === '' || (this.#transferredInTerm.get(raft.id) ?? raft.term) !== raft.term) continue;
      this.#transferredInTerm.set(raft.id, raft.term);
      raft.transferLeadership(transferTarget, now);
      isTransferring = true;
    }
    return isTransferring;
  }

  /** Applies committed entries. Returns true when more are left. */
  apply(): boolean {
    const deadline = this.#host.now() + APPLY_BUDGET_MS;
    // A replay takes seconds. Whoever asks for what another group has must not wait for its turn; and all need sessions and the map of the cluster.
    const urgent: HostedReplica[] = [];
    const backlogged: HostedReplica[] = [];
    for (const hosted of this.#busyReplicas) {
      const { replica } = hosted;
      const isUrgent = replica === this.coordination || replica.raft.commit - replica.applied <= SHORT_BACKLOG_ENTRIES;
      (isUrgent ? urgent : backlogged).push(hosted);
    }
    const advanced: HostedReplica[] = [];
    let hasMore = false;
    for (const hosted of backlogged.length === 0 ? urgent : [...urgent, ...backlogged]) {
      const { replica } = hosted;
      const { applied: appliedBefore, suspended: wasSuspended } = replica;
      // No checkpoint can begin while a replica replays, so waiting for one would never end.
      if (appliedBefore < replica.raft.commit && !replica.suspended && this.#dirtyLimit.isExceededBy(replica))
        replica.deferApply();
      else if (replica.apply(deadline)) {
        hasMore = true;
        if (replica.applied !== appliedBefore || wasSuspended) advanced.push(hosted);
      }
      if (replica.applied !== appliedBefore) this.#hasProgress = true;
      if (wasSuspended && !replica.suspended) this.onStateReplaced();
      this.#logCache.update(replica.raft);
    }
    // Whoever had time in this turn, and needs more, comes last in the next one.
    for (const hosted of advanced) if (this.#busyReplicas.delete(hosted)) this.#busyReplicas.add(hosted);
    this.#logCache.trim(() => this.#groupsIdleFirst());
    return hasMore;
  }

  /** Proposes what was queued, and what the watchers find due. */
  propose(now: number): void {
    this.#tasks.runNodeTasks(now);
    if (this.#isAllDue || now >= this.#dueAt)
      for (const hosted of this.#hosted) if (this.#isAllDue || now >= hosted.dueAt) this.#busyReplicas.add(hosted);
    this.#isAllDue = false;
    for (const { replica } of this.#busyReplicas) {
      this.#tasks.run(replica, now);
      replica.reads.expire(now);
      replica.flush();
    }
    const { nextRound } = this.multiRaft;
    this.multiRaft.sendHeartbeatsIfDue(now, this.busyGroups());
    this.#hasSentHeartbeats = this.multiRaft.nextRound !== nextRound;
  }

  /** Takes the output of all cores, and passes on the results of reads and the runs to load. */
  takeOutput(): GroupsOutput {
    const messages: OutgoingMessage[] = [];
    const changes: RoleChange[] = [];
    const snapshots: GroupsOutput['snapshots'] = [];
    const repaired: GroupId[] = [];
    for (const { replica } of this.#busyReplicas) {
      const { raft } = replica;
      const output = raft.takeOutbox();
      messages.push(...output.messages);
      for (const to of output.snapshots) snapshots.push({ group: raft.id, to });
      if (output.repaired) repaired.push(raft.id);
      for (const batch of output.loads) this.#loadEntryBatch(replica, batch);
      if (output.reads.length > 0) replica.reads.onReadIndexResults(output.reads);
      if (!output.changed) continue;
      replica.onRaftStateChange();
      replica.counts.elections.observe(raft);
      changes.push(this.#recordRoleChange(raft, output.stepDownReason));
    }
    messages.push(...this.multiRaft.takeMessages());
    const hasProgress = this.#hasProgress || changes.length > 0;
    this.#hasProgress = false;
    return { messages, changes, snapshots, repaired, hasProgress };
  }

  /** True when there is something to do in this turn. */
  get isBusy(): boolean {
    return this.#busyReplicas.size > 0;
  }

  /** The cores that have something to do in this turn. */
  *busyGroups(): IterableIterator<RaftGroup> {
    for (const { replica } of this.#busyReplicas) yield replica.raft;
  }

  /** Monotonic time at which something is due. Called at the end of each turn: the next one does not look at groups with nothing left to do. */
  deadline(): number {
    const now = this.#host.now();
    for (const hosted of this.#busyReplicas) {
      const { replica } = hosted;
      hosted.dueAt = Math.min(replica.deadline(), this.#tasks.deadline(replica));
      this.#dueAt = Math.min(this.#dueAt, hosted.dueAt, replica.raft.deadline());
      if (!replica.hasWork) this.#busyReplicas.delete(hosted);
    }
    // A round moves the deadlines of all groups that are led here: a node at rest would wake for the old ones.
    if (now >= this.#dueAt || (this.#hasSentHeartbeats && this.#dueAt <= this.multiRaft.nextHeartbeatAt))
      this.#dueAt = this.#hosted.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), this.multiRaft.nextTickAt);
    return this.#isAllDue
      ? now
      : Math.min(this.#dueAt, this.multiRaft.nextHeartbeatAt, now + this.sessionWatch.timeUntilCheck());
  }

  #addReplica(id: GroupId, machine: GroupMachine, options: GroupsOptions): Replica {
    const markBusy = () => this.#busyReplicas.add(hosted);
    const raft: RaftGroup = createRaftGroup(
      id,
      this.#replicas.size,
      options,
      { onDirty: markBusy, bytesInFlightTo: (to) => this.multiRaft.bytesInFlightTo(to, raft) },
      this.#host.now(),
    );
    this.multiRaft.add(raft);
    const counts = new ReplicaCounts(this.commandCounts, new ElectionCounts(options.self, raft.term));
    const replica = new Replica(raft, machine, options.checkpointMetadata.get(id)?.index ?? 0, counts, {
      ...this.#host,
      wake: () => {
        markBusy();
        this.#host.wake();
      },
      nextContext: () => ++this.#lastReadContext,
      nextHeartbeatRound: () => this.multiRaft.nextRound,
      self: options.self,
      roundTripTime: (member) => this.multiRaft.roundTripTo(member),
      slowest: this.#slowest,
      onApplied: (source, { ended }) => this.#tasks.onApplied(source, ended),
    });
    this.#replicas.set(id, replica);
    const hosted: HostedReplica = { replica, dueAt: 0 };
    this.#hosted.push(hosted);
    markBusy();
    return replica;
  }

  #groupsIdleFirst(): RaftGroup[] {
    const isBusy = (hosted: HostedReplica) => Number(this.#busyReplicas.has(hosted));
    return [...this.#hosted].sort((a, b) => isBusy(a) - isBusy(b)).map(({ replica }) => replica.raft);
  }

  /** Empties the state of a group that is about to get another one. Meanwhile its replica applies and answers nothing. */
  discardState(replica: Replica): void {
    if (replica === this.coordination) this.#tasks.resetRevokers();
    replica.suspend(this.#machines.reset(replica.raft.id));
  }

  /** The state of a group was replaced: everything that is derived from it has to be told anew. */
  onStateReplaced(): void {
    this.#hasProgress = true;
    this.#tasks.onStateReplaced();
  }

  /** Something may be due in any group. */
  markAllDue(): void {
    this.#isAllDue = true;
  }

  #loadEntryBatch(replica: Replica, batch: EntryBatch): void {
    this.#host.readBatch(batch.location, (bytes) => {
      replica.raft.onBatchLoaded(batch, bytes, this.#host.now());
      this.#host.wake();
    });
  }

  #recordRoleChange(raft: RaftGroup, reason: string): RoleChange {
    const { group, role, term, leader } = raft.view();
    if (this.#roleSince.get(group)?.role !== role) this.#roleSince.set(group, { role, at: this.#host.now() });
    return { group, role, term, leader, reason };
  }
}
