/**
 * Aborts a worker's handlers if their jobs were removed or purged, or if the worker's permission was revoked. It polls,
 * because a queue need not retain events. Only jobs that have run for a whole interval are checked, so a worker with
 * short jobs sends nothing. Once a handler has run for `SUBSCRIBE_AFTER_MS`, the worker also subscribes to
 * `queue.removals`, which triggers a check immediately after a removal.
 */

import { ConcordError } from '../../../errors.js';
import { CallbackTimer, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { QUEUE_SERVICE } from '../../../schema/services/queues/queues.js';
import type { Subscription } from '../../session/subscriptions.js';
import type { QueueContext } from './delivery.js';
import type { WorkerTask } from './worker-task.js';

const POLL_INTERVAL_MS = 1000;
const SUBSCRIBE_AFTER_MS = 200;
const IDS_PER_QUERY_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

export class RemovalPoller<Job> {
  readonly #context: QueueContext;
  readonly #running: ReadonlySet<WorkerTask<Job>>;
  readonly #timer = new CallbackTimer(() => void this.#poll());
  readonly #subscribeTimer = new CallbackTimer(() => this.#subscribe());
  #subscription: Subscription | undefined;
  #tasksAtIntervalStart: WorkerTask<Job>[] = [];
  #isPolling = false;
  #isStopped = false;

  /** `running` is the worker's live set of tasks whose handlers are running. */
  constructor(context: QueueContext, running: ReadonlySet<WorkerTask<Job>>) {
    this.#context = context;
    this.#running = running;
  }

  /** Must be called after handlers have started. Polling then continues until no handler is running. */
  ensurePolling(): void {
    if (this.#timer.slot !== UNSET_SLOT || this.#isPolling || this.#isStopped || this.#running.size === 0) return;
    this.#tasksAtIntervalStart = [...this.#running];
    const { timers } = this.#context.connection;
    timers.set(this.#timer, POLL_INTERVAL_MS);
    if (this.#subscription === undefined) timers.set(this.#subscribeTimer, SUBSCRIBE_AFTER_MS);
  }

  stop(): void {
    this.#isStopped = true;
    this.#context.connection.timers.clear(this.#timer);
    this.#context.connection.timers.clear(this.#subscribeTimer);
    this.#subscription?.close();
  }

  #subscribe(): void {
    if (!this.#tasksAtIntervalStart.some((task) => this.#isActive(task))) return;
    const { connection, target } = this.#context;
    // A check that fails, and a subscription that ends, need no handling: the next poll repeats both.
    this.#subscription = connection.subscriptions.open(target, 'queue.removals', [null], {
      onPage: () => void this.#checkTasks([...this.#running]).catch(() => {}),
      onEnd: () => {
        this.#subscription = undefined;
      },
    });
  }

  async #poll(): Promise<void> {
    this.#isPolling = true;
    try {
      await this.#checkTasks(this.#tasksAtIntervalStart.splice(0));
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'FORBIDDEN')
        for (const task of this.#running) if (this.#isActive(task)) task.abort(error);
      // Any other failure is retried by the next poll.
    }
    this.#isPolling = false;
    this.ensurePolling();
  }

  async #checkTasks(candidates: readonly WorkerTask<Job>[]): Promise<void> {
    const tasks = candidates.filter((task) => this.#isActive(task));
    while (tasks.length > 0) await this.#cancelRemoved(tasks.splice(0, IDS_PER_QUERY_MAX));
  }

  async #cancelRemoved(tasks: readonly WorkerTask<Job>[]): Promise<void> {
    const { connection, target } = this.#context;
    const ids = tasks.map(({ id }) => id);
    const missing = new Set(await connection.readInBackground(target, 'queue.missing', [ids]));
    for (const task of tasks)
      if (missing.has(task.id) && this.#isActive(task)) {
        const details = { queue: target.name, id: task.id };
        const message = `job ${task.id} was cancelled: it was removed from queue ${target.name} while its handler was running`;
        task.cancel(new ConcordError('NOT_FOUND', message, { details }));
      }
  }

  /** True if the handler is running and has not acked, nacked or rejected its job. An ack also removes the message. */
  #isActive(task: WorkerTask<Job>): boolean {
    const isSettled =
      task.isSettleRequested ||
      task.pendingSettlement !== undefined ||
      task.finalState === 'done' ||
      task.finalState === 'returned';
    return this.#running.has(task) && !task.isAborted && !isSettled;
  }
}
