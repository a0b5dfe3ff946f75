/** What a leader knows about one other member: how far the member's log agrees with its own, and which appends are on their way. */
import { Steps } from './steps.js';

interface Flight {
  readonly last: number;
  readonly bytes: number;
  /** When the entries were first sent, monotonic ms. */
  readonly at: number;
}

/** For this long, the last acknowledgement counts as a sign of how slow the disk of a member is, ms. */
const TOOK_MS_MAX = 2000;

/**
 * Probe: it is not known where the logs part; one append at a time. Replicate: they agree up to `match`; appends are sent without waiting, within limits on
 * their number and bytes. Snapshot: the member needs purged entries, so it is sent a snapshot and nothing else. (etcd-io/raft, tracker.)
 */
export class Progress {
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
  sentAt = 0;
  /** When the last append left for the member, monotonic ms. */
  leftAt = Number.NEGATIVE_INFINITY;
  /** Until when new entries are kept back, because others make a majority (thrift.ts); null while they are not. */
  sparedUntil: number | null = null;
  /** Bytes of these entries. */
  sparedBytes = 0;
  /** True when the leader counted on the member for its last proposal. */
  isNeeded = true;
  /** True while the next entries for the member are being read from disk. */
  loading = false;
  /** True while a link to the member is up. */
  connected: boolean;
  /** In state `snapshot`: true while a snapshot is on its way, false after it has failed. */
  streaming = false;
  /** True when the member's last answer said that it has no vote, and that entries which it acknowledged earlier may be lost. */
  repairing = false;
  /** True when the configuration in force does not have the member, but the member does not know that yet. Once it does, the leader forgets it. */
  parting = false;
  /** How long the member took for its last acknowledgement, ms. */
  took = 0;
  /** How often entries were sent again since the last answer. */
  resent = 0;
  /** When entries first left for the member, and when it answered that it has them. */
  readonly left = new Steps();
  readonly answered = new Steps();
  #flights: Flight[] = [];
  #bytes = 0;
  /** Since when the member has owed an answer to entries that have to be sent again. */
  #owedSince = Number.POSITIVE_INFINITY;

  constructor(next: number, now: number, connected: boolean) {
    this.next = next;
    this.contactAt = now;
    this.connected = connected;
  }

  /** True when an append with entries may be sent now. */
  maySend(inFlightMax: number, bytesMax: number): boolean {
    if (!this.connected || this.loading || this.state === 'snapshot') return false;
    if (this.state === 'probe') return this.#flights.length === 0;
    return this.#flights.length < inFlightMax && this.#bytes < bytesMax;
  }

  /**
   * How long the member takes to make entries durable, as far as known, ms. In a quiet group the last duration soon says nothing: a disk that was slow once may
   * be quick by now, and nothing new arrives that could show it.
   */
  slowness(now: number): number {
    const [flight] = this.#flights;
    if (flight === undefined) return now - this.sentAt > TOOK_MS_MAX ? 0 : this.took;
    return Math.max(this.took, now - flight.at);
  }

  get inFlight(): number {
    return this.#flights.length;
  }

  /** Bytes of entries on their way to the member. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Where to start again when messages may be lost: behind the last entry that is known to agree, or where the last probe was. */
  get restart(): number {
    return this.match === 0 ? this.next : this.match + 1;
  }

  /** An append was sent whose last entry is `last`. */
  sent(last: number, bytes: number, now: number): void {
    if (this.#flights.length === 0) this.sentAt = now;
    this.leftAt = now;
    this.left.note(last, now);
    this.#flights.push({ last, bytes, at: Math.min(now, this.#owedSince) });
    this.#bytes += bytes;
    if (this.state === 'replicate') this.next = last + 1;
  }

  /** Entries up to `match` are durable on the member. Returns true when that is news. */
  acknowledged(match: number, now: number): boolean {
    for (let flight = this.#flights[0]; flight !== undefined && flight.last <= match; flight = this.#flights[0]) {
      this.#flights.shift();
      this.#bytes -= flight.bytes;
      this.took = now - flight.at;
    }
    this.#owedSince = Number.POSITIVE_INFINITY;
    this.resent = 0;
    this.sentAt = now;
    // A late answer from before a snapshot changes nothing, unless it makes the snapshot unnecessary.
    if (this.state !== 'snapshot' || match >= this.next - 1) {
      // The append was not rejected, so the logs agree up to what was sent, even if not all of it is durable yet.
      this.state = 'replicate';
      this.next = Math.max(this.next, match + 1, (this.#flights.at(-1)?.last ?? 0) + 1);
    }
    if (match <= this.match) return false;
    this.answered.note(match, now);
    this.match = match;
    return true;
  }

  /** True for a rejection that arrives late: the entry at `previous` has been acknowledged since, or the current probe is about another one. */
  isStale(previous: number): boolean {
    if (this.state === 'snapshot') return true;
    return previous <= this.match || (this.state === 'probe' && previous !== this.next - 1);
  }

  /** The member has lost entries that it acknowledged: a probe has to find out anew where the logs part. */
  forget(): void {
    this.match = 0;
  }

  /** The member needs purged entries: a snapshot is on its way, and `next` is the first entry behind it that can be sent. */
  awaitSnapshot(next: number): void {
    this.probe(next);
    this.state = 'snapshot';
    this.streaming = true;
  }

  /** Starts again from `next`: after a rejection, a loss or a new connection. */
  probe(next: number): void {
    this.state = 'probe';
    this.next = Math.max(next, this.match + 1);
    this.loading = false;
    this.streaming = false;
    this.sparedUntil = null;
    this.#owedSince = Math.min(this.#owedSince, this.#flights[0]?.at ?? this.#owedSince);
    this.#flights = [];
    this.#bytes = 0;
  }
}
