/**
 * Receives snapshots. Rows are written to a key space of the state store that no checkpoint refers to. The last
 * transaction also writes the checkpoint metadata, which atomically replaces the old state. A crash before that leaves
 * the old state and a key space to drop. A crash after it leaves the complete new state.
 */
import { type MessageOf, SNAPSHOT_STATE, type WireMessage } from '../../protocol/wire/messages.js';
import type { Callback } from '../environment/environment.js';
import type { StateStore, StoreTransaction } from '../environment/state-store.js';
import type { GroupId, NodeId } from '../raft/types.js';
import {
  type CheckpointMetadata,
  decodeCheckpointMetadata,
  encodeCheckpointMetadata,
} from '../storage/checkpoint-metadata.js';
import { RowAssembler } from './chunks.js';
import { REBUILD_TERM } from './sender.js';

const TRANSACTION_BYTES = 4 << 20;
/** At this many concurrent transactions for a snapshot, the receiver withholds acks so that the sender pauses. */
const PENDING_COMMITS_MAX = 2;
/** After a snapshot did not fit on the disk, the receiver declines snapshots of that Raft group for this long. */
const NO_SPACE_BACKOFF_MS = 15_000;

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
  /** Returns true if the disk has space for this many bytes of rows, in addition to the committed ones. */
  hasSpaceFor(bytes: number): boolean;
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
  isAborted: boolean;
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

  constructor(store: StateStore, host: SnapshotReceiverHost) {
    this.#store = store;
    this.#host = host;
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

  onOffer(from: NodeId, { group, term, transfer: transferId, index }: MessageOf<'snapshot_offer'>): void {
    const isRebuild = term === REBUILD_TERM;
    if (!isRebuild && !this.#host.acceptLeader(group, from, term)) return;
    const existing = this.#incoming.get(group);
    // Compare the term too: a restarted sender reuses transfer IDs, but only in a new term.
    if (existing?.from === from && existing.term === term && existing.transferId === transferId) {
      // A withheld ack will also serve as the response to this repeated offer.
      if (!existing.isAckDeferred) this.#acknowledge(existing, true);
      return;
    }
    // A snapshot from the leader has priority over a rebuild, because it also replaces log entries that are missing.
    const isWanted = isRebuild
      ? (existing?.term ?? REBUILD_TERM) === REBUILD_TERM && this.#host.wantsRebuild(group, from, index)
      : this.#host.wantsSnapshot(group, index);
    const retryAt = (this.#noSpaceAt.get(group) ?? Number.NEGATIVE_INFINITY) + NO_SPACE_BACKOFF_MS;
    if (!isWanted || this.#host.now() < retryAt) {
      this.#decline(from, group, transferId);
      return;
    }
    if (existing !== undefined) this.#abort(existing, existing.from !== from);
    const incoming: IncomingSnapshot = {
      group,
      from,
      term,
      transferId,
      space: this.#host.newSpace(),
      offeredAt: this.#host.now(),
      receivedChunks: 0,
      receivedBytes: 0,
      assembler: new RowAssembler(),
      transaction: this.#store.begin(),
      transactionBytes: 0,
      pendingCommits: 0,
      isAckDeferred: false,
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
    // Ignore a retransmitted or out-of-order chunk.
    if (sequence !== incoming.receivedChunks + 1) return;
    incoming.receivedChunks = sequence;
    incoming.receivedBytes += rows.length;
    this.receivedBytes += rows.length;
    if (head.length > 0) {
      this.#install(incoming, head);
      return;
    }
    const completeRows = incoming.assembler.add(rows);
    incoming.transactionBytes += completeRows.length;
    if (completeRows.length > 0) incoming.transaction.add(incoming.space, completeRows);
    if (!this.#host.hasSpaceFor(this.#uncommittedBytes())) {
      if (!this.#noSpaceAt.has(group)) this.#host.onNoSpace(group);
      this.#noSpaceAt.set(group, this.#host.now());
      this.#abort(incoming);
      return;
    }
    if (incoming.transactionBytes >= TRANSACTION_BYTES) this.#commit(incoming);
    if (incoming.pendingCommits < PENDING_COMMITS_MAX) this.#acknowledge(incoming, false);
    else incoming.isAckDeferred = true;
  }

  /** Aborts a snapshot from the leader of an earlier term, because that leader will send nothing more. */
  onNewTerm(group: GroupId, term: number): void {
    const incoming = this.#incoming.get(group);
    if (incoming !== undefined && incoming.term !== REBUILD_TERM && incoming.term < term) this.#abort(incoming, false);
  }

  /** Discards a rebuild snapshot that is no longer needed. Its final transaction must not be in progress. */
  cancelRebuild(group: GroupId): void {
    const incoming = this.#incoming.get(group);
    if (incoming?.term === REBUILD_TERM) this.#abort(incoming);
  }

  close(): void {
    for (const incoming of this.#incoming.values()) {
      incoming.isAborted = true;
      incoming.transaction.abort();
    }
    this.#incoming.clear();
  }

  #uncommittedBytes(): number {
    let bytes = 0;
    for (const { transactionBytes, pendingCommits } of this.#incoming.values())
      bytes += transactionBytes + pendingCommits * TRANSACTION_BYTES;
    return bytes;
  }

  #commit(incoming: IncomingSnapshot): void {
    const { transaction } = incoming;
    incoming.transaction = this.#store.begin();
    incoming.transactionBytes = 0;
    incoming.pendingCommits++;
    const done: Callback = (error) => {
      if (error !== null) this.#host.fatal(error);
      incoming.pendingCommits--;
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
      this.#abort(incoming);
      return;
    }
    this.#host.whenCheckpointIdle(group, () => {
      if (incoming.isAborted) return false;
      if (!this.#host.canInstall(group, metadata.index, incoming.term)) {
        this.#abort(incoming);
        return false;
      }
      incoming.transaction.commit({ group, bytes: encodeCheckpointMetadata(metadata) }, (error) => {
        if (incoming.isAborted) return;
        this.#incoming.delete(group);
        if (error !== null) return this.#host.fatal(error);
        this.installedCount++;
        this.#noSpaceAt.delete(group);
        this.#host.onInstalled(group, metadata, incoming.term, incoming.receivedBytes, incoming.offeredAt);
        this.#sendAck(incoming.from, incoming, SNAPSHOT_STATE.installed, false);
      });
      return true;
    });
  }

  #abort(incoming: IncomingSnapshot, notifySender = true): void {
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
