/** Reads a queue's job events page by page, and continues after the last page across reconnects and failovers. */

import { isUnknownCommand } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { decodeIdBitmap, hasIdBitmap } from '../../schema/job-ids.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { onAbort } from '../session/abort.js';
import { timeoutWithWait } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { LongRunningCall } from '../session/long-running-calls.js';
import { responseValue } from '../session/results.js';
import { Retrier } from '../session/retrier.js';
import { decodeJobStatus } from './job-status.js';
import type { JobEvent } from './types.js';

export type EventPage = ResultOf<'queue.events'>;
export type QueueEvent = Exclude<JobEvent, { kind: 'over' }>;

const LONG_POLL_MS = 30_000;
const EVENTS_PER_POLL_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

export class JobEventReader {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;
  readonly #call: LongRunningCall;
  readonly #onPage: (page: EventPage) => void;
  /** The number of the last event received, or null until the first page. */
  #cursor: number | null = null;

  /** `onPage` must not run application code. Its first call means that no later event can be missed. */
  constructor(
    connection: ClusterConnection,
    target: RequestDestination,
    call: LongRunningCall,
    onPage: (page: EventPage) => void,
  ) {
    this.#connection = connection;
    this.#target = target;
    this.#call = call;
    this.#onPage = onPage;
  }

  /**
   * Receives pages until `signal` is aborted. A later call continues after the last page.
   * @throws ConcordError any error before the first page, and afterwards an error that a retry cannot fix
   */
  async read(signal: AbortSignal): Promise<void> {
    const retrier = new Retrier(this.#connection, this.#call);
    while (!signal.aborted)
      try {
        const error = await this.#subscribe(signal);
        if (signal.aborted) return;
        if (!isUnknownCommand(error)) throw error;
        await this.#pollOnce(signal);
        retrier.onSuccess();
      } catch (error) {
        if (signal.aborted) return;
        if (this.#cursor === null) throw error;
        await retrier.wait(error, signal);
      }
  }

  /** Receives pages from the leader. Resolves with the error that ends them, or when `signal` is aborted. */
  #subscribe(signal: AbortSignal): Promise<unknown> {
    const { subscriptions, timers, settings } = this.#connection;
    this.#connection.checkCall(undefined);
    return new Promise((resolve) => {
      const subscription = subscriptions.open(this.#target, 'queue.events', [this.#cursor], {
        call: this.#call,
        onPage: (page) => {
          timers.clear(timeout);
          this.#receive(page);
        },
        onEnd: (error) => {
          timers.clear(timeout);
          removeAbortListener();
          resolve(error);
        },
      });
      const removeAbortListener = onAbort(signal, () => subscription.end(undefined));
      const timeout = new CallbackTimer(() => subscription.end(subscription.delayError), false);
      if (this.#cursor === null) timers.set(timeout, settings.timeout_ms);
    });
  }

  /** Gets the next page through the log, from a leader of release 0.2.0, which has no subscriptions. */
  async #pollOnce(signal: AbortSignal): Promise<void> {
    const after = this.#cursor;
    const wait_ms = after === null ? 0 : LONG_POLL_MS;
    const timeout_ms = timeoutWithWait(undefined, this.#connection.settings.timeout_ms, wait_ms);
    const page = await this.#connection.runAt(
      this.#target,
      'queue.listen',
      [after, EVENTS_PER_POLL_MAX, wait_ms],
      { timeout_ms, signal },
      responseValue<EventPage>,
    );
    const [last, missed, events] = page;
    if (signal.aborted) return;
    // If the cluster was upgraded during the wait, the page can omit events of the newer kinds. A subscription then
    // reads the same events again.
    if (after === null || last - after === missed + events.length) this.#receive(page);
  }

  #receive(page: EventPage): void {
    [this.#cursor] = page;
    this.#onPage(page);
  }
}

/** Decodes lazily, because one event of a purge or a redrive stands for up to 1,024 jobs. */
export function* decodeEventPage([, missed, events]: EventPage): Generator<QueueEvent> {
  if (missed > 0) yield { kind: 'missed', count: missed };
  for (const event of events) {
    const [first, kind, ago_ms, value] = event;
    if (!hasIdBitmap(kind, value)) yield decodeJobStatus(event);
    else for (const id of decodeIdBitmap(first, value)) yield decodeJobStatus([id, kind, ago_ms, null]);
  }
}
