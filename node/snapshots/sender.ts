/**
 * The leader's side of snapshots: sends the newest checkpoint of a group to a member that needs entries which are no longer in the leader's log. All rows are
 * as they were when the sending began. Lost messages are sent again; after a change of leader or a restart, sending begins anew.
 */
import { type Message, type MessageOf, SNAPSHOT_STATE } from '../../protocol/messages.js';
import type { GroupId, NodeId } from '../raft/types.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../storage/checkpoint-head.js';
import type { StateStore } from '../world/state-store.js';
import { SnapshotChunker } from './chunks.js';

/** The term in an offer that answers a `rebuild_request`. Its sender need not be the leader. */
export const REBUILD_TERM = 0;

/** Messages of rows on their way to one member. */
export const CHUNKS_IN_FLIGHT_MAX = 8;
/** Snapshots that a node sends at the same time; other members wait. */
export const CONCURRENT_SNAPSHOTS_MAX = 2;
/** Bytes of rows that a node sends in a second: commands come first. */
const BYTES_PER_S_MAX = 24 << 20;
/** After a pause, as much may be sent at once as in this time, ms. */
const BURST_MS = 20;
/**
 * When a member is silent for SILENCE_MS_MIN, a message may be lost: it is asked how far it is. The next question comes after twice as long, up to
 * SILENCE_MS_MAX.
 */
const PROBE_MS_MIN = 1000;
const PROBE_MS_MAX = 8000;
/** A receiver that has been silent for this long is given up, ms: other members wait for its place, and log is kept for it. */
const RECEIVER_TIMEOUT_MS = 30_000;
/**
 * A transfer is given up when it takes longer than this, or when the state store grows by more meanwhile: an open reader keeps everything that is overwritten.
 */
const TRANSFER_MS_MAX = 600_000;
const STORE_GROWTH_BYTES_MAX = 1 << 30;

/** What a sender needs from its node. */
export interface SnapshotSenderHost {
  now(): number;
  /** The present term of this node's replica. */
  term(group: GroupId): number;
  /** The newest flushed checkpoint of a group. */
  checkpoint(group: GroupId): CheckpointMetadata | undefined;
  send(to: NodeId, message: Message): void;
  /** A member has installed a snapshot as of `index`. `bytes` and `ms`: how much was sent, and for how long. */
  onSent(group: GroupId, to: NodeId, index: number, bytes: number, ms: number): void;
  /** A member did not get a snapshot. If it still needs one, `begin` will be called again. */
  onFailed(group: GroupId, to: NodeId): void;
  /** Called when rows of this node's own state store are damaged. */
  fatal(error: Error): void;
}

interface OutgoingSnapshot {
  readonly id: number;
  readonly group: GroupId;
  readonly to: NodeId;
  readonly isRebuild: boolean;
  /** The head of the checkpoint that is being sent. */
  readonly metadata: CheckpointMetadata;
  readonly chunker: SnapshotChunker;
  readonly startedAt: number;
  /** Size of the state store when the transfer began. */
  readonly initialStoreBytes: number;
  /** True once the member has accepted the offer. */
  isOfferAccepted: boolean;
  /** Messages that are not acknowledged; the first has number `received` + 1. */
  unacknowledged: Message[];
  ackedChunks: number;
  /** Bytes of rows that were sent; repeated messages count once. */
  sentBytes: number;
  /** True once the last message, which has the head, was sent. */
  isFullySent: boolean;
  /** When to ask the member how far it is, and how long to wait before the question after that. */
  nextProbeAt: number;
  probeBackoff_ms: number;
  lastAckAt: number;
}

export class SnapshotSender {
  /** Snapshots that were installed, and that failed, since this node was started. */
  sentCount = 0;
  failedCount = 0;
  /** Bytes of rows sent. */
  sentBytes = 0;
  readonly #store: StateStore;
  readonly #host: SnapshotSenderHost;
  /** By group and member. */
  readonly #transfers = new Map<string, OutgoingSnapshot>();
  #lastTransferId = 0;
  /** Bytes that may be sent now, and when that was last updated. */
  #allowance = 0;
  #refilledAt = 0;

  constructor(store: StateStore, host: SnapshotSenderHost) {
    this.#store = store;
    this.#host = host;
  }

  /** Number of running transfers. */
  get activeCount(): number {
    return this.#transfers.size;
  }

  /** Messages of rows on their way. */
  get chunksInFlight(): number {
    return [...this.#transfers.values()].reduce((sum, { unacknowledged }) => sum + unacknowledged.length, 0);
  }

  /** Members that are being sent a snapshot of the group, sorted. */
  recipients(group: GroupId): NodeId[] {
    return [...this.#transfers.values()].flatMap((transfer) => (transfer.group === group ? [transfer.to] : [])).sort();
  }

  /** The entry behind which the log of a group is still needed for snapshots that are being sent; Infinity when there are none. */
  retainedIndex(group: GroupId): number {
    let index = Number.POSITIVE_INFINITY;
    for (const transfer of this.#transfers.values())
      if (transfer.group === group) index = Math.min(index, transfer.metadata.index);
    return index;
  }

  /** A member needs a snapshot, or is connected again while one was being sent. */
  start(group: GroupId, to: NodeId, isRebuild = false): void {
    const existing = this.#transfers.get(transferKey(group, to));
    if (existing !== undefined) {
      this.#sendOffer(existing);
      return;
    }
    const metadata = this.#host.checkpoint(group);
    if (metadata === undefined || this.#transfers.size >= CONCURRENT_SNAPSHOTS_MAX) {
      this.#host.onFailed(group, to);
      return;
    }
    const now = this.#host.now();
    const transfer: OutgoingSnapshot = {
      id: ++this.#lastTransferId,
      group,
      to,
      isRebuild,
      metadata,
      chunker: new SnapshotChunker(this.#store.read(metadata.space, null)),
      startedAt: now,
      initialStoreBytes: this.#store.bytes(),
      isOfferAccepted: false,
      unacknowledged: [],
      ackedChunks: 0,
      sentBytes: 0,
      isFullySent: false,
      nextProbeAt: now + PROBE_MS_MIN,
      probeBackoff_ms: PROBE_MS_MIN,
      lastAckAt: now,
    };
    this.#transfers.set(transferKey(group, to), transfer);
    this.#sendOffer(transfer);
  }

  onAck(from: NodeId, { group, transfer: id, received, again, state }: MessageOf<'snapshot_ack'>): void {
    const transfer = this.#transfers.get(transferKey(group, from));
    if (transfer?.id !== id) return;
    if (state === SNAPSHOT_STATE.installed) {
      this.#remove(transfer);
      this.sentCount++;
      const { metadata, sentBytes, startedAt } = transfer;
      this.#host.onSent(group, from, metadata.index, sentBytes, this.#host.now() - startedAt);
      return;
    }
    const newlyAcked = received - transfer.ackedChunks;
    // An older acknowledgement may arrive after a newer one. But an answer to an offer that tells less than before means that the member was restarted and has
    // lost what it had.
    if (state === SNAPSHOT_STATE.coming && newlyAcked < 0 && !again) return;
    if (state === SNAPSHOT_STATE.declined || newlyAcked < 0 || newlyAcked > transfer.unacknowledged.length) {
      this.#fail(transfer);
      return;
    }
    transfer.lastAckAt = this.#host.now();
    if (newlyAcked > 0 || !transfer.isOfferAccepted) {
      transfer.probeBackoff_ms = PROBE_MS_MIN;
      transfer.nextProbeAt = transfer.lastAckAt + PROBE_MS_MIN;
    }
    transfer.isOfferAccepted = true;
    transfer.ackedChunks = received;
    transfer.unacknowledged.splice(0, newlyAcked);
    if (again) for (const message of transfer.unacknowledged) this.#host.send(from, message);
  }

  /** This node no longer leads the group. */
  onLeadershipLost(group: GroupId): void {
    for (const transfer of [...this.#transfers.values()])
      if (transfer.group === group && !transfer.isRebuild) this.#abort(transfer);
  }

  /** Sends what may be sent now. Returns when to call it again, monotonic ms. */
  onIterationEnd(): number {
    if (this.#transfers.size === 0) return Number.POSITIVE_INFINITY;
    const now = this.#host.now();
    const earned = (now - this.#refilledAt) * (BYTES_PER_S_MAX / 1000);
    this.#allowance = Math.min(this.#allowance + earned, BURST_MS * (BYTES_PER_S_MAX / 1000));
    this.#refilledAt = now;
    let next = Number.POSITIVE_INFINITY;
    for (const transfer of [...this.#transfers.values()]) {
      const { startedAt, lastAckAt, initialStoreBytes } = transfer;
      const exceedsLimits =
        now - startedAt > TRANSFER_MS_MAX || this.#store.bytes() - initialStoreBytes > STORE_GROWTH_BYTES_MAX;
      if (exceedsLimits || now - lastAckAt > RECEIVER_TIMEOUT_MS) {
        this.#fail(transfer);
        continue;
      }
      if (now >= transfer.nextProbeAt) {
        transfer.probeBackoff_ms = Math.min(2 * transfer.probeBackoff_ms, PROBE_MS_MAX);
        transfer.nextProbeAt = now + transfer.probeBackoff_ms;
        this.#sendOffer(transfer);
      }
      next = Math.min(next, this.#sendChunks(transfer) ? now + BURST_MS / 2 : transfer.nextProbeAt);
    }
    return next;
  }

  close(): void {
    for (const transfer of [...this.#transfers.values()]) this.#remove(transfer);
  }

  // True when only the limit on bytes a second kept it from sending more.
  #sendChunks(transfer: OutgoingSnapshot): boolean {
    const { id, group, to, chunker, unacknowledged } = transfer;
    while (transfer.isOfferAccepted && !transfer.isFullySent && unacknowledged.length < CHUNKS_IN_FLIGHT_MAX) {
      if (this.#allowance <= 0) return true;
      const rows = this.#readChunk(chunker);
      if (rows === undefined) return false;
      transfer.isFullySent = rows === null;
      const message: Message = {
        kind: 'snapshot_rows',
        group,
        transfer: id,
        sequence: transfer.ackedChunks + unacknowledged.length + 1,
        rows: rows ?? EMPTY,
        head: rows === null ? encodeCheckpointMetadata(transfer.metadata) : EMPTY,
      };
      unacknowledged.push(message);
      this.#allowance -= message.rows.length;
      transfer.sentBytes += message.rows.length;
      this.sentBytes += message.rows.length;
      this.#host.send(to, message);
    }
    return false;
  }

  #readChunk(chunker: SnapshotChunker): Buffer | null | undefined {
    try {
      return chunker.next();
    } catch (error) {
      this.#host.fatal(error as Error);
      return undefined;
    }
  }

  #sendOffer({ id, group, to, isRebuild, metadata }: OutgoingSnapshot): void {
    const { index, term: indexTerm } = metadata;
    this.#host.send(to, {
      kind: 'snapshot_offer',
      group,
      term: isRebuild ? REBUILD_TERM : this.#host.term(group),
      transfer: id,
      index,
      indexTerm,
    });
  }

  #fail(transfer: OutgoingSnapshot): void {
    this.#abort(transfer);
    this.#host.onFailed(transfer.group, transfer.to);
  }

  #abort(transfer: OutgoingSnapshot): void {
    this.failedCount++;
    this.#remove(transfer);
  }

  #remove(transfer: OutgoingSnapshot): void {
    this.#transfers.delete(transferKey(transfer.group, transfer.to));
    transfer.chunker.close();
  }
}

const EMPTY = Buffer.alloc(0);

function transferKey(group: GroupId, to: NodeId): string {
  return `${group} ${to}`;
}
