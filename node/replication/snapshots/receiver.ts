/**
 * Receives snapshots. Rows are written to a key space of the state store that no checkpoint refers to. The last
 * transaction also writes the checkpoint metadata, which atomically replaces the old state. A crash before that leaves
 * the old state and a key space to drop. A crash after it leaves the complete new state. If the disk cannot hold both
 * states, the replica discards the old one, where that is safe, and the transfer continues.
 */

import type { IncomingSnapshotState } from '../../../protocol/schema/node-state.js';
import type { BudgetVisitor } from '../../../protocol/util/budget-visitor.js';
import { type MessageOf, SNAPSHOT_STATE, type WireMessage } from '../../../protocol/wire/messages.js';
import type { Callback } from '../../environment/environment.js';
import type { StateStore, StoreTransaction } from '../../environment/state-store.js';
import type { LogStart } from '../../raft/raft-log.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import {
  type CheckpointMetadata,
  decodeCheckpointMetadata,
  encodeCheckpointMetadata,
} from '../../storage/checkpoint-metadata.js';
import { RowAssembler } from './chunks.js';
import { REBUILD_TERM, SILENCE_TIMEOUT_MS } from './sender.js';

const TRANSACTION_BYTES_MAX = 4 << 20;
/** Transactions need spare space, so on a small disk each has at most this fraction of the disk's reserve. */
const TRANSACTION_RESERVE_FRACTION = 1 / 32;
/** At this many concurrent transactions for a snapshot, the receiver withholds acks so that the sender pauses. */
const PENDING_COMMITS_MAX = 2;
/** After a snapshot did not fit on the disk, the receiver declines snapshots of that Raft group for this long. */
const NO_SPACE_BACKOFF_MS = 15_000;
/**
 * A snapshot is aborted if the receiver has had to ignore a chunk for this long. Until then, the next measurement can
 * find the space that the snapshot's own deletions, a checkpoint or a dropped key space have freed.
 */
const CHUNK_WAIT_MS = 2500;

export interface SnapshotReceiverHost {
  now(): number;
  send(to: NodeId, message: WireMessage): void;
  /** Records contact with the leader of `term`. Returns false if this node knows that the leader is deposed. */
  acceptLeader(group: GroupId, from: NodeId, term: number): boolean;
  /** Returns true if the Raft group's replica could use a snapshot at `index`. */
  wantsSnapshot(group: GroupId, index: number): boolean;
  /** Returns true if the Raft group's replica is stopped and has requested a snapshot at `index` from `from`. */
  wantsRebuild(group: GroupId, from: NodeId, index: number): boolean;
  /** Returns true if a fully received snapshot from the leader of `leaderTerm` can replace the replica's state. */
  canInstall(group: GroupId, index: number, leaderTerm: number): boolean;
  /** Returns the commit index of the Raft group's replica. */
  commitIndex(group: GroupId): number;
  /** Returns true if the Raft group's replica has discarded its state. */
  isDiscarded(group: GroupId): boolean;
  /** Returns the size of the disk's reserve, or 0 if it is unknown. */
  reserveBytes(): number;
  /** Returns true if the disk has space for this many bytes of rows, in addition to the committed ones. */
  hasSpaceFor(bytes: number): boolean;
  /**
   * Discards the replica's state if these bytes of rows would leave the disk short of space, and if the leader's
   * checkpoint at `offered` makes that state obsolete. Returns false otherwise. Calls `done` once the space is free.
   */
  tryDiscardState(group: GroupId, offered: LogStart, bytes: number, done: () => void): boolean;
  /** Called when a snapshot did not fit on the disk, unless the Raft group's previous snapshot did not fit either. */
  onNoSpace(group: GroupId): void;
  /** Returns the number of an empty key space in the state store. */
  newSpace(): number;
  /** Calls `start` once the group is writing no checkpoint. If `start` returns true, checkpoints await the install. */
  whenCheckpointIdle(group: GroupId, start: () => boolean): void;
  /** Called once a snapshot is stored. `bytes` is the size of its rows, and `startedAt` is in monotonic ms. */
  onInstalled(group: GroupId, metadata: CheckpointMetadata, leaderTerm: number, bytes: number, startedAt: number): void;
  onUnreadable(group: GroupId, from: NodeId, error: Error): void;
  /** Called if the state store can no longer be written. */
  fatal(error: Error): void;
}

interface IncomingSnapshot {
  readonly group: GroupId;
  readonly from: NodeId;
  /** The term in which the sender leads, or `REBUILD_TERM`. */
  readonly term: number;
  readonly transferId: number;
  readonly offered: LogStart;
  readonly space: number;
  readonly offeredAt: number;
  receivedChunks: number;
  receivedBytes: number;
  readonly assembler: RowAssembler;
  transaction: StoreTransaction;
  transactionBytes: number;
  pendingCommits: number;
  /** True if an ack is being withheld until a pending transaction commits. */
  isAckDeferred: boolean;
  /** Since when the next chunk has been ignored for a reason that may be permanent, or null. */
  blockedSince: number | null;
  /** When the transfer expires unless the sender sends a message. Infinity once the last chunk has arrived. */
  expiresAt: number;
  isAborted: boolean;
}

/** A snapshot that a leader has offered, and that the replica still needs. */
interface NeededSnapshot {
  from: NodeId;
  index: number;
  failures: number;
  problem: IncomingSnapshotState['problem'];
}

export class SnapshotReceiver {
  installedCount = 0;
  abortedCount = 0;
  receivedBytes = 0;
  readonly #store: StateStore;
  readonly #host: SnapshotReceiverHost;
  readonly #incoming = new Map<GroupId, IncomingSnapshot>();
  /** For each Raft group whose last snapshot did not fit, the monotonic time at which it was aborted. */
  readonly #noSpaceAt = new Map<GroupId, number>();
  readonly #neededByGroup = new Map<GroupId, NeededSnapshot>();
  /** The size of the rows that the store has yet to write, also of aborted snapshots. */
  #committingBytes = 0;
  /** True until the space of a discarded state is free. All snapshots wait, as they may need no further discard. */
  #isDiscarding = false;

  constructor(store: StateStore, host: SnapshotReceiverHost) {
    this.#store = store;
    this.#host = host;
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('snapshot bytes being committed', this.#committingBytes);
  }

  get activeCount(): number {
    return this.#incoming.size;
  }

  /** True if a snapshot has not fit on the disk recently, and has not been installed since. */
  get isOutOfSpace(): boolean {
    for (const at of this.#noSpaceAt.values()) if (this.#host.now() < at + 2 * NO_SPACE_BACKOFF_MS) return true;
    return false;
  }

  isReceiving(group: GroupId): boolean {
    return this.#incoming.has(group);
  }

  /** Describes the snapshot that the replica needs, also between two attempts. Returns undefined if it needs none. */
  progressOf(group: GroupId): IncomingSnapshotState | undefined {
    const needed = this.#neededByGroup.get(group);
    if (needed === undefined) return undefined;
    const incoming = this.#incoming.get(group);
    // Another leader may have had the missing entries in its log.
    if (incoming === undefined && this.#host.commitIndex(group) >= needed.index) return undefined;
    const { from, failures, problem } = needed;
    return { from, bytes: incoming?.receivedBytes ?? 0, failures, problem };
  }

  onOffer(from: NodeId, { group, term, transfer: transferId, index, indexTerm }: MessageOf<'snapshot_offer'>): void {
    const isRebuild = term === REBUILD_TERM;
    if (!isRebuild && !this.#host.acceptLeader(group, from, term)) return;
    const existing = this.#incoming.get(group);
    // Compare the term too: a restarted sender reuses transfer IDs, but only in a new term.
    if (existing?.from === from && existing.term === term && existing.transferId === transferId) {
      this.#postponeExpiry(existing);
      // A withheld ack will also serve as the response to this repeated offer.
      if (!existing.isAckDeferred) this.#acknowledge(existing, true);
      return;
    }
    // A snapshot from the leader has priority over a rebuild, because it also replaces log entries that are missing.
    const isWanted = isRebuild
      ? (existing?.term ?? REBUILD_TERM) === REBUILD_TERM && this.#host.wantsRebuild(group, from, index)
      : this.#host.wantsSnapshot(group, index);
    const retryAt = (this.#noSpaceAt.get(group) ?? Number.NEGATIVE_INFINITY) + NO_SPACE_BACKOFF_MS;
    if (isWanted && !isRebuild)
      this.#neededByGroup.set(group, { failures: 0, problem: null, ...this.progressOf(group), from, index });
    if (!isWanted || this.#host.now() < retryAt) {
      this.#decline(from, group, transferId);
      return;
    }
    if (existing !== undefined) this.#abort(existing, 'interrupted', existing.from !== from);
    const incoming: IncomingSnapshot = {
      group,
      from,
      term,
      transferId,
      offered: { index, term: indexTerm },
      space: this.#host.newSpace(),
      offeredAt: this.#host.now(),
      receivedChunks: 0,
      receivedBytes: 0,
      assembler: new RowAssembler(),
      transaction: this.#store.begin(),
      transactionBytes: 0,
      pendingCommits: 0,
      isAckDeferred: false,
      blockedSince: null,
      expiresAt: this.#host.now() + SILENCE_TIMEOUT_MS,
      isAborted: false,
    };
    this.#incoming.set(group, incoming);
    this.#acknowledge(incoming, true);
  }

  onRows(from: NodeId, { group, transfer, sequence, rows, head }: MessageOf<'snapshot_rows'>): void {
    const incoming = this.#incoming.get(group);
    if (incoming?.from !== from || incoming.transferId !== transfer) {
      this.#decline(from, group, transfer);
      return;
    }
    this.#postponeExpiry(incoming);
    // Ignore a retransmitted or out-of-order chunk.
    if (sequence !== incoming.receivedChunks + 1) return;
    // A rebuild needs the log up to its checkpoint, which is about to arrive. The sender repeats an ignored chunk.
    if (head.length > 0 && incoming.term === REBUILD_TERM && this.#isAheadOfLog(group, head)) {
      // A replica without a state ignores entries once it lags. It then needs a snapshot that replaces its log too.
      if (this.#host.isDiscarded(group) && this.#hasWaitedTooLong(incoming)) this.#abort(incoming, 'interrupted');
      return;
    }
    if (!this.#findSpace(incoming, incoming.assembler.bufferedBytes + rows.length)) return;
    incoming.blockedSince = null;
    incoming.receivedChunks = sequence;
    incoming.receivedBytes += rows.length;
    this.receivedBytes += rows.length;
    if (head.length > 0) {
      incoming.expiresAt = Number.POSITIVE_INFINITY;
      this.#install(incoming, head);
      return;
    }
    const completeRows = incoming.assembler.add(rows);
    incoming.transactionBytes += completeRows.length;
    if (completeRows.length > 0) incoming.transaction.add(incoming.space, completeRows);
    if (incoming.transactionBytes >= this.#transactionBytesMax()) this.#commit(incoming);
    if (incoming.pendingCommits < PENDING_COMMITS_MAX) this.#acknowledge(incoming, false);
    else incoming.isAckDeferred = true;
  }

  /** Aborts a snapshot from the leader of an earlier term, because that leader will send nothing more. */
  onNewTerm(group: GroupId, term: number): void {
    const incoming = this.#incoming.get(group);
    if (incoming !== undefined && incoming.term !== REBUILD_TERM && incoming.term < term)
      this.#abort(incoming, 'interrupted', false);
  }

  /** Discards a rebuild snapshot that is no longer needed. Its final transaction must not be in progress. */
  cancelRebuild(group: GroupId): void {
    const incoming = this.#incoming.get(group);
    if (incoming?.term === REBUILD_TERM) this.#abort(incoming, null);
  }

  /**
   * Aborts the snapshots whose senders have given up or restarted, which they do not announce. Returns the monotonic
   * time of the next expiry.
   */
  expireSilent(): number {
    let next = Number.POSITIVE_INFINITY;
    for (const incoming of this.#incoming.values())
      if (this.#host.now() >= incoming.expiresAt) this.#abort(incoming, 'interrupted');
      else next = Math.min(next, incoming.expiresAt);
    return next;
  }

  close(): void {
    for (const incoming of this.#incoming.values()) {
      incoming.isAborted = true;
      incoming.transaction.abort();
    }
    this.#incoming.clear();
  }

  #isAheadOfLog(group: GroupId, head: Buffer): boolean {
    try {
      return decodeCheckpointMetadata(head).index > this.#host.commitIndex(group);
    } catch {
      // The install reports unreadable metadata.
      return false;
    }
  }

  /** Returns true if the disk can take these bytes now. Otherwise frees space, or aborts the snapshot if none comes. */
  #findSpace(incoming: IncomingSnapshot, addedBytes: number): boolean {
    const bytes = this.#uncommittedBytes() + addedBytes;
    if (this.#isDiscarding || (addedBytes > 0 && this.#tryDiscardState(incoming, bytes))) return false;
    if (this.#host.hasSpaceFor(bytes)) return true;
    // A write needs spare space only while it lasts, and its deletions free space, so a nearly full disk takes the rows
    // at a slower pace.
    if (incoming.transactionBytes > 0 && this.#host.hasSpaceFor(bytes - addedBytes)) this.#commit(incoming);
    if (this.#committingBytes > 0 || !this.#hasWaitedTooLong(incoming)) return false;
    if (!this.#noSpaceAt.has(incoming.group)) this.#host.onNoSpace(incoming.group);
    this.#noSpaceAt.set(incoming.group, this.#host.now());
    this.#abort(incoming, 'space');
    return false;
  }

  #hasWaitedTooLong(incoming: IncomingSnapshot): boolean {
    incoming.blockedSince ??= this.#host.now();
    return this.#host.now() >= incoming.blockedSince + CHUNK_WAIT_MS;
  }

  #postponeExpiry(incoming: IncomingSnapshot): void {
    incoming.expiresAt = Math.max(incoming.expiresAt, this.#host.now() + SILENCE_TIMEOUT_MS);
  }

  #tryDiscardState({ group, term, offered }: IncomingSnapshot, bytes: number): boolean {
    const onFreed = () => {
      this.#isDiscarding = false;
    };
    this.#isDiscarding = term !== REBUILD_TERM && this.#host.tryDiscardState(group, offered, bytes, onFreed);
    return this.#isDiscarding;
  }

  #transactionBytesMax(): number {
    const share = this.#host.reserveBytes() * TRANSACTION_RESERVE_FRACTION;
    return share === 0 ? TRANSACTION_BYTES_MAX : Math.min(share, TRANSACTION_BYTES_MAX);
  }

  #uncommittedBytes(): number {
    let bytes = this.#committingBytes;
    for (const { transactionBytes } of this.#incoming.values()) bytes += transactionBytes;
    return bytes;
  }

  #commit(incoming: IncomingSnapshot): void {
    const { transaction, transactionBytes } = incoming;
    this.#committingBytes += transactionBytes;
    incoming.transaction = this.#store.begin();
    incoming.transactionBytes = 0;
    incoming.pendingCommits++;
    const done: Callback = (error) => {
      if (error !== null) this.#host.fatal(error);
      incoming.pendingCommits--;
      this.#committingBytes -= transactionBytes;
      if (incoming.isAborted || !incoming.isAckDeferred) return;
      incoming.isAckDeferred = false;
      this.#acknowledge(incoming, false);
    };
    transaction.commit(null, done);
  }

  #install(incoming: IncomingSnapshot, bytes: Buffer): void {
    const { group, space } = incoming;
    let metadata: CheckpointMetadata;
    try {
      if (!incoming.assembler.isAtRowBoundary) throw new Error('the last row of the snapshot is truncated');
      metadata = { ...decodeCheckpointMetadata(bytes), space };
    } catch (error) {
      // The metadata may come from a newer release. Another member may have a snapshot that this release can read.
      this.#host.onUnreadable(group, incoming.from, error as Error);
      this.#abort(incoming, 'unreadable');
      return;
    }
    this.#host.whenCheckpointIdle(group, () => {
      if (incoming.isAborted) return false;
      if (!this.#host.canInstall(group, metadata.index, incoming.term)) {
        this.#abort(incoming, 'interrupted');
        return false;
      }
      incoming.transaction.commit({ group, bytes: encodeCheckpointMetadata(metadata) }, (error) => {
        if (incoming.isAborted) return;
        this.#incoming.delete(group);
        if (error !== null) return this.#host.fatal(error);
        this.installedCount++;
        this.#noSpaceAt.delete(group);
        this.#neededByGroup.delete(group);
        this.#host.onInstalled(group, metadata, incoming.term, incoming.receivedBytes, incoming.offeredAt);
        this.#sendAck(incoming.from, incoming, SNAPSHOT_STATE.installed, false);
      });
      return true;
    });
  }

  /** `problem` is null if the abort is no failure. */
  #abort(incoming: IncomingSnapshot, problem: NeededSnapshot['problem'], notifySender = true): void {
    const needed = this.#neededByGroup.get(incoming.group);
    if (needed !== undefined && problem !== null) {
      needed.failures++;
      needed.problem = problem;
    }
    incoming.isAborted = true;
    this.abortedCount++;
    this.#incoming.delete(incoming.group);
    incoming.transaction.abort();
    this.#store.drop(incoming.space, (error) => {
      if (error !== null) this.#host.fatal(error);
    });
    if (notifySender) this.#decline(incoming.from, incoming.group, incoming.transferId);
  }

  #acknowledge(incoming: IncomingSnapshot, isOfferResponse: boolean): void {
    this.#sendAck(incoming.from, incoming, SNAPSHOT_STATE.coming, isOfferResponse);
  }

  #decline(to: NodeId, group: GroupId, transferId: number): void {
    this.#sendAck(to, { group, transferId, receivedChunks: 0 }, SNAPSHOT_STATE.declined, false);
  }

  #sendAck(
    to: NodeId,
    progress: Pick<IncomingSnapshot, 'group' | 'transferId' | 'receivedChunks'>,
    state: number,
    isOfferResponse: boolean,
  ): void {
    const { group, transferId: transfer, receivedChunks: received } = progress;
    this.#host.send(to, { kind: 'snapshot_ack', group, transfer, received, again: isOfferResponse, state });
  }
}
