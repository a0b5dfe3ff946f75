/** What a leader knows about one other member: how far the member's log agrees with its own, and which appends are on their way. */
import { IndexTimeline } from './steps.js';

interface InFlightAppend {
  readonly last: number;
  readonly bytes: number;
  /** When the entries were first sent, monotonic ms. */
  readonly sentAt: number;
}

/** For this long, the last acknowledgement counts as a sign of how slow the disk of a member is, ms. */
const ACK_LATENCY_TTL_MS = 2000;

/**
 * Probe: it is not known where the logs part; one append at a time. Replicate: they agree up to `match`; appends are sent without waiting, within limits on
 * their number and bytes. Snapshot: the member needs purged entries, so it is sent a snapshot and nothing else. (etcd-io/raft, tracker.)
 */
export class FollowerProgress {
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /** Highest index that is known to be durable on the member and equal to the leader's log. Invariant: match < next. */
  match = 0;
  /** Next index to send. */
  next: number;
  /** The first heartbeat round of this leadership that was sent to the member, 0 before: answers to earlier rounds prove nothing. */
  firstRound = 0;
  /** Highest heartbeat round that the member answered while following this leader's term. */
  round = 0;
  /** When the heartbeat that the member answered last was sent: the member has certainly heard this leader since. */
  contactAt: number;
  /** When the wait for the next answer began, monotonic ms. */
  waitingSince = 0;
  /** When the last append left for the member, monotonic ms. */
  lastAppendAt = Number.NEGATIVE_INFINITY;
  /** Until when new entries are kept back, because others make a majority (thrift.ts); null while they are not. */
  deferredUntil: number | null = null;
  /** Bytes of these entries. */
  deferredBytes = 0;
  /** True when the leader counted on the member for its last proposal. */
  isInThriftyQuorum = true;
  /** True while the next entries for the member are being read from disk. */
  isLoading = false;
  /** True while a link to the member is up. */
  isConnected: boolean;
  /** In state `snapshot`: true while a snapshot is on its way, false after it has failed. */
  isSendingSnapshot = false;
  /** True when the member's last answer said that it has no vote, and that entries which it acknowledged earlier may be lost. */
  isRepairing = false;
  /** True when the configuration in force does not have the member, but the member does not know that yet. Once it does, the leader forgets it. */
  isLeaving = false;
  /** How long the member took for its last acknowledgement, ms. */
  ackLatency_ms = 0;
  /** How often entries were sent again since the last answer. */
  resendCount = 0;
  /** When entries first left for the member, and when it answered that it has them. */
  readonly sendTimes = new IndexTimeline();
  readonly ackTimes = new IndexTimeline();
  #inFlight: InFlightAppend[] = [];
  #bytesInFlight = 0;
  /** Since when the member has owed an answer to entries that have to be sent again. */
  #unackedSince = Number.POSITIVE_INFINITY;

  constructor(next: number, now: number, connected: boolean) {
    this.next = next;
    this.contactAt = now;
    this.isConnected = connected;
  }

  /** True when an append with entries may be sent now. */
  canSend(appends_max: number, bytes_max: number): boolean {
    if (!this.isConnected || this.isLoading || this.state === 'snapshot') return false;
    if (this.state === 'probe') return this.#inFlight.length === 0;
    return this.#inFlight.length < appends_max && this.#bytesInFlight < bytes_max;
  }

  /**
   * How long the member takes to make entries durable, as far as known, ms. In a quiet group the last duration soon says nothing: a disk that was slow once may
   * be quick by now, and nothing new arrives that could show it.
   */
  estimateLatency(now: number): number {
    const [append] = this.#inFlight;
    if (append === undefined) return now - this.waitingSince > ACK_LATENCY_TTL_MS ? 0 : this.ackLatency_ms;
    return Math.max(this.ackLatency_ms, now - append.sentAt);
  }

  get appendsInFlight(): number {
    return this.#inFlight.length;
  }

  /** Bytes of entries on their way to the member. */
  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /** Where to start again when messages may be lost: behind the last entry that is known to agree, or where the last probe was. */
  get resendIndex(): number {
    return this.match === 0 ? this.next : this.match + 1;
  }

  /** An append was sent whose last entry is `last`. */
  onSent(last: number, bytes: number, now: number): void {
    if (this.#inFlight.length === 0) this.waitingSince = now;
    this.lastAppendAt = now;
    this.sendTimes.record(last, now);
    this.#inFlight.push({ last, bytes, sentAt: Math.min(now, this.#unackedSince) });
    this.#bytesInFlight += bytes;
    if (this.state === 'replicate') this.next = last + 1;
  }

  /** Entries up to `match` are durable on the member. Returns true when that is news. */
  onAcknowledged(match: number, now: number): boolean {
    for (let append = this.#inFlight[0]; append !== undefined && append.last <= match; append = this.#inFlight[0]) {
      this.#inFlight.shift();
      this.#bytesInFlight -= append.bytes;
      this.ackLatency_ms = now - append.sentAt;
    }
    this.#unackedSince = Number.POSITIVE_INFINITY;
    this.resendCount = 0;
    this.waitingSince = now;
    // A late answer from before a snapshot changes nothing, unless it makes the snapshot unnecessary.
    if (this.state !== 'snapshot' || match >= this.next - 1) {
      // The append was not rejected, so the logs agree up to what was sent, even if not all of it is durable yet.
      this.state = 'replicate';
      this.next = Math.max(this.next, match + 1, (this.#inFlight.at(-1)?.last ?? 0) + 1);
    }
    if (match <= this.match) return false;
    this.ackTimes.record(match, now);
    this.match = match;
    return true;
  }

  /** True for a rejection that arrives late: the entry at `previous` has been acknowledged since, or the current probe is about another one. */
  isStaleRejection(previous: number): boolean {
    if (this.state === 'snapshot') return true;
    return previous <= this.match || (this.state === 'probe' && previous !== this.next - 1);
  }

  /** The member has lost entries that it acknowledged: a probe has to find out anew where the logs part. */
  resetMatch(): void {
    this.match = 0;
  }

  /** The member needs purged entries: a snapshot is on its way, and `next` is the first entry behind it that can be sent. */
  becomeSnapshot(next: number): void {
    this.becomeProbe(next);
    this.state = 'snapshot';
    this.isSendingSnapshot = true;
  }

  /** Starts again from `next`: after a rejection, a loss or a new connection. */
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
