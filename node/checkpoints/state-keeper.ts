/**
 * Keeps the state of a node's groups on disk: writes checkpoints, sends snapshots to members that are far behind, installs those of leaders that are far ahead,
 * and moves bodies of messages out of memory when there are too many.
 */
import type { Message } from '../../protocol/messages.js';
import type { Damage, Installed, RepairState } from '../../protocol/node-state.js';
import type { RecoveredStorage } from '../groups/group-core.js';
import type { Groups, GroupsOutput } from '../groups/groups.js';
import type { GroupId, NodeId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import { isContainable } from '../replicas/stop.js';
import { SnapshotReceiver } from '../snapshots/receiver.js';
import { REBUILD_TERM, SnapshotSender } from '../snapshots/sender.js';
import type { CheckpointMetadata } from '../storage/checkpoint-head.js';
import type { StateStore } from '../world/state-store.js';
import type { Environment } from '../world/world.js';
import { BackupExporter } from './backups.js';
import { Checkpoints, type StorageBudgets } from './checkpoints.js';
import { StateLoader } from './loading.js';
import { NodeRepair } from './repair.js';
import { restoreCheckpoint } from './restore.js';

/** Least time between two checks of the size of memory and log, ms: there are thousands of turns in a second. */
const CHECK_INTERVAL_MS = 25;
/** The same while somebody waits for a checkpoint, or bodies are being read ahead. */
const URGENT_CHECK_INTERVAL_MS = 5;
/** The same while nothing is applied, and no checkpoint ends. */
const IDLE_CHECK_INTERVAL_MS = 1000;
/** Bytes of messages that are read ahead in one turn. */
const PREFETCH_BYTES = 256 << 10;
/** The share of the memory budget for bodies of messages. */
export const BODY_MEMORY_FRACTION = 3 / 8;

/** Log is kept for a lagging member that has answered within this time, ms. */
const CATCH_UP_WINDOW_MS = 5000;

/** A member under repair asks for terms at least this often, ms. */
const REPAIR_QUERY_WINDOW_MS = 3000;

/** What a state keeper needs from its node. */
export interface StateStorageHost {
  wake(): void;
  /** Called when what the node tells about itself has changed. */
  onStatusChanged(): void;
  send(to: NodeId, message: Message): void;
  /** Makes sure that there is a link to a member. */
  ensureConnected(to: NodeId): void;
  /** All other members. */
  peers(): readonly NodeId[];
  event(event: string, fields: Readonly<Record<string, unknown>>): void;
  /** True if the group's replica is stopped, and has requested its state from that member. */
  isRebuildSource(group: GroupId, member: NodeId): boolean;
  /** A snapshot has replaced the state of a stopped replica. */
  onRebuilt(replica: Replica): void;
  /** Records that the group is no longer damaged. */
  persistRepaired(group: GroupId, done: () => void): void;
  /** The node cannot go on. StorageError ROT means that its data is damaged. */
  fatal(error: Error): void;
}

/** What was found on disk, and the groups that it belongs to. */
export interface StateStorageOptions
  extends Pick<RecoveredStorage, 'store' | 'checkpointMetadata' | 'log' | 'corruptions'> {
  readonly groups: Groups;
  readonly budgets: StorageBudgets;
  /** True when data of this node was damaged. */
  readonly needsRepair: boolean;
}

export class StateStorage {
  readonly store: StateStore;
  readonly budgets: StorageBudgets;
  readonly corruptions: readonly Damage[];
  readonly checkpoints: Checkpoints;
  readonly snapshotSender: SnapshotSender;
  readonly snapshotReceiver: SnapshotReceiver;
  readonly backupExporter: BackupExporter;
  readonly #env: Environment;
  readonly #groups: Groups;
  readonly #host: StateStorageHost;
  /** By group, the snapshot that was installed last. */
  readonly #lastInstalled = new Map<GroupId, Installed>();
  readonly #loader: StateLoader;
  /** Replicas whose machines are loading rows from the state store. */
  readonly #restoring = new Set<Replica>();
  #repair: NodeRepair | null = null;
  /** Members under repair: when each first asked for terms, and when last. */
  readonly #repairingMembers = new Map<NodeId, { readonly since: number; at: number }>();
  #lastCheckAt = Number.NEGATIVE_INFINITY;
  /** Something was applied since then, or a checkpoint has ended. */
  #hasChanges = true;
  /** Bodies were read ahead then. */
  #isPrefetching = false;
  #isClosed = false;

  constructor(
    env: Environment,
    { store, checkpointMetadata, log, groups, budgets, needsRepair, corruptions }: StateStorageOptions,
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
    const { wake, onStatusChanged, send, event } = host;
    const fatal = (error: Error) => this.#fatal(error);
    this.checkpoints = new Checkpoints(store, checkpointMetadata, log, budgets, {
      replicas: () => groups.replicas(),
      replica: (group) => groups.replica(group),
      neededAfter: (group) =>
        Math.min(
          this.snapshotSender.retainedIndex(group),
          raftOf(group)?.lowestActiveMatch(CATCH_UP_WINDOW_MS, now()) ?? Number.POSITIVE_INFINITY,
        ),
      now,
      onProgress: () => {
        this.#hasChanges = true;
        onStatusChanged();
        wake();
      },
      fatal,
    });
    this.backupExporter = new BackupExporter(store, this.checkpoints, { now, fatal });
    this.snapshotSender = new SnapshotSender(store, {
      now,
      term: (group) => raftOf(group)?.term ?? 0,
      checkpoint: (group) => this.checkpoints.latestOf(group),
      send,
      onSent: (group, to, index, bytes, ms) => {
        event('snapshot sent', { group, to, index, bytes, ms: Math.round(ms) });
        raftOf(group)?.onSnapshotSent(to, index, now());
      },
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
      newSpace: () => this.checkpoints.allocateSpace(),
      whenCheckpointIdle: (group, begins) =>
        this.checkpoints.lockWhenIdle(group, () => begins() && this.#suspendReplica(group)),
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

  /** The state of this node's repair; null when there is none. */
  get repair(): RepairState | null {
    return this.#repair === null || this.#repair.isComplete
      ? null
      : { unheard: this.#repair.awaitedMembers, damaged: this.corruptions };
  }

  /** How long a member has been under repair, as far as it has told, ms; 0 when it is not. */
  repairDuration_ms(id: NodeId): number {
    const { since, at } = this.#repairingMembers.get(id) ?? { since: 0, at: Number.NEGATIVE_INFINITY };
    const now = this.#env.scheduler.now();
    return now - at < REPAIR_QUERY_WINDOW_MS ? now - since : 0;
  }

  /** The snapshot of a group that was installed last; null when there was none since the start. */
  lastInstalledSnapshot(group: GroupId): Installed | null {
    return this.#lastInstalled.get(group) ?? null;
  }

  /** True while a snapshot of the group is arriving or being installed. */
  isInstalling(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    if (replica?.stopped != null) return false;
    const isLoadingSnapshot = replica?.suspended === true && !this.#loader.isPending(replica);
    return isLoadingSnapshot || this.snapshotReceiver.isReceiving(group);
  }

  /** Restores every machine from its checkpoint, and calls `done` when all have their rows. The node may take part meanwhile. */
  load(done: () => void): void {
    const spaces = new Set<number>();
    for (const replica of this.#groups.replicas()) {
      const metadata = this.checkpoints.latestOf(replica.raft.id);
      if (metadata === undefined) continue;
      spaces.add(metadata.space);
      this.#loader.add(replica, metadata);
    }
    // Other spaces are left over from snapshots that were cut short or replaced.
    for (const space of this.store.spaces()) if (!spaces.has(space)) this.#dropSpace(space);
    this.#loader.loadAll((replica, metadata, onLoaded) => this.#restore(replica, metadata, onLoaded), done);
  }

  /** True if neither a checkpoint nor a snapshot nor a load is using the replica's rows in the state store. */
  isIdle(replica: Replica): boolean {
    const isLoading = this.#restoring.has(replica) || this.#loader.isPending(replica);
    return !isLoading && !this.checkpoints.isChanging(replica.raft.id);
  }

  /** Discards the state of an idle, stopped replica and loads its checkpoint. The replica then replays its log. */
  reload(replica: Replica): void {
    const metadata = this.checkpoints.latestOf(replica.raft.id);
    this.#groups.discardState(replica);
    if (metadata === undefined) replica.resume(0);
    else this.#restore(replica, metadata, () => {});
  }

  /** Takes from the cores' output what concerns snapshots and repair. */
  handleOutput({ snapshots, repaired, changes, hasProgress }: GroupsOutput): void {
    if (hasProgress) this.#hasChanges = true;
    if (snapshots.length > 0) this.#host.onStatusChanged();
    for (const { group, role, term } of changes) {
      if (role !== 'leader') this.snapshotSender.onLeadershipLost(group);
      // A snapshot that is being installed is not given up.
      if (this.#isReplaceable(group)) this.snapshotReceiver.onNewTerm(group, term);
    }
    for (const { group, to } of snapshots) this.snapshotSender.start(group, to);
    for (const group of repaired) this.#repair?.onReplicaRepaired(group);
  }

  /** Takes a message from a member. False when it is about something else. */
  receive(from: NodeId, message: Message): boolean {
    if (!this.#dispatch(from, message)) return false;
    this.#host.onStatusChanged();
    return true;
  }

  #dispatch(from: NodeId, message: Message): boolean {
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

  /** Called at the end of each turn. Returns when to call it again, monotonic ms. */
  poll(): number {
    const now = this.#env.scheduler.now();
    if (now >= this.#lastCheckAt + this.#checkInterval_ms()) {
      this.#lastCheckAt = now;
      this.#hasChanges = false;
      this.checkpoints.checkDue();
      this.#balanceBodyMemory();
    }
    if (this.checkpoints.writeSlice()) this.#host.wake();
    const nextCheckAt = this.checkpoints.hasRequests
      ? this.#lastCheckAt + URGENT_CHECK_INTERVAL_MS
      : Number.POSITIVE_INFINITY;
    return Math.min(
      nextCheckAt,
      this.backupExporter.expireIdle(),
      this.snapshotSender.onIterationEnd(),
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

  #checkInterval_ms(): number {
    if (this.checkpoints.hasRequests || (this.#hasChanges && this.#isPrefetching)) return URGENT_CHECK_INTERVAL_MS;
    return this.#hasChanges ? CHECK_INTERVAL_MS : IDLE_CHECK_INTERVAL_MS;
  }

  // Reads bodies into memory that will be wanted soon, and frees others, so that all shards together keep to the budget.
  #balanceBodyMemory(): void {
    const stores = [...this.#groups.messageStores()];
    this.#isPrefetching = stores.reduce((sum, store) => sum + store.prefetch(PREFETCH_BYTES), 0) > 0;
    const usedBytes = stores.reduce((sum, { indexed, resident }) => sum + indexed + resident, 0);
    if (usedBytes <= this.budgets.memory_budget * BODY_MEMORY_FRACTION) return;
    // Stores with few bytes in memory keep them. The others share what is left.
    let remainingBytes =
      this.budgets.memory_budget * BODY_MEMORY_FRACTION - stores.reduce((sum, { indexed }) => sum + indexed, 0);
    stores.sort((a, b) => a.resident - b.resident);
    stores.forEach((store, i) => {
      const share = Math.max(0, remainingBytes) / (stores.length - i);
      store.evictBodies(share);
      remainingBytes -= Math.min(store.resident, share);
    });
  }

  #recordRepairQuery(from: NodeId): void {
    const now = this.#env.scheduler.now();
    const previous = this.#repairingMembers.get(from);
    if (previous !== undefined && now - previous.at < REPAIR_QUERY_WINDOW_MS) previous.at = now;
    else this.#repairingMembers.set(from, { since: now, at: now });
  }

  #listTerms(): [GroupId, number][] {
    return [...this.#groups.multiRaft.groups.values()].map(({ id, term }) => [id, term]);
  }

  #listRemovedMembers(): NodeId[] {
    const { clusterMap, coordination } = this.#groups;
    return coordination.suspended ? [] : clusterMap.removedIds();
  }

  // A stopped replica may stay suspended indefinitely, and a snapshot is what ends that.
  #isReplaceable(group: GroupId): boolean {
    const replica = this.#groups.replica(group);
    if (replica === undefined) return false;
    return !replica.suspended || (replica.stopped !== null && this.isIdle(replica));
  }

  #canInstall(group: GroupId, index: number, leaderTerm: number): boolean {
    const replica = this.#groups.replica(group);
    if (replica === undefined || !this.#isReplaceable(group)) return false;
    const { raft, stopped, applied } = replica;
    if (leaderTerm !== REBUILD_TERM) return raft.canInstall(index, leaderTerm);
    // The result must be what a checkpoint of this replica could have been: committed here, and in a durable term.
    return stopped !== null && applied <= index && index <= raft.commit && raft.durableTerm === raft.term;
  }

  // The rows of another state are on their way into the state store, so the machine must not apply anything meanwhile.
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
      this.#lastInstalled.set(group, { index, bytes, ms });
      this.#host.event('snapshot installed', { group, index, bytes, ms });
    });
  }

  #restore(replica: Replica, metadata: CheckpointMetadata, done: (isLoaded: boolean) => void): void {
    const { scheduler } = this.#env;
    this.#restoring.add(replica);
    restoreCheckpoint(
      { scheduler, store: this.store, isClosed: () => this.#isClosed },
      replica.machine,
      metadata,
      (error) => {
        this.#restoring.delete(replica);
        if (error !== null && !isContainable(error)) return this.#fatal(error);
        replica.resume(metadata.index);
        // A row with a valid checksum that does not decode may be the same on every replica, so the store is kept.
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

  // Errors of a store that is being closed do not matter: unwritten rows only cost time at the next start.
  #fatal(error: Error): void {
    if (!this.#isClosed) this.#host.fatal(error);
  }
}
