/**
 * The jobs that a worker has fetched ahead. The shard counts a job as received only when its handler starts, so a crash
 * is never blamed on a job that was still waiting here.
 */

import { encode } from '../../../encoding/codec.js';
import { CallbackTimer, UNSET_SLOT } from '../../../platform/timer-heap.js';
import { OPERATIONS } from '../../../schema/operations.js';
import { CONFIRMATION_MS_MAX } from '../../../schema/services/queues/queue-delivery.js';
import type { QueueContext } from './delivery.js';
import type { WorkerTask } from './worker-task.js';

/**
 * `reserved`: the shard requeues a job that has not started this long after its delivery. `held`: the worker returns a
 * job this long after it sent the request, which leaves time for a late `queue.start` to arrive. `longPoll`: the
 * request waits only this long, so that a job that arrives at the end of the wait can still be held.
 */
export const PREFETCH_TIMES_MS = { reserved: CONFIRMATION_MS_MAX, held: 20_000, longPoll: 10_000 } as const;
/** While no leader is connected, the worker checks this often whether jobs can start. */
const LEADER_POLL_MS = 25;
const NO_TASKS: readonly never[] = [];

export interface PrefetchHost<Job> {
  /** Called with jobs that were held for too long, which the worker must return to the queue. */
  onExpired(tasks: readonly WorkerTask<Job>[]): void;
  /** Called when `take` may succeed, or may find expired jobs. */
  wake(): void;
}

export class PrefetchedJobs<Job> {
  readonly #context: QueueContext;
  readonly #host: PrefetchHost<Job>;
  readonly #visibility_ms: number;
  /** In order of delivery. `expiresAt_ms` is in monotonic time, and never decreases. */
  readonly #jobs: { readonly task: WorkerTask<Job>; readonly expiresAt_ms: number }[] = [];
  readonly #timer = new CallbackTimer(() => this.#host.wake());

  constructor(context: QueueContext, host: PrefetchHost<Job>, visibility_ms: number) {
    this.#context = context;
    this.#host = host;
    this.#visibility_ms = visibility_ms;
  }

  get size(): number {
    return this.#jobs.length;
  }

  add(tasks: readonly WorkerTask<Job>[], requestedAt_ms: number): void {
    for (const task of tasks) this.#jobs.push({ task, expiresAt_ms: requestedAt_ms + PREFETCH_TIMES_MS.held });
  }

  /** Removes up to `count` jobs, whose handlers must start now. Returns none unless it could confirm their start. */
  take(count: number, now_ms: number): readonly WorkerTask<Job>[] {
    const { connection, target } = this.#context;
    const firstValid = this.#jobs.findIndex(({ expiresAt_ms }) => expiresAt_ms > now_ms);
    if (firstValid !== 0) this.#host.onExpired(this.#remove(firstValid < 0 ? this.size : firstValid));
    const [first] = this.#jobs;
    if (first === undefined) return NO_TASKS;
    const lane = connection.lane(target.group);
    if (count > 0 && !lane.canSendNow) {
      connection.timers.set(this.#timer, LEADER_POLL_MS, now_ms);
      return NO_TASKS;
    }
    if (this.#timer.slot === UNSET_SLOT) connection.timers.set(this.#timer, first.expiresAt_ms - now_ms, now_ms);
    if (count <= 0) return NO_TASKS;
    const tasks = this.#remove(count);
    const body = encode([tasks.map(({ id, deliveryNumber }) => [id, deliveryNumber]), this.#visibility_ms]);
    lane.sendUnsequenced({ operation: OPERATIONS['queue.start'].number, name: target.name, body });
    return tasks;
  }

  /** Removes and returns all jobs. */
  clear(): readonly WorkerTask<Job>[] {
    this.#context.connection.timers.clear(this.#timer);
    return this.#remove(this.size);
  }

  #remove(count: number): WorkerTask<Job>[] {
    return this.#jobs.splice(0, count).map(({ task }) => task);
  }
}
