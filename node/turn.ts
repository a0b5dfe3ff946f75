/**
 * A node works in turns. Input is processed as it arrives; once no more input waits, the end of the turn sends all messages and writes all entries together. When
 * there are only answers to send, as in most turns of a busy cache, a short end is enough.
 * When a timer fires, the node first reads its sockets: after a stall of the event loop, expired timers run before the heartbeats that have already arrived.
 */
import type { Scheduler, Timer } from '../protocol/env.js';
import { DurationHistogram } from '../protocol/histogram.js';

/** What a node does in a turn. */
export interface TurnHandlers {
  /** A deadline has passed, and no input waits. */
  tick(now: number): void;
  /** Ends the turn: sends answers, and unless `answersOnly` everything else. Returns the next deadline, monotonic ms. */
  end(now: number, answersOnly: boolean): number;
}

/** A timer is about to fire when it is due within this time, ms. */
const SOON_MS = 10;

export class Turn {
  /** Durations of turns, from the first input to the end. */
  readonly lengths = new DurationHistogram();
  readonly #scheduler: Scheduler;
  readonly #handlers: TurnHandlers;
  #awake = false;
  #answersOnly = true;
  /** When the current turn began, monotonic ms. */
  #since = 0;
  #stopped = false;
  #timer: Timer | null = null;
  #armedFor = Number.POSITIVE_INFINITY;
  /** The deadline that the last turn told, monotonic ms. */
  #deadline = Number.POSITIVE_INFINITY;

  constructor(scheduler: Scheduler, handlers: TurnHandlers) {
    this.#scheduler = scheduler;
    this.#handlers = handlers;
  }

  /** Called after each input: the turn will end soon. Several calls lead to one end. */
  wake(): void {
    this.#answersOnly = false;
    this.answer();
  }

  /** Like `wake`, when there are only answers to send. */
  answer(): void {
    if (this.#awake || this.#stopped) return;
    this.#awake = true;
    this.#since = this.#scheduler.now();
    this.#scheduler.defer(() => this.#end());
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #end(): void {
    this.#awake = false;
    if (this.#stopped) return;
    const since = this.#since;
    const answersOnly = this.#answersOnly;
    this.#answersOnly = true;
    this.#arm(this.#handlers.end(this.#scheduler.now(), answersOnly));
    this.lengths.recordMs(this.#scheduler.now() - since);
  }

  // Most deadlines move later, with every heartbeat. So the old timer stays, because a new one in each turn would cost more. Only one that is about to wake
  // the process in vain is set anew.
  #arm(deadline: number): void {
    this.#deadline = deadline;
    const isInVain = deadline > this.#armedFor && this.#armedFor < this.#scheduler.now() + SOON_MS;
    if (this.#timer !== null && this.#armedFor <= deadline && !isInVain) return;
    this.#timer?.cancel();
    this.#timer = null;
    if (deadline === Number.POSITIVE_INFINITY || this.#stopped) return;
    this.#armedFor = deadline;
    this.#timer = this.#scheduler.after(Math.max(0, deadline - this.#scheduler.now()), () => this.#fired());
  }

  #fired(): void {
    this.#timer = null;
    this.#scheduler.defer(() =>
      this.#scheduler.defer(() => {
        if (this.#stopped) return;
        const now = this.#scheduler.now();
        if (now < this.#deadline) {
          this.#arm(this.#deadline);
          return;
        }
        this.#handlers.tick(now);
        this.wake();
      }),
    );
  }
}
