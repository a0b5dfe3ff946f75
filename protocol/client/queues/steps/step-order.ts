/**
 * Passes the outcomes of steps and sleeps to a handler in the order in which they occurred. Each outcome gets its own
 * iteration of the event loop, so that parallel branches interleave in a replay as they did in the first run.
 */

/** How long a replay waits for a branch that reaches its stored step only after other asynchronous work. */
const LATE_BRANCH_WAIT_MS = 500;
const POLL_MS = 5;

export interface StepClock {
  /** Resolves at the end of this event loop iteration. */
  nextIteration(): Promise<void>;
  /** Returns a function that cancels the timer. */
  setTimer(ms: number, onDue: () => void): () => void;
  now(): number;
}

export class StepOrder {
  readonly #clock: StepClock;
  readonly #storedCount: number;
  readonly #turns: { readonly rank: number; readonly resolve: () => void }[] = [];
  #nextStoredRank = 0;
  #lastFresh: Promise<void> | undefined;
  /** A renamed or nested step is never reached, so all waits of one delivery share this time. */
  #patience_ms = LATE_BRANCH_WAIT_MS;

  /** The stored outcomes have the ranks below `storedCount`. */
  constructor(clock: StepClock, storedCount: number) {
    this.#clock = clock;
    this.#storedCount = storedCount;
  }

  /** Resolves when the stored outcome with this rank is next. */
  stored(rank: number): Promise<void> {
    return new Promise((resolve) => {
      const position = this.#turns.findLastIndex((turn) => turn.rank <= rank) + 1;
      this.#turns.splice(position, 0, { rank, resolve });
      if (this.#turns.length === 1) void this.#run();
    });
  }

  /** A job sleeps only once no branch can continue. Its sleeps therefore end together, after the reachable steps. */
  sleep(): Promise<void> {
    return this.stored(this.#storedCount);
  }

  /** Call when an outcome of this delivery occurs. Settles as `storing` does, once that outcome is next. */
  async fresh(storing?: Promise<unknown>): Promise<void> {
    this.#lastFresh = Promise.allSettled([this.#lastFresh, storing]).then(() => this.stored(this.#storedCount + 1));
    await this.#lastFresh;
    await storing;
  }

  async #run(): Promise<void> {
    while (this.#turns.length > 0) {
      await this.#clock.nextIteration();
      const rank = this.#turns[0]?.rank ?? 0;
      const isStored = rank < this.#storedCount;
      if (isStored && rank > this.#nextStoredRank && this.#patience_ms > 0) {
        const start_ms = this.#clock.now();
        await new Promise<void>((resolve) => this.#clock.setTimer(POLL_MS, resolve));
        this.#patience_ms -= this.#clock.now() - start_ms;
        continue;
      }
      if (isStored) this.#nextStoredRank = Math.max(this.#nextStoredRank, rank + 1);
      do this.#turns.shift()?.resolve();
      while (rank === this.#storedCount && this.#turns[0]?.rank === rank);
    }
  }
}
