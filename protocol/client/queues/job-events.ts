/** Delivers a queue's job events. All of a client's listeners on one queue share a single subscription. */

import { ConcordError, type ErrorCode, isUnknownCommand } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { decodeIdBitmap, hasIdBitmap } from '../../schema/job-ids.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import { checkFunction, timeoutWithWait } from '../session/arguments.js';
import { callListener } from '../session/callbacks.js';
import type { ClusterConnection } from '../session/connection.js';
import { responseValue } from '../session/results.js';
import { decodeJobStatus } from './job-status.js';
import type { JobEvent } from './types.js';

type EventPage = ResultOf<'queue.events'>;
type JobListener = (event: JobEvent) => void;

/** Used in place of a job ID for a listener that receives the events of all jobs. */
const ALL_JOBS = -1;
const LONG_POLL_MS = 30_000;
const BACKOFF_MS = { first: 100, last: 5000 };
const EVENTS_PER_POLL_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const PERMANENT_ERROR_CODES: ReadonlySet<ErrorCode> = new Set([
  'INVALID',
  'NOT_ALLOWED',
  'FORBIDDEN',
  'LOGIN_FAILED',
  'WRONG_CLUSTER',
  'CLOSED',
]);

/** An instance is used from its first listener until it calls `onIdle`. */
export class JobEventSubscription {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;
  readonly #onIdle: () => void;
  /** Listeners by job ID, so that purging many jobs does not call every waiting `result()` once per job. */
  readonly #listenersByJob = new Map<number, Set<JobListener>>();
  /** The number of the last event received, or null until the subscription is active. */
  #cursor: number | null = null;
  /** Resolves once the subscription is active, after which no event can be missed. */
  #subscribed: Promise<void> | undefined;
  #onActive = () => {};
  readonly #stop = new AbortController();

  /** `onIdle` is called once, when the last listener is removed or the subscription ends. */
  constructor(connection: ClusterConnection, target: RequestDestination, onIdle: () => void) {
    this.#connection = connection;
    this.#target = target;
    this.#onIdle = onIdle;
  }

  /** Subscribes `listener` to all events after the promise resolves. Resolves with a function that unsubscribes. */
  async listen(listener: JobListener, id = ALL_JOBS): Promise<() => void> {
    checkFunction('the listener', listener);
    // Wrap the listener, so that the same function can be registered twice.
    const wrapper = (event: JobEvent) => listener(event);
    const listeners = this.#listenersByJob.get(id) ?? new Set();
    this.#listenersByJob.set(id, listeners.add(wrapper));
    this.#subscribed ??= new Promise((resolve, reject) => {
      this.#onActive = resolve;
      this.#run().catch(reject);
    });
    await this.#subscribed;
    return () => {
      if (!listeners.delete(wrapper) || listeners.size > 0) return;
      this.#listenersByJob.delete(id);
      if (this.#listenersByJob.size === 0) this.#close();
    };
  }

  #close(): void {
    if (this.#stop.signal.aborted) return;
    this.#stop.abort();
    this.#onIdle();
  }

  /** Receives events until no listener is left. Rejects only if the subscription never became active. */
  async #run(): Promise<void> {
    const { timers, random } = this.#connection;
    const { signal } = this.#stop;
    const backoff = new Backoff(random, BACKOFF_MS.first, BACKOFF_MS.last);
    while (!signal.aborted)
      try {
        const error = await this.#subscribe();
        if (signal.aborted) return;
        if (!isUnknownCommand(error)) throw error;
        await this.#pollOnce();
        backoff.reset();
      } catch (error) {
        if (signal.aborted) return;
        if (this.#cursor === null) {
          this.#close();
          throw error;
        }
        if (error instanceof ConcordError && PERMANENT_ERROR_CODES.has(error.code)) {
          this.#close();
          this.#emit({ kind: 'over', error });
          return;
        }
        await new Promise<void>((resolve) => timers.set(new CallbackTimer(resolve), backoff.nextDelayMs()));
      }
  }

  /** Receives pages from the leader. Resolves with the error that ends them, or when no listener is left. */
  #subscribe(): Promise<unknown> {
    const { subscriptions, timers, settings } = this.#connection;
    this.#connection.checkCall(undefined);
    return new Promise((resolve) => {
      const subscription = subscriptions.open(this.#target, 'queue.events', [this.#cursor], {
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
      const removeAbortListener = onAbort(this.#stop.signal, () => subscription.end(undefined));
      const timeout = new CallbackTimer(() => subscription.end(subscription.delayError), false);
      if (this.#cursor === null) timers.set(timeout, settings.timeout_ms);
    });
  }

  /** Gets the next page through the log, from a leader of release 0.2.0, which has no subscriptions. */
  async #pollOnce(): Promise<void> {
    const after = this.#cursor;
    const wait_ms = after === null ? 0 : LONG_POLL_MS;
    const timeout_ms = timeoutWithWait(undefined, this.#connection.settings.timeout_ms, wait_ms);
    const page = await this.#connection.runAt(
      this.#target,
      'queue.listen',
      [after, EVENTS_PER_POLL_MAX, wait_ms],
      { timeout_ms, signal: this.#stop.signal },
      responseValue<EventPage>,
    );
    const [last, missed, events] = page;
    // If the cluster was upgraded during the wait, the page can omit events of the newer kinds. A subscription then
    // reads the same events again.
    if (after === null || last - after === missed + events.length) this.#receive(page);
  }

  #receive([last, missed, events]: EventPage): void {
    this.#cursor = last;
    this.#onActive();
    // Listeners are application code, so they must not run while a frame is being read.
    queueMicrotask(() => {
      if (missed > 0) this.#emit({ kind: 'missed', count: missed });
      for (const event of events) {
        const [first, kind, ago_ms, value] = event;
        if (!hasIdBitmap(kind, value)) this.#emit(decodeJobStatus(event));
        else for (const id of decodeIdBitmap(first, value)) this.#emit(decodeJobStatus([id, kind, ago_ms, null]));
      }
    });
  }

  #emit(event: JobEvent): void {
    const name = `queue ${this.#target.name}: a listener`;
    for (const id of 'id' in event ? [ALL_JOBS, event.id] : [...this.#listenersByJob.keys()])
      for (const listener of [...(this.#listenersByJob.get(id) ?? [])]) callListener(name, listener, event);
  }
}
