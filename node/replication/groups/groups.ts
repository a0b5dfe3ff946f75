/** Drives all replicas of a node through the steps of a loop iteration: propose, take the output, apply. */

import { majorityOf } from '../../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import { shardGroupNames } from '../../../protocol/schema/shards.js';
import type { Envelope } from '../../../protocol/wire/envelope.js';
import type { EntryBatch } from '../../raft/entry-batch.js';
import type { RaftGroup } from '../../raft/group.js';
import { MultiRaft } from '../../raft/multi-raft.js';
import { hasOutput } from '../../raft/state.js';
import type { GroupId, NodeId, OutgoingMessage, Role } from '../../raft/types.js';
import type { ClusterMap } from '../../services/cluster/cluster-map.js';
import type { FileService } from '../../services/files/file-service.js';
import type { ClusterLockService } from '../../services/locks/locks.js';
import type { MessageStore } from '../../services/messages/message-store.js';
import type { SessionService } from '../../services/sessions/sessions.js';
import type { UserService } from '../../services/users/users.js';
import { type MachineLimits, ServiceCounts } from '../../state-machine/create-machines.js';
import type { GroupMachine } from '../../state-machine/group-machine.js';
import { ElectionCounts } from '../../stats/election-counts.js';
import { ReplicaCounts } from '../../stats/replica-counts.js';
import { RequestCounts } from '../../stats/request-counts.js';
import { SlowestItems } from '../../stats/slowest-items.js';
import type { FencePruner } from '../leader/fence-pruner.js';
import type { SessionExpirer } from '../leader/session-expiry.js';
import { Replica, type ReplicaHost } from '../replicas/replica.js';
import type { SlowCommandRecord } from '../replicas/slow-command.js';
import { checkShard } from '../shards/shard-check.js';
import { createRaftGroup, type SharedRaftOptions } from './create-raft-group.js';
import { DirtyLimit } from './dirty-limit.js';
import { LeaderTasks, type LeaderTasksHost } from './leader-tasks.js';
import { LogCache } from './log-cache.js';
import { NewReplicas } from './new-replicas.js';
import { ProposalRound } from './proposal-round.js';
import { StateMachines, type StateMachinesHost } from './state-machines.js';

/** Time limit per loop iteration for applying entries, so that a long replay cannot delay requests or heartbeats. */
const APPLY_BUDGET_MS = 10;
/** Raft groups with at most this many entries to apply are served first. */
const SHORT_BACKLOG_ENTRIES = 100;

export interface GroupsOptions extends SharedRaftOptions {
  readonly shards: number;
  /** The node's memory budget in bytes. */
  readonly memory_budget: number;
  /** True if clients must authenticate. Default: false. */
  readonly hasLogins?: boolean;
  readonly limits?: MachineLimits;
}

export interface GroupsHost
  extends Pick<
      ReplicaHost,
      | 'now'
      | 'wake'
      | 'readBatch'
      | 'majorityWallTime'
      | 'uncertainty_ms'
      | 'skipped_ms'
      | 'findOutdatedMember'
      | 'integrity'
      | 'isDiskSlow'
      | 'onWaitsDropped'
    >,
    StateMachinesHost,
    LeaderTasksHost {
  /** True if the peer has reported that it could not serve clients as leader. Default: false. */
  isPeerBehind?(peer: NodeId): boolean;
  /** True if the member is slow or drained. Default: false. */
  isAvoided?(member: NodeId): boolean;
  /** Returns the bytes of entries that the replica can apply so that its next checkpoint fits. Default: Infinity. */
  applyBudgetOf?(replica: Replica): number;
}

export interface RoleChange {
  readonly group: GroupId;
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId;
  /** Why the replica stepped down as leader; '' if it did not. */
  readonly reason: string;
}

interface HostedReplica {
  readonly replica: Replica;
  /** The monotonic time of the replica's next timed work. */
  dueAt: number;
  /** True if the replica had caught up, and used up the time budget when it last applied entries. */
  hasOverrun?: boolean;
}

/** The combined Raft output of all groups in one loop iteration. */
export interface GroupsOutput {
  readonly messages: OutgoingMessage[];
  readonly changes: RoleChange[];
  /** The members that need a snapshot, because the entries that they lack were compacted. */
  readonly snapshots: { readonly group: GroupId; readonly to: NodeId }[];
  /** The groups whose replica again holds every entry that it may have acknowledged. */
  readonly repaired: GroupId[];
  /** True if a commit index, an applied index, a role or the sessions have changed. */
  readonly hasProgress: boolean;
}

export class Groups {
  readonly multiRaft: MultiRaft;
  readonly requiresLogin: boolean;
  /** Increases whenever a replica's state or role changes, so that an idle node can skip checks of all groups. */
  changeCount = 0;
  readonly serviceCounts = new ServiceCounts();
  readonly commandCounts = new RequestCounts();
  readonly readCounts = new RequestCounts();
  readonly newReplicas = new NewReplicas();
  readonly slowestCommands = new SlowestItems<SlowCommandRecord>();
  readonly #host: GroupsHost;
  readonly #replicas = new Map<GroupId, Replica>();
  readonly #machines: StateMachines;
  readonly #logCache: LogCache;
  readonly #dirtyLimit: DirtyLimit;
  readonly #round = new ProposalRound();
  #roundEndsAt = 0;
  readonly coordination: Replica;
  readonly #leaderTasks: LeaderTasks;
  /** For each group, the term in which this stopping node transferred its leadership. */
  readonly #transferTermByGroup = new Map<GroupId, number>();
  readonly #hostedReplicas: HostedReplica[] = [];
  /** The replicas with pending work. A loop iteration visits only these, because most groups are idle at any time. */
  readonly #busyReplicas = new Set<HostedReplica>();
  /** Waiting for the proposal round or for the disk is not work, so it causes no visits. */
  readonly #waitingForRound = new Set<HostedReplica>();
  readonly #waitingForDisk = new Set<RaftGroup>();
  /** The monotonic time of the next timed work in any group. It can be too early, because deadlines move. */
  #earliestDueAt = 0;
  #hasSentHeartbeats = false;
  #areAllGroupsDue = false;
  /** Each replica's current role, and the monotonic time at which it took that role. */
  readonly #roleSince = new Map<GroupId, { role: Role; at: number }>();
  #lastReadContext = 0;
  #hasProgress = true;

  constructor(options: GroupsOptions, host: GroupsHost) {
    this.#host = host;
    this.requiresLogin = options.hasLogins ?? false;
    this.multiRaft = new MultiRaft(options.self, options.settings);
    this.#logCache = new LogCache(options.settings.log_cache_bytes_max);
    this.#machines = new StateMachines(options, this.serviceCounts, host, (change) =>
      this.#leaderTasks.onUserChanged(change),
    );
    this.coordination = this.#addReplica(COORDINATION_GROUP, this.#machines.coordinationMachine.machine, options);
    this.#leaderTasks = new LeaderTasks(this, options.settings.election_ms, host);
    for (const id of shardGroupNames(options.shards))
      this.#leaderTasks.addShard(this.#addReplica(id, this.#machines.reset(id), options));
    this.#dirtyLimit = new DirtyLimit(this.replicas(), options.memory_budget);
  }

  get sessions(): SessionService {
    return this.#machines.coordinationMachine.sessions;
  }

  get locks(): ClusterLockService {
    return this.#machines.coordinationMachine.locks;
  }

  /** The cluster map, as of this node's applied index. */
  get clusterMap(): ClusterMap {
    return this.#machines.coordinationMachine.cluster;
  }

  /** The users and their permissions, as of this node's applied index. */
  get users(): UserService {
    return this.#machines.coordinationMachine.users;
  }

  /** The file names and versions, as of this node's applied index. */
  get files(): FileService {
    return this.#machines.coordinationMachine.files;
  }

  messageStores(): MessageStore[] {
    // `flat` is many times slower, and a busy node calls this 40 times per second.
    return ([] as MessageStore[]).concat(...this.#machines.messageStores.values());
  }

  /** Returns the message stores of a shard; empty for the coordination group. */
  messageStoresOf(group: GroupId): readonly MessageStore[] {
    return this.#machines.messageStores.get(group) ?? [];
  }

  get sessionExpirer(): SessionExpirer {
    return this.#leaderTasks.sessionExpirer;
  }

  fencePrunerOf(replica: Replica): FencePruner {
    return this.#leaderTasks.fencePrunerOf(replica);
  }

  replica(group: GroupId): Replica | undefined {
    return this.#replicas.get(group);
  }

  replicas(): IterableIterator<Replica> {
    return this.#replicas.values();
  }

  /** True if this node is a member of the group. If the replica lost its log, the cluster map decides. */
  isMemberOf({ raft }: Replica): boolean {
    if (!raft.isMember || !raft.isRepairing) return raft.isMember;
    return this.clusterMap.placement(raft.id)?.replicas.includes(this.multiRaft.self) ?? true;
  }

  /** True if the shard has completely moved to other nodes. A replica that was down meanwhile may never learn that. */
  hasLeft({ raft }: Replica): boolean {
    const placement = this.clusterMap.placement(raft.id);
    return placement?.settled === true && !placement.replicas.includes(this.multiRaft.self);
  }

  isCurrentReplica(replica: Replica): boolean {
    return this.isMemberOf(replica) && !this.hasLeft(replica);
  }

  /** True if these nodes form a majority in every Raft group, according to this node's state. */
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

  *shards(): IterableIterator<Replica> {
    for (const replica of this.#replicas.values()) if (replica !== this.coordination) yield replica;
  }

  /** Returns the slowest commands of the last hour in the groups that this node led, with the age of each response. */
  slowCommands(): (Omit<SlowCommandRecord, 'at'> & { readonly since_ms: number })[] {
    const now = this.#host.now();
    return this.slowestCommands.list(now).map(({ at, ...rest }) => ({ ...rest, since_ms: now - at }));
  }

  roleDuration_ms(group: GroupId): number {
    return this.#host.now() - (this.#roleSince.get(group)?.at ?? this.#host.now());
  }

  /** Returns an error if the request's queue or key belongs to another Raft group; otherwise undefined. */
  checkRouting(request: Pick<Envelope, 'group' | 'operation' | 'name' | 'body'>) {
    // Until its state is loaded, a shard may hold messages of any queue.
    const messageCount = (queue: string) => {
      const [messages] = this.messageStoresOf(request.group);
      return this.replica(request.group)?.suspended ? 1 : (messages?.find(queue)?.size ?? 0);
    };
    return checkShard(request, this.#machines.messageStores.size, messageCount);
  }

  /**
   * Transfers each leadership to the most up-to-date member, preferring one that is not stopping: if the target exits
   * before it campaigns, the group waits for an election timeout. A leadership that returns is kept, because its target
   * is stopping too. Returns true while a leadership and a target remain.
   */
  transferLeaderships(now: number, isStaying?: (id: NodeId) => boolean): boolean {
    let isTransferring = false;
    for (const { raft } of this.#replicas.values()) {
      const transferTarget = raft.isLeader
        ? raft.bestTransferTarget(now, isStaying) || raft.bestTransferTarget(now)
        : '';
      if (transferTarget === '' || (this.#transferTermByGroup.get(raft.id) ?? raft.term) !== raft.term) continue;
      this.#transferTermByGroup.set(raft.id, raft.term);
      raft.transferLeadership(transferTarget, now);
      isTransferring = true;
    }
    return isTransferring;
  }

  /** Applies committed entries. Returns true if more are left. */
  apply(): boolean {
    const now = this.#host.now();
    const deadline = now + APPLY_BUDGET_MS;
    // A replay takes seconds, so serve short backlogs first, and the coordination group, on which all shards depend.
    const urgent: HostedReplica[] = [];
    const backlogged: HostedReplica[] = [];
    for (const hosted of this.#busyReplicas) {
      const { replica } = hosted;
      if (replica !== this.coordination && replica.tryPostponeApply(now)) {
        this.#logCache.update(replica.raft);
        continue;
      }
      const isUrgent = replica === this.coordination || replica.raft.commit - replica.applied <= SHORT_BACKLOG_ENTRIES;
      // A steady flow of slow entries is a short backlog that never ends, so it must take turns with the long ones.
      (isUrgent && !hosted.hasOverrun ? urgent : backlogged).push(hosted);
    }
    // A leader serves nothing until it has applied the entries of earlier terms, so the replays of followers go last.
    if (backlogged.some(({ replica: { raft, applied } }) => raft.isLeader && raft.log.termAt(applied) !== raft.term)) {
      const canWait = ({ replica }: HostedReplica) => Number(!replica.raft.isLeader && !replica.hasCaughtUp);
      backlogged.sort((a, b) => canWait(a) - canWait(b));
    }
    const advanced: HostedReplica[] = [];
    let hasMore = false;
    for (const hosted of backlogged.length === 0 ? urgent : [...urgent, ...backlogged]) {
      const { replica } = hosted;
      const { applied: appliedBefore, suspended: wasSuspended } = replica;
      // No checkpoint can begin while a replica replays, so waiting for one would never end.
      const canDefer = appliedBefore < replica.raft.commit && !replica.suspended;
      const budgetBytes = canDefer ? this.#applyBudgetOf(replica) : Number.POSITIVE_INFINITY;
      const mustDefer = budgetBytes === 0;
      if (mustDefer) replica.deferApply();
      const hasBacklog = !mustDefer && replica.apply(deadline, budgetBytes);
      const hasApplied = replica.applied !== appliedBefore;
      if (hasApplied) hosted.hasOverrun = replica.hasCaughtUp && this.#host.now() >= deadline;
      if (hasApplied ? hasBacklog || hosted.hasOverrun : hasBacklog && wasSuspended) advanced.push(hosted);
      hasMore ||= hasBacklog;
      this.#hasProgress ||= hasApplied;
      if (hasApplied) this.changeCount++;
      if (wasSuspended && !replica.suspended) this.onStateReplaced();
      this.#logCache.update(replica.raft);
    }
    // Replicas that made progress, and still have a backlog or used up the time, go last in the next loop iteration.
    for (const hosted of advanced) if (this.#busyReplicas.delete(hosted)) this.#busyReplicas.add(hosted);
    this.#logCache.trim(() => this.#groupsIdleFirst());
    return hasMore;
  }

  #applyBudgetOf(replica: Replica): number {
    if (this.#dirtyLimit.isExceededBy(replica)) return 0;
    return this.#host.applyBudgetOf?.(replica) ?? Number.POSITIVE_INFINITY;
  }

  /** Proposes the queued commands, and the entries of leader tasks that are due. */
  propose(now: number): void {
    this.#leaderTasks.runNodeTasks(now);
    if (this.#areAllGroupsDue || now >= this.#earliestDueAt)
      for (const hosted of this.#hostedReplicas)
        if (this.#areAllGroupsDue || now >= hosted.dueAt) this.#busyReplicas.add(hosted);
    this.#areAllGroupsDue = false;
    this.#roundEndsAt = this.#round.poll(now);
    if (this.#roundEndsAt === 0 && this.#waitingForRound.size > 0) {
      for (const hosted of this.#waitingForRound) this.#busyReplicas.add(hosted);
      this.#waitingForRound.clear();
    }
    for (const { replica } of this.#busyReplicas) {
      this.#leaderTasks.run(replica, now);
      replica.reads.expire(now);
      if (replica === this.coordination) replica.flush(now);
      else if (replica.flush(now, this.#roundEndsAt > 0)) this.#round.onProposed(replica.raft, now);
    }
    this.multiRaft.sendDeferredEntriesIfDue(now);
    const { nextRound } = this.multiRaft;
    this.multiRaft.sendHeartbeatsIfDue(now, this.#busyGroups());
    this.#hasSentHeartbeats = this.multiRaft.nextRound !== nextRound;
  }

  /** Collects the output of all busy Raft groups, delivers read results, and starts loading requested entry batches. */
  takeOutput(): GroupsOutput {
    const messages: OutgoingMessage[] = [];
    const changes: RoleChange[] = [];
    const snapshots: GroupsOutput['snapshots'] = [];
    const repaired: GroupId[] = [];
    for (const { replica } of this.#busyReplicas) {
      const { raft } = replica;
      const output = raft.takeOutbox();
      if (!hasOutput(output)) continue;
      for (const message of output.messages) messages.push(message);
      for (const to of output.snapshotTargets) snapshots.push({ group: raft.id, to });
      if (output.isRepairComplete) repaired.push(raft.id);
      for (const batch of output.batchesToLoad) this.#loadEntryBatch(replica, batch);
      if (output.readResults.length > 0) replica.reads.onReadIndexResults(output.readResults);
      if (!output.hasStateChanged) continue;
      this.changeCount++;
      replica.onRaftStateChange();
      this.newReplicas.observe(replica);
      replica.counts.elections.observe(raft);
      changes.push(this.#recordRoleChange(raft, output.stepDownReason));
    }
    messages.push(...this.multiRaft.takeMessages());
    const hasProgress = this.#hasProgress || changes.length > 0;
    this.#hasProgress = false;
    return { messages, changes, snapshots, repaired, hasProgress };
  }

  get isBusy(): boolean {
    return this.#busyReplicas.size + this.#waitingForDisk.size > 0;
  }

  /** Returns the groups that may need a disk write, which the caller must begin. A group can occur twice. */
  readonly takeGroupsToWrite = (): RaftGroup[] => {
    const groups = this.#waitingForDisk.size === 0 ? [] : [...this.#waitingForDisk];
    if (groups.length > 0) this.#waitingForDisk.clear();
    for (const { replica } of this.#busyReplicas) if (replica.raft.needsWrite) groups.push(replica.raft);
    return groups;
  };

  #busyGroups(): RaftGroup[] {
    const groups: RaftGroup[] = [];
    for (const { replica } of this.#busyReplicas) groups.push(replica.raft);
    return groups;
  }

  /** Called at the end of each loop iteration. Marks finished groups idle, and returns the next monotonic deadline. */
  deadline(now: number): number {
    for (const hosted of this.#busyReplicas) {
      const { replica } = hosted;
      hosted.dueAt = Math.min(replica.deadline(now), this.#leaderTasks.deadline(replica));
      this.#earliestDueAt = Math.min(this.#earliestDueAt, hosted.dueAt, replica.raft.deadline());
      if (replica.isWaitingForRound) this.#waitingForRound.add(hosted);
      if (replica.raft.needsWrite) this.#waitingForDisk.add(replica.raft);
      if (!replica.hasWork) this.#busyReplicas.delete(hosted);
    }
    // A heartbeat round moves the deadlines of all groups led here. Recompute, or an idle node would wake early.
    if (
      now >= this.#earliestDueAt ||
      (this.#hasSentHeartbeats && this.#earliestDueAt <= this.multiRaft.nextHeartbeatAt)
    )
      this.#earliestDueAt = this.#hostedReplicas.reduce(
        (earliest, { dueAt }) => Math.min(earliest, dueAt),
        this.multiRaft.nextTickAt,
      );
    const roundEndsAt = this.#waitingForRound.size > 0 ? this.#roundEndsAt : Number.POSITIVE_INFINITY;
    return this.#areAllGroupsDue
      ? now
      : Math.min(
          this.#earliestDueAt,
          roundEndsAt,
          this.multiRaft.nextHeartbeatAt,
          now + this.sessionExpirer.timeUntilCheck(),
        );
  }

  #addReplica(id: GroupId, machine: GroupMachine, options: GroupsOptions): Replica {
    const markBusy = () => this.#busyReplicas.add(hosted);
    const raft: RaftGroup = createRaftGroup(
      id,
      this.#replicas.size,
      options,
      {
        onDirty: markBusy,
        thrift: this.multiRaft.thrift,
        bytesInFlightTo: (to) => this.multiRaft.bytesInFlightTo(to, raft),
        takeLinkTurn: (to) => this.multiRaft.linkTurns.takeTurn(to, raft),
        isPeerBehind: (peer) => this.#host.isPeerBehind?.(peer) ?? false,
        isAvoided: (member) => this.#host.isAvoided?.(member) ?? false,
      },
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
      slowestCommands: this.slowestCommands,
      onApplied: (source, applied, hasClient) => this.#leaderTasks.onApplied(source, applied, hasClient),
    });
    this.#replicas.set(id, replica);
    const hosted: HostedReplica = { replica, dueAt: 0 };
    this.#hostedReplicas.push(hosted);
    markBusy();
    return replica;
  }

  #groupsIdleFirst(): RaftGroup[] {
    const isBusy = (hosted: HostedReplica) => Number(this.#busyReplicas.has(hosted));
    return [...this.#hostedReplicas].sort((a, b) => isBusy(a) - isBusy(b)).map(({ replica }) => replica.raft);
  }

  /** Discards a group's state before it is replaced. Until then, the replica applies and serves nothing. */
  discardState(replica: Replica): void {
    if (replica === this.coordination) this.#leaderTasks.resetRevokers();
    replica.suspend(this.#machines.reset(replica.raft.id));
  }

  /** Called after a group's state was replaced, so that everything derived from that state is refreshed. */
  onStateReplaced(): void {
    this.#hasProgress = true;
    this.changeCount++;
    this.#leaderTasks.onStateReplaced();
  }

  /** Makes the next loop iteration visit every Raft group, including idle ones. */
  markAllDue(): void {
    this.#areAllGroupsDue = true;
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
