/**
 * The follower's side of snapshots. Rows go into a space of the state store that no head refers to. The last transaction also writes the head, and so replaces
 * the old state by the new one. After a crash before it, the old state is there, and a space to be dropped; after a crash behind it, the whole new state is
 * there.
 */
import { type Message, type MessageOf, SNAPSHOT_STATE } from '../../protocol/messages.js';
import type { GroupId, NodeId } from '../raft/types.js';
import {
  type CheckpointMetadata,
  decodeCheckpointMetadata,
  encodeCheckpointMetadata,
} from '../storage/checkpoint-head.js';
import type { StateStore, StoreTransaction } from '../world/state-store.js';
import type { Callback } from '../world/world.js';
import { RowAssembler } from './chunks.js';
import { REBUILD_TERM } from './sender.js';

/** Bytes of rows in one transaction. */
const TRANSACTION_BYTES = 4 << 20;
/** Transactions of one snapshot that run at the same time. When there are more, nothing is acknowledged, so the sender pauses. */
const PENDING_COMMITS_MAX = 2;

/** What a receiver needs from its node. */
export interface SnapshotReceiverHost {
  now(): number;
  send(to: NodeId, message: Message): void;
  /** This node has heard from the leader of that term. False when that leader is deposed, as far as this node knows. */
  acceptLeader(group: GroupId, from: NodeId, term: number): boolean;
  /** True when the group could use a state as of `index`. */
  wantsSnapshot(group: GroupId, index: number): boolean;
  /** True if the group's replica is stopped, and has requested such a state from that member. */
  wantsRebuild(group: GroupId, from: NodeId, index: number): boolean;
  /** True when such a state, from a leader of that term, may replace the group's own now that its rows are here. */
  canInstall(group: GroupId, index: number, leaderTerm: number): boolean;
  /** The number of an empty space of the state store. */
  newSpace(): number;
  /** Calls `begins` once no checkpoint of the group is being written. If it returns true, no checkpoint may begin until the snapshot is installed. */
  whenCheckpointIdle(group: GroupId, start: () => boolean): void;
  /**
   * The state store now has this state. `leaderTerm`: the term of the leader that sent it. `bytes`: length of its rows. `since`: when they began to arrive,
   * monotonic ms.
   */
  onInstalled(group: GroupId, metadata: CheckpointMetadata, leaderTerm: number, bytes: number, startedAt: number): void;
  /** A snapshot arrived that this node cannot read. */
  onUnreadable(group: GroupId, from: NodeId, error: Error): void;
  /** The state store can no longer be written. */
  fatal(error: Error): void;
}

interface IncomingSnapshot {
  readonly group: GroupId;
  readonly from: NodeId;
  /** The term in which `from` leads, or REBUILD_TERM. */
  readonly term: number;
  readonly transferId: number;
  readonly space: number;
  /** When the snapshot was offered, monotonic ms. */
  readonly offeredAt: number;
  /** Messages of rows that have arrived. */
  receivedChunks: number;
  /** Bytes of rows that have arrived. */
  receivedBytes: number;
  readonly assembler: RowAssembler;
  transaction: StoreTransaction;
  /** Bytes in `write`. */
  transactionBytes: number;
  /** Running transactions. */
  pendingCommits: number;
  /** True when an acknowledgement waits for one of them to end. */
  isAckDeferred: boolean;
  /** True when the snapshot was given up. */
  isAborted: boolean;
}

export class SnapshotReceiver {
  /** Snapshots that were installed, and that were given up, since this node was started. */
  installedCount = 0;
  abortedCount = 0;
  /** Bytes of rows that have arrived since this node was started. */
  receivedBytes = 0;
  readonly #store: StateStore;
  readonly #host: SnapshotReceiverHost;
  readonly #incoming = new Map<GroupId, IncomingSnapshot>();

  constructor(store: StateStore, host: SnapshotReceiverHost) {
    this.#store = store;
    this.#host = host;
  }

  /** Number of snapshots that are arriving. */
  get activeCount(): number {
    return this.#incoming.size;
  }

  /** True while a snapshot of that group is arriving. */
  isReceiving(group: GroupId): boolean {
    return this.#incoming.has(group);
  }

  onOffer(from: NodeId, { group, term, transfer: transferId, index }: MessageOf<'snapshot_offer'>): void {
    const isRebuild = term === REBUILD_TERM;
    if (!isRebuild && !this.#host.acceptLeader(group, from, term)) return;
    const existing = this.#incoming.get(group);
    // A leader numbers its transfers from 1 after each start, but then it leads in another term.
    if (existing?.from === from && existing.term === term && existing.transferId === transferId) {
      // If an acknowledgement waits for room, it answers the offer too.
      if (!existing.isAckDeferred) this.#acknowledge(existing, true);
      return;
    }
    // A snapshot from the leader has priority, because it also replaces log entries that the replica lacks.
    const isWanted = isRebuild
      ? (existing?.term ?? REBUILD_TERM) === REBUILD_TERM && this.#host.wantsRebuild(group, from, index)
      : this.#host.wantsSnapshot(group, index);
    if (!isWanted) {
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
    // A message that was sent again had arrived after all.
    if (sequence !== incoming.receivedChunks + 1) return;
    incoming.receivedChunks = sequence;
    incoming.receivedBytes += rows.length;
    this.receivedBytes += rows.length;
    if (head.length > 0) {
      this.#install(incoming, head);
      return;
    }
    const completeRows = incoming.assembler.add(rows);
    if (completeRows.length > 0) incoming.transaction.add(incoming.space, completeRows);
    incoming.transactionBytes += completeRows.length;
    if (incoming.transactionBytes >= TRANSACTION_BYTES) this.#commit(incoming);
    if (incoming.pendingCommits < PENDING_COMMITS_MAX) this.#acknowledge(incoming, false);
    else incoming.isAckDeferred = true;
  }

  /** The group is now in that term: leaders of earlier terms send nothing more. */
  onNewTerm(group: GroupId, term: number): void {
    const incoming = this.#incoming.get(group);
    if (incoming !== undefined && incoming.term !== REBUILD_TERM && incoming.term < term) this.#abort(incoming, false);
  }

  /** Discards a rebuild that is no longer needed. It must not be in its final transaction. */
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
      // The head may be from a newer version of Concord: another member may have one that this version can read.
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

  #acknowledge(incoming: IncomingSnapshot, again: boolean): void {
    this.#sendAck(incoming.from, incoming, SNAPSHOT_STATE.coming, again);
  }

  #decline(to: NodeId, group: GroupId, transferId: number): void {
    this.#sendAck(to, { group, transferId, receivedChunks: 0 }, SNAPSHOT_STATE.declined, false);
  }

  #sendAck(
    to: NodeId,
    progress: Pick<IncomingSnapshot, 'group' | 'transferId' | 'receivedChunks'>,
    state: number,
    again: boolean,
  ): void {
    const { group, transferId, receivedChunks } = progress;
    this.#host.send(to, { kind: 'snapshot_ack', group, transfer: transferId, received: receivedChunks, again, state });
  }
}
