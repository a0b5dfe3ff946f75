/**
 * The main loop of a node. Input is processed as it arrives. When no more is waiting, the iteration ends by sending all
 * messages and writing all entries together. The input determines how much of that ending is needed (`IterationScope`).
 * When a timer fires, the node reads its sockets first: after an event loop stall, expired timers would otherwise run
 * before heartbeats that have already arrived.
 */
import type { Scheduler, Timer } from '../../../protocol/platform/env.js';
import { DurationHistogram } from '../../../protocol/util/histogram.js';

/**
 * The work that the end of a loop iteration must do. `responses`: only send responses, which is typical of a busy
 * cache. `replication`: also advance the Raft groups. `all`: also do the node's maintenance, such as shard placement.
 */
export type IterationScope = 'responses' | 'replication' | 'all';

export interface MainLoopHandlers {
  /** Called when a deadline has passed and no input is waiting. */
  tick(now: number): void;
  /** Handles the input that was collected to be handled together. A call of `wake` widens this iteration's scope. */
  finishInput(now: number): void;
  /** Produces the output of the iteration. Returns the next deadline in monotonic ms. */
  endIteration(now: number, scope: IterationScope): number;
}

const TIMER_DUE_SOON_MS = 10;

export class MainLoop {
  /** Durations of loop iterations, from the first input to the end of the output. */
  readonly iterationDurations = new DurationHistogram();
  readonly #scheduler: Scheduler;
  readonly #handlers: MainLoopHandlers;
  #isIterationEndScheduled = false;
  #scope: IterationScope = 'responses';
  #iterationStartedAt = 0;
  #isStopped = false;
  #timer: Timer | null = null;
  #timerDueAt = Number.POSITIVE_INFINITY;
  /** The deadline that the last loop iteration returned, in monotonic ms. */
  #deadline = Number.POSITIVE_INFINITY;

  constructor(scheduler: Scheduler, handlers: MainLoopHandlers) {
    this.#scheduler = scheduler;
    this.#handlers = handlers;
  }

  /** Schedules the end of the loop iteration. Called after each input; repeated calls are coalesced. */
  wake(): void {
    this.#scope = 'all';
    this.wakeForResponses();
  }

  wakeForReplication(): void {
    if (this.#scope === 'responses') this.#scope = 'replication';
    this.wakeForResponses();
  }

  wakeForResponses(): void {
    if (this.#isIterationEndScheduled || this.#isStopped) return;
    this.#isIterationEndScheduled = true;
    this.#iterationStartedAt = this.#scheduler.now();
    this.#scheduler.defer(() => this.#endIteration());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  #endIteration(): void {
    const now = this.#scheduler.now();
    if (!this.#isStopped) this.#handlers.finishInput(now);
    this.#isIterationEndScheduled = false;
    if (this.#isStopped) return;
    const startedAt = this.#iterationStartedAt;
    const scope = this.#scope;
    this.#scope = 'responses';
    const deadline = this.#handlers.endIteration(now, scope);
    const endedAt = this.#scheduler.now();
    this.#armTimer(deadline, endedAt);
    this.iterationDurations.recordMs(endedAt - startedAt);
  }

  // Most deadlines move later with every heartbeat, and resetting the timer in each iteration is expensive. So a timer
  // that is set too early is kept, unless it is about to wake the process needlessly.
  #armTimer(deadline: number, now: number): void {
    this.#deadline = deadline;
    const wouldFireEarly = deadline > this.#timerDueAt && this.#timerDueAt < now + TIMER_DUE_SOON_MS;
    if (this.#timer !== null && this.#timerDueAt <= deadline && !wouldFireEarly) return;
    this.#timer?.cancel();
    this.#timer = null;
    if (deadline === Number.POSITIVE_INFINITY || this.#isStopped) return;
    this.#timerDueAt = deadline;
    this.#timer = this.#scheduler.after(Math.max(0, deadline - now), () => this.#onTimer());
  }

  #onTimer(): void {
    this.#timer = null;
    this.#scheduler.defer(() =>
      this.#scheduler.defer(() => {
        if (this.#isStopped) return;
        const now = this.#scheduler.now();
        if (now < this.#deadline) {
          this.#armTimer(this.#deadline, now);
          return;
        }
        this.#handlers.tick(now);
        this.wake();
      }),
    );
  }
}
