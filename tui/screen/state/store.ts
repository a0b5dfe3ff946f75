/** The TUI's state store, kept outside React. Notifies of user input immediately, and of data at most at 10 Hz. */
import type { Timer } from '../../../protocol/platform/env.js';

export const NOTIFY_INTERVAL_MS_MIN = 100;

export interface ScreenClock {
  /** Monotonic time in ms, from which all ages are computed. */
  now(): number;
  /** Milliseconds since 1970, used only to display the time of day. */
  wall(): number;
  after(delay_ms: number, task: () => void): Timer;
}

export interface ActionTime {
  readonly at: number;
  readonly wall: number;
}

export class ReducerStore<State, Action> {
  #state: State;
  readonly #reduce: (state: State, action: Action, stamp: ActionTime) => State;
  readonly #clock: ScreenClock;
  readonly #onAction: (state: State, action: Action, stamp: ActionTime) => void;
  readonly #listeners = new Set<() => void>();
  #timer: Timer | null = null;
  #notifiedAt = Number.NEGATIVE_INFINITY;

  /** `onAction` is called with each action before the action is applied. */
  constructor(
    initial: State,
    reduce: (state: State, action: Action, stamp: ActionTime) => State,
    clock: ScreenClock,
    onAction: (state: State, action: Action, stamp: ActionTime) => void = () => {},
  ) {
    this.#onAction = onAction;
    this.#state = initial;
    this.#reduce = reduce;
    this.#clock = clock;
  }

  readonly get = (): State => this.#state;

  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** Applies an action. Listeners are notified immediately if `when` is `now`, and throttled if it is `soon`. */
  dispatch(action: Action, when: 'now' | 'soon' = 'now'): void {
    const stamp = { at: this.#clock.now(), wall: this.#clock.wall() };
    this.#onAction(this.#state, action, stamp);
    const next = this.#reduce(this.#state, action, stamp);
    if (next === this.#state) return;
    this.#state = next;
    if (when === 'now') this.#notify();
    else this.#scheduleNotify();
  }

  /** Resolves when the state meets the condition, or when `signal` aborts. */
  until(isMet: (state: State) => boolean, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const check = () => {
        if (!signal.aborted && !isMet(this.#state)) return;
        unsubscribe();
        signal.removeEventListener('abort', check);
        resolve();
      };
      const unsubscribe = this.subscribe(check);
      signal.addEventListener('abort', check);
      check();
    });
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#listeners.clear();
  }

  #scheduleNotify(): void {
    if (this.#timer !== null) return;
    const delay = Math.max(0, this.#notifiedAt + NOTIFY_INTERVAL_MS_MIN - this.#clock.now());
    this.#timer = this.#clock.after(delay, () => this.#notify());
  }

  #notify(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#notifiedAt = this.#clock.now();
    for (const listener of this.#listeners) listener();
  }
}
