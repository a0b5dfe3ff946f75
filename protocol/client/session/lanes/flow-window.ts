/**
 * Limits the bytes that a lane has in flight to what the leader currently accepts. The limit grows with each response
 * while calls wait for it, and shrinks if the leader delays or refuses a command. Excess calls thus wait in the client,
 * where they cost the cluster nothing and fail definitely.
 */

const INITIAL_BYTES = 256 << 10;
const BYTES_MIN = 32 << 10;
/** Far below the limit of a connection's send buffer. */
const BYTES_MAX = 8 << 20;
/** The limit doubles in each round trip until it first shrinks. Afterwards it grows by this fraction. */
const GROWTH_FRACTION = 1 / 8;
const SHRINK_FACTOR = { delayed: 3 / 4, refused: 1 / 2 };
/** The weight of a faster response in `latency_ms`. A slower response replaces the estimate. */
const LATENCY_DECAY = 1 / 8;

/** One transmission of a command. Attempts are numbered in the order in which the lane sends them. */
export interface Attempt {
  readonly window: FlowWindow;
  readonly number: number;
  readonly bytes: number;
  readonly sent_ms: number;
}

export class FlowWindow {
  #limit = INITIAL_BYTES;
  #bytesInFlight = 0;
  #attemptCount = 0;
  /** The attempts up to these numbers were sent before the last change, so their fate says nothing about its effect. */
  #lastBeforeShrink = 0;
  #lastBeforeRefusal = 0;
  #latency_ms = 0;
  #lastResponse_ms = Number.NEGATIVE_INFINITY;

  /** True if another command can be sent. That command can exceed the limit, so that no size has to wait for ever. */
  get isOpen(): boolean {
    return this.#bytesInFlight < this.#limit;
  }

  get bytesInFlight(): number {
    return this.#bytesInFlight;
  }

  /** How long the slowest of the recent commands took, from sending to the response. */
  get latency_ms(): number {
    return this.#latency_ms;
  }

  get lastResponse_ms(): number {
    return this.#lastResponse_ms;
  }

  /** The time that the lane needs for `bytes`, at one window per round trip. A large command exceeds the limit. */
  timeFor(bytes: number): number {
    return (bytes / Math.max(this.#limit, this.#bytesInFlight)) * this.#latency_ms;
  }

  beginAttempt(bytes: number, sent_ms: number): Attempt {
    this.#bytesInFlight += bytes;
    return { window: this, number: ++this.#attemptCount, bytes, sent_ms };
  }

  endAttempt({ bytes }: Attempt): void {
    this.#bytesInFlight -= bytes;
  }

  /**
   * `isLimiting` is true if calls are waiting for the window. An unused limit must not grow, because it is untested.
   */
  onExecuted({ number, bytes, sent_ms }: Attempt, now_ms: number, isLimiting: boolean): void {
    const latency_ms = now_ms - sent_ms;
    this.#latency_ms = Math.max(latency_ms, this.#latency_ms + (latency_ms - this.#latency_ms) * LATENCY_DECAY);
    this.#lastResponse_ms = now_ms;
    if (!isLimiting || number <= this.#lastBeforeShrink) return;
    this.#limit = Math.min(BYTES_MAX, this.#limit + (this.#lastBeforeShrink === 0 ? bytes : bytes * GROWTH_FRACTION));
  }

  onDelayed(attempt: Attempt): void {
    this.#shrink(attempt, SHRINK_FACTOR.delayed);
  }

  onRefused(attempt: Attempt): void {
    this.#lastBeforeRefusal = this.#attemptCount;
    this.#shrink(attempt, SHRINK_FACTOR.refused);
  }

  /** True if the attempt was sent after the last refusal, so that its success shows that the refusals have ended. */
  isAfterRefusal({ number }: Attempt): boolean {
    return number > this.#lastBeforeRefusal;
  }

  #shrink({ number }: Attempt, factor: number): void {
    if (number <= this.#lastBeforeShrink) return;
    this.#lastBeforeShrink = this.#attemptCount;
    this.#limit = Math.max(BYTES_MIN, this.#limit * factor);
  }
}
