/**
 * Checkpoints: the state of each group is written to the state store, one group at a time. So a start need not replay the whole log, and old log can be
 * removed: only entries that a flushed checkpoint covers, and not all of those, because members that were away for a short while may still need them.
 */

import { DurationHistogram, Histogram } from '../../protocol/histogram.js';
import type { GroupId } from '../raft/types.js';
import type { Replica } from '../replicas/replica.js';
import type { CheckpointView } from '../services/cut.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../storage/checkpoint-head.js';
import type { SegmentPin } from '../storage/inventory.js';
import type { WriteAheadLog } from '../storage/log.js';
import type { StateStore, StoreTransaction } from '../world/state-store.js';

/** Limits for the memory and the disk space of a node. */
export interface StorageBudgets {
  /** Most bytes in memory of messages, and of rows that are not in the state store yet. */
  readonly memory_budget: number;
  /** Bytes of log on disk. */
  readonly log_budget: number;
}

/** Bytes of rows that are encoded in one turn: about a millisecond's work. */
const SLICE_BYTES = 128 << 10;
/** A checkpoint of a group is due when a start would have to replay more of its log than this many bytes, or than this share of the log budget. */
const REPLAY_BYTES_MAX = 64 << 20;
const REPLAY_FRACTION = 1 / 8;
/** A checkpoint is also due when rows that are not in the state store take this share of the memory budget. */
const DIRTY_FRACTION = 1 / 16;
/**
 * So that a cluster that does little starts at once, one is due sooner when a start would have to replay this many bytes: once the group has applied nothing for
 * QUIET_MS, and at the latest BUSY_MS after the last one began.
 */
const REPLAY_BYTES_MIN = 64 << 10;
const IDLE_CHECKPOINT_MS = 5000;
const BUSY_CHECKPOINT_MS = 10_000;
/** When all log takes this share of its budget, a checkpoint is due of the group that keeps the oldest segment. */
const RETAINED_LOG_FRACTION = 1 / 2;
/**
 * Entries that are not applied keep old log too, and no checkpoint helps: they are written again at the end of the log. They may take this share of the log
 * that is kept, or it would fill up again; in a group that this node has left, REWRITE_LEFT_SHARE, because no more entries arrive there.
 */
const REWRITE_FRACTION = 1 / 4;
const REWRITE_FRACTION_AFTER_LEAVING = 1 / 2;
/** The log may grow to this many times its budget for members that need old entries because they are being sent a snapshot or entries. */
const CATCH_UP_BUDGET_FACTOR = 2;
/** Most runs in the logs of all groups. The place of each run on disk is kept in memory, and single commands make small runs, so a short log may have many. */
export const ENTRY_BATCHES_MAX = 200_000;

/** A member that understands entries of this version also understands rows with the number of other rows. */
const ROW_COUNTS_VERSION = 3;

/** What checkpoints need from their node. */
export interface CheckpointsHost {
  now(): number;
  replicas(): Iterable<Replica>;
  replica(group: GroupId): Replica | undefined;
  /** The entry behind which other members need the log of a group. */
  neededAfter(group: GroupId): number;
  /** Called when a checkpoint was flushed, or log was removed. */
  onProgress(): void;
  /** Called when the state store can no longer be written. */
  fatal(error: Error): void;
}

interface RunningCheckpoint {
  readonly replica: Replica;
  readonly metadata: CheckpointMetadata;
  /** The term of the replica when the checkpoint began. */
  readonly term: number;
  /** When the checkpoint began, monotonic ms. */
  readonly startedAt: number;
  readonly view: CheckpointView;
  readonly transaction: StoreTransaction;
  /** Bytes of the rows that were added to the transaction. */
  bytes: number;
  /** True once all rows were added. */
  hasAllRows: boolean;
  /** True while the transaction is being committed. */
  isCommitting: boolean;
  readonly onFlushed: CheckpointCallback | undefined;
}

/** Within the call, the state store has exactly the rows of that checkpoint. null: the checkpoint failed. */
type CheckpointCallback = (metadata: CheckpointMetadata | null) => void;

export class Checkpoints {
  /** Checkpoints written since this node was started. */
  writtenCount = 0;
  /** The duration of each checkpoint until it was flushed. */
  readonly durations = new DurationHistogram();
  /** Bytes of rows of each checkpoint. */
  readonly sizes = new Histogram();
  readonly #store: StateStore;
  readonly #log: WriteAheadLog;
  readonly #budgets: StorageBudgets;
  readonly #host: CheckpointsHost;
  /** The newest flushed checkpoints. */
  readonly #latest: Map<GroupId, CheckpointMetadata>;
  /** Groups that are installing a snapshot. */
  readonly #installingGroups = new Set<GroupId>();
  /** For each group, the bytes that it had applied when its last checkpoint began, and the monotonic time, ms. */
  readonly #lastBegun = new Map<GroupId, { readonly applied: number; readonly at: number }>();
  /** The same for groups that have had none since the start of the node. */
  readonly #nodeStart: { readonly applied: number; readonly at: number };
  /**
   * What was last seen of each group, since only few groups do anything in a turn: the bytes that it had applied, and the bytes of changed rows. `at`: since
   * when it has applied nothing more, monotonic ms.
   */
  readonly #observed = new Map<GroupId, { readonly applied: number; readonly dirty: number; readonly at: number }>();
  /** The greatest number of a space that was ever used in the state store. */
  #lastSpace: number;
  /** Checkpoints that have begun, at most one per group. Only the first is being written. */
  readonly #running = new Map<GroupId, RunningCheckpoint>();
  /** Who waits for a checkpoint of a group that has everything up to an entry. */
  #requests: {
    readonly group: GroupId;
    readonly index: number;
    readonly done: (metadata: CheckpointMetadata) => void;
  }[] = [];
  /** Called once the running checkpoint of the group has ended. */
  readonly #afterCheckpoint = new Map<GroupId, () => void>();

  /** `heads`: those of the checkpoints in the state store. */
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
    this.#nodeStart = { applied: 0, at: host.now() };
    this.#latest = new Map(metadata);
    this.#lastSpace = Math.max(0, ...store.spaces(), ...[...metadata.values()].map(({ space }) => space));
  }

  /** The newest flushed checkpoint of a group. */
  latestOf(group: GroupId): CheckpointMetadata | undefined {
    return this.#latest.get(group);
  }

  /** The index of the newest flushed checkpoint of a group; 0 when there is none. */
  indexOf(group: GroupId): number {
    return this.#latest.get(group)?.index ?? 0;
  }

  /** Number of runs in the logs of all groups. */
  get entryBatchCount(): number {
    let count = 0;
    for (const { raft } of this.#host.replicas()) count += raft.log.batchCount;
    return count;
  }

  /** The number of an empty space of the state store. */
  allocateSpace(): number {
    return ++this.#lastSpace;
  }

  /** Calls `done` as soon as the newest checkpoint of the group has everything up to `index`: within the call, the state store has just those rows. */
  request(group: GroupId, index: number, done: (metadata: CheckpointMetadata) => void): void {
    this.#requests.push({ group, index, done });
    this.#host.onProgress();
  }

  /** True when somebody waits for a checkpoint. */
  get hasRequests(): boolean {
    return this.#requests.length > 0;
  }

  /** Begins a checkpoint if one is due, and removes log that is no longer needed. */
  checkDue(): void {
    if (this.hasRequests) this.#resolveRequests();
    const due = this.#running.size === 0 ? this.#findDueReplica() : null;
    if (due !== null) this.#begin(due);
    this.#compactLog();
  }

  /** Writes the next part of the running checkpoint. True when more is left for the next turn. */
  writeSlice(): boolean {
    const [checkpoint] = this.#running.values();
    return checkpoint !== undefined && this.#advance(checkpoint);
  }

  /** Begins a checkpoint of exactly the entries that the replica has applied. False if none can begin now. */
  capture(replica: Replica, onFlushed: CheckpointCallback): boolean {
    if (!this.#canBegin(replica)) return false;
    this.#begin(replica, onFlushed);
    this.#host.onProgress();
    return true;
  }

  /** True while the rows of the group in the state store are being changed by a checkpoint or a snapshot. */
  isChanging(group: GroupId): boolean {
    return this.#running.has(group) || this.#installingGroups.has(group);
  }

  /** Calls `begins` once no checkpoint of the group is being written. If it returns true, no checkpoint begins before `installed`. */
  lockWhenIdle(group: GroupId, tryBegin: () => boolean): void {
    const begin = () => {
      if (tryBegin()) this.#installingGroups.add(group);
    };
    if (this.#running.has(group)) this.#afterCheckpoint.set(group, begin);
    else begin();
  }

  /** A snapshot with this head is in the state store. Drops the rows that the group had before. */
  onSnapshotInstalled(group: GroupId, metadata: CheckpointMetadata): void {
    const previous = this.#latest.get(group);
    this.#latest.set(group, metadata);
    this.#installingGroups.delete(group);
    if (previous !== undefined) this.#dropSpace(previous.space);
  }

  /** Gives up the running checkpoint, unless it is being committed. */
  close(): void {
    for (const { isCommitting, transaction } of this.#running.values()) if (!isCommitting) transaction.abort();
  }

  #begin(replica: Replica, onFlushed?: CheckpointCallback): void {
    const { raft, machine } = replica;
    const index = replica.applied;
    if (replica.findOutdated(ROW_COUNTS_VERSION) === '') machine.enableRowCounts();
    const metadata: CheckpointMetadata = {
      space: this.#latest.get(raft.id)?.space ?? this.allocateSpace(),
      index,
      term: raft.log.termAt(index) ?? 0,
      time: machine.time,
      configuration: raft.configurationAt(index),
      rows: machine.rowsVersion,
    };
    const startedAt = this.#host.now();
    this.#lastBegun.set(raft.id, { applied: replica.appliedBytes, at: startedAt });
    const transaction = this.#store.begin();
    const view = machine.beginCheckpoint();
    const progress = { bytes: 0, hasAllRows: false, isCommitting: false };
    this.#running.set(raft.id, {
      replica,
      metadata,
      term: raft.term,
      startedAt,
      view,
      transaction,
      onFlushed,
      ...progress,
    });
  }

  #resolveRequests(): void {
    const satisfied = this.#requests.filter(
      ({ group, index }) => this.indexOf(group) >= index && !this.#running.has(group),
    );
    // A stopped replica may never get that far. The request that waits for it ends by its own timeout.
    const isUnreachable = ({ group, index }: { group: GroupId; index: number }) => {
      const replica = this.#host.replica(group);
      return replica?.stopped != null && replica.readableIndex < index;
    };
    this.#requests = this.#requests.filter((request) => !satisfied.includes(request) && !isUnreachable(request));
    for (const { group, done } of satisfied) {
      const metadata = this.#latest.get(group);
      if (metadata !== undefined) done(metadata);
    }
  }

  /** The group whose checkpoint is due, or null. */
  #findDueReplica(): Replica | null {
    for (const { group, index } of this.#requests) {
      const replica = this.#host.replica(group);
      if (replica !== undefined && replica.applied >= index && this.#canBegin(replica)) return replica;
    }
    const { log_budget } = this.#budgets;
    const pin = this.#findOldestPin();
    if (pin !== null) {
      const replica = this.#host.replica(pin.group);
      if (replica !== undefined && this.indexOf(pin.group) < pin.index) {
        if (this.#canBegin(replica)) return replica;
        // The entries that keep the segment are not committed, and may never be.
        if (replica.applied === this.indexOf(pin.group)) {
          const fraction = replica.raft.isMember ? REWRITE_FRACTION : REWRITE_FRACTION_AFTER_LEAVING;
          replica.raft.rewriteUnapplied(log_budget * RETAINED_LOG_FRACTION * fraction, this.#host.now());
        }
      }
    }
    const now = this.#host.now();
    let hasChanges = false;
    let dirty = 0;
    let dirtiest: Replica | null = null;
    let mostDirty = 0;
    for (const replica of this.#host.replicas()) {
      const { id } = replica.raft;
      const begun = this.#lastBegun.get(id) ?? this.#nodeStart;
      const replayBytes = replica.appliedBytes - begun.applied;
      let observed = this.#observed.get(id);
      if (observed?.applied === replica.appliedBytes) {
        if (replayBytes > REPLAY_BYTES_MIN && now > observed.at + IDLE_CHECKPOINT_MS && this.#canBegin(replica)) {
          this.#observed.delete(id);
          return replica;
        }
      } else {
        hasChanges = true;
        const replay_max = now > begun.at + BUSY_CHECKPOINT_MS ? REPLAY_BYTES_MIN : REPLAY_BYTES_MAX;
        const isReplayTooLong = replayBytes > Math.min(replay_max, log_budget * REPLAY_FRACTION);
        if (isReplayTooLong && this.#canBegin(replica)) return replica;
        observed = { applied: replica.appliedBytes, dirty: replica.machine.dirtyBytes, at: now };
        this.#observed.set(id, observed);
      }
      dirty += observed.dirty;
      if (observed.dirty > mostDirty && this.#canBegin(replica)) {
        dirtiest = replica;
        mostDirty = observed.dirty;
      }
    }
    if (!hasChanges || dirty <= dirtyBytesMax(this.#budgets)) return null;
    // Look at all groups anew next time: one that may not begin now may do so by then, and the one that begins has less to write.
    this.#observed.clear();
    return dirtiest;
  }

  #canBegin(replica: Replica): boolean {
    const group = replica.raft.id;
    const isAvailable = !this.isChanging(group) && !replica.suspended;
    return isAvailable && replica.applied > this.indexOf(group);
  }

  /** Adds the next rows, or commits them when there are no more. True when more rows are left. */
  #advance(checkpoint: RunningCheckpoint): boolean {
    const { transaction, metadata, replica } = checkpoint;
    if (checkpoint.isCommitting) return false;
    if (!checkpoint.hasAllRows) {
      const rows = this.#encodeNextRows(checkpoint);
      if (rows === undefined) return false;
      if (rows !== null && rows.length > 0) {
        checkpoint.bytes += rows.length;
        transaction.add(metadata.space, rows);
      }
      checkpoint.hasAllRows = rows === null;
      if (!checkpoint.hasAllRows) return true;
    }
    // The term of the replica has to be durable first. Otherwise, after a crash, it could follow a deposed leader that lacks entries of the checkpoint.
    if (replica.raft.durableTerm < checkpoint.term) return false;
    checkpoint.isCommitting = true;
    const { id } = replica.raft;
    transaction.commit({ group: id, bytes: encodeCheckpointMetadata(metadata) }, (error) => {
      if (error !== null) this.#host.fatal(error);
      else this.#onCommitted(id, checkpoint);
    });
    return false;
  }

  /** Returns undefined if a row cannot be encoded, which abandons the checkpoint and stops the replica. */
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
    this.writtenCount++;
    this.durations.recordMs(this.#host.now() - startedAt);
    this.sizes.record(bytes);
    this.#latest.set(group, metadata);
    this.#finish(checkpoint, metadata);
  }

  #finish({ replica: { raft }, onFlushed }: RunningCheckpoint, metadata: CheckpointMetadata | null): void {
    this.#running.delete(raft.id);
    onFlushed?.(metadata);
    const callback = this.#afterCheckpoint.get(raft.id);
    this.#afterCheckpoint.delete(raft.id);
    callback?.();
    this.#host.onProgress();
  }

  /** Removes the oldest segments of the log, except what is kept for members that were away for a short while. */
  #compactLog(): void {
    for (let pin = this.#findOldestPin(); pin !== null; pin = this.#findOldestPin()) {
      const { group, index, bytes } = pin;
      const replica = this.#host.replica(group);
      if (replica === undefined) return;
      const isOverHardLimit =
        bytes > this.#budgets.log_budget * CATCH_UP_BUDGET_FACTOR ||
        this.entryBatchCount > ENTRY_BATCHES_MAX * CATCH_UP_BUDGET_FACTOR;
      const compactableIndex = isOverHardLimit ? index : this.#host.neededAfter(group);
      if (this.indexOf(group) < index || compactableIndex < index) return;
      replica.raft.compact(index, this.indexOf(group));
      this.#log.release(group, index);
      this.#host.onProgress();
    }
  }

  // The group that keeps the oldest segment when the log is too long, else null. The length of the whole log is checked first, because that costs nothing.
  #findOldestPin(): SegmentPin | null {
    if (!this.#isLogTooLong(this.#log.usedBytes())) return null;
    const pin = this.#log.findPin();
    return pin !== null && this.#isLogTooLong(pin.bytes) ? pin : null;
  }

  #isLogTooLong(bytes: number): boolean {
    return bytes > this.#budgets.log_budget * RETAINED_LOG_FRACTION || this.entryBatchCount > ENTRY_BATCHES_MAX;
  }

  #dropSpace(space: number): void {
    this.#store.drop(space, (error) => {
      if (error !== null) this.#host.fatal(error);
    });
  }
}

/** A checkpoint is due when all groups together have more bytes than this that are not in the state store. It is taken of the group that has most of them. */
export function dirtyBytesMax({ memory_budget }: StorageBudgets): number {
  return memory_budget * DIRTY_FRACTION;
}
