/** A leader's record of one follower: how far the follower's log matches, and which appends are in flight. */
import { IndexTimeline } from './index-timeline.js';

interface InFlightAppend {
  readonly last: number;
  readonly bytes: number;
  /** When the entries were first sent, in monotonic ms. */
  readonly sentAt: number;
}

/** How long the latency of a member's last acknowledgement remains a valid estimate of its disk's speed. */
const ACK_LATENCY_TTL_MS = 2000;

/**
 * A follower's replication state, as in the tracker of etcd-io/raft. `probe`: the match index is unknown, so one append
 * is sent at a time. `replicate`: appends are pipelined, within limits on their number and bytes. `snapshot`: the
 * follower needs compacted entries, and is sent only a snapshot.
 */
export class FollowerProgress {
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /** Highest index known to be durable on the member and to match the leader's log. Invariant: match < next. */
  match = 0;
  next: number;
  /** The first heartbeat round that this leader sent to the member, or 0. Replies to earlier rounds are ignored. */
  firstHeartbeatRound = 0;
  /** Highest heartbeat round that the member answered as a follower in this leader's term. */
  lastAckedRound = 0;
  /** Send time of the last heartbeat that the member answered, which is a lower bound for its last contact. */
  contactAt: number;
  /** When the member was last known to be receiving data that delays its heartbeats (see `congestion.ts`). */
  receivingAt = Number.NEGATIVE_INFINITY;
  /** When the leader began to wait for the member's next append reply, in monotonic ms. */
  awaitingReplySince = 0;
  /** Until when thrifty replication withholds new entries from the member, or null if it does not. */
  deferredUntil: number | null = null;
  deferredBytes = 0;
  /** True while the member's next entries are being read from disk. */
  isLoading = false;
  isConnected: boolean;
  /** In state `snapshot`, true while the snapshot is being sent, and false after sending has failed. */
  isSendingSnapshot = false;
  /** True if the member's last reply reported a repair: it cannot vote, and may have lost acknowledged entries. */
  isRepairing = false;
  /** True if the member was removed but has not learned of it yet. Once it has, the leader stops tracking it. */
  isLeaving = false;
  ackLatency_ms = 0;
  resendCount = 0;
  /** When each log index was first sent to the member, and when the member acknowledged it. */
  readonly sendTimes = new IndexTimeline();
  readonly ackTimes = new IndexTimeline();
  #inFlight: InFlightAppend[] = [];
  #bytesInFlight = 0;
  /** Original send time of the oldest unacknowledged append that must be resent. */
  #unackedSince = Number.POSITIVE_INFINITY;

  constructor(next: number, now: number, connected: boolean) {
    this.next = next;
    this.contactAt = now;
    this.isConnected = connected;
  }

  canSend(appends_max: number, bytes_max: number): boolean {
    if (!this.isConnected || this.isLoading || this.state === 'snapshot') return false;
    if (this.state === 'probe') return this.#inFlight.length === 0;
    return this.#inFlight.length < appends_max && this.#bytesInFlight < bytes_max;
  }

  /** Estimates the member's time to persist entries, in ms. When idle, the estimate expires, as a disk can recover. */
  estimateLatency(now: number): number {
    const [append] = this.#inFlight;
    if (append === undefined) return now - this.awaitingReplySince > ACK_LATENCY_TTL_MS ? 0 : this.ackLatency_ms;
    return Math.max(this.ackLatency_ms, now - append.sentAt);
  }

  /** The last sign that the leader reaches the member, in monotonic ms. */
  get reachedAt(): number {
    return Math.max(this.contactAt, this.receivingAt);
  }

  get appendsInFlight(): number {
    return this.#inFlight.length;
  }

  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /** The highest index that the member has acknowledged, or that is in flight to it. */
  get lastSent(): number {
    return this.#inFlight.at(-1)?.last ?? this.match;
  }

  /** The log index to resend from after message loss: `match` + 1, or the last probed index if `match` is 0. */
  get resendIndex(): number {
    return this.match === 0 ? this.next : this.match + 1;
  }

  onSent(last: number, bytes: number, now: number): void {
    if (this.#inFlight.length === 0) this.awaitingReplySince = now;
    this.sendTimes.record(last, now);
    this.#inFlight.push({ last, bytes, sentAt: Math.min(now, this.#unackedSince) });
    this.#bytesInFlight += bytes;
    if (this.state === 'replicate') this.next = last + 1;
  }

  /** Records that the entries up to `match` are durable on the member. Returns true if the match index advanced. */
  onAcknowledged(match: number, now: number): boolean {
    for (let append = this.#inFlight[0]; append !== undefined && append.last <= match; append = this.#inFlight[0]) {
      this.#inFlight.shift();
      this.#bytesInFlight -= append.bytes;
      this.ackLatency_ms = now - append.sentAt;
    }
    this.#unackedSince = Number.POSITIVE_INFINITY;
    this.resendCount = 0;
    this.awaitingReplySince = now;
    // A late acknowledgement from before a snapshot changes nothing, unless it makes the snapshot unnecessary.
    if (this.state !== 'snapshot' || match >= this.next - 1) {
      // The append was accepted, so the logs match up to what was sent, even if some of it is not durable yet.
      this.state = 'replicate';
      this.next = Math.max(this.next, match + 1, (this.#inFlight.at(-1)?.last ?? 0) + 1);
    }
    if (match <= this.match) return false;
    this.ackTimes.record(match, now);
    this.match = match;
    return true;
  }

  /** True if a rejection is outdated: entry `previous` was acknowledged since, or is not the one being probed. */
  isStaleRejection(previous: number): boolean {
    if (this.state === 'snapshot') return true;
    return previous <= this.match || (this.state === 'probe' && previous !== this.next - 1);
  }

  /** Called if the member has lost acknowledged entries, so that a probe must find the match index again. */
  resetMatch(): void {
    this.match = 0;
  }

  /** Enters the `snapshot` state. `next` is the first entry that the leader can still send from its log. */
  becomeSnapshot(next: number): void {
    this.becomeProbe(next);
    this.state = 'snapshot';
    this.isSendingSnapshot = true;
  }

  /** Restarts replication at `next`, after a rejection, message loss or a reconnect. */
  becomeProbe(next: number): void {
    this.state = 'probe';
    this.next = Math.max(next, this.match + 1);
    this.isLoading = false;
    this.isSendingSnapshot = false;
    this.deferredUntil = null;
    this.#unackedSince = Math.min(this.#unackedSince, this.#inFlight[0]?.sentAt ?? this.#unackedSince);
    this.#inFlight = [];
    this.#bytesInFlight = 0;
  }
}
