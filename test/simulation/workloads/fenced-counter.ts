/**
 * An external resource that a lock protects. If the lock is correct, clients never read, modify and write it
 * concurrently.
 */

import type { SimulatedProcess, SimulatedTime } from '../environment/time.js';
import type { Dice } from '../seeds/seed-config.js';

/**
 * Maximum one-way delay of most messages to and from the counter. The rest (`LONG_DELAY_SHARE`) can outlast any lease.
 */
const SHORT_DELAY_MS = 20;
const LONG_DELAY_SHARE = 0.1;

/**
 * A counter outside the cluster, which clients increment with a read and a write. It stores the highest fencing token
 * of any read or write, and rejects lower tokens unless fencing is disabled.
 */
export class FencedCounter {
  /** The counter's value. It is lower than `updates`, the number of increments, if updates were lost. */
  value = 0;
  updates = 0;
  /** Number of requests that were rejected because of a stale fencing token. */
  rejectedCount = 0;
  readonly #time: SimulatedTime;
  readonly #dice: Dice;
  readonly #delay_ms_max: number;
  readonly #isFenced: boolean;
  #highestToken = 0;

  /** `delay_ms_max` is the maximum one-way delay between a client and the counter. */
  constructor(time: SimulatedTime, dice: Dice, delay_ms_max: number, fenced = true) {
    this.#time = time;
    this.#dice = dice;
    this.#delay_ms_max = delay_ms_max;
    this.#isFenced = fenced;
  }

  /** Number of increments that were overwritten by a client that had not read them. */
  get lostUpdates(): number {
    return this.updates - this.value;
  }

  /**
   * Reads the counter and writes the next value. Returns false if the fencing token was rejected. The write can arrive
   * after the client has stopped waiting.
   */
  async increment(process: SimulatedProcess, token: number): Promise<boolean> {
    const value = await this.#request(process, token, () => this.value);
    if (value === null) return false;
    const written = await this.#request(process, token, () => {
      this.updates++;
      this.value = value + 1;
      return true;
    });
    return written !== null;
  }

  /** Runs `action` at the counter after a network delay. Resolves to null if the fencing token is stale. */
  #request<T>(process: SimulatedProcess, token: number, action: () => T): Promise<T | null> {
    return new Promise((resolve) => {
      const arrive = () => {
        const isStale = this.#isFenced && token < this.#highestToken;
        if (isStale) this.rejectedCount++;
        this.#highestToken = Math.max(this.#highestToken, token);
        const response = isStale ? null : action();
        this.#time.schedule(this.#drawDelay(), () => resolve(response), process);
      };
      this.#time.schedule(this.#drawDelay(), arrive, null);
    });
  }

  #drawDelay(): number {
    const isSlow = this.#dice.happens(LONG_DELAY_SHARE);
    return this.#dice.between(0.1, isSlow ? this.#delay_ms_max : SHORT_DELAY_MS);
  }
}
