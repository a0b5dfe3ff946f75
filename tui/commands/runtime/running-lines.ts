/** Tracks the commands that a prompt runs at once, so that the next line starts only when they all wait in the cluster. */
import type { WaitListener } from '../../connection/command-call.js';

interface LineState {
  /** Since when the command is not known to wait; null while it waits. */
  activeSince: number | null;
  /** Identifies the latest wait, and checks it. */
  wait?: { readonly isStillWaiting: Parameters<WaitListener>[0] };
}

export interface RunningLine {
  readonly onWait: WaitListener;
  end(): void;
}

export class RunningLines {
  readonly #states = new Set<LineState>();
  readonly #onWait: () => void;
  readonly #clock: { now(): number };

  /** `onWait` is called when a command begins to wait, or is confirmed to wait still. */
  constructor(onWait: () => void, clock: { now(): number }) {
    this.#clock = clock;
    this.#onWait = onWait;
  }

  /** The latest time at which a command became active; null if all commands wait in the cluster. */
  get activeSince(): number | null {
    const times = [...this.#states].flatMap(({ activeSince }) => activeSince ?? []);
    return times.length === 0 ? null : Math.max(...times);
  }

  start(): RunningLine {
    const state: LineState = { activeSince: this.#clock.now() };
    this.#states.add(state);
    return {
      onWait: (isStillWaiting) => {
        if (!this.#states.has(state)) return;
        Object.assign(state, { activeSince: null, wait: { isStillWaiting } });
        this.#checkWaits(state);
        this.#onWait();
      },
      end: () => {
        this.#states.delete(state);
        this.#checkWaits(state);
      },
    };
  }

  /** The command `cause` can have ended other waits, whose outcomes arrive on other connections. */
  #checkWaits(cause: LineState): void {
    for (const state of this.#states) {
      const isStillWaiting = state.wait?.isStillWaiting;
      if (state === cause || isStillWaiting === undefined) continue;
      const wait = { isStillWaiting };
      Object.assign(state, { activeSince: state.activeSince ?? this.#clock.now(), wait });
      void isStillWaiting().then((isWaiting) => {
        if (!isWaiting || state.wait !== wait || !this.#states.has(state)) return;
        state.activeSince = null;
        this.#onWait();
      });
    }
  }
}
