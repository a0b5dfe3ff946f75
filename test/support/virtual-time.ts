/** A scheduler for tests whose time advances only when the test advances it. */
import type { Random, Scheduler } from '../../protocol/platform/env.js';

interface ScheduledTask {
  readonly dueAt: number;
  readonly run: () => void;
  cancelled: boolean;
}

export class VirtualTime implements Scheduler {
  #time = 0;
  #timers: ScheduledTask[] = [];
  #deferred: (() => void)[] = [];

  now(): number {
    return this.#time;
  }

  after(delay_ms: number, run: () => void): { cancel(): void } {
    const task = { dueAt: this.#time + delay_ms, run, cancelled: false };
    this.#timers.push(task);
    this.#timers.sort((a, b) => a.dueAt - b.dueAt);
    return {
      cancel: () => {
        task.cancelled = true;
      },
    };
  }

  defer(task: () => void): void {
    this.#deferred.push(task);
  }

  /** Runs all deferred tasks, including those that they defer, but no timers. */
  runAllDeferred(): void {
    for (let tasks = this.#deferred; tasks.length > 0; tasks = this.#deferred) {
      this.#deferred = [];
      for (const task of tasks) task();
    }
  }

  /** Advances time by `ms`, and runs all tasks that become due in order. */
  advance(ms: number): void {
    const end = this.#time + ms;
    this.runAllDeferred();
    for (let next = this.#takeDueTask(end); next !== undefined; next = this.#takeDueTask(end)) {
      this.#time = Math.max(this.#time, next.dueAt);
      next.run();
      this.runAllDeferred();
    }
    this.#time = end;
  }

  /** Runs one deferred task, so that a test can stop in the middle of an operation. Returns false if there was none. */
  runOneDeferred(): boolean {
    const task = this.#deferred.shift();
    task?.();
    return task !== undefined;
  }

  #takeDueTask(end: number): ScheduledTask | undefined {
    this.#timers = this.#timers.filter((task) => !task.cancelled);
    const [first] = this.#timers;
    return first !== undefined && first.dueAt <= end ? this.#timers.shift() : undefined;
  }
}

/** Returns a deterministic random generator (xorshift32). `seed` must not be 0. */
export function xorshiftRandom(seed: number): Random {
  let state = seed >>> 0;
  return {
    uint32() {
      state ^= state << 13;
      state ^= state >>> 17;
      state ^= state << 5;
      state >>>= 0;
      return state;
    },
  };
}
