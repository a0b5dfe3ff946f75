/** Manages a node's stored Raft state: checkpoints, snapshot transfers, repair, and eviction of message bodies. */

import type { DataCorruption, InstalledSnapshot, RepairState } from '../../../protocol/schema/node-state.js';
import type { WireMessage } from '../../../protocol/wire/messages.js';
import type { Environment } from '../../environment/environment.js';
import type { StateStore } from '../../environment/state-store.js';
import type { LogStart } from '../../raft/raft-log.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import type { NodeEvent } from '../../stats/node-event.js';
import type { CheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { CheckpointOverQuota } from '../../storage/disk-quota.js';
import { type Admission, DiskReserve, PRESSURE } from '../../storage/disk-reserve.js';
import { LongReaders } from '../../storage/long-readers.js';
import type { WriteAheadLog } from '../../storage/write-ahead-log.js';
import type { RecoveredStorage } from '../groups/create-raft-group.js';
import type { Groups, GroupsOutput } from '../groups/groups.js';
import type { Replica } from '../replicas/replica.js';
import { isConfinedToReplica } from '../replicas/stop.js';
import { SnapshotReceiver } from '../snapshots/receiver.js';
import { REBUILD_TERM, SnapshotSender } from '../snapshots/sender.js';
import { StalledFollowers } from '../snapshots/stalled-followers.js';
import { BackupExporter } from './backup-exporter.js';
import { Checkpoints, type StorageBudgets } from './checkpoints.js';
import { NodeRepair } from './node-repair.js';
import { restoreCheckpoint } from './restore.js';
import { StateLoader } from './state-loader.js';
import { UnfinishedJobs } from './unfinished-jobs.js';

/** Minimum interval between checks of memory and log size. A node runs thousands of loop iterations per second. */
const CHECK_INTERVAL_MS = 25;
/** Interval between checks of memory and log size while a caller awaits a checkpoint, or bodies are prefetched. */
const URGENT_CHECK_INTERVAL_MS = 5;
/** Interval between checks of memory and log size while no entry is applied and no checkpoint ends. */
const IDLE_CHECK_INTERVAL_MS = 1000;
const PREFETCH_BYTES = 256 << 10;
export const MESSAGE_BODY_MEMORY_FRACTION = 3 / 8;

/** Log entries are retained for a lagging member that has responded within this time. */
const LAGGING_MEMBER_TIMEOUT_MS = 5000;

/** In a larger cluster, each node stores only some shards, so its log gets entries from about this many leaders. */
const LEADERS_MAX = 3;

/** A member counts as under repair if it has queried this node's Raft terms within this time. */
const REPAIR_QUERY_WINDOW_MS = 3000;

/** A node restarts after one to three times this long, if a checkpoint is blocked by a quota. */
const OVER_QUOTA_DELAY_MS = 5000;

export interface StateStorageHost {
  wake(): void;
  onStatusChanged(): void;
  send(to: NodeId, message: WireMessage): void;
  ensureConnected(to: NodeId): void;
  peers(): readonly NodeId[];
  isConnected(peer: NodeId): boolean;
  /** True if the peer is connected and has reported that it is low on disk space. */
  isPeerLowOnSpace(peer: NodeId): boolean;
  /** Returns the disk space that the file contents take. */
  chunkBytes(): number;
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  /** True if the group's replica is stopped and has requested its state from `member`. */
  isRebuildSource(group: GroupId, member: NodeId): boolean;
  onRebuilt(replica: Replica): void;
  onCheckpointBegun(group: GroupId): void;
  persistRepaired(group: GroupId, done: () => void): void;
  /** Stops the node. A StorageError with the code ROT means that the node's data is corrupt. */
  fatal(error: Error): void;
}

export interface StateStorageOptions
  extends Pick<RecoveredStorage, 'store' | 'checkpointMetadata' | 'log' | 'corruptions'> {
  readonly groups: Groups;
  readonly budgets: StorageBudgets;
  readonly needsRepair: boolean;
  readonly quotaBytes?: number | undefined;
}

export class StateStorage {
  readonly store: StateStore;
  readonly budgets: StorageBudgets;
  readonly corruptions: readonly DataCorruption[];
  readonly reserve: DiskReserve;
  readonly #unfinishedJobs = new UnfinishedJobs();
  readonly checkpoints: Checkpoints;
  readonly snapshotSender: SnapshotSender;
  readonly snapshotReceiver: SnapshotReceiver;
  readonly backupExporter: BackupExporter;
  readonly longReaders: LongReaders;
  readonly #env: Environment;
  readonly #groups: Groups;
  readonly #host: StateStorageHost;
  readonly #lastSnapshotByGroup = new Map<GroupId, InstalledSnapshot>();
  readonly #loader: StateLoader;
  readonly #log: WriteAheadLog;
  readonly #stalledFollowers: StalledFollowers;
  /** The bytes that the log and incoming snapshots had written when they were last reported to the reserve. */
  #reportedBytes = 0;
  readonly #restoringReplicas = new Set<Replica>();
  /** The shards whose rows `tryDiscardFormerShards` is deleting. */
  readonly #discardingGroups = new Set<GroupId>();
  #repair: NodeRepair | null = null;
  /** For each member under repair, the monotonic times of its first and its latest query for terms. */
  readonly #repairQueryTimesByMember = new Map<NodeId, { readonly since: number; at: number }>();
  #lastCheckAt = Number.NEGATIVE_INFINITY;
  /** True if an entry was applied or a checkpoint has ended since the last check. */
  #hasChanges = true;
  #transfersDueAt = 0;
  #isPrefetching = false;
  #overQuotaRestartAt: number | null = null;
  #isClosed = false;

  constructor(
    env: Environment,
    { store, checkpointMetadata, log, groups, budgets, needsRepair, corruptions, quotaBytes }: StateStorageOptions,
    host: StateStorageHost,
  ) {
    this.#env = env;
    this.store = store;
    this.budgets = budgets;
    this.corruptions = corruptions;
    this.#groups = groups;
    this.#host = host;
    this.#loader = new StateLoader(groups.coordination);
    const now = () => env.scheduler.now();
    const raftOf = (group: GroupId) => groups.replica(group)?.raft;
    const entriesNeededAfter = (group: GroupId, isIncluded: (member: string) => boolean) =>
      Math.min(
        this.snapshotSender.logNeededAfter(group, isIncluded),
        raftOf(group)?.lowestActiveMatchIndex(LAGGING_MEMBER_TIMEOUT_MS, now(), isIncluded) ?? Number.POSITIVE_INFINITY,
      );
    const { wake, onStatusChanged, send, event } = host;
    const fatal = (error: Error) => this.#fatal(error);
    this.#log = log;
    this.reserve = this.#createReserve(quotaBytes);
    this.#stalledFollowers = this.#createStalledFollowers();
    this.checkpoints = new Checkpoints(store, checkpointMetadata, log, budgets, {
      reserve: this.reserve,
      replicas: () => groups.replicas(),
      replica: (group) => groups.replica(group),
      observe: (group) => {
        host.onCheckpointBegun(group);
        return this.snapshotSender.observeCheckpoint(group);
      },
      isDelayed: (group) => this.reserve.isProbing || this.snapshotSender.isDelayingCheckpoint(group),
      entriesNeededAfter: (group) => entriesNeededAfter(group, () => true),
      entriesAwaitedAfter: (group) => entriesNeededAfter(group, (id) => !groups.clusterMap.avoidanceOf(id)),
      now,
      onProgress: () => {
        this.#hasChanges = true;
        this.reserve.measureSoon();
        onStatusChanged();
        wake();
      },
      fatal,
    });
    this.longReaders = new LongReaders(store, (fields) => event('reader aborted', fields));
    this.backupExporter = new BackupExporter(store, this.checkpoints, {
      longReaders: this.longReaders,
      now,
      event,
      fatal,
    });
    this.snapshotSender = new SnapshotSender(store, {
      now,
      term: (group) => raftOf(group)?.term ?? 0,
      checkpoint: (group) => this.checkpoints.latestOf(group),
      checkpointPhase: (group) => this.checkpoints.phaseOf(group),
      isNeeded: (group, to) => raftOf(group)?.needsSnapshot(to, now()) ?? false,
      send,
      onSent: (group, to, index, bytes, ms) => {
        event('snapshot sent', { group, to, index, bytes, ms: Math.round(ms) });
        // If the member has requested the snapshot, the leader is backing off from appends that it has ignored.
        if (raftOf(group)?.needsSnapshot(to, now()) === false) this.#resumeReplication(group, to);
        raftOf(group)?.onSnapshotSent(to, index, now());
      },
      onAborted: (group, to, cause, bytes) => event('snapshot failed', { group, to, cause, bytes }),
      onFailed: (group, to) => {
        onStatusChanged();
        raftOf(group)?.onSnapshotFailed(to, now());
      },
      fatal,
    });
    this.snapshotReceiver = new SnapshotReceiver(store, {
      now,
      send,
      acceptLeader: (group, from, term) => raftOf(group)?.onHeartbeat(from, term, 0, 0, now()) === null,
      wantsSnapshot: (group, index) => (raftOf(group)?.commit ?? index) < index && this.#isReplaceable(group),
      wantsRebuild: (group, from, index) =>
        host.isRebuildSource(group, from) &&
        index >= (groups.replica(group)?.applied ?? 0) &&
        this.#isReplaceable(group),
      canInstall: (group, index, leaderTerm) => this.#canInstall(group, index, leaderTerm),
      commitIndex: (group) => raftOf(group)?.commit ?? 0,
      isDiscarded: (group) => this.checkpoints.isDiscarded(group),
      reserveBytes: () => this.reserve.space.reserveBytes,
      hasSpaceFor: (bytes) => this.reserve.canStoreSnapshot(bytes),
      tryDiscardState: (group, offered, bytes, done) => this.#tryDiscardState(group, offered, bytes, done),
      onNoSpace: (group) => event('disk full', { waiting: 'snapshot', group }),
      newSpace: () => this.checkpoints.allocateKeySpace(),
      whenCheckpointIdle: (group, begins) =>
        this.checkpoints.beginInstallWhenIdle(group, () => begins() && this.#suspendReplica(group)),
      onInstalled: (group, metadata, leaderTerm, bytes, since) =>
        this.#install(group, metadata, leaderTerm, bytes, since),
      onUnreadable: (group, from, { message }) => event('snapshot unreadable', { group, from, error: message }),
      fatal,
    });
    if (!needsRepair) return;
    const unrepaired = [...groups.multiRaft.groups.values()].filter(({ isRepairing }) => isRepairing);
    this.#repair = new NodeRepair(unrepaired, host.peers, {
      now,
      send,
      ensureConnected: host.ensureConnected,
      persistRepaired: host.persistRepaired,
      isMemberOf: (group) => {
        const replica = groups.replica(group);
        return replica !== undefined && groups.isMemberOf(replica);
      },
      onComplete: () => {
        event('repaired', {});
        onStatusChanged();
        wake();
      },
    });
  }

  /** True if this node must take no new data, because of its reserve or because a write or a snapshot did not fit. */
  get isLowOnSpace(): boolean {
    return this.reserve.isRefusing || this.#isWriteBlocked || this.snapshotReceiver.isOutOfSpace;
  }

  /** A value of `PRESSURE`. */
  get pressure(): number {
    if (!this.isLowOnSpace) return PRESSURE.none;
    if (this.#isWriteBlocked || this.reserve.isExhausted) return PRESSURE.exhausted;
    return this.reserve.isOverdrawn ? PRESSURE.overdrawn : PRESSURE.low;
  }

  get #isWriteBlocked(): boolean {
    return this.#log.spaceStatus() !== 'ok' || this.store.isDiskFull;
  }

  /** The status of this node's repair; null if no repair is in progress. */
  get repair(): RepairState | null {
    return this.#repair === null || this.#repair.isComplete
      ? null
      : { unheard: this.#repair.membersYetToReport, damaged: this.corruptions };
  }

  /** Accounts for the disk space of a command that adds data, unless the command must wait. */
  admitCommand(bytes: number): Admission {
    return this.checkpoints.isWaitingForFollower ? 'backlog' : this.reserve.admitCommand(bytes);
  }

  /**
   * Returns how many bytes of entries a replica can apply now, or 0 if it must wait for a checkpoint. A follower that
   * catches up would otherwise build a transaction that never fits. So would a purge, because even a deletion copies
   * the pages that it changes.
   */
  applyBudgetOf(replica: Replica): number {
    const { checkpointBytesMax } = this.reserve;
    if (checkpointBytesMax > this.budgets.memory_budget || replica === this.#groups.coordination)
      return Number.POSITIVE_INFINITY;
    const leftBytes = checkpointBytesMax - replica.machine.dirtyBytes;
    if (leftBytes > 0) return leftBytes;
    // If no checkpoint can run, only further entries can help, by deleting the rows that do not fit.
    const isBlocked = !this.checkpoints.isRunning && !this.checkpoints.hasSpaceFor(replica);
    if (this.#isWriteBlocked || isBlocked) return Number.POSITIVE_INFINITY;
    if (!this.reserve.hasBacklog) this.reserve.measureSoon();
    return 0;
  }

  /** Returns how long a member has been under repair, judging by its queries for terms; 0 if it is not. */
  repairDuration_ms(id: NodeId): number {
    const { since, at } = this.#repairQueryTimesByMember.get(id) ?? { since: 0, at: Number.NEGATIVE_INFINITY };
    const now = this.#env.scheduler.now();
    return now - at < REPAIR_QUERY_WINDOW_MS ? now - since : 0;
  }

  /** Returns the group's most recently installed snapshot; null if there was none since the node started. */
  lastInstalledSnapshot(group: GroupId): InstalledSnapshot | null {
    return this.#lastSnapshotByGroup.get(group) ?? null;
  }

  /** True while the replica needs, receives or loads a snapshot. */
  isInstalling(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    if (replica?.stopped != null)
      return replica.stopped.cause === 'discarded' && this.#groups.isCurrentReplica(replica);
    const isLoadingSnapshot = replica?.suspended === true && !this.#loader.isPending(replica);
    return isLoadingSnapshot || this.snapshotReceiver.progressOf(group) !== undefined;
  }

  /** Restores every state machine from its checkpoint, then calls `done`. Raft can run during the load. */
  load(done: () => void): void {
    const spaces = new Set<number>();
    for (const replica of this.#groups.replicas()) {
      if (this.checkpoints.isDiscarded(replica.raft.id))
        this.#stopWithoutState(replica, this.checkpoints.indexOf(replica.raft.id));
      const metadata = this.checkpoints.latestOf(replica.raft.id);
      if (metadata === undefined) continue;
      spaces.add(metadata.space);
      this.#loader.add(replica, metadata);
    }
    // Any other key space is left over from an interrupted or superseded snapshot.
    for (const space of this.store.spaces()) if (!spaces.has(space)) this.#dropSpace(space);
    this.#loader.loadAll((replica, metadata, onLoaded) => this.#restore(replica, metadata, onLoaded), done);
  }

  /** True if no checkpoint, snapshot or load is using the replica's rows in the state store. */
  isIdle(replica: Replica): boolean {
    const isLoading = this.#restoringReplicas.has(replica) || this.#loader.isPending(replica);
    return !isLoading && !this.checkpoints.isChanging(replica.raft.id);
  }

  /** Discards the state of an idle, stopped replica and loads its checkpoint. The replica then replays its log. */
  reload(replica: Replica): void {
    const metadata = this.checkpoints.latestOf(replica.raft.id);
    this.#groups.discardState(replica);
    if (metadata === undefined) replica.resume(0);
    else this.#restore(replica, metadata, () => {});
  }

  /**
   * Begins to delete the state of the shards that have moved to other nodes, and returns those whose state still
   * exists. If such a shard returns, its leader sends a snapshot.
   */
  tryDiscardFormerShards(): GroupId[] {
    const remaining = new Set(this.#discardingGroups);
    for (const replica of this.#groups.shards()) {
      const { raft, applied } = replica;
      if (this.#groups.isCurrentReplica(replica) || applied === 0 || replica.stopped?.cause === 'discarded') continue;
      remaining.add(raft.id);
      const isReady = replica.stopped === null && !replica.suspended && this.isIdle(replica) && !raft.isLeader;
      if (!this.#groups.hasLeft(replica) || !isReady || raft.durableTerm < raft.term || this.store.isDiskFull) continue;
      this.#host.event('obsolete state discarded', { group: raft.id, index: applied });
      this.#discardingGroups.add(raft.id);
      this.checkpoints.discard(replica, () => this.#discardingGroups.delete(raft.id));
      this.#stopWithoutState(replica, applied);
    }
    return [...remaining];
  }

  /** Handles the parts of the Raft output that concern snapshots and repair. */
  handleOutput({ snapshots, repaired, changes, hasProgress }: GroupsOutput): void {
    if (hasProgress) this.#hasChanges = true;
    if (snapshots.length + repaired.length + changes.length === 0) return;
    this.#transfersDueAt = 0;
    if (snapshots.length > 0) this.#host.onStatusChanged();
    for (const { group, role, term } of changes) {
      if (role !== 'leader') this.snapshotSender.onLeadershipLost(group);
      // A new term aborts an incoming snapshot, unless the snapshot is already being installed.
      if (this.#isReplaceable(group)) this.snapshotReceiver.onNewTerm(group, term);
    }
    for (const { group, to } of snapshots) this.snapshotSender.start(group, to);
    for (const group of repaired) this.#repair?.onReplicaRepaired(group);
  }

  /** Handles a peer's snapshot or repair message. Returns false for any other kind of message. */
  receive(from: NodeId, message: WireMessage): boolean {
    if (!this.#dispatch(from, message)) return false;
    this.#host.onStatusChanged();
    return true;
  }

  #dispatch(from: NodeId, message: WireMessage): boolean {
    switch (message.kind) {
      case 'snapshot_offer':
        this.snapshotReceiver.onOffer(from, message);
        return true;
      case 'snapshot_rows':
        this.snapshotReceiver.onRows(from, message);
        return true;
      case 'snapshot_ack':
        this.snapshotSender.onAck(from, message);
        return true;
      case 'terms_ask':
        this.#recordRepairQuery(from);
        this.#host.send(from, { kind: 'terms', groups: this.#listTerms(), removed: this.#listRemovedMembers() });
        return true;
      case 'terms':
        this.#repair?.onTerms(from, message.groups, message.removed);
        return true;
      default:
        return false;
    }
  }

  /** Called at the end of each loop iteration. Returns the monotonic time at which to call it again. */
  poll(now: number, isMaintenanceDue: boolean): number {
    const isCheckDue =
      now >= this.#lastCheckAt + URGENT_CHECK_INTERVAL_MS && now >= this.#lastCheckAt + this.#checkInterval_ms();
    if (isCheckDue) {
      this.#lastCheckAt = now;
      this.#hasChanges = false;
      this.checkpoints.checkDue();
      this.#balanceBodyMemory();
    }
    if (this.checkpoints.writeSlice()) this.#host.wake();
    // The messages and admin requests that give a transfer work make the maintenance due.
    if (isMaintenanceDue || isCheckDue || now >= this.#transfersDueAt) this.#transfersDueAt = this.#pollTransfers(now);
    const writtenBytes = this.#log.writtenBytes + this.snapshotReceiver.receivedBytes;
    this.reserve.onWritten(writtenBytes - this.#reportedBytes);
    this.#reportedBytes = writtenBytes;
    if (this.#unfinishedJobs.isOutdated && Number.isFinite(this.reserve.space.availableBytes))
      this.reserve.measureSoon();
    const nextCheckAt = this.checkpoints.hasRequests
      ? this.#lastCheckAt + URGENT_CHECK_INTERVAL_MS
      : Number.POSITIVE_INFINITY;
    return Math.min(nextCheckAt, this.reserve.poll(now), this.#transfersDueAt);
  }

  /** Continues snapshots, backups and the repair. Returns the monotonic time of their next work. */
  #pollTransfers(now: number): number {
    this.#stalledFollowers.poll(now);
    return Math.min(
      this.backupExporter.expireIdle(),
      this.snapshotSender.onIterationEnd(),
      this.snapshotReceiver.expireSilent(),
      this.#repair?.poll() ?? Number.POSITIVE_INFINITY,
    );
  }

  close(done: () => void): void {
    this.#isClosed = true;
    this.checkpoints.close();
    this.backupExporter.close();
    this.snapshotSender.close();
    this.snapshotReceiver.close();
    this.store.close(done);
  }

  /** Gives the checkpoint time to use the space of deleted segments. The delay is random, so that nodes take turns. */
  #restartIfOverQuota(): void {
    const { quotaBytes } = this.reserve;
    const now = this.#env.scheduler.now();
    if (!this.store.isDiskFull || !Number.isFinite(quotaBytes)) this.#overQuotaRestartAt = null;
    else this.#overQuotaRestartAt ??= now + OVER_QUOTA_DELAY_MS * (1 + 2 * (this.#env.random.uint32() / 2 ** 32));
    if (now >= (this.#overQuotaRestartAt ?? Number.POSITIVE_INFINITY))
      this.#host.fatal(new CheckpointOverQuota(quotaBytes));
  }

  #createReserve(quotaBytes: number | undefined): DiskReserve {
    const { wake, onStatusChanged, event, peers } = this.#host;
    let hasSeenFreeSpace = false;
    return new DiskReserve(
      this.#env.files,
      this.#log.directory,
      this.budgets.log_budget,
      {
        now: () => this.#env.scheduler.now(),
        usage: () => ({
          ...this.store.usage(),
          reclaimableBytes: this.longReaders.reclaimableBytes,
          unfinished: this.#unfinishedJobs.count(this.#groups, this.checkpoints, this.reserve.isRefusing),
          dirtyBytes: this.checkpoints.unflushedBytes,
          isCheckpointBlocked: this.checkpoints.isBlocked,
          unappliedBytes: [...this.#groups.replicas()].reduce((sum, replica) => sum + unappliedBytesOf(replica), 0),
        }),
        logFileBytes: () => this.#log.fileBytes(),
        storedBytes: () => this.#log.fileBytes() + this.store.usage().fileBytes + this.#host.chunkBytes(),
        isWriteBlocked: () => this.#isWriteBlocked,
        isCheckpointing: () => this.checkpoints.isRunning && !this.store.isDiskFull,
        onQuotaFound: (limit_bytes) => event('disk quota reached', { limit_bytes }),
        leaderCount: () => Math.min(peers().length + 1, LEADERS_MAX),
        onMeasured: () => {
          if (this.#isClosed) return;
          if (this.longReaders.enforce(this.reserve.readerLimits)) this.reserve.measureSoon();
          this.#log.setSpace(this.reserve.logLimits);
          // After a start without a free byte, do not wait for a checkpoint to fail: LMDB can crash on a failed write.
          hasSeenFreeSpace ||= this.reserve.logLimits.freeBytes > 0;
          if (!hasSeenFreeSpace || this.store.isDiskFull || this.checkpoints.isBlocked) this.#log.yieldSpace();
          wake();
          if (quotaBytes === undefined) this.#restartIfOverQuota();
        },
        onRefusalChanged: (data, isRefusing) => {
          event(`${isRefusing ? 'refusing' : 'accepting'} new ${data}`, {
            reserve_bytes: this.reserve.space.reserveBytes,
          });
          onStatusChanged();
        },
      },
      quotaBytes,
    );
  }

  #createStalledFollowers(): StalledFollowers {
    return new StalledFollowers({
      ledGroups: () =>
        this.#host.peers().some(this.#host.isPeerLowOnSpace)
          ? [...this.#groups.shards()].map(({ raft }) => raft).filter(({ isLeader }) => isLeader)
          : [],
      isLowOnSpace: this.#host.isPeerLowOnSpace,
      isSendingSnapshot: () => this.snapshotSender.activeCount > 0 || this.checkpoints.hasRequests,
      resumeReplication: (group, to) => this.#resumeReplication(group, to),
      sendSnapshot: (group, to) => {
        const replica = this.#groups.replica(group);
        this.checkpoints.request(group, replica?.applied ?? 0, () => {
          if (replica?.raft.isLeader) this.snapshotSender.start(group, to);
        });
      },
    });
  }

  #resumeReplication(group: GroupId, to: NodeId): void {
    if (this.#host.isConnected(to)) this.#groups.replica(group)?.raft.onConnected(to, this.#env.scheduler.now());
    this.#host.wake();
  }

  #checkInterval_ms(): number {
    if (this.checkpoints.hasRequests || (this.#hasChanges && this.#isPrefetching)) return URGENT_CHECK_INTERVAL_MS;
    const areCommandsWaiting = this.reserve.hasBacklog || this.checkpoints.isWaitingForFollower;
    const isAwaited = areCommandsWaiting || this.#log.hasRetiredSegments;
    return this.#hasChanges || isAwaited ? CHECK_INTERVAL_MS : IDLE_CHECK_INTERVAL_MS;
  }

  // Prefetches message bodies that will be needed soon, and evicts others to keep all shards within the budget.
  #balanceBodyMemory(): void {
    const stores = this.#groups.messageStores();
    this.#isPrefetching = stores.reduce((sum, store) => sum + store.prefetch(PREFETCH_BYTES), 0) > 0;
    const usedBytes = stores.reduce((sum, { indexed, resident }) => sum + indexed + resident, 0);
    if (usedBytes <= this.budgets.memory_budget * MESSAGE_BODY_MEMORY_FRACTION) return;
    // Message stores below their equal share keep their bodies. The other stores split the remaining budget.
    let remainingBytes =
      this.budgets.memory_budget * MESSAGE_BODY_MEMORY_FRACTION - stores.reduce((sum, { indexed }) => sum + indexed, 0);
    stores.sort((a, b) => a.resident - b.resident);
    stores.forEach((store, i) => {
      const share = Math.max(0, remainingBytes) / (stores.length - i);
      store.evictBodies(share);
      remainingBytes -= Math.min(store.resident, share);
    });
  }

  #recordRepairQuery(from: NodeId): void {
    const now = this.#env.scheduler.now();
    const previous = this.#repairQueryTimesByMember.get(from);
    if (previous !== undefined && now - previous.at < REPAIR_QUERY_WINDOW_MS) previous.at = now;
    else this.#repairQueryTimesByMember.set(from, { since: now, at: now });
  }

  #listTerms(): [GroupId, number][] {
    return [...this.#groups.multiRaft.groups.values()].map(({ id, term }) => [id, term]);
  }

  #listRemovedMembers(): NodeId[] {
    const { clusterMap, coordination } = this.#groups;
    return coordination.suspended ? [] : clusterMap.removedIds();
  }

  // A stopped replica may stay suspended indefinitely, so it must be able to accept a snapshot, which resumes it.
  #isReplaceable(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    if (replica === undefined) return false;
    return !replica.suspended || (replica.stopped !== null && this.isIdle(replica));
  }

  #canInstall(group: GroupId, index: number, leaderTerm: number): boolean {
    const replica = this.#groups.replica(group);
    if (replica === undefined || !this.#isReplaceable(group)) return false;
    const { raft, stopped, applied } = replica;
    // A snapshot for a rebuild must qualify as this replica's own checkpoint: committed locally, and in a durable term.
    const canRebuild = stopped !== null && applied <= index && index <= raft.commit && raft.durableTerm === raft.term;
    if (leaderTerm === REBUILD_TERM) return canRebuild;
    // The log of a stopped replica can overtake the leader's snapshot, whose state the replica still needs.
    return raft.canInstall(index, leaderTerm) || (canRebuild && applied < index);
  }

  #tryDiscardState(group: GroupId, offered: LogStart, bytes: number, done: () => void): boolean {
    const { reserveBytes } = this.reserve.space;
    // Discard before the file grows into the last space, because the file never shrinks and the log needs that space.
    if (this.reserve.canStore(bytes, reserveBytes / 2)) return false;
    const replica = this.#groups.replica(group);
    // The node cannot serve without the coordination group.
    if (replica === undefined || replica === this.#groups.coordination) return false;
    const { fileBytes, unusedBytes } = this.store.usage();
    // If other data has filled the disk, deleting a small state would not help.
    const wouldHelp = this.checkpoints.latestOf(group) !== undefined && fileBytes - unusedBytes > reserveBytes / 2;
    const isReady = replica.stopped === null && !replica.suspended;
    if (
      !replica.raft.canDiscardState(offered) ||
      !wouldHelp ||
      !isReady ||
      !this.isIdle(replica) ||
      this.store.isDiskFull
    )
      return false;
    this.#host.event('obsolete state discarded', { group, index: replica.applied, snapshot: offered.index });
    this.checkpoints.discard(replica, () => {
      this.reserve.measureSoon();
      this.#host.wake();
      done();
    });
    this.#stopWithoutState(replica, replica.applied);
    return true;
  }

  #stopWithoutState(replica: Replica, index: number): void {
    replica.resume(index);
    replica.suspend(replica.machine);
    replica.stop({ cause: 'discarded', index, term: replica.raft.log.termAt(index) ?? 0, operation: '', error: '' });
  }

  // The snapshot's rows are being written to the state store, so the state machine must not apply entries.
  #suspendReplica(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    replica?.suspend(replica.machine);
    return true;
  }

  #install(group: GroupId, metadata: CheckpointMetadata, leaderTerm: number, bytes: number, startedAt: number): void {
    const replica = this.#groups.replica(group);
    if (replica === undefined) return;
    const { index, term, time, configuration } = metadata;
    const now = this.#env.scheduler.now();
    // A rebuild replaces only the state: the log already has all entries that the snapshot covers.
    if (leaderTerm === REBUILD_TERM) replica.raft.onApplied(index);
    else if (!replica.raft.installSnapshot({ index, term, time, configuration, leaderTerm }, now))
      throw new Error(`a snapshot of ${group} at index ${index} was written to the state store, but Raft rejected it`);
    this.#groups.discardState(replica);
    this.checkpoints.onSnapshotInstalled(group, metadata);
    const { stopped } = replica;
    this.#restore(replica, metadata, (isLoaded) => {
      if (!isLoaded) return;
      if (stopped !== null) this.#host.onRebuilt(replica);
      if (leaderTerm === REBUILD_TERM) return;
      const ms = Math.round(this.#env.scheduler.now() - startedAt);
      this.#lastSnapshotByGroup.set(group, { index, bytes, ms });
      this.#host.event('snapshot installed', { group, index, bytes, ms });
    });
  }

  #restore(replica: Replica, metadata: CheckpointMetadata, done: (isLoaded: boolean) => void): void {
    const { scheduler } = this.#env;
    this.#restoringReplicas.add(replica);
    restoreCheckpoint(
      { scheduler, store: this.store, isClosed: () => this.#isClosed },
      replica.machine,
      metadata,
      (error) => {
        this.#restoringReplicas.delete(replica);
        if (error !== null && !isConfinedToReplica(error)) return this.#fatal(error);
        replica.resume(metadata.index);
        // A row with a valid checksum that cannot be decoded may be identical on every replica, so the store is kept.
        if (error !== null) replica.fail('rows', error);
        this.#groups.onStateReplaced();
        done(error === null);
      },
    );
  }

  #dropSpace(space: number): void {
    this.store.drop(space, (error) => {
      if (error !== null) this.#fatal(error);
    });
  }

  // Ignore errors while the state store is closing: unwritten rows only make the next start slower.
  #fatal(error: Error): void {
    if (!this.#isClosed) this.#host.fatal(error);
  }
}

function unappliedBytesOf({ raft: { log }, applied }: Replica): number {
  return log.bytesFrom(applied + 1);
}
