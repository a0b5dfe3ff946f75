/** Delivers a queue's job events. A client's listeners on one queue share a subscription, unless they select events. */

import type { ConcordError } from '../../../errors.js';
import { bindContext, runDetached } from '../../../platform/async-context.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { checkFunction, tryAsync } from '../../session/arguments.js';
import { callListener } from '../../session/callbacks.js';
import type { ClusterConnection } from '../../session/connection.js';
import { checkErrorHandler, type LongRunningCall, RETRYING_TEXT } from '../../session/long-running-calls.js';
import type { LongRunningOptions } from '../../session/types.js';
import type { JobEvent } from '../types.js';
import { decodeEventPage, type EventPage, type EventSelection, JobEventReader } from './job-event-reader.js';

type JobListener = (event: JobEvent) => void;

/** Each `listen` call has its own entry, so that the same function can be registered twice. */
interface ListenerEntry {
  readonly onError: LongRunningOptions['onError'];
  readonly listener: JobListener;
}

/** Used in place of a job ID for a listener that receives the events of all jobs. */
const ALL_JOBS = -1;

/** An instance is used from its first listener until it calls `onIdle`. */
export class JobEventSubscription {
  readonly #connection: ClusterConnection;
  #call: LongRunningCall | undefined;
  readonly #target: RequestDestination;
  readonly #onIdle: () => void;
  readonly #selection: EventSelection;
  /** Listeners by job ID, so that purging many jobs does not call every waiting `result()` once per job. */
  readonly #listenersByJob = new Map<number, Set<ListenerEntry>>();
  #isActive = false;
  /** Resolves once the subscription is active, after which no event can be missed. */
  #subscribed: Promise<void> | undefined;
  #onActive = () => {};
  #onStartFailed: (error: unknown) => void = () => {};
  readonly #stop = new AbortController();

  /** `onIdle` is called once, when the last listener is removed or the subscription ends. */
  constructor(
    connection: ClusterConnection,
    target: RequestDestination,
    onIdle: () => void,
    selection: EventSelection = {},
  ) {
    this.#selection = selection;
    this.#connection = connection;
    this.#target = target;
    this.#onIdle = onIdle;
  }

  /** Subscribes `listener` to all events after the promise resolves. Resolves with a function that unsubscribes. */
  async listen(listener: JobListener, onError: ListenerEntry['onError'], id = ALL_JOBS): Promise<() => void> {
    checkFunction('the listener', listener);
    checkErrorHandler(onError);
    const entry = { listener: bindContext(listener), onError };
    const listeners = this.#listenersByJob.get(id) ?? new Set();
    this.#listenersByJob.set(id, listeners.add(entry));
    this.#subscribed ??= runDetached(
      () =>
        new Promise((resolve, reject) => {
          this.#onActive = resolve;
          this.#onStartFailed = reject;
          this.#start();
        }),
    );
    await this.#subscribed;
    return () => {
      if (!listeners.delete(entry) || listeners.size > 0) return;
      this.#listenersByJob.delete(id);
      if (this.#listenersByJob.size === 0) this.#close();
    };
  }

  #close(): void {
    if (this.#stop.signal.aborted) return;
    this.#stop.abort();
    this.#call?.close();
    this.#onIdle();
  }

  /** Receives events until no listener is left. */
  #start(): void {
    const subject = `a listener of queue ${this.#target.name}`;
    this.#call = this.#connection.longRunningCalls.open({
      subject,
      groups: [this.#target.group],
      onError: (error) => this.#reportToListeners(subject, error),
      onRefused: (error) => queueMicrotask(() => this.#fail(error)),
    });
    const call = this.#call;
    const createReader = () =>
      new JobEventReader(this.#connection, this.#target, call, this.#selection, (page) => this.#receive(page));
    tryAsync(() => createReader().read(this.#stop.signal)).catch((error: ConcordError) => this.#fail(error));
  }

  #reportToListeners(subject: string, error: ConcordError): void {
    for (const { onError } of [...this.#listenersByJob.values()].flatMap((entries) => [...entries]))
      if (onError) callListener(`${subject}: onError`, onError, error);
      else this.#connection.longRunningCalls.warn(`${subject} ${RETRYING_TEXT}`, error);
  }

  #fail(error: ConcordError): void {
    if (this.#stop.signal.aborted) return;
    this.#close();
    if (this.#isActive) this.#emit({ kind: 'over', error });
    else this.#onStartFailed(error);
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
      for (const { listener } of [...(this.#listenersByJob.get(id) ?? [])]) callListener(name, listener, event);
  }
}
