/**
 * Limits the file data that a client has in flight in one direction. The limit is that of a lane, but nodes do not
 * report delays of file data, so a response counts as delayed if it takes much longer than on an idle link.
 */
import { type Attempt, FlowWindow } from '../session/lanes/flow-window.js';
import { sizeClassOf, TurnQueue } from './turn-queue.js';

/** On a slow link, a second chunk in flight doubles the latency. Just below that, one chunk fills the link alone. */
const QUEUEING_FRACTION_MAX = 0.9;
/** A shorter queue is harmless, and cannot be told from the variation of the nodes' disks. */
const QUEUEING_MS_MIN = 200;
/** A queue of this many times the maximum means that the link has become much slower, so the window is halved. */
const SEVERE_QUEUEING_FACTOR = 4;
/** Even an empty request has headers and costs the node work. */
const REQUEST_BYTES_MIN = 1024;

export class TransferWindow {
  readonly #clock: { now(): number };
  readonly #flow = new FlowWindow();
  readonly #queue = new TurnQueue();
  /** Oldest first. */
  readonly #inFlight = new Set<Attempt>();
  /** The attempts in flight that have returned their room, and when an earlier attempt last succeeded. */
  readonly #released = new Map<Attempt, number>();
  #lastResponse_ms = Number.NEGATIVE_INFINITY;
  /** The attempt that has had the link to itself since it was sent, if any. */
  #loneAttempt: Attempt | undefined;
  /** For each size class, the fastest response since the last one that had the link to itself. */
  readonly #fastest = new Map<number, { readonly bytes: number; readonly latency_ms: number }>();
  /** When a request last waited. The responses of one round trip can arrive before the transfers add their next. */
  #lastWait_ms = Number.NEGATIVE_INFINITY;
  #lastAdvance_ms = Number.NEGATIVE_INFINITY;

  constructor(clock: { now(): number }) {
    this.#clock = clock;
  }

  /** When a request last succeeded. */
  get lastResponse_ms(): number {
    return this.#lastResponse_ms;
  }

  /** When a request ahead of `attempt` last succeeded, which is progress for all requests behind it. */
  lastAdvanceFor(attempt: Attempt): number {
    return this.#released.get(attempt) ?? this.#lastAdvance_ms;
  }

  /** Begins an attempt, unless the request has to wait for its turn. */
  tryBegin(bytes: number): Attempt | undefined {
    return this.#flow.isOpen && this.#queue.isEmpty ? this.#begin(bytes) : undefined;
  }

  /** Calls `start` in the request's turn. Returns a function that withdraws the request. */
  enqueue(owner: object, bytes: number, start: (attempt: Attempt) => void): () => void {
    return this.#queue.add(owner, Math.max(bytes, REQUEST_BYTES_MIN), () => start(this.#begin(bytes)));
  }

  /** Returns the room of an attempt that waits for a node. Its latency then says nothing about the link. */
  release(attempt: Attempt): void {
    if (!this.#inFlight.has(attempt)) return;
    this.#released.set(attempt, this.#lastAdvance_ms);
    this.#free(attempt);
  }

  end(attempt: Attempt, hasSucceeded: boolean): void {
    if (hasSucceeded) {
      this.#lastResponse_ms = this.#clock.now();
      for (const other of this.#released.keys())
        if (other.number > attempt.number) this.#released.set(other, this.#lastResponse_ms);
    }
    if (this.#released.delete(attempt)) return;
    if (hasSucceeded) this.#adapt(attempt);
    this.#free(attempt);
  }

  #free(attempt: Attempt): void {
    this.#inFlight.delete(attempt);
    this.#flow.endAttempt(attempt);
    while (this.#flow.isOpen && this.#queue.startNext());
  }

  #begin(bytes: number): Attempt {
    const attempt = this.#flow.beginAttempt(Math.max(bytes, REQUEST_BYTES_MIN), this.#clock.now());
    this.#loneAttempt = this.#inFlight.size === 0 ? attempt : undefined;
    this.#inFlight.add(attempt);
    return attempt;
  }

  #adapt(attempt: Attempt): void {
    const { bytes, sent_ms } = attempt;
    const now_ms = this.#clock.now();
    const latency_ms = now_ms - sent_ms;
    if (this.#inFlight.values().next().value === attempt) this.#lastAdvance_ms = now_ms;
    // If the link has become slower, the window shrinks until an attempt is alone, and then grows from its latency.
    if (attempt === this.#loneAttempt) this.#fastest.clear();
    const idle_ms = this.#estimateIdleLatency(bytes);
    if (latency_ms < idle_ms) this.#fastest.set(sizeClassOf(bytes), { bytes, latency_ms });
    const queueing = (latency_ms - idle_ms) / Math.max(QUEUEING_MS_MIN, QUEUEING_FRACTION_MAX * idle_ms);
    if (queueing > SEVERE_QUEUEING_FACTOR) this.#flow.onRefused(attempt);
    else if (queueing > 1) this.#flow.onDelayed(attempt);
    if (!this.#queue.isEmpty) this.#lastWait_ms = now_ms;
    this.#flow.onExecuted(attempt, now_ms, this.#lastWait_ms > sent_ms);
  }

  /** An upper bound, because latency grows at most in proportion to size. */
  #estimateIdleLatency(bytes: number): number {
    let idle_ms = Number.POSITIVE_INFINITY;
    for (const sample of this.#fastest.values())
      idle_ms = Math.min(idle_ms, sample.latency_ms * Math.max(1, bytes / sample.bytes));
    return idle_ms;
  }
}
