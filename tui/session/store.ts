/**
 * The one store of the screen. It lives outside React: sockets and keys change it at any time, the screen is told at once of
 * what a person did and at most ten times a second of everything else.
 */
import type { Timer } from '../../protocol/env.js';

/** Shortest time between two notices of new data, ms. */
export const NOTIFY_INTERVAL_MS_MIN = 100;

/** Time as the screen knows it. */
export interface ScreenClock {
  /** Monotonic milliseconds: every age is a difference of these. */
  now(): number;
  /** Milliseconds since 1970, for the time of day only. */
  wall(): number;
  after(delay_ms: number, task: () => void): Timer;
}

/** When an action happened. */
export interface ActionTime {
  readonly at: number;
  readonly wall: number;
}

/** A store of one state, changed by actions through a pure reducer. */
export class ReducerStore<State, Action> {
  #state: State;
  readonly #reduce: (state: State, action: Action, stamp: ActionTime) => State;
  readonly #clock: ScreenClock;
  readonly #onAction: (state: State, action: Action, stamp: ActionTime) => void;
  readonly #listeners = new Set<() => void>();
  #timer: Timer | null = null;
  #notifiedAt = Number.NEGATIVE_INFINITY;

  /** `heard` is told of each action before it changes the state. */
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

  /** The state as it is now. */
  readonly get = (): State => this.#state;

  /** Calls back after changes. Returns the way to stop. */
  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  };

  /** Applies an action. `now` tells the listeners at once (keys, replies), `soon` with the next batch (data). */
  dispatch(action: Action, when: 'now' | 'soon' = 'now'): void {
    const stamp = { at: this.#clock.now(), wall: this.#clock.wall() };
    this.#onAction(this.#state, action, stamp);
    const next = this.#reduce(this.#state, action, stamp);
    if (next === this.#state) return;
    this.#state = next;
    if (when === 'now') this.#notify();
    else this.#scheduleNotify();
  }

  /** Ends all notices. */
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
