/**
 * Remembers the chunked jobs that a consumer could not receive, because they block their queues until a newer client
 * takes them. Only monitoring reads this. It is not stored, because a worker repeats its request.
 */
import { deleteOldest } from '../../../../protocol/util/maps.js';

const QUEUES_MAX = 1024;
/** While workers are upgraded, another worker usually takes the job within this time. */
export const BLOCKING_MS_MIN = 5000;

export class RefusedJobs {
  readonly #byQueue = new Map<string, { readonly id: number; readonly since: number }>();

  record(queue: string, id: number, time: number): void {
    if (this.#byQueue.get(queue)?.id !== id) this.#byQueue.set(queue, { id, since: time });
    if (this.#byQueue.size > QUEUES_MAX) deleteOldest(this.#byQueue);
  }

  /** The caller must check that a job is still ready. */
  list(time: number): (readonly [queue: string, id: number])[] {
    return [...this.#byQueue].flatMap(([queue, { id, since }]) =>
      time - since >= BLOCKING_MS_MIN ? [[queue, id] as const] : [],
    );
  }
}
