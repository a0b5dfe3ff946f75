/** Decides when a worker's `pause()` and `close()` calls resolve. */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { isAwaitedBy } from '../../session/calls/async-stack.js';
import type { ClusterConnection } from '../../session/connection.js';
import { Latch } from '../../session/latch.js';

/**
 * One pause of a worker. It is complete when no handler runs and the cluster has all of the worker's jobs back. So that
 * a pause does not hang while the cluster is unavailable, it waits for the cluster for at most the client's timeout.
 */
export class WorkerPause {
  /** True once the cluster has accepted a command that follows the withdrawal of the worker's request for jobs. */
  isWithdrawn = false;
  isComplete = false;
  readonly #connection: ClusterConnection;
  readonly #completion = new Latch();
  readonly #timer = new CallbackTimer(() => this.complete());

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
  }

  get completed(): Promise<void> {
    return this.#completion.promise;
  }

  update(runningCount: number, inFlightCount: number): void {
    if (this.isComplete || runningCount > 0) return;
    const { timers, settings } = this.#connection;
    if (inFlightCount === 0 && this.isWithdrawn) this.complete();
    else if (this.#timer.slot === UNSET_SLOT) timers.set(this.#timer, settings.timeout_ms);
  }

  complete(): void {
    this.isComplete = true;
    this.#connection.timers.clear(this.#timer);
    this.#completion.resolve();
  }
}

/** The handlers that await their own worker's `pause()` or `close()`. Waiting for them would be a deadlock. */
export class WaitingHandlers {
  readonly #timers: TimerHeap;
  readonly #runHandler: (task: never) => Promise<void>;
  readonly #running: ReadonlySet<unknown>;
  readonly #waits = new Set<Latch>();

  /** `runHandler` awaits each handler of this worker and of no other. `running` is the worker's live set of tasks. */
  constructor(timers: TimerHeap, runHandler: (task: never) => Promise<void>, running: ReadonlySet<unknown>) {
    this.#timers = timers;
    this.#runHandler = runHandler;
    this.#running = running;
  }

  /** Waits for `done`. If a handler awaits this call, it waits only until all running handlers are waiting here. */
  async waitFor(done: Promise<void>): Promise<void> {
    // The caller can await this call only after it has returned.
    await Promise.race([done, new Promise<void>((resolve) => this.#timers.defer(resolve))]);
    if (!isAwaitedBy(this.#runHandler)) return await done;
    const wait = new Latch();
    this.#waits.add(wait);
    this.update();
    await Promise.race([done, wait.promise]);
    this.#waits.delete(wait);
  }

  /** Must be called after handlers have ended. */
  update(): void {
    if (this.#waits.size === 0 || this.#waits.size < this.#running.size) return;
    for (const wait of this.#waits) wait.resolve();
  }
}
