/** Reads a queue's job events page by page, and continues after the last page across reconnects and failovers. */

import { decodeBody } from '../../../encoding/body-value.js';
import { CallbackTimer } from '../../../platform/timer-heap.js';
import { parseReference } from '../../../schema/chunked-values.js';
import { decodeIdBitmap, hasIdBitmap } from '../../../schema/job-ids.js';
import type { ArgumentOf, ResultOf } from '../../../schema/operations.js';
import { fromPairs, toPairs, type ValuesByName } from '../../../schema/primitives/named-values.js';
import type { RequestDestination } from '../../../schema/routing.js';
import { EVENT_ROW } from '../../../schema/services/queues/queue-events.js';
import { onAbort } from '../../session/abort.js';
import { checkFlag, checkInteger } from '../../session/arguments.js';
import { gateDownloads, gateOf } from '../../session/chunked/download-gate.js';
import type { ClusterConnection } from '../../session/connection.js';
import type { LongRunningCall } from '../../session/long-running-calls.js';
import { Retrier } from '../../session/retrier.js';
import { loadEventResult } from '../chunked/results.js';
import { copyReference, JobResolver } from '../job-references.js';
import type { JobReference } from '../job-types.js';
import type { JobEvent, LifecycleOption, ListenOptions } from '../types.js';
import { decodeJobEvent } from './job-status.js';

type FollowResult = ValuesByName<ResultOf<'queue.follow'>[number]>;

export interface EventPage {
  /** The cursor that lies between the `missed` events and `events`. */
  readonly start: number;
  readonly missed: number;
  readonly events: NonNullable<FollowResult['events']>;
}
export type QueueEvent = Exclude<JobEvent, { kind: 'over' }>;
export type EventSelection = ListenOptions & Partial<LifecycleOption>;

export class JobEventReader {
  readonly #connection: ClusterConnection;
  readonly #target: RequestDestination;
  readonly #call: LongRunningCall;
  readonly #onPage: (page: EventPage) => void;
  /** The number of the last event received. Undefined until the first page, unless the application has passed one. */
  #cursor: number | undefined;
  #hasStarted = false;
  readonly #hasLifecycle: boolean;
  readonly #downloadOptions: object;
  /** The selected job. A key is replaced by the job's id before the first subscription. */
  #job: JobReference | undefined;

  /** `onPage` must not run application code. Its first call means that no later event can be missed. */
  constructor(
    connection: ClusterConnection,
    target: RequestDestination,
    call: LongRunningCall,
    { after, job, lifecycle, ...options }: EventSelection,
    onPage: (page: EventPage) => void,
  ) {
    if (after !== undefined && after !== null)
      this.#cursor = checkInteger('`after`', after, 0, Number.MAX_SAFE_INTEGER);
    this.#job = job === undefined || job === null ? undefined : copyReference(job);
    this.#hasLifecycle = checkFlag('lifecycle', lifecycle);
    this.#downloadOptions = gateDownloads(gateOf(options));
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
    if (this.#job !== undefined)
      this.#job = await new JobResolver(this.#connection, () => this.#target).run(
        this.#job,
        { signal },
        async (id) => id,
      );
    const job = this.#job;
    while (!signal.aborted)
      try {
        const argument = toPairs<ArgumentOf<'queue.follow'>[number]>({
          after: this.#cursor,
          job,
          lifecycle: this.#hasLifecycle,
        });
        let unloaded: FollowResult | undefined;
        const error = await this.#subscribe(argument, signal, (pairs, unsubscribe) => {
          const page = fromPairs(pairs);
          if (!page.events?.some(hasChunkedResult)) return this.#receive(page);
          // The queue retains the later events, so that none pile up here during the download.
          unloaded = page;
          unsubscribe();
        });
        if (unloaded === undefined) throw error;
        await this.#download(unloaded, signal);
        retrier.onSuccess();
      } catch (error) {
        if (signal.aborted) return;
        if (!this.#hasStarted) throw error;
        await retrier.wait(error, signal);
      }
  }

  /** Passes on a page in parts with one chunked result each. If it stops early, the next subscription has the rest. */
  async #download({ last, missed, events = [] }: FollowResult, signal: AbortSignal): Promise<void> {
    const options = { ...this.#downloadOptions, signal };
    let part = { missed, events: [] as EventPage['events'] };
    for (const event of events) {
      if (signal.aborted) return;
      if (!hasChunkedResult(event)) {
        part.events.push(event);
        continue;
      }
      const fields = EVENT_ROW.toFields(event);
      this.#receive({ ...part, last: fields.number - 1 });
      const value = await loadEventResult(this.#connection.downloads, this.#target, fields.value as Buffer, options);
      part = { missed: 0, events: [EVENT_ROW.toTuple({ ...fields, value })] };
    }
    if (!signal.aborted) this.#receive({ ...part, last });
  }

  /** Receives pages from the leader. Resolves with the error that ends them, or when `signal` is aborted. */
  #subscribe(
    argument: ArgumentOf<'queue.follow'>,
    signal: AbortSignal,
    onPage: (page: ResultOf<'queue.follow'>, unsubscribe: () => void) => void,
  ): Promise<unknown> {
    const { subscriptions, timers, settings } = this.#connection;
    this.#connection.checkCall(undefined);
    if (signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const subscription = subscriptions.open(this.#target, 'queue.follow', argument, {
        call: this.#call,
        onPage: (page) => {
          timers.clear(timeout);
          onPage(page, () => subscription.end(undefined));
        },
        onEnd: (error) => {
          timers.clear(timeout);
          removeAbortListener();
          resolve(error);
        },
      });
      const removeAbortListener = onAbort(signal, () => subscription.end(undefined));
      const timeout = new CallbackTimer(() => subscription.end(subscription.delayError), false);
      if (!this.#hasStarted) timers.set(timeout, settings.timeout_ms);
    });
  }

  #receive({ last = 0, missed = 0, events = [] }: FollowResult): void {
    const [first] = events;
    const start = first === undefined ? last : EVENT_ROW.toFields(first).number - 1;
    this.#cursor = last;
    this.#hasStarted = true;
    this.#onPage({ start, missed, events });
  }
}

function hasChunkedResult([_number, _id, kind, _ago_ms, value]: EventPage['events'][number]): boolean {
  return kind === 'completed' && parseReference(value) !== undefined;
}

/** Decodes lazily, because one event of a purge or a redrive stands for up to 1,024 jobs. */
export function* decodeEventPage({ start, missed, events }: EventPage): Generator<QueueEvent> {
  if (missed > 0) yield { kind: 'missed', count: missed, number: start };
  for (const [number, firstId, kind, ago_ms, value, name, key] of events) {
    const isRange = hasIdBitmap(kind, value);
    const ids = isRange ? [...decodeIdBitmap(firstId, value)] : [firstId];
    for (const id of ids) {
      const event = decodeJobEvent(id, kind, ago_ms, isRange ? null : value);
      // A listener that resumes within a range must get the rest of it, even if that repeats the range's start.
      const fields = {
        number: id === ids.at(-1) ? number : number - 1,
        ...(name && { name }),
        ...(key && { key }),
        ...(value && (kind === 'ready' || kind === 'removed') && { previous: decodeBody(value) }),
      };
      // Lifecycle events arrive only if the application has asked for them, and so has the wider type.
      if (event !== undefined) yield { ...event, ...fields } as QueueEvent;
    }
  }
}
