/**
 * Ends the `waitUntilFinished()` calls whose event cannot arrive any more. BullMQ asks the backend once whether the job
 * has finished, and otherwise relies on the events. So that answer is withheld for as long as the events can fail.
 */
import { getOrInsert } from '../../../util/maps.js';
import { mapInBatches } from '../key-space.js';
import type { NativeQueue } from './native-queue.js';
import type { SharedState } from './shared-state.js';

/** The result of BullMQ's `isFinished`. The code is 0 if the job has not finished, and -1 fails the wait. */
type Status = number | [code: number, result: string];

interface Wait {
  readonly jobId: string;
  poll(): Promise<Status>;
  resolve(status: Status): void;
}

const UNFINISHED: Status = [0, ''];
/** Further waits of a queue rely on the events alone. */
const JOBS_MAX = 100_000;

const waitsByFactory = new WeakMap<SharedState, Map<string, FinishWaits>>();

/** Resolves with the first result of `poll` that ends the wait, or after the job's last event. `poll` must not reject. */
export function awaitFinish(queue: NativeQueue, jobId: string, poll: () => Promise<Status>): Promise<Status> {
  return waitsByFactory.get(queue.shared)?.get(queue.name)?.add(jobId, poll) ?? poll();
}

/** The waits of one queue. They exist while the queue has an event stream in this process. */
export class FinishWaits {
  readonly #byJob = new Map<string, Set<Wait>>();
  #streamCount = 0;

  static open({ shared, name }: NativeQueue): FinishWaits {
    const byQueue = waitsByFactory.get(shared) ?? new Map<string, FinishWaits>();
    waitsByFactory.set(shared, byQueue);
    const waits = getOrInsert(byQueue, name, () => new FinishWaits());
    waits.#streamCount++;
    return waits;
  }

  close({ shared, name }: NativeQueue): void {
    if (--this.#streamCount > 0) return;
    waitsByFactory.get(shared)?.delete(name);
    this.#endAll(UNFINISHED);
  }

  add(jobId: string, poll: () => Promise<Status>): Promise<Status> {
    if (this.#byJob.size >= JOBS_MAX) return poll();
    return new Promise((resolve) => {
      const wait = { jobId, poll, resolve };
      getOrInsert(this.#byJob, jobId, () => new Set()).add(wait);
      void this.#poll(wait);
    });
  }

  /** With `failure`, the job's waits fail instead of ending with its event. */
  onJobEnded(jobId: string, failure?: string): void {
    for (const wait of this.#byJob.get(jobId) ?? []) this.#end(wait, failure ? [-1, failure] : UNFINISHED);
  }

  fail(reason: string): void {
    this.#endAll([-1, reason]);
  }

  /** Reads the state of each awaited job again. Call it if events may have been missed. */
  recheck(): void {
    void mapInBatches(this.#list(), (wait) => this.#poll(wait));
  }

  async #poll(wait: Wait): Promise<void> {
    const status = await wait.poll();
    if (typeof status === 'number' || status[0] !== 0) this.#end(wait, status);
  }

  #list(): Wait[] {
    return [...this.#byJob.values()].flatMap((waits) => [...waits]);
  }

  #endAll(status: Status): void {
    for (const wait of this.#list()) this.#end(wait, status);
  }

  #end(wait: Wait, status: Status): void {
    const waits = this.#byJob.get(wait.jobId);
    if (waits?.delete(wait) && waits.size === 0) this.#byJob.delete(wait.jobId);
    wait.resolve(status);
  }
}
