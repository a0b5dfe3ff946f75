/** Lets the lanes of a client collect commands until the end of an event loop iteration, without delaying them. */
import type { TimerHeap } from '../../../platform/timer-heap.js';
import type { LinkPool } from '../../links/links.js';

export class IterationEnd {
  readonly #timers: TimerHeap;
  readonly #links: LinkPool;
  readonly #tasks: (() => void)[] = [];

  constructor(timers: TimerHeap, links: LinkPool) {
    this.#timers = timers;
    this.#links = links;
  }

  /** Runs `task` at the time at which a link would write a message that was sent now. */
  schedule(task: () => void): void {
    if (this.#tasks.push(task) === 1) this.#timers.defer(this.#run);
  }

  /** Writes once per link for all lanes. A link's own write would follow one event loop iteration later. */
  readonly #run = (): void => {
    // A task can send a command, whose batch must not wait for another iteration.
    while (this.#tasks.length > 0) for (const task of this.#tasks.splice(0)) task();
    for (const link of this.#links.all) link.flush();
  };
}
