/**
 * Sends a Raft group's latest checkpoint as a snapshot to a member that needs entries which the leader has compacted.
 * The transfer follows the checkpoints that are written while it runs. Lost messages are retransmitted. After a leader
 * change or a restart, the transfer starts again from the beginning.
 */

import { Backoff } from '../../../protocol/platform/backoff.js';
import type { OutgoingSnapshotState } from '../../../protocol/schema/node-state.js';
import { type MessageOf, SNAPSHOT_STATE, type WireMessage } from '../../../protocol/wire/messages.js';
import { forEachPackedRow } from '../../environment/packed-rows.js';
import { occupiedBytes, type StateStore } from '../../environment/state-store.js';
import type { GroupId, NodeId } from '../../raft/types.js';
import { type CheckpointMetadata, encodeCheckpointMetadata } from '../../storage/checkpoint-metadata.js';
import { SnapshotChunker } from './chunks.js';
import { CHANGED_KEYS_MAX, type CheckpointPhase, LiveReader } from './live-reader.js';

/** The term in a snapshot offer that responds to a `rebuild_request`. The sender need not be the leader. */
export const REBUILD_TERM = 0;

export const UNACKED_CHUNKS_MAX = 8;
export const CONCURRENT_SNAPSHOTS_MAX = 2;
/** Limits the rate at which a node sends snapshots, so that they do not slow down commands. */
const SEND_BYTES_PER_S_MAX = 24 << 20;
/** After an idle period, the sender can send a burst worth this much time at the maximum rate. */
const SEND_BURST_MS = 20;
/** If a receiver stops responding, a message may be lost, so the sender probes it with exponential backoff. */
const PROBE_BACKOFF_MS_MIN = 1000;
const PROBE_BACKOFF_MS_MAX = 8000;
/** Timeout for a silent peer. A transfer holds one of the sender's slots, and space on the receiver's disk. */
export const SILENCE_TIMEOUT_MS = 30_000;
/** Timeout for a transfer whose receiver responds, but acknowledges no further chunk. */
const PROGRESS_TIMEOUT_MS = 120_000;
/** The longest time for which a transfer that is about to end delays the next checkpoint of its Raft group. */
const CHECKPOINT_DELAY_MS_MAX = 10_000;

/** Receives the rows of a checkpoint, so that snapshot transfers can send those rows again. */
export interface CheckpointObserver {
  onRows(packed: Buffer): void;
  onFlushed(): void;
}

export interface SnapshotSenderHost {
  now(): number;
  term(group: GroupId): number;
  /** Returns the group's newest flushed checkpoint, if the state store has its rows. */
  checkpoint(group: GroupId): CheckpointMetadata | undefined;
  checkpointPhase(group: GroupId): CheckpointPhase;
  /** True if the member responds, and still cannot catch up from the log. */
  isNeeded(group: GroupId, to: NodeId): boolean;
  send(to: NodeId, message: WireMessage): void;
  /** Called when a member has installed the snapshot at `index`, with the transfer's size and duration. */
  onSent(group: GroupId, to: NodeId, index: number, bytes: number, ms: number): void;
  /** Called when a transfer has failed. If the member still needs a snapshot, `start` will be called again. */
  onFailed(group: GroupId, to: NodeId): void;
  /** Called before `onFailed` if the transfer had begun. `bytes` is the size that was sent. */
  onAborted(group: GroupId, to: NodeId, cause: string, bytes: number): void;
  /** Called if rows in this node's own state store are corrupt. */
  fatal(error: Error): void;
}

interface OutgoingSnapshot {
  readonly id: number;
  readonly group: GroupId;
  readonly to: NodeId;
  readonly isRebuild: boolean;
  /** The checkpoint at the start of the transfer. The receiver installs this one or a later one. */
  readonly offered: CheckpointMetadata;
  readonly reader: LiveReader;
  readonly chunker: SnapshotChunker;
  readonly startedAt: number;
  isOfferAccepted: boolean;
  /** The unacknowledged chunks. The first has the sequence number `ackedChunks` + 1. */
  unacknowledged: WireMessage[];
  ackedChunks: number;
  /** Row bytes sent so far, excluding retransmissions. */
  sentBytes: number;
  /** True once the last message, which contains the checkpoint metadata, has been sent. */
  isFullySent: boolean;
  nextProbeAt: number;
  /** The delays after the first probe. */
  readonly probeBackoff: Backoff;
  /** The number of chunks that were sent before the first unanswered probe since the last progress, or null. */
  chunksBeforeProbe: number | null;
  lastAckAt: number;
  lastProgressAt: number;
  /** When the group's last checkpoint was flushed, or `startedAt` if none has been since then. */
  lastFlushAt: number;
  delaysCheckpointsUntil: number;
}

export class SnapshotSender {
  sentCount = 0;
  failedCount = 0;
  sentBytes = 0;
  readonly #store: StateStore;
  readonly #host: SnapshotSenderHost;
  readonly #transfersByKey = new Map<string, OutgoingSnapshot>();
  /** The transfers that wait for a free slot, oldest first. A failure instead would grow the leader's backoff. */
  readonly #queuedByKey = new Map<string, { readonly group: GroupId; readonly to: NodeId }>();
  #lastTransferId = 0;
  #rateLimitAllowanceBytes = 0;
  #refilledAt = 0;

  constructor(store: StateStore, host: SnapshotSenderHost) {
    this.#store = store;
    this.#host = host;
  }

  get activeCount(): number {
    return this.#transfersByKey.size;
  }

  get chunksInFlight(): number {
    return [...this.#transfersByKey.values()].reduce((sum, { unacknowledged }) => sum + unacknowledged.length, 0);
  }

  /** Returns the members to which a snapshot of the Raft group is being sent, sorted. */
  recipients(group: GroupId): NodeId[] {
    return [...this.#transfersByKey.values()]
      .flatMap((transfer) => (transfer.group === group ? [transfer.to] : []))
      .sort();
  }

  /** Returns the index after which active snapshot transfers still need the group's log, or Infinity if none do. */
  logNeededAfter(group: GroupId, isIncluded = (_member: string) => true): number {
    let index = Number.POSITIVE_INFINITY;
    for (const transfer of this.#transfersByKey.values())
      if (transfer.group === group && isIncluded(transfer.to))
        index = Math.min(index, transfer.reader.result?.index ?? index);
    return index;
  }

  progressOf(group: GroupId): OutgoingSnapshotState[] {
    const transfers = [...this.#transfersByKey.values()].filter((transfer) => transfer.group === group);
    return transfers.map(({ to, sentBytes, startedAt }) => {
      const store_bytes = occupiedBytes(this.#store.usage());
      return { to, bytes: sentBytes, store_bytes, since_ms: Math.round(this.#host.now() - startedAt) };
    });
  }

  /** Must be called when a checkpoint begins. Returns undefined if no transfer needs to know its rows. */
  observeCheckpoint(group: GroupId): CheckpointObserver | undefined {
    const observers = this.#readingTransfers(group).map((transfer) => ({
      transfer,
      observer: transfer.reader.onCheckpointBegun(),
    }));
    if (observers.length === 0) return undefined;
    return {
      onRows: (packed) => {
        try {
          for (const { observer } of observers) forEachPackedRow(packed, observer.onRow);
        } catch (error) {
          this.#host.fatal(error as Error);
        }
      },
      onFlushed: () => {
        const now = this.#host.now();
        for (const { transfer, observer } of observers) {
          // A link that is faster than the changes carries a checkpoint's rows in less time than they took to arrive.
          if (transfer.reader.isCaughtUp)
            transfer.delaysCheckpointsUntil = now + Math.min(now - transfer.lastFlushAt, CHECKPOINT_DELAY_MS_MAX);
          transfer.lastFlushAt = now;
          observer.onFlushed();
        }
      },
    };
  }

  /**
   * True if the group's next checkpoint must wait for a transfer that lacks only the rows of the last one. A transfer
   * cannot end while a checkpoint commits, and on a slow disk one is committing almost all the time.
   */
  isDelayingCheckpoint(group: GroupId): boolean {
    if (this.#transfersByKey.size === 0) return false;
    return this.#readingTransfers(group).some((transfer) => this.#host.now() < transfer.delaysCheckpointsUntil);
  }

  /** Starts sending a snapshot to a member, or repeats the offer of an active transfer (after a reconnect). */
  start(group: GroupId, to: NodeId, isRebuild = false): void {
    const existing = this.#transfersByKey.get(transferKey(group, to));
    // A rebuild is of no use to a member that lacks the log up to the snapshot.
    if (existing?.isRebuild && !isRebuild) this.#abort(existing);
    else if (existing !== undefined) {
      // A member repeats its request for a rebuild several times per second, which is no sign of a lost message.
      if (!isRebuild) this.#probe(existing);
      return;
    }
    const metadata = this.#host.checkpoint(group);
    const isBusy = this.#transfersByKey.size >= CONCURRENT_SNAPSHOTS_MAX;
    // A member repeats its own request for a rebuild.
    if (metadata !== undefined && isBusy && !isRebuild) {
      this.#queuedByKey.set(transferKey(group, to), { group, to });
      return;
    }
    if (metadata === undefined || isBusy) {
      this.#host.onFailed(group, to);
      return;
    }
    const now = this.#host.now();
    const reader = new LiveReader(this.#store, metadata.space, {
      checkpoint: () => this.#host.checkpoint(group),
      checkpointPhase: () => this.#host.checkpointPhase(group),
    });
    const transfer: OutgoingSnapshot = {
      id: ++this.#lastTransferId,
      group,
      to,
      isRebuild,
      offered: metadata,
      reader,
      chunker: new SnapshotChunker(reader),
      startedAt: now,
      isOfferAccepted: false,
      unacknowledged: [],
      ackedChunks: 0,
      sentBytes: 0,
      isFullySent: false,
      nextProbeAt: now + PROBE_BACKOFF_MS_MIN,
      probeBackoff: new Backoff(2 * PROBE_BACKOFF_MS_MIN, PROBE_BACKOFF_MS_MAX),
      chunksBeforeProbe: null,
      lastAckAt: now,
      lastProgressAt: now,
      lastFlushAt: now,
      delaysCheckpointsUntil: now,
    };
    this.#transfersByKey.set(transferKey(group, to), transfer);
    this.#sendOffer(transfer);
  }

  onAck(from: NodeId, { group, transfer: id, received, again, state }: MessageOf<'snapshot_ack'>): void {
    const transfer = this.#transfersByKey.get(transferKey(group, from));
    if (transfer?.id !== id) return;
    if (state === SNAPSHOT_STATE.installed) {
      this.#remove(transfer);
      this.sentCount++;
      const { reader, offered, sentBytes, startedAt } = transfer;
      this.#host.onSent(group, from, (reader.result ?? offered).index, sentBytes, this.#host.now() - startedAt);
      return;
    }
    const newlyAcked = received - transfer.ackedChunks;
    // An old ack can arrive after a newer one. But if the response to an offer reports less progress than before, the
    // member has restarted and lost the chunks.
    if (state === SNAPSHOT_STATE.coming && newlyAcked < 0 && !again) return;
    if (state === SNAPSHOT_STATE.declined || newlyAcked < 0 || newlyAcked > transfer.unacknowledged.length) {
      this.#fail(transfer, 'the receiver declined it: see the log of the receiver');
      return;
    }
    transfer.lastAckAt = this.#host.now();
    if (newlyAcked > 0 || !transfer.isOfferAccepted) {
      transfer.lastProgressAt = transfer.lastAckAt;
      // The response to an earlier probe can follow this ack, and must not count as the response to the latest one.
      if (!again) transfer.chunksBeforeProbe = null;
      transfer.probeBackoff.reset();
      transfer.nextProbeAt = transfer.lastAckAt + PROBE_BACKOFF_MS_MIN;
    }
    transfer.isOfferAccepted = true;
    transfer.ackedChunks = received;
    transfer.unacknowledged.splice(0, newlyAcked);
    if (!again) return;
    // Chunks that were sent after the probe can still be in flight. On a slow link, resending them would congest it.
    const isLost = received < (transfer.chunksBeforeProbe ?? 0);
    transfer.chunksBeforeProbe = null;
    if (isLost) for (const message of transfer.unacknowledged) this.#host.send(from, message);
  }

  /** Aborts the Raft group's transfers, except those for rebuilds. */
  onLeadershipLost(group: GroupId): void {
    for (const transfer of [...this.#transfersByKey.values()])
      if (transfer.group === group && !transfer.isRebuild) this.#abort(transfer);
    for (const [key, queued] of this.#queuedByKey) if (queued.group === group) this.#queuedByKey.delete(key);
  }

  /** Sends what the rate limit and the windows allow. Returns the monotonic time at which the next call is due. */
  onIterationEnd(): number {
    this.#startQueued();
    if (this.#transfersByKey.size === 0) return Number.POSITIVE_INFINITY;
    const now = this.#host.now();
    const earned = (now - this.#refilledAt) * (SEND_BYTES_PER_S_MAX / 1000);
    this.#rateLimitAllowanceBytes = Math.min(
      this.#rateLimitAllowanceBytes + earned,
      SEND_BURST_MS * (SEND_BYTES_PER_S_MAX / 1000),
    );
    this.#refilledAt = now;
    let next = Number.POSITIVE_INFINITY;
    for (const transfer of [...this.#transfersByKey.values()]) {
      const failure = findFailure(transfer, now);
      if (failure !== null) {
        this.#fail(transfer, failure);
        if (this.#queuedByKey.size > 0) next = now;
        continue;
      }
      if (now >= transfer.nextProbeAt) {
        transfer.nextProbeAt = now + transfer.probeBackoff.nextDelayMs();
        this.#probe(transfer);
      }
      next = Math.min(next, this.#sendChunks(transfer) ? now + SEND_BURST_MS / 2 : transfer.nextProbeAt);
    }
    return next;
  }

  close(): void {
    this.#queuedByKey.clear();
    for (const transfer of [...this.#transfersByKey.values()]) this.#remove(transfer);
  }

  #readingTransfers(group: GroupId): OutgoingSnapshot[] {
    return [...this.#transfersByKey.values()].filter(
      (transfer) => transfer.group === group && transfer.reader.result === null,
    );
  }

  #startQueued(): void {
    for (const [key, { group, to }] of this.#queuedByKey) {
      if (this.#transfersByKey.size >= CONCURRENT_SNAPSHOTS_MAX) return;
      this.#queuedByKey.delete(key);
      if (this.#host.isNeeded(group, to)) this.start(group, to);
      else this.#host.onFailed(group, to);
    }
  }

  // Returns true if only the rate limit prevented sending more chunks.
  #sendChunks(transfer: OutgoingSnapshot): boolean {
    const { id, group, to, reader, chunker, unacknowledged } = transfer;
    while (transfer.isOfferAccepted && !transfer.isFullySent && unacknowledged.length < UNACKED_CHUNKS_MAX) {
      if (this.#rateLimitAllowanceBytes <= 0) return true;
      const rows = this.#readChunk(chunker);
      const { result } = reader;
      // If the reader waits for a checkpoint, the end of that checkpoint wakes the node.
      if (rows === undefined || (rows === null && result === null)) return false;
      transfer.isFullySent = rows === null;
      const message: WireMessage = {
        kind: 'snapshot_rows',
        group,
        transfer: id,
        sequence: transfer.ackedChunks + unacknowledged.length + 1,
        rows: rows ?? EMPTY,
        head: rows === null && result !== null ? encodeCheckpointMetadata(result) : EMPTY,
      };
      unacknowledged.push(message);
      this.#rateLimitAllowanceBytes -= message.rows.length;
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

  /** Repeats the offer. The receiver's response shows whether chunks were lost. */
  #probe(transfer: OutgoingSnapshot): void {
    transfer.chunksBeforeProbe ??= transfer.ackedChunks + transfer.unacknowledged.length;
    this.#sendOffer(transfer);
  }

  #sendOffer({ id, group, to, isRebuild, offered }: OutgoingSnapshot): void {
    const { index, term: indexTerm } = offered;
    this.#host.send(to, {
      kind: 'snapshot_offer',
      group,
      term: isRebuild ? REBUILD_TERM : this.#host.term(group),
      transfer: id,
      index,
      indexTerm,
    });
  }

  #fail(transfer: OutgoingSnapshot, cause: string): void {
    this.#abort(transfer);
    if (transfer.isOfferAccepted) this.#host.onAborted(transfer.group, transfer.to, cause, transfer.sentBytes);
    this.#host.onFailed(transfer.group, transfer.to);
  }

  #abort(transfer: OutgoingSnapshot): void {
    this.failedCount++;
    this.#remove(transfer);
  }

  #remove(transfer: OutgoingSnapshot): void {
    this.#transfersByKey.delete(transferKey(transfer.group, transfer.to));
  }
}

/** Returns why a transfer cannot continue, or null. A transfer that makes progress has no time limit. */
function findFailure({ reader, lastAckAt, lastProgressAt }: OutgoingSnapshot, now: number): string | null {
  if (now - lastAckAt > SILENCE_TIMEOUT_MS) return `the receiver has not responded for ${SILENCE_TIMEOUT_MS / 1000} s`;
  if (now - lastProgressAt > PROGRESS_TIMEOUT_MS) return `it has made no progress for ${PROGRESS_TIMEOUT_MS / 1000} s`;
  if (reader.isObsolete) return "the sender's own state was replaced";
  return reader.changedKeyCount > CHANGED_KEYS_MAX ? 'the data changes faster than the link can carry it' : null;
}

const EMPTY = Buffer.alloc(0);

function transferKey(group: GroupId, to: NodeId): string {
  return `${group} ${to}`;
}
