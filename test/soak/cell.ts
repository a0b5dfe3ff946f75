/** A resource outside of the cluster that several clients change under a lock: one that looks at fencing tokens, or one that does not. */

/** What a cell is asked: to tell its value, or to take a new one. */
export interface CounterRequest {
  readonly cell: string;
  /** The token of the lock that is held; a cell that does not look at tokens is told it all the same. */
  readonly token: number;
  /** null: a read. */
  readonly value: number | null;
}

/** The value as it is now; null: refused, it has seen a greater token. */
export type CounterReply = number | null;

/** A number that everybody raises by one. */
export class ExternalCounter {
  readonly #isFenced: boolean;
  #value = 0;
  #writes = 0;
  #rejections = 0;
  /** The greatest token seen, by readers too. */
  #highestToken = 0;

  constructor(isFenced: boolean) {
    this.#isFenced = isFenced;
  }

  handle({ token, value }: CounterRequest): CounterReply {
    if (this.#isFenced && token < this.#highestToken) {
      this.#rejections++;
      return null;
    }
    this.#highestToken = Math.max(this.#highestToken, token);
    if (value !== null) {
      this.#value = value;
      this.#writes++;
    }
    return this.#value;
  }

  get writes(): number {
    return this.#writes;
  }

  get rejections(): number {
    return this.#rejections;
  }

  /** Writes that others wrote over without having read them. */
  get lostUpdates(): number {
    return this.#writes - this.#value;
  }
}
