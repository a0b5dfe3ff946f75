/** A counter outside the cluster that clients update under a lock. It either checks fencing tokens or ignores them. */

/** A read or write of an external counter. */
export interface CounterRequest {
  readonly cell: string;
  /** The fencing token of the caller's lock. It is also sent to a counter that ignores tokens. */
  readonly token: number;
  /** The value to write, or null for a read. */
  readonly value: number | null;
}

/** The counter's current value, or null if it rejected the request because it has seen a higher token. */
export type CounterReply = number | null;

/** A number that clients increment with a separate read and write, so that lost updates can be counted. */
export class ExternalCounter {
  readonly #isFenced: boolean;
  #value = 0;
  #writeCount = 0;
  #rejectedRequestCount = 0;
  /** The highest fencing token of any read or write so far. */
  #highestToken = 0;

  constructor(isFenced: boolean) {
    this.#isFenced = isFenced;
  }

  handle({ token, value }: CounterRequest): CounterReply {
    if (this.#isFenced && token < this.#highestToken) {
      this.#rejectedRequestCount++;
      return null;
    }
    this.#highestToken = Math.max(this.#highestToken, token);
    if (value !== null) {
      this.#value = value;
      this.#writeCount++;
    }
    return this.#value;
  }

  get writes(): number {
    return this.#writeCount;
  }

  get rejections(): number {
    return this.#rejectedRequestCount;
  }

  /** The number of lost updates: writes that another client overwrote without having read them. */
  get lostUpdates(): number {
    return this.#writeCount - this.#value;
  }
}
