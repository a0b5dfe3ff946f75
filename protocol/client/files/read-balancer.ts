/** Spreads a client's reads of file data over the nodes that respond about as fast as the fastest one. */

/** A node is slow if its latency exceeds this multiple of the lowest latency, plus the margin. */
const SLOW_FACTOR = 2;
const SLOW_MARGIN_MS = 20;
/** A slow node gets one read after this multiple of its extra latency, so that such trials cost 1 % of the time. */
const TRIAL_PAUSE_FACTOR = 100;
const TRIAL_PAUSE_MS_MAX = 60_000;
/** A read is overdue after this multiple of the lowest latency, plus the margin. */
const OVERDUE_FACTOR = 4;
const OVERDUE_MARGIN_MS = 200;
/** The weight of a new response in a node's latency. */
const SMOOTHING = 1 / 4;

/** A node that can serve a read. */
export interface ReadCandidate {
  readonly node: string;
  /** The duration of the fastest handshake, which shows a distant node before its first read. */
  readonly handshake_ms: number;
}

interface NodeRecord {
  /** Infinity until the node has served a read. */
  latency_ms: number;
  /** When the node was last chosen or first seen. */
  used_ms: number;
  responded_ms: number;
  /** The number of the read for which the node was last chosen. */
  turn: number;
  /** True if the next response replaces `latency_ms`, which is out of date. */
  isOnTrial: boolean;
}

export class ReadBalancer<C extends ReadCandidate> {
  /** Keyed by link, so that a record goes with its member. */
  readonly #records = new WeakMap<C, NodeRecord>();
  #turn = 0;
  #lowestLatency_ms = Number.POSITIVE_INFINITY;
  #lastAnswered: { readonly candidate: C; readonly sent_ms: number } | undefined;

  /** True once a node has served a read, so that `overdue_ms` allows for the client's distance. */
  get #hasLatency(): boolean {
    return Number.isFinite(this.#lowestLatency_ms);
  }

  /** How long a read can take before another node would be faster. */
  get overdue_ms(): number {
    return OVERDUE_MARGIN_MS + OVERDUE_FACTOR * (this.#hasLatency ? this.#lowestLatency_ms : 0);
  }

  /** Returns the candidate that has waited longest, among those that are fast or due for a trial. */
  choose(candidates: readonly C[], now_ms: number): C | undefined {
    let lowestLatency_ms = Number.POSITIVE_INFINITY;
    let lowestHandshake_ms = Number.POSITIVE_INFINITY;
    for (const candidate of candidates) {
      lowestLatency_ms = Math.min(lowestLatency_ms, this.#recordOf(candidate, now_ms).latency_ms);
      lowestHandshake_ms = Math.min(lowestHandshake_ms, candidate.handshake_ms);
    }
    this.#lowestLatency_ms = lowestLatency_ms;
    let chosen: { candidate: C; record: NodeRecord; pause_ms: number } | undefined;
    for (const candidate of candidates) {
      const record = this.#recordOf(candidate, now_ms);
      const pause_ms = Number.isFinite(record.latency_ms)
        ? pauseFor(record.latency_ms, lowestLatency_ms)
        : pauseFor(candidate.handshake_ms, lowestHandshake_ms);
      if (now_ms >= record.used_ms + pause_ms && (chosen === undefined || record.turn < chosen.record.turn))
        chosen = { candidate, record, pause_ms };
    }
    if (chosen === undefined) return undefined;
    chosen.record.used_ms = now_ms;
    chosen.record.turn = ++this.#turn;
    chosen.record.isOnTrial = chosen.pause_ms > 0;
    return chosen.candidate;
  }

  onResponse(candidate: C, sent_ms: number, now_ms: number): void {
    const record = this.#recordOf(candidate, now_ms);
    const latency_ms = now_ms - sent_ms;
    if (record.isOnTrial || !Number.isFinite(record.latency_ms)) record.latency_ms = latency_ms;
    else record.latency_ms += SMOOTHING * (latency_ms - record.latency_ms);
    record.isOnTrial = false;
    record.responded_ms = now_ms;
    this.#lowestLatency_ms = Math.min(this.#lowestLatency_ms, record.latency_ms);
    if (sent_ms >= (this.#lastAnswered?.sent_ms ?? sent_ms)) this.#lastAnswered = { candidate, sent_ms };
  }

  /** True if the read has taken too long, and does not just wait behind others that the node is serving. */
  isOverdue(candidate: C, sent_ms: number, now_ms: number): boolean {
    const { responded_ms } = this.#recordOf(candidate, now_ms);
    return this.#hasLatency && now_ms - Math.max(sent_ms, responded_ms) >= this.overdue_ms;
  }

  /** Records a read that has left the node because it was overdue. */
  onOverdue(candidate: C, sent_ms: number, now_ms: number): void {
    const record = this.#recordOf(candidate, now_ms);
    record.latency_ms = now_ms - sent_ms;
    record.used_ms = now_ms;
  }

  /** True if another node has served a read that was not sent earlier, so that the client's link is not the cause. */
  isOvertaken(candidate: C, sent_ms: number): boolean {
    const last = this.#lastAnswered;
    return last !== undefined && last.candidate !== candidate && last.sent_ms >= sent_ms;
  }

  #recordOf(candidate: C, now_ms: number): NodeRecord {
    let record = this.#records.get(candidate);
    if (record === undefined) {
      record = {
        latency_ms: Number.POSITIVE_INFINITY,
        used_ms: now_ms,
        responded_ms: Number.NEGATIVE_INFINITY,
        turn: 0,
        isOnTrial: false,
      };
      this.#records.set(candidate, record);
    }
    return record;
  }
}

function pauseFor(latency_ms: number, lowest_ms: number): number {
  if (latency_ms <= SLOW_FACTOR * lowest_ms + SLOW_MARGIN_MS) return 0;
  return Math.min(TRIAL_PAUSE_MS_MAX, TRIAL_PAUSE_FACTOR * (latency_ms - lowest_ms));
}
