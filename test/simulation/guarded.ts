/** What locks protect: data that clients read, change and write back. If the lock keeps its promise, they do so one after the other. */
import type { Dice } from './swarm.js';
import type { SimulatedProcess, SimulatedTime } from './time.js';

/** Duration of one way to the cell or back, ms. Sometimes it is longer than any lease. */
const SHORT_DELAY_MS = 20;
const LONG_DELAY_SHARE = 0.1;

/**
 * A number outside of the cluster, far away from its clients. A client that adds one to it reads it first. The cell knows the greatest token that it has seen,
 * in reads too, and refuses smaller ones, unless it was told to be careless.
 */
export class FencedCounter {
  /** The number, and how often one was added to it. The difference is the number of lost updates. */
  value = 0;
  updates = 0;
  /** How often a client was refused. */
  rejectedCount = 0;
  readonly #time: SimulatedTime;
  readonly #dice: Dice;
  readonly #delay_ms_max: number;
  readonly #fenced: boolean;
  #highestToken = 0;

  /** `far_ms`: the longest time that one way may take. */
  constructor(time: SimulatedTime, dice: Dice, delay_ms_max: number, fenced = true) {
    this.#time = time;
    this.#dice = dice;
    this.#delay_ms_max = delay_ms_max;
    this.#fenced = fenced;
  }

  /** Updates that were overwritten by a client that had not seen them. */
  get lost(): number {
    return this.updates - this.value;
  }

  /** Reads the number, and writes one more. False when the cell refused. The write may arrive after its client has stopped waiting. */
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

  /** Runs `act` at the cell; null when the token is too old. */
  #request<T>(process: SimulatedProcess, token: number, action: () => T): Promise<T | null> {
    return new Promise((resolve) => {
      const arrive = () => {
        const isStale = this.#fenced && token < this.#highestToken;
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
