/** Pauses, resumes, resizes and closes a worker at random, and checks that the worker's handlers obey. */
import type { WorkerTask } from '../../../protocol/client/queues/workers/worker-task.js';
import type { Handler, WorkerHandle } from '../../../protocol/client/types.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { Dice } from '../seeds/seed-config.js';

const CHANGES_MAX = 8;
const CHANGE_INTERVAL_MS_MAX = 1500;

export interface WorkerControllerEnvironment {
  readonly dice: Dice;
  sleep(ms: number): Promise<void>;
  /** Counts an event for the statistics of a run. */
  count?(event: string): void;
}

export class WorkerController {
  readonly #env: WorkerControllerEnvironment;
  readonly #running = new Set<WorkerTask<string>>();
  #concurrency: number;
  /** Identifies the current pause; undefined while the worker may start handlers. */
  #pause: object | undefined;
  #isClosed = false;
  #violation: string | undefined;

  constructor(env: WorkerControllerEnvironment, concurrency: number) {
    this.#env = env;
    this.#concurrency = concurrency;
  }

  /** Wraps the worker's handler, to check each start. */
  observe(handler: Handler<string>): Handler<string> {
    return async (job, task) => {
      if (this.#pause !== undefined || this.#isClosed) this.#violation ??= 'started a handler while paused or closing';
      if (this.#runningCount() >= this.#concurrency)
        this.#violation ??= `started more handlers than its concurrency of ${this.#concurrency}`;
      this.#running.add(task as WorkerTask<string>);
      try {
        return await handler(job, task);
      } finally {
        this.#running.delete(task as WorkerTask<string>);
      }
    };
  }

  /** Changes the worker a few times, and waits for its end. @throws InvariantViolation */
  async run(worker: WorkerHandle): Promise<void> {
    await Promise.all([worker, this.#changeRandomly(worker)]);
    if (this.#violation !== undefined) throw new InvariantViolation(`Work queues: a worker ${this.#violation}`);
  }

  async #changeRandomly(worker: WorkerHandle): Promise<void> {
    const { dice, sleep, count } = this.#env;
    for (let changes = dice.below(CHANGES_MAX + 1); changes > 0; changes--) {
      await sleep(dice.between(0, dice.pick([5, CHANGE_INTERVAL_MS_MAX, CHANGE_INTERVAL_MS_MAX])));
      if (worker.state === 'closing' || worker.state === 'closed') return;
      const roll = dice.fraction();
      if (roll < 0.4) {
        this.#concurrency = dice.pick([1, 2, 8]);
        worker.concurrency = this.#concurrency;
        count?.('worker concurrency changed');
      } else if (roll > 0.95) {
        this.#isClosed = true;
        void worker.close({ drain_ms: dice.pick([0, 500]) });
      } else if (this.#pause === undefined) void this.#pauseAndCheck(worker);
      else {
        this.#pause = undefined;
        worker.resume();
        count?.('worker resumed');
      }
    }
  }

  async #pauseAndCheck(worker: WorkerHandle): Promise<void> {
    const pause = {};
    this.#pause = pause;
    await worker.pause();
    if (this.#pause !== pause) return;
    this.#env.count?.('worker paused');
    if (this.#runningCount() > 0) this.#violation ??= 'reported that it had paused while a handler was running';
  }

  /** Excludes aborted handlers, because a worker does not wait for a handler after `limit_ms` or `drain_ms`. */
  #runningCount(): number {
    return [...this.#running].filter((task) => !task.isAborted).length;
  }
}
