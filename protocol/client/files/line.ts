/** A line for work: only `most` pieces of work run at a time, the others wait for their turns in order. */
import { cancelled, onAbort } from '../session/abort.js';

export class Line {
  readonly #most: number;
  #busy = 0;
  readonly #waiting = new Set<() => void>();

  constructor(most: number) {
    this.#most = most;
  }

  /** No work runs, and none waits. */
  get empty(): boolean {
    return this.#busy === 0;
  }

  /** Runs `work` when it is its turn. @throws ConcordError CANCELLED when `signal` is aborted before, and what `work` throws */
  async take<T>(work: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    if (this.#busy < this.#most) this.#busy++;
    else await this.#turn(signal);
    try {
      return await work();
    } finally {
      const [next] = this.#waiting;
      if (next === undefined) this.#busy--;
      else next();
    }
  }

  #turn(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const begin = () => {
        this.#waiting.delete(begin);
        unlisten();
        resolve();
      };
      const giveUp = () => {
        if (this.#waiting.delete(begin))
          reject(cancelled('the file operation was cancelled while it was queued in the client'));
      };
      const unlisten = onAbort(signal, giveUp);
      this.#waiting.add(begin);
      if (signal?.aborted === true) giveUp();
    });
  }
}
