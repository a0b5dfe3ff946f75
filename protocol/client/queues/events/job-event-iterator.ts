/**
 * Implements `queue.events()`. Each iterator has its own cursor. While its buffer is full it unsubscribes, and the queue
 * retains the later events, so a slow consumer neither uses more memory nor delays other listeners.
 */

import type { RequestDestination } from '../../../schema/routing.js';
import { EVENT_ROW } from '../../../schema/services/queues/queue-events.js';
import { cancelledError, onAbort } from '../../session/abort.js';
import type { ClusterConnection } from '../../session/connection.js';
import { DONE, IteratorStatus } from '../../session/iterator-status.js';
import { Latch } from '../../session/latch.js';
import { QUEUE_OPTION_NAMES } from '../options.js';
import type { JobEventIterator, JobEventsOptions } from '../types.js';
import { decodeEventPage, type EventPage, JobEventReader, type QueueEvent } from './job-event-reader.js';

/** The page that reaches either limit is the last one until the consumer has emptied the buffer. */
const BUFFER_MAX = { events: 1000, bytes: 1 << 20 };

export class BufferedJobEvents implements JobEventIterator {
  readonly #status: IteratorStatus;
  readonly #pages: EventPage[] = [];
  /** The size of `#pages`. */
  readonly #buffered = { events: 0, bytes: 0 };
  /** The unread events of the page that was last taken from `#pages`. */
  #current: Iterator<QueueEvent> | undefined;
  #reader: JobEventReader | undefined;
  /** Aborted while the buffer is full, and after the end. */
  #reading = new AbortController();
  #changed = new Latch();
  #removeAbortListener = () => {};

  /** Subscribes immediately. Invalid arguments fail `ready` and the iteration, as any other error does. */
  constructor(
    connection: ClusterConnection,
    target: () => RequestDestination,
    rawOptions: JobEventsOptions | undefined,
  ) {
    this.#status = new IteratorStatus(connection);
    try {
      const options = QUEUE_OPTION_NAMES.events.check(rawOptions);
      const { signal } = connection.checkCall(pickSignal(options));
      const destination = target();
      const call = this.#status.open({
        subject: `the event iterator of queue ${destination.name}`,
        groups: [destination.group],
        onError: options?.onError,
        onRefused: (error) => this.#fail(error),
      });
      this.#reader = new JobEventReader(connection, destination, call, options ?? {}, (page) => this.#onPage(page));
      this.#removeAbortListener = onAbort(signal, () => void this.return());
      if (signal?.aborted) void this.return();
      else this.#read();
    } catch (error) {
      this.#fail(error);
    }
  }

  get ready(): Promise<void> {
    return this.#status.ready;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<QueueEvent, undefined>> {
    for (;;) {
      const result = this.#current?.next();
      if (result !== undefined && !result.done) return result;
      const page = this.#pages.shift();
      if (page !== undefined) {
        this.#countPage(page, -1);
        this.#current = decodeEventPage(page);
        continue;
      }
      if (this.#status.hasEnded) return this.#status.finish();
      if (this.#reading.signal.aborted) this.#read();
      await this.#changed.promise;
    }
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.#pages.length = 0;
    this.#current = undefined;
    this.#status.close(cancelledError('the event iterator was ended before its subscription became active'));
    this.#end();
    return DONE;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  #read(): void {
    this.#reading = new AbortController();
    this.#reader?.read(this.#reading.signal).catch((error: unknown) => {
      if (!this.#status.hasEnded) this.#fail(error);
    });
  }

  #onPage(page: EventPage): void {
    this.#status.markReady();
    const { missed, events } = page;
    if (missed === 0 && events.length === 0) return;
    this.#pages.push(page);
    this.#countPage(page, 1);
    if (this.#buffered.events >= BUFFER_MAX.events || this.#buffered.bytes >= BUFFER_MAX.bytes) this.#reading.abort();
    this.#wake();
  }

  #countPage({ missed, events }: EventPage, sign: 1 | -1): void {
    this.#buffered.events += sign * (events.length + (missed > 0 ? 1 : 0));
    for (const event of events) this.#buffered.bytes += sign * (EVENT_ROW.toFields(event).value?.length ?? 0);
  }

  #fail(error: unknown): void {
    this.#status.fail(error);
    this.#end();
  }

  #end(): void {
    this.#reading.abort();
    this.#removeAbortListener();
    this.#wake();
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = new Latch();
  }
}

/** Drops other keys, which `checkCall` would treat as call options. */
function pickSignal(options: JobEventsOptions | undefined): JobEventsOptions {
  return options?.signal === undefined ? {} : { signal: options.signal };
}
