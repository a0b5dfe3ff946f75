/** Delivers a queue's job events. All of a client's listeners on one queue share a single long-polling command. */

import { decodeBody } from '../../encoding/body-value.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { decodeIdBitmap, hasIdBitmap } from '../../schema/job-ids.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import { checkFunction, checkOptions, checkWaitMs, timeoutWithWait } from '../session/arguments.js';
import { abandonedQueryError } from '../session/call-errors.js';
import { callListener } from '../session/callbacks.js';
import type { ClusterConnection } from '../session/connection.js';
import { responseValue } from '../session/results.js';
import type { CallOptions } from '../session/types.js';
import { withLegacyFallback } from './queue-admin.js';
import { decodeResult } from './results.js';
import type { JobEvent, JobStatus } from './types.js';

type EventsResponse = ResultOf<'queue.events'>;
type WireEvent = EventsResponse[2][number];
type JobListener = (event: JobEvent) => void;

interface JobLookup {
  /** True if the job is dead-lettered or gone, so waiting is pointless even if no event of the job is retained. */
  readonly hasEnded: boolean;
  readonly status: JobStatus | undefined;
}

/** Used in place of a job ID for a listener that receives the events of all jobs. */
const ALL_JOBS = -1;
const FINAL_EVENT_KINDS: ReadonlySet<JobEvent['kind']> = new Set(['completed', 'dead', 'removed', 'purged', 'expired']);
/** Fixed `reason` texts, for applications that log the reason of every job that did not complete. */
const REASON_BY_EVENT_KIND = {
  removed: 'the job was removed',
  purged: 'the job was purged',
  expired: 'the job expired before a worker took it',
  redriven: 'the job was redriven',
  released: 'the job was returned to the queue without a failure',
} as const;

const LONG_POLL_MS = 30_000;
const BACKOFF_MS = { first: 100, last: 5000 };
const EVENTS_PER_POLL_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const PERMANENT_ERROR_CODES: ReadonlySet<ErrorCode> = new Set(['INVALID', 'NOT_ALLOWED', 'FORBIDDEN', 'CLOSED']);

export class JobEventSubscription {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;
  readonly #onIdle: () => void;
  /** Listeners by job ID, so that purging many jobs does not call every waiting `result()` once per job. */
  readonly #listenersByJob = new Map<number, Set<JobListener>>();
  /** The sequence number of the last event received. Undefined while there are no listeners. */
  #lastSequence: number | undefined;
  /** Resolves once the subscription is active, after which no event can be missed. */
  #subscribed: Promise<void> | undefined;
  #pollAbort = new AbortController();

  /** `onIdle` is called when the last listener is removed or the subscription ends. */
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
    const unsubscribe = () => {
      if (!listeners.delete(wrapper) || listeners.size > 0) return;
      this.#listenersByJob.delete(id);
      if (this.#listenersByJob.size === 0) this.#close();
    };
    try {
      this.#subscribed ??= this.#subscribe();
      await this.#subscribed;
    } catch (error) {
      unsubscribe();
      throw error;
    }
    return unsubscribe;
  }

  /** Returns a job's latest status. With `wait_ms`, first waits up to that long for the job to end. */
  async result(
    id: number,
    rawOptions: (CallOptions & { readonly wait_ms?: number }) | undefined,
  ): Promise<JobStatus | undefined> {
    const { wait_ms, ...options } = checkOptions(rawOptions);
    const wait = checkWaitMs(wait_ms, 0);
    const { signal } = this.#connection.checkCall(options);
    const initial = await this.#lookUpJob(id, options);
    if (wait === 0 || isFinalStatus(initial.status)) return initial.status;
    let settle = (_: JobStatus | ConcordError | undefined) => {};
    const settled = new Promise<JobStatus | ConcordError | undefined>((resolve) => {
      settle = resolve;
    });
    const recheck = (deadEvent?: JobStatus) =>
      this.#lookUpJob(id, options).then(
        ({ hasEnded, status }) => hasEnded && settle(status ?? deadEvent),
        (error: ConcordError) => settle(deadEvent ?? error),
      );
    const waitTimer = new CallbackTimer(() => settle(undefined));
    const unlisten = await this.listen((event) => {
      if (event.kind === 'missed') void recheck();
      // Deleting a queue purges its jobs and then discards its events, possibly before this client has read them.
      else if (event.kind === 'over') void recheck().then(() => settle(event.error));
      // The shared subscription can lag, and deliver a `dead` event for a job that has been redriven since.
      else if (event.kind === 'dead') void recheck(event);
      else if (isFinalStatus(event)) settle(event);
    }, id);
    const removeAbortListener = onAbort(signal, () => settle(abandonedQueryError('CANCELLED', true)));
    this.#connection.timers.set(waitTimer, wait);
    // Check the job again, because it may have ended before the subscription began.
    void recheck();
    try {
      const outcome = await settled;
      if (outcome instanceof ConcordError) throw outcome;
      return outcome ?? (await this.#lookUpJob(id, options)).status;
    } finally {
      this.#connection.timers.clear(waitTimer);
      removeAbortListener();
      unlisten();
    }
  }

  #lookUpJob(id: number, options: CallOptions): Promise<JobLookup> {
    const current = this.#connection.readAt(this.#target, 'queue.report', [id], options, ({ value }) => {
      const [hasEnded, found] = value as ResultOf<'queue.report'>;
      return { hasEnded, status: found === null ? undefined : decodeJobStatus([id, ...found]) };
    });
    return withLegacyFallback(current, () =>
      this.#connection.readAt(this.#target, 'queue.recall', [id], options, ({ value }) => {
        const found = value as ResultOf<'queue.recall'>;
        const status = found === null ? undefined : decodeJobStatus([id, ...found]);
        return { hasEnded: isFinalStatus(status), status };
      }),
    );
  }

  async #subscribe(): Promise<void> {
    this.#pollAbort = new AbortController();
    const { signal } = this.#pollAbort;
    const [last] = await this.#poll(null, 0, signal);
    this.#lastSequence = last;
    void this.#pollLoop(signal);
  }

  #close(): void {
    this.#subscribed = undefined;
    this.#lastSequence = undefined;
    this.#pollAbort.abort();
    this.#onIdle();
  }

  /** Polls for events until no listener is left. A lost response is requested again, so each event arrives once. */
  async #pollLoop(signal: AbortSignal): Promise<void> {
    const { timers, random } = this.#connection;
    const backoff = new Backoff(random, BACKOFF_MS.first, BACKOFF_MS.last);
    while (!signal.aborted)
      try {
        const [last, missed, events] = await this.#poll(this.#lastSequence ?? 0, LONG_POLL_MS, signal);
        if (signal.aborted) return;
        backoff.reset();
        this.#lastSequence = last;
        if (missed > 0) this.#emit({ kind: 'missed', count: missed });
        for (const wireEvent of events) {
          const [first, kind, ago_ms, value] = wireEvent;
          if (!hasIdBitmap(kind, value)) this.#emit(decodeJobStatus(wireEvent));
          else {
            for (const id of decodeIdBitmap(first, value)) this.#emit(decodeJobStatus([id, kind, ago_ms, null]));
            // One response can cover a million jobs, so yield to let the listeners run before more microtasks are
            // queued.
            await undefined;
            if (signal.aborted) return;
          }
        }
      } catch (error) {
        if (signal.aborted) return;
        if (error instanceof ConcordError && PERMANENT_ERROR_CODES.has(error.code)) {
          this.#emit({ kind: 'over', error });
          this.#close();
          return;
        }
        await new Promise<void>((resolve) => timers.set(new CallbackTimer(resolve), backoff.nextDelayMs()));
      }
  }

  #poll(after: number | null, wait_ms: number, signal: AbortSignal): Promise<EventsResponse> {
    const timeout_ms = timeoutWithWait(undefined, this.#connection.settings.timeout_ms, wait_ms);
    const argument: ArgumentOf<'queue.listen'> = [after, EVENTS_PER_POLL_MAX, wait_ms];
    const run = (name: 'queue.events' | 'queue.listen') =>
      this.#connection.runAt(this.#target, name, argument, { timeout_ms, signal }, responseValue<EventsResponse>);
    return withLegacyFallback(run('queue.events'), async () => {
      const response = await run('queue.listen');
      const [last, missed, events] = response;
      // If a cluster upgrade completed during the wait, the `queue.listen` response can omit events of the newer kinds.
      return after !== null && last - after > missed + events.length ? await run('queue.events') : response;
    });
  }

  /** Calls the listeners in microtasks, because they run application code. */
  #emit(event: JobEvent): void {
    const name = `queue ${this.#target.name}: a listener`;
    for (const id of 'id' in event ? [ALL_JOBS, event.id] : this.#listenersByJob.keys())
      for (const listener of this.#listenersByJob.get(id) ?? [])
        queueMicrotask(() => callListener(name, listener, event));
  }
}

function decodeJobStatus([id, kind, ago_ms, value]: WireEvent): JobStatus {
  if (kind === 'completed') return { kind, id, ago_ms, ...decodeResult(value) };
  const decoded = value === null ? undefined : decodeBody(value);
  if (kind === 'progress') return { kind, id, ago_ms, value: decoded };
  if (kind === 'failed' || kind === 'dead')
    return { kind, id, ago_ms, reason: typeof decoded === 'string' ? decoded : '' };
  return { kind, id, ago_ms, reason: REASON_BY_EVENT_KIND[kind] };
}

function isFinalStatus(event: JobStatus | undefined): boolean {
  return event !== undefined && FINAL_EVENT_KINDS.has(event.kind);
}
