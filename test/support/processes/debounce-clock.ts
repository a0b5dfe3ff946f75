import timers from 'node:timers';
import { SIGNAL_DEBOUNCE_MS } from '../../../protocol/platform/signal-debounce.js';
import { patch, stub } from '../stub.js';

/** Replaces the timers that debounce signals, so that a debounce period ends only when a test calls `expire`. */
export class DebounceClock implements Disposable {
  readonly #realSetTimeout = timers.setTimeout;
  readonly #callbacks: (() => void)[] = [];

  constructor() {
    const heldTimer: NodeJS.Timeout = stub({ unref: () => heldTimer });
    patch(timers, {
      setTimeout: new Proxy(timers.setTimeout, {
        apply: (target, self, args) => {
          const [callback, delay_ms] = args;
          if (delay_ms !== SIGNAL_DEBOUNCE_MS) return Reflect.apply(target, self, args);
          this.#callbacks.push(callback);
          return heldTimer;
        },
      }),
    });
  }

  /** Fires the pending timers immediately. Resolves when their debounce periods have ended. */
  expire(): Promise<void> {
    for (const callback of this.#callbacks.splice(0)) callback();
    return new Promise((resolve) => setImmediate(resolve));
  }

  [Symbol.dispose](): void {
    patch(timers, { setTimeout: this.#realSetTimeout });
  }
}
