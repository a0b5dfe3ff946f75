/**
 * A node works in turns. Input is processed as it arrives; once no more input waits, the end of the turn sends all messages and writes all entries together. When
 * there are only answers to send, as in most turns of a busy cache, a short end is enough.
 * When a timer fires, the node first reads its sockets: after a stall of the event loop, expired timers run before the heartbeats that have already arrived.
 */
import type { Scheduler, Timer } from '../protocol/env.js';
import { DurationHistogram } from '../protocol/histogram.js';

/** What a node does in a turn. */
export interface MainLoopHandlers {
  /** A deadline has passed, and no input waits. */
  tick(now: number): void;
  /** Ends the turn: sends answers, and unless `answersOnly` everything else. Returns the next deadline, monotonic ms. */
  endIteration(now: number, responsesOnly: boolean): number;
}

/** A timer is about to fire when it is due within this time, ms. */
const TIMER_IMMINENT_MS = 10;

export class MainLoop {
  /** Durations of turns, from the first input to the end. */
  readonly durations = new DurationHistogram();
  readonly #scheduler: Scheduler;
  readonly #handlers: MainLoopHandlers;
  #isEndScheduled = false;
  #responsesOnly = true;
  /** When the current turn began, monotonic ms. */
  #startedAt = 0;
  #isStopped = false;
  #timer: Timer | null = null;
  #timerDueAt = Number.POSITIVE_INFINITY;
  /** The deadline that the last turn told, monotonic ms. */
  #deadline = Number.POSITIVE_INFINITY;

  constructor(scheduler: Scheduler, handlers: MainLoopHandlers) {
    this.#scheduler = scheduler;
    this.#handlers = handlers;
  }

  /** Called after each input: the turn will end soon. Several calls lead to one end. */
  wake(): void {
    this.#responsesOnly = false;
    this.wakeForResponses();
  }

  /** Like `wake`, when there are only answers to send. */
  wakeForResponses(): void {
    if (this.#isEndScheduled || this.#isStopped) return;
    this.#isEndScheduled = true;
    this.#startedAt = this.#scheduler.now();
    this.#scheduler.defer(() => this.#endIteration());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #endIteration(): void {
    this.#isEndScheduled = false;
    if (this.#isStopped) return;
    const startedAt = this.#startedAt;
    const responsesOnly = this.#responsesOnly;
    this.#responsesOnly = true;
    this.#armTimer(this.#handlers.endIteration(this.#scheduler.now(), responsesOnly));
    this.durations.recordMs(this.#scheduler.now() - startedAt);
  }

  // Most deadlines move later, with every heartbeat. So the old timer stays, because a new one in each turn would cost more. Only one that is about to wake
  // the process in vain is set anew.
  #armTimer(deadline: number): void {
    this.#deadline = deadline;
    const wouldFireEarly = deadline > this.#timerDueAt && this.#timerDueAt < this.#scheduler.now() + TIMER_IMMINENT_MS;
    if (this.#timer !== null && this.#timerDueAt <= deadline && !wouldFireEarly) return;
    this.#timer?.cancel();
    this.#timer = null;
    if (deadline === Number.POSITIVE_INFINITY || this.#isStopped) return;
    this.#timerDueAt = deadline;
    this.#timer = this.#scheduler.after(Math.max(0, deadline - this.#scheduler.now()), () => this.#onTimer());
  }

  #onTimer(): void {
    this.#timer = null;
    this.#scheduler.defer(() =>
      this.#scheduler.defer(() => {
        if (this.#isStopped) return;
        const now = this.#scheduler.now();
        if (now < this.#deadline) {
          this.#armTimer(this.#deadline);
          return;
        }
        this.#handlers.tick(now);
        this.wake();
      }),
    );
  }
}
