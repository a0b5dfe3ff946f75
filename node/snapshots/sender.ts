/**
 * The leader's side of snapshots: sends the newest checkpoint of a group to a member that needs entries which are no longer in the leader's log. All rows are
 * as they were when the sending began. Lost messages are sent again; after a change of leader or a restart, sending begins anew.
 */
import { type Message, type MessageOf, SNAPSHOT_STATE } from '../../protocol/messages.js';
import type { GroupId, NodeId } from '../raft/types.js';
import { type CheckpointHead, encodeHead } from '../storage/checkpoint-head.js';
import type { StateStore } from '../world/state-store.js';
import { Chunks } from './chunks.js';

/** The term in an offer that answers a `rebuild_request`. Its sender need not be the leader. */
export const REBUILD_TERM = 0;

/** Messages of rows on their way to one member. */
export const CHUNKS_IN_FLIGHT_MAX = 8;
/** Snapshots that a node sends at the same time; other members wait. */
export const SENDING_MAX = 2;
/** Bytes of rows that a node sends in a second: commands come first. */
const BYTES_PER_S_MAX = 24 << 20;
/** After a pause, as much may be sent at once as in this time, ms. */
const BURST_MS = 20;
/**
 * When a member is silent for SILENCE_MS_MIN, a message may be lost: it is asked how far it is. The next question comes after twice as long, up to
 * SILENCE_MS_MAX.
 */
const SILENCE_MS_MIN = 1000;
const SILENCE_MS_MAX = 8000;
/** A receiver that has been silent for this long is given up, ms: other members wait for its place, and log is kept for it. */
const DEAD_MS = 30_000;
/**
 * A transfer is given up when it takes longer than this, or when the state store grows by more meanwhile: an open reader keeps everything that is overwritten.
 */
const HELD_MS_MAX = 600_000;
const GROWTH_BYTES_MAX = 1 << 30;

/** What a sender needs from its node. */
export interface SenderHost {
  now(): number;
  /** The present term of this node's replica. */
  term(group: GroupId): number;
  /** The newest flushed checkpoint of a group. */
  checkpoint(group: GroupId): CheckpointHead | undefined;
  send(to: NodeId, message: Message): void;
  /** A member has installed a snapshot as of `index`. `bytes` and `ms`: how much was sent, and for how long. */
  sent(group: GroupId, to: NodeId, index: number, bytes: number, ms: number): void;
  /** A member did not get a snapshot. If it still needs one, `begin` will be called again. */
  failed(group: GroupId, to: NodeId): void;
  /** Called when rows of this node's own state store are damaged. */
  fatal(error: Error): void;
}

interface Transfer {
  readonly id: number;
  readonly group: GroupId;
  readonly to: NodeId;
  readonly isRebuild: boolean;
  /** The head of the checkpoint that is being sent. */
  readonly head: CheckpointHead;
  readonly chunks: Chunks;
  readonly since: number;
  /** Size of the state store when the transfer began. */
  readonly bytes: number;
  /** True once the member has accepted the offer. */
  accepted: boolean;
  /** Messages that are not acknowledged; the first has number `received` + 1. */
  unacknowledged: Message[];
  received: number;
  /** Bytes of rows that were sent; repeated messages count once. */
  sent: number;
  /** True once the last message, which has the head, was sent. */
  complete: boolean;
  /** When to ask the member how far it is, and how long to wait before the question after that. */
  askAt: number;
  silence_ms: number;
  heardAt: number;
}

export class SnapshotSender {
  /** Snapshots that were installed, and that failed, since this node was started. */
  sent = 0;
  failed = 0;
  /** Bytes of rows sent. */
  sentBytes = 0;
  readonly #store: StateStore;
  readonly #host: SenderHost;
  /** By group and member. */
  readonly #transfers = new Map<string, Transfer>();
  #id = 0;
  /** Bytes that may be sent now, and when that was last updated. */
  #allowance = 0;
  #allowedAt = 0;

  constructor(store: StateStore, host: SenderHost) {
    this.#store = store;
    this.#host = host;
  }

  /** Number of running transfers. */
  get sending(): number {
    return this.#transfers.size;
  }

  /** Messages of rows on their way. */
  get inFlight(): number {
    return [...this.#transfers.values()].reduce((sum, { unacknowledged }) => sum + unacknowledged.length, 0);
  }

  /** Members that are being sent a snapshot of the group, sorted. */
  members(group: GroupId): NodeId[] {
    return [...this.#transfers.values()].flatMap((one) => (one.group === group ? [one.to] : [])).sort();
  }

  /** The entry behind which the log of a group is still needed for snapshots that are being sent; Infinity when there are none. */
  needs(group: GroupId): number {
    let index = Number.POSITIVE_INFINITY;
    for (const one of this.#transfers.values()) if (one.group === group) index = Math.min(index, one.head.index);
    return index;
  }

  /** A member needs a snapshot, or is connected again while one was being sent. */
  begin(group: GroupId, to: NodeId, isRebuild = false): void {
    const known = this.#transfers.get(key(group, to));
    if (known !== undefined) {
      this.#offer(known);
      return;
    }
    const head = this.#host.checkpoint(group);
    if (head === undefined || this.#transfers.size >= SENDING_MAX) {
      this.#host.failed(group, to);
      return;
    }
    const now = this.#host.now();
    const transfer: Transfer = {
      id: ++this.#id,
      group,
      to,
      isRebuild,
      head,
      chunks: new Chunks(this.#store.read(head.space, null)),
      since: now,
      bytes: this.#store.bytes(),
      accepted: false,
      unacknowledged: [],
      received: 0,
      sent: 0,
      complete: false,
      askAt: now + SILENCE_MS_MIN,
      silence_ms: SILENCE_MS_MIN,
      heardAt: now,
    };
    this.#transfers.set(key(group, to), transfer);
    this.#offer(transfer);
  }

  onAck(from: NodeId, { group, transfer: id, received, again, state }: MessageOf<'snapshot_ack'>): void {
    const transfer = this.#transfers.get(key(group, from));
    if (transfer?.id !== id) return;
    if (state === SNAPSHOT_STATE.installed) {
      this.#end(transfer);
      this.sent++;
      const { head, sent, since } = transfer;
      this.#host.sent(group, from, head.index, sent, this.#host.now() - since);
      return;
    }
    const arrived = received - transfer.received;
    // An older acknowledgement may arrive after a newer one. But an answer to an offer that tells less than before means that the member was restarted and has
    // lost what it had.
    if (state === SNAPSHOT_STATE.coming && arrived < 0 && !again) return;
    if (state === SNAPSHOT_STATE.declined || arrived < 0 || arrived > transfer.unacknowledged.length) {
      this.#fail(transfer);
      return;
    }
    transfer.heardAt = this.#host.now();
    if (arrived > 0 || !transfer.accepted) {
      transfer.silence_ms = SILENCE_MS_MIN;
      transfer.askAt = transfer.heardAt + SILENCE_MS_MIN;
    }
    transfer.accepted = true;
    transfer.received = received;
    transfer.unacknowledged.splice(0, arrived);
    if (again) for (const message of transfer.unacknowledged) this.#host.send(from, message);
  }

  /** This node no longer leads the group. */
  stopped(group: GroupId): void {
    for (const transfer of [...this.#transfers.values()])
      if (transfer.group === group && !transfer.isRebuild) this.#giveUp(transfer);
  }

  /** Sends what may be sent now. Returns when to call it again, monotonic ms. */
  turn(): number {
    if (this.#transfers.size === 0) return Number.POSITIVE_INFINITY;
    const now = this.#host.now();
    const earned = (now - this.#allowedAt) * (BYTES_PER_S_MAX / 1000);
    this.#allowance = Math.min(this.#allowance + earned, BURST_MS * (BYTES_PER_S_MAX / 1000));
    this.#allowedAt = now;
    let next = Number.POSITIVE_INFINITY;
    for (const transfer of [...this.#transfers.values()]) {
      const { since, heardAt, bytes } = transfer;
      const isTooMuch = now - since > HELD_MS_MAX || this.#store.bytes() - bytes > GROWTH_BYTES_MAX;
      if (isTooMuch || now - heardAt > DEAD_MS) {
        this.#fail(transfer);
        continue;
      }
      if (now >= transfer.askAt) {
        transfer.silence_ms = Math.min(2 * transfer.silence_ms, SILENCE_MS_MAX);
        transfer.askAt = now + transfer.silence_ms;
        this.#offer(transfer);
      }
      next = Math.min(next, this.#fill(transfer) ? now + BURST_MS / 2 : transfer.askAt);
    }
    return next;
  }

  close(): void {
    for (const transfer of [...this.#transfers.values()]) this.#end(transfer);
  }

  // True when only the limit on bytes a second kept it from sending more.
  #fill(transfer: Transfer): boolean {
    const { id, group, to, chunks, unacknowledged } = transfer;
    while (transfer.accepted && !transfer.complete && unacknowledged.length < CHUNKS_IN_FLIGHT_MAX) {
      if (this.#allowance <= 0) return true;
      const rows = this.#take(chunks);
      if (rows === undefined) return false;
      transfer.complete = rows === null;
      const message: Message = {
        kind: 'snapshot_rows',
        group,
        transfer: id,
        sequence: transfer.received + unacknowledged.length + 1,
        rows: rows ?? NOTHING,
        head: rows === null ? encodeHead(transfer.head) : NOTHING,
      };
      unacknowledged.push(message);
      this.#allowance -= message.rows.length;
      transfer.sent += message.rows.length;
      this.sentBytes += message.rows.length;
      this.#host.send(to, message);
    }
    return false;
  }

  #take(chunks: Chunks): Buffer | null | undefined {
    try {
      return chunks.take();
    } catch (error) {
      this.#host.fatal(error as Error);
      return undefined;
    }
  }

  #offer({ id, group, to, isRebuild, head }: Transfer): void {
    const { index, term: indexTerm } = head;
    this.#host.send(to, {
      kind: 'snapshot_offer',
      group,
      term: isRebuild ? REBUILD_TERM : this.#host.term(group),
      transfer: id,
      index,
      indexTerm,
    });
  }

  #fail(transfer: Transfer): void {
    this.#giveUp(transfer);
    this.#host.failed(transfer.group, transfer.to);
  }

  #giveUp(transfer: Transfer): void {
    this.failed++;
    this.#end(transfer);
  }

  #end(transfer: Transfer): void {
    this.#transfers.delete(key(transfer.group, transfer.to));
    transfer.chunks.close();
  }
}

const NOTHING = Buffer.alloc(0);

function key(group: GroupId, to: NodeId): string {
  return `${group} ${to}`;
}
