/**
 * Starts concurrent durable writes in rounds. HTTP requests arrive one by one, and each would cost the nodes a message
 * and a disk sync of its own. A write waits only while others are in flight.
 */

import type { Durability } from '../../protocol/client/types.js';

/** Keeps a slow write, such as one to a shard without a leader, from holding up the others. */
const DELAY_MS_MAX = 20;

export class WriteRounds {
  /** The unfinished writes of the newest round that has started. */
  #running = { count: 0 };
  #next: { count: number; readonly started: PromiseWithResolvers<void>; readonly timer: NodeJS.Timeout } | undefined;

  async run<T>(durability: Durability, write: () => Promise<T>): Promise<T> {
    if (durability === 'memory') return await write();
    if (this.#running.count > 0)
      this.#next ??= {
        count: 0,
        started: Promise.withResolvers<void>(),
        timer: setTimeout(this.#startNext, DELAY_MS_MAX),
      };
    const round = this.#next ?? this.#running;
    round.count++;
    try {
      await this.#next?.started.promise;
      return await write();
    } finally {
      if (--round.count === 0 && round === this.#running) this.#startNext();
    }
  }

  readonly #startNext = (): void => {
    if (this.#next === undefined) return;
    clearTimeout(this.#next.timer);
    this.#next.started.resolve();
    this.#running = this.#next;
    this.#next = undefined;
  };
}
