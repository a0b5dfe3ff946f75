/** A clock that advances only when a test calls `advance`. */
import type { Timer } from '../../../protocol/platform/env.js';
import type { ScreenClock } from '../../../tui/screen/state/store.js';

/** The initial wall-clock time. It is built from local time, so that it prints identically in every time zone. */
const START_WALL_MS = new Date(2026, 0, 15, 12, 4, 31).getTime();

export class FakeClock implements ScreenClock {
  #time = 1000;
  #tasks: { readonly due: number; readonly task: () => void }[] = [];

  now(): number {
    return this.#time;
  }

  wall(): number {
    return START_WALL_MS + this.#time - 1000;
  }

  after(delay_ms: number, task: () => void): Timer {
    const entry = { due: this.#time + delay_ms, task };
    this.#tasks.push(entry);
    return {
      cancel: () => {
        this.#tasks = this.#tasks.filter((timer) => timer !== entry);
      },
    };
  }

  /** Advances the time, running each timer at the time when it is due. */
  advance(ms: number): void {
    const end = this.#time + ms;
    for (;;) {
      const next = this.#tasks.filter((timer) => timer.due <= end).sort((a, b) => a.due - b.due)[0];
      if (!next) break;
      this.#tasks = this.#tasks.filter((timer) => timer !== next);
      this.#time = Math.max(this.#time, next.due);
      next.task();
    }
    this.#time = end;
  }

  /** The number of pending timers. */
  get pendingTimers(): number {
    return this.#tasks.length;
  }
}
