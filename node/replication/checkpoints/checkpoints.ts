/**
 * Writes the state of each Raft group to the state store, one group at a time, so that startup need not replay the
 * whole log. Only entries that a flushed checkpoint covers are compacted, and some are kept for briefly absent members.
 */

import { DurationHistogram, Histogram } from '../../../protocol/util/histogram.js';
import { RULES_V3, rowsVersionOf } from '../../engine/rules.js';
import type { CheckpointView } from '../../engine/tables/checkpoint-view.js';
import { occupiedBytes, type StateStore, type StoreTransaction } from '../../environment/state-store.js';
import type { GroupId } from '../../raft/types.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import type { DiskReserve } from '../../storage/disk-reserve.js';
import type { SegmentPin } from '../../storage/segment-inventory.js';
import type { WriteAheadLog } from '../../storage/write-ahead-log.js';
import type { Replica } from '../replicas/replica.js';
import type { CheckpointPhase } from '../snapshots/live-reader.js';
import type { CheckpointObserver } from '../snapshots/sender.js';

export interface StorageBudgets {
  /** Maximum memory in bytes for messages, and for rows that are not yet in the state store. */
  readonly memory_budget: number;
  /** Size limit of the write-ahead log on disk, in bytes. */
  readonly log_budget: number;
}

/** Bytes of rows encoded per loop iteration: about 1 ms of work. */
const SLICE_BYTES = 128 << 10;
/**
 * A checkpoint is due if a restart would replay more log bytes than this, or than `REPLAY_LOG_FRACTION` of the
 * `log_budget` setting.
 */
const REPLAY_BYTES_MAX = 64 << 20;
const REPLAY_LOG_FRACTION = 1 / 8;
/** A checkpoint is due if rows that are not yet in the state store exceed this fraction of the memory budget. */
const DIRTY_MEMORY_FRACTION = 1 / 16;
/**
 * So that a lightly loaded cluster restarts quickly, a checkpoint is also due above this replay size: once the group
 * has applied nothing for `IDLE_CHECKPOINT_DELAY_MS`, or `BUSY_CHECKPOINT_INTERVAL_MS` after its last checkpoint began.
 */
const REPLAY_BYTES_MIN = 64 << 10;
const IDLE_CHECKPOINT_DELAY_MS = 5000;
const BUSY_CHECKPOINT_INTERVAL_MS = 10_000;
/**
 * A large state store takes seconds to load, which leaves a restart less time for the log. Its checkpoints are
 * therefore due sooner. That would waste CPU time on a small store, whose rows are often deleted within seconds.
 */
const LARGE_STORE_BYTES = 128 << 20;
const LARGE_STORE_REPLAY_BYTES = 1 << 20;
const LARGE_STORE_INTERVAL_MS = 2000;
/**
 * A group below `REPLAY_BYTES_MIN` is checkpointed once the log has grown by this much, so that it pins no old segment.
 * If a large checkpoint does not fit, it blocks all others, and only deleting such segments gives it space.
 */
const QUIET_GROUP_LOG_BYTES = 16 << 20;
/** On a nearly full disk, a changed group is checkpointed this often, because only that frees deleted rows. */
const LOW_SPACE_CHECKPOINT_INTERVAL_MS = 1000;
/** Above this fraction of the log budget, a checkpoint is due for the group that pins the oldest segment. */
const RETAINED_LOG_FRACTION = 1 / 2;
/**
 * Unapplied entries also pin old segments, and no checkpoint covers them, so they are rewritten at the end of the log.
 * They may use only this fraction of the retained log, or it would fill up again. The limit is higher in a group that
 * this node has left, because no new entries arrive there.
 */
const LOG_REWRITE_FRACTION = 1 / 4;
const NON_MEMBER_REWRITE_FRACTION = 1 / 2;
/** The log may grow to this multiple of its budget while members that are catching up need its old entries. */
const CATCH_UP_BUDGET_FACTOR = 2;
/** Commands stop waiting for a lagging member if it still needs the same segment after this time. */
const FOLLOWER_WAIT_MS_MAX = 2000;
/** Limit on entry batches in all Raft logs. Each batch's location is in memory, and even a short log can have many. */
export const ENTRY_BATCHES_MAX = 200_000;

/** Key spaces are allocated from 1. */
const NO_KEY_SPACE = 0;

export interface CheckpointsHost {
  readonly reserve: Pick<DiskReserve, 'isRefusing' | 'isRefusingKeys' | 'hasBacklog' | 'logLimits' | 'canStore'>;
  now(): number;
  replicas(): Iterable<Replica>;
  replica(group: GroupId): Replica | undefined;
  /** Returns the index after which other members still need the entries of the group's log. */
  entriesNeededAfter(group: GroupId): number;
  /** Like `entriesNeededAfter`, but ignores slow and drained members, for which commands must not wait. */
  entriesAwaitedAfter(group: GroupId): number;
  /** Called when a checkpoint begins. */
  observe?(group: GroupId): CheckpointObserver | undefined;
  /** True if the group's next checkpoint must wait, so that an outgoing snapshot can end. */
  isDelayed?(group: GroupId): boolean;
  /** Called after a checkpoint was requested or has ended, or the log was compacted. */
  onProgress(): void;
  /** Called if the state store can no longer be written. */
  fatal(error: Error): void;
}

interface RunningCheckpoint {
  readonly replica: Replica;
  readonly metadata: CheckpointMetadata;
  readonly termAtStart: number;
  readonly startedAt: number;
  /** The replica's `dirtyBytes` when the checkpoint began. */
  readonly dirtyBytes: number;
  readonly view: CheckpointView;
  readonly transaction: StoreTransaction;
  readonly observer: CheckpointObserver | undefined;
  bytes: number;
  hasAllRows: boolean;
  isCommitting: boolean;
  readonly onFlushed: CheckpointCallback | undefined;
}

/** During the call, the state store holds exactly this checkpoint's rows. Receives null if the checkpoint failed. */
type CheckpointCallback = (metadata: CheckpointMetadata | null) => void;

export class Checkpoints {
  writtenCount = 0;
  /** Durations of checkpoints, from their start until they are flushed. */
  readonly durations = new DurationHistogram();
  /** Sizes of checkpoints, in bytes of rows. */
  readonly sizes = new Histogram();
  readonly #store: StateStore;
  readonly #log: WriteAheadLog;
  readonly #budgets: StorageBudgets;
  readonly #host: CheckpointsHost;
  readonly #latestFlushedByGroup: Map<GroupId, CheckpointMetadata>;
  readonly #installingGroups = new Set<GroupId>();
  /** For each group, its applied bytes and the monotonic time when its last checkpoint began. */
  readonly #lastBegun = new Map<GroupId, { readonly applied: number; readonly at: number }>();
  /** Replaces the `#lastBegun` value of a Raft group that has had no checkpoint since the node started. */
  readonly #startupBaseline: { readonly applied: number; readonly at: number };
  /** Cached byte counts per group, since few groups change per iteration. `at` is when the group last applied. */
  readonly #byteCountsByGroup = new Map<
    GroupId,
    { readonly applied: number; readonly dirty: number; readonly at: number }
  >();
  /** For each group, the log's `writtenBytes` when its last checkpoint began. */
  readonly #logBytesAtLastBegin = new Map<GroupId, number>();
  #highestKeySpace: number;
  /** The pin that only a lagging member still needs, and the monotonic time since which it has been the oldest. */
  #followerPin: (SegmentPin & { readonly since: number }) | null = null;
  /** Checkpoints that have begun, at most one per group. Only the first one is being written. */
  readonly #running = new Map<GroupId, RunningCheckpoint>();
  /** Callers waiting for a checkpoint of a Raft group that covers at least `index`. */
  #requests: {
    readonly group: GroupId;
    readonly index: number;
    readonly done: (metadata: CheckpointMetadata) => void;
  }[] = [];
  readonly #checkpointEndCallbacks = new Map<GroupId, () => void>();

  /** `metadata` describes the checkpoints that are already in the state store. */
  constructor(
    store: StateStore,
    metadata: ReadonlyMap<GroupId, CheckpointMetadata>,
    log: WriteAheadLog,
    budgets: StorageBudgets,
    host: CheckpointsHost,
  ) {
    this.#store = store;
    this.#log = log;
    this.#budgets = budgets;
    this.#host = host;
    this.#startupBaseline = { applied: 0, at: host.now() };
    this.#latestFlushedByGroup = new Map(metadata);
    this.#highestKeySpace = Math.max(0, ...store.spaces(), ...[...metadata.values()].map(({ space }) => space));
  }

  /** Returns the group's newest flushed checkpoint, unless it has none or has discarded the rows. */
  latestOf(group: GroupId): CheckpointMetadata | undefined {
    return this.isDiscarded(group) ? undefined : this.#latestFlushedByGroup.get(group);
  }

  isDiscarded(group: GroupId): boolean {
    return this.#latestFlushedByGroup.get(group)?.isDiscarded === true;
  }

  phaseOf(group: GroupId): CheckpointPhase {
    const running = this.#running.get(group);
    if (this.#installingGroups.has(group) || running?.isCommitting) return 'committing';
    return running === undefined ? 'idle' : 'encoding';
  }

  /** Returns the index of the group's newest flushed checkpoint, or 0 if there is none. */
  indexOf(group: GroupId): number {
    return this.#latestFlushedByGroup.get(group)?.index ?? 0;
  }

  get entryBatchCount(): number {
    let count = 0;
    for (const { raft } of this.#host.replicas()) count += raft.log.batchCount;
    return count;
  }

  /** Size of the changed rows that no flushed checkpoint contains, in all groups. */
  get unflushedBytes(): number {
    let bytes = 0;
    for (const { machine } of this.#host.replicas()) bytes += machine.dirtyBytes;
    for (const { dirtyBytes } of this.#running.values()) bytes += dirtyBytes;
    return bytes;
  }

  /** True if a group's rows do not fit on the disk. The block cannot begin while a checkpoint may still free space. */
  get isBlocked(): boolean {
    if (this.#running.size > 0 && !this.#host.reserve.isRefusing) return false;
    return [...this.#host.replicas()].some((replica) => !this.hasSpaceFor(replica));
  }

  /**
   * True if new data should wait for a lagging member. If the disk limits the log, that member would soon need a
   * snapshot, which a disk of the same size may not be able to hold next to the old state.
   */
  get isWaitingForFollower(): boolean {
    const pin = this.#followerPin;
    if (pin === null || this.#host.now() > pin.since + FOLLOWER_WAIT_MS_MAX) return false;
    const { budgetBytes } = this.#host.reserve.logLimits;
    return budgetBytes < this.#budgets.log_budget && pin.pinnedBytes > budgetBytes;
  }

  allocateKeySpace(): number {
    return ++this.#highestKeySpace;
  }

  /** Calls `done` once the group's checkpoint covers `index`. During the call, the store has exactly its rows. */
  request(group: GroupId, index: number, done: (metadata: CheckpointMetadata) => void): void {
    this.#requests.push({ group, index, done });
    this.#host.onProgress();
  }

  get isRunning(): boolean {
    return this.#running.size > 0;
  }

  get hasRequests(): boolean {
    return this.#requests.length > 0;
  }

  /** Begins a checkpoint if one is due, and compacts the log entries that are no longer needed. */
  checkDue(): void {
    if (this.hasRequests) this.#resolveRequests();
    const due = this.#running.size === 0 ? this.#findDueReplica() : null;
    if (due !== null) this.#begin(due);
    this.#compactLog();
  }

  /** Writes the next slice of the current checkpoint. Returns true if more is left for the next loop iteration. */
  writeSlice(): boolean {
    const [checkpoint] = this.#running.values();
    return checkpoint !== undefined && this.#advance(checkpoint);
  }

  /** Begins a checkpoint at exactly the replica's applied index. Returns false if none can begin now. */
  tryBeginNow(replica: Replica, onFlushed: CheckpointCallback): boolean {
    if (!this.#canBegin(replica)) return false;
    this.#begin(replica, onFlushed);
    this.#host.onProgress();
    return true;
  }

  /** True while a checkpoint or a snapshot is changing the group's rows in the state store. */
  isChanging(group: GroupId): boolean {
    return this.#running.has(group) || this.#installingGroups.has(group);
  }

  /** Calls `tryBegin` once the group has no running checkpoint. True blocks checkpoints for a snapshot install. */
  beginInstallWhenIdle(group: GroupId, tryBegin: () => boolean): void {
    const begin = () => {
      if (tryBegin()) this.#installingGroups.add(group);
    };
    if (this.#running.has(group)) this.#checkpointEndCallbacks.set(group, begin);
    else begin();
  }

  /** Makes an installed snapshot the group's newest checkpoint, and drops the group's previous rows. */
  onSnapshotInstalled(group: GroupId, metadata: CheckpointMetadata): void {
    const previous = this.#latestFlushedByGroup.get(group);
    this.#latestFlushedByGroup.set(group, metadata);
    this.#installingGroups.delete(group);
    if (previous !== undefined && !previous.isDiscarded) this.#dropSpace(previous.space);
  }

  /**
   * Replaces the checkpoint of a suspended, idle replica by one without rows, and then deletes the rows. A crash in
   * between leaves a key space that the next start drops. The replica's term must be durable, as for any checkpoint.
   */
  discard(replica: Replica, done: () => void): void {
    const { id: group } = replica.raft;
    const previous = this.#metadataOf(replica);
    const metadata: CheckpointMetadata = { ...previous, space: NO_KEY_SPACE, isDiscarded: true };
    this.#installingGroups.add(group);
    this.#store.begin().commit({ group, bytes: encodeCheckpointMetadata(metadata) }, (error) => {
      if (error !== null) return this.#host.fatal(error);
      this.#latestFlushedByGroup.set(group, metadata);
      this.#installingGroups.delete(group);
      this.#dropSpace(previous.space, done);
    });
  }

  /** Aborts all running checkpoints, except one that is being committed. */
  close(): void {
    for (const { isCommitting, transaction } of this.#running.values()) if (!isCommitting) transaction.abort();
  }

  #metadataOf({ raft, machine, applied: index }: Replica): CheckpointMetadata {
    return {
      space: this.#latestFlushedByGroup.get(raft.id)?.space ?? this.allocateKeySpace(),
      index,
      term: raft.log.termAt(index) ?? 0,
      time: machine.time,
      configuration: raft.configurationAt(index),
      rows: machine.rowsVersion,
    };
  }

  #begin(replica: Replica, onFlushed?: CheckpointCallback): void {
    const { raft, machine } = replica;
    machine.enableRowCounts();
    const metadata = this.#metadataOf(replica);
    const startedAt = this.#host.now();
    this.#lastBegun.set(raft.id, { applied: replica.appliedBytes, at: startedAt });
    this.#logBytesAtLastBegin.set(raft.id, this.#log.writtenBytes);
    const transaction = this.#store.begin();
    const { dirtyBytes } = machine;
    const view = machine.beginCheckpoint();
    const progress = { bytes: 0, hasAllRows: false, isCommitting: false };
    this.#running.set(raft.id, {
      replica,
      metadata,
      termAtStart: raft.term,
      startedAt,
      dirtyBytes,
      view,
      transaction,
      observer: this.#host.observe?.(raft.id),
      onFlushed,
      ...progress,
    });
  }

  #resolveRequests(): void {
    const satisfied = this.#requests.filter(
      ({ group, index }) => this.indexOf(group) >= index && !this.#running.has(group),
    );
    // A stopped replica may never reach the index. The waiting request then fails by its own timeout.
    const isUnreachable = ({ group, index }: { group: GroupId; index: number }) => {
      const replica = this.#host.replica(group);
      return replica?.stopped != null && replica.readableIndex < index;
    };
    this.#requests = this.#requests.filter((request) => !satisfied.includes(request) && !isUnreachable(request));
    for (const { group, done } of satisfied) {
      const metadata = this.latestOf(group);
      if (metadata !== undefined) done(metadata);
    }
  }

  #findDueReplica(): Replica | null {
    for (const { group, index } of this.#requests) {
      const replica = this.#host.replica(group);
      if (replica !== undefined && replica.applied >= index && this.#canBegin(replica)) return replica;
    }
    const log_budget = this.#host.reserve.logLimits.budgetBytes;
    const pin = this.#findOldestPin();
    if (pin !== null) {
      const replica = this.#host.replica(pin.group);
      if (replica !== undefined && this.indexOf(pin.group) < pin.index) {
        if (this.#canBegin(replica)) return replica;
        // The entries that pin the segment are uncommitted and may never commit, so rewrite them at the log's end.
        if (replica.applied === this.indexOf(pin.group)) {
          const fraction = replica.raft.isMember ? LOG_REWRITE_FRACTION : NON_MEMBER_REWRITE_FRACTION;
          replica.raft.rewriteUnapplied(log_budget * RETAINED_LOG_FRACTION * fraction, this.#host.now());
        }
      }
    }
    const now = this.#host.now();
    const dueForSpace = this.#findReplicaDueForSpace(now);
    if (dueForSpace !== null) return dueForSpace;
    let hasChanges = false;
    let dirty = 0;
    let dirtiest: Replica | null = null;
    let mostDirty = 0;
    // In a fixed order, the first groups could be due again before the last ones have had their turn.
    const begunAt = ({ raft }: Replica) => (this.#lastBegun.get(raft.id) ?? this.#startupBaseline).at;
    for (const replica of [...this.#host.replicas()].sort((a, b) => begunAt(a) - begunAt(b))) {
      if (this.#hasUnflushedSwitch(replica) && this.#canBegin(replica)) return replica;
      const { id } = replica.raft;
      const begun = this.#lastBegun.get(id) ?? this.#startupBaseline;
      const replayBytes = replica.appliedBytes - begun.applied;
      const logBytes = this.#log.writtenBytes - (this.#logBytesAtLastBegin.get(id) ?? 0);
      if (replayBytes <= REPLAY_BYTES_MIN && logBytes > QUIET_GROUP_LOG_BYTES && this.#canBegin(replica))
        return replica;
      let observed = this.#byteCountsByGroup.get(id);
      if (observed?.applied === replica.appliedBytes) {
        if (replayBytes > REPLAY_BYTES_MIN && now > observed.at + IDLE_CHECKPOINT_DELAY_MS && this.#canBegin(replica)) {
          this.#byteCountsByGroup.delete(id);
          return replica;
        }
      } else {
        hasChanges = true;
        const isReplayTooLong =
          replayBytes > log_budget * REPLAY_LOG_FRACTION || this.#slowsRestart(replayBytes, now - begun.at);
        if (isReplayTooLong && this.#canBegin(replica)) return replica;
        observed = { applied: replica.appliedBytes, dirty: replica.machine.dirtyBytes, at: now };
        this.#byteCountsByGroup.set(id, observed);
      }
      dirty += observed.dirty;
      if (observed.dirty > mostDirty && this.#canBegin(replica)) {
        dirtiest = replica;
        mostDirty = observed.dirty;
      }
    }
    if (!hasChanges || dirty <= dirtyBytesMax(this.#budgets)) return null;
    // Recheck all groups next time: a blocked group may be ready by then, and the dirtiest will have fewer dirty rows.
    this.#byteCountsByGroup.clear();
    return dirtiest;
  }

  /** True if the group's newest checkpoint precedes its rules switch, so that a restart would replay on older rules. */
  #hasUnflushedSwitch({ raft, machine }: Replica): boolean {
    const { version } = machine.rules;
    return version > RULES_V3 && (this.latestOf(raft.id)?.rows ?? 0) < rowsVersionOf(version);
  }

  /** True if an active group would replay too much, `elapsed_ms` after its last checkpoint began. */
  #slowsRestart(replayBytes: number, elapsed_ms: number): boolean {
    if (replayBytes > (elapsed_ms > BUSY_CHECKPOINT_INTERVAL_MS ? REPLAY_BYTES_MIN : REPLAY_BYTES_MAX)) return true;
    if (replayBytes <= LARGE_STORE_REPLAY_BYTES || elapsed_ms <= LARGE_STORE_INTERVAL_MS) return false;
    return occupiedBytes(this.#store.usage()) > LARGE_STORE_BYTES;
  }

  /** If the disk is short of space, returns the changed replica whose last checkpoint is the oldest. */
  #findReplicaDueForSpace(now: number): Replica | null {
    const { isRefusingKeys, hasBacklog, logLimits } = this.#host.reserve;
    if (!isRefusingKeys && !hasBacklog && logLimits.canRetain) return null;
    let due: Replica | null = null;
    let oldest = hasBacklog ? now : now - LOW_SPACE_CHECKPOINT_INTERVAL_MS;
    for (const replica of this.#host.replicas()) {
      const { at } = this.#lastBegun.get(replica.raft.id) ?? this.#startupBaseline;
      if (at >= oldest || !this.#canBegin(replica)) continue;
      due = replica;
      oldest = at;
    }
    return due;
  }

  #canBegin(replica: Replica): boolean {
    const group = replica.raft.id;
    const isAvailable = !this.isChanging(group) && !replica.suspended && !this.#host.isDelayed?.(group);
    return isAvailable && replica.applied > this.indexOf(group) && this.hasSpaceFor(replica);
  }

  /**
   * Rows that do not fit stay in memory, where a later command can still delete them. Deleted rows count as dirty too,
   * so the size of the applied entries is the better estimate if it is lower.
   */
  hasSpaceFor({ raft, appliedBytes, machine }: Replica): boolean {
    const { reserve } = this.#host;
    const { applied } = this.#lastBegun.get(raft.id) ?? this.#startupBaseline;
    return reserve.canStore(appliedBytes - applied) || reserve.canStore(machine.dirtyBytes);
  }

  /** Adds the next rows to the transaction, or commits it if there are none. Returns true if more rows are left. */
  #advance(checkpoint: RunningCheckpoint): boolean {
    const { transaction, metadata, replica } = checkpoint;
    if (checkpoint.isCommitting) return false;
    if (!checkpoint.hasAllRows) {
      const rows = this.#encodeNextRows(checkpoint);
      if (rows === undefined) return false;
      if (rows !== null && rows.length > 0) {
        checkpoint.bytes += rows.length;
        checkpoint.observer?.onRows(rows);
        transaction.add(metadata.space, rows);
      }
      checkpoint.hasAllRows = rows === null;
      if (!checkpoint.hasAllRows) return true;
    }
    // Persist the term first, or after a crash the replica could follow a deposed leader that lacks these entries.
    if (replica.raft.durableTerm < checkpoint.termAtStart) return false;
    checkpoint.isCommitting = true;
    const { id } = replica.raft;
    transaction.commit({ group: id, bytes: encodeCheckpointMetadata(metadata) }, (error) => {
      if (error !== null) this.#host.fatal(error);
      else this.#onCommitted(id, checkpoint);
    });
    return false;
  }

  /** Returns undefined if a row cannot be encoded, which aborts the checkpoint and stops the replica. */
  #encodeNextRows(checkpoint: RunningCheckpoint): Buffer | null | undefined {
    const { view, transaction, replica } = checkpoint;
    try {
      return view.next(SLICE_BYTES, transaction.takeRecycledBuffer?.());
    } catch (error) {
      replica.fail('state', error);
      transaction.abort();
      this.#finish(checkpoint, null);
      return undefined;
    }
  }

  #onCommitted(group: GroupId, checkpoint: RunningCheckpoint): void {
    const { metadata, view, startedAt, bytes } = checkpoint;
    view.onFlushed();
    checkpoint.observer?.onFlushed();
    this.writtenCount++;
    this.durations.recordMs(this.#host.now() - startedAt);
    this.sizes.record(bytes);
    this.#latestFlushedByGroup.set(group, metadata);
    this.#finish(checkpoint, metadata);
  }

  #finish({ replica: { raft }, onFlushed }: RunningCheckpoint, metadata: CheckpointMetadata | null): void {
    this.#running.delete(raft.id);
    onFlushed?.(metadata);
    const callback = this.#checkpointEndCallbacks.get(raft.id);
    this.#checkpointEndCallbacks.delete(raft.id);
    callback?.();
    this.#host.onProgress();
  }

  /** Removes the oldest log segments, except those that are retained for briefly absent members. */
  #compactLog(): void {
    const previous = this.#followerPin;
    this.#followerPin = null;
    for (let pin = this.#findOldestPin(); pin !== null; pin = this.#findOldestPin()) {
      const { group, index, pinnedBytes } = pin;
      const replica = this.#host.replica(group);
      if (replica === undefined) return;
      const isOverHardLimit =
        pinnedBytes > this.#host.reserve.logLimits.budgetBytes * CATCH_UP_BUDGET_FACTOR ||
        this.entryBatchCount > ENTRY_BATCHES_MAX * CATCH_UP_BUDGET_FACTOR;
      const compactableIndex = isOverHardLimit ? index : this.#host.entriesNeededAfter(group);
      if (compactableIndex < index && this.#host.entriesAwaitedAfter(group) < index) {
        const isSamePin = previous?.group === group && previous.index === index;
        this.#followerPin = { ...pin, since: isSamePin ? previous.since : this.#host.now() };
      }
      if (this.indexOf(group) < index || compactableIndex < index) return;
      replica.raft.compact(index, this.indexOf(group));
      this.#log.release(group, index);
      this.#host.onProgress();
    }
  }

  // If the log is too long, returns what pins its oldest segment. The total size is checked first, because it is cheap.
  #findOldestPin(): SegmentPin | null {
    if (!this.#isLogTooLong(this.#log.usedBytes())) return null;
    const pin = this.#log.findSegmentPin();
    return pin !== null && this.#isLogTooLong(pin.pinnedBytes) ? pin : null;
  }

  #isLogTooLong(bytes: number): boolean {
    if (this.#log.hasRetiredSegments) return true;
    const { canRetain, budgetBytes } = this.#host.reserve.logLimits;
    return !canRetain || bytes > budgetBytes * RETAINED_LOG_FRACTION || this.entryBatchCount > ENTRY_BATCHES_MAX;
  }

  #dropSpace(space: number, done = () => {}): void {
    this.#store.drop(space, (error) => (error === null ? done() : this.#host.fatal(error)));
  }
}

/** Above this many unwritten row bytes in all groups together, the group that has the most gets a checkpoint. */
export function dirtyBytesMax({ memory_budget }: StorageBudgets): number {
  return memory_budget * DIRTY_MEMORY_FRACTION;
}
