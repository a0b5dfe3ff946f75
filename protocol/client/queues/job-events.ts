/** Delivers a queue's job events. All of a client's listeners on one queue share a single subscription. */

import type { ConcordError } from '../../errors.js';
import type { RequestDestination } from '../../schema/routing.js';
import { checkFunction } from '../session/arguments.js';
import { callListener } from '../session/callbacks.js';
import type { ClusterConnection } from '../session/connection.js';
import { decodeEventPage, type EventPage, JobEventReader } from './job-event-reader.js';
import type { JobEvent } from './types.js';

type JobListener = (event: JobEvent) => void;

/** Used in place of a job ID for a listener that receives the events of all jobs. */
const ALL_JOBS = -1;

/** An instance is used from its first listener until it calls `onIdle`. */
export class JobEventSubscription {
  readonly #reader: JobEventReader;
  readonly #target: RequestDestination;
  readonly #onIdle: () => void;
  /** Listeners by job ID, so that purging many jobs does not call every waiting `result()` once per job. */
  readonly #listenersByJob = new Map<number, Set<JobListener>>();
  #isActive = false;
  /** Resolves once the subscription is active, after which no event can be missed. */
  #subscribed: Promise<void> | undefined;
  #onActive = () => {};
  readonly #stop = new AbortController();

  /** `onIdle` is called once, when the last listener is removed or the subscription ends. */
  constructor(connection: ClusterConnection, target: RequestDestination, onIdle: () => void) {
    this.#reader = new JobEventReader(connection, target, (page) => this.#receive(page));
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
    try {
      await this.#reader.read(this.#stop.signal);
    } catch (error) {
      this.#close();
      if (!this.#isActive) throw error;
      this.#emit({ kind: 'over', error: error as ConcordError });
    }
  }

  #receive(page: EventPage): void {
    this.#isActive = true;
    this.#onActive();
    // Listeners are application code, so they must not run while a frame is being read.
    queueMicrotask(() => {
      for (const event of decodeEventPage(page)) this.#emit(event);
    });
  }

  #emit(event: JobEvent): void {
    const name = `queue ${this.#target.name}: a listener`;
    for (const id of 'id' in event ? [ALL_JOBS, event.id] : [...this.#listenersByJob.keys()])
      for (const listener of [...(this.#listenersByJob.get(id) ?? [])]) callListener(name, listener, event);
  }
}
