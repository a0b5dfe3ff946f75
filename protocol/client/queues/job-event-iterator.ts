/**
 * Implements `queue.events()`. Each iterator has its own cursor. While its buffer is full it unsubscribes, and the queue
 * retains the later events, so a slow consumer neither uses more memory nor delays other listeners.
 */
import { ConcordError } from '../../errors.js';
import type { RequestDestination } from '../../schema/routing.js';
import { cancelledError, onAbort } from '../session/abort.js';
import type { ClusterConnection } from '../session/connection.js';
import { Latch } from '../session/latch.js';
import { decodeEventPage, type EventPage, JobEventReader, type QueueEvent } from './job-event-reader.js';
import { QUEUE_OPTION_NAMES } from './options.js';
import type { JobEventIterator, JobEventsOptions } from './types.js';

/** The page that reaches either limit is the last one until the consumer has emptied the buffer. */
const BUFFER_MAX = { events: 1000, bytes: 1 << 20 };
const DONE = Object.freeze({ done: true, value: undefined });

export class BufferedJobEvents implements JobEventIterator {
  readonly #subscribed = new Latch();
  readonly #pages: EventPage[] = [];
  /** The size of `#pages`. */
  readonly #buffered = { events: 0, bytes: 0 };
  /** The unread events of the page that was last taken from `#pages`. */
  #current: Iterator<QueueEvent> | undefined;
  #reader: JobEventReader | undefined;
  /** Aborted while the buffer is full, and after the end. */
  #reading = new AbortController();
  #changed = new Latch();
  #hasEnded = false;
  /** The error to throw after the buffered events. */
  #failure: { readonly error: unknown } | undefined;
  #removeAbortListener = () => {};

  /** Subscribes immediately. Invalid arguments fail `ready` and the iteration, as any other error does. */
  constructor(connection: ClusterConnection, target: () => RequestDestination, options: JobEventsOptions | undefined) {
    try {
      const { signal } = connection.checkCall(pickSignal(QUEUE_OPTION_NAMES.events.check(options)));
      this.#reader = new JobEventReader(connection, target(), (page) => this.#onPage(page));
      this.#removeAbortListener = onAbort(signal, () => void this.return());
      if (signal?.aborted) void this.return();
      else this.#read();
    } catch (error) {
      this.#failure = { error };
      this.#end(error);
    }
  }

  get ready(): Promise<void> {
    return this.#subscribed.promise;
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
      if (this.#hasEnded) break;
      if (this.#reading.signal.aborted) this.#read();
      await this.#changed.promise;
    }
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw failure.error;
    return DONE;
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.#pages.length = 0;
    this.#current = undefined;
    this.#failure = undefined;
    this.#end(cancelledError('the event iterator was ended before its subscription became active'));
    return DONE;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  #read(): void {
    this.#reading = new AbortController();
    this.#reader?.read(this.#reading.signal).catch((error: unknown) => {
      if (this.#hasEnded) return;
      // Like a worker, the iteration ends normally when the application closes the client.
      if (!(error instanceof ConcordError && error.code === 'CLOSED')) this.#failure = { error };
      this.#end(error);
    });
  }

  #onPage(page: EventPage): void {
    this.#subscribed.resolve();
    const [, missed, events] = page;
    if (missed === 0 && events.length === 0) return;
    this.#pages.push(page);
    this.#countPage(page, 1);
    if (this.#buffered.events >= BUFFER_MAX.events || this.#buffered.bytes >= BUFFER_MAX.bytes) this.#reading.abort();
    this.#wake();
  }

  #countPage([, missed, events]: EventPage, sign: 1 | -1): void {
    this.#buffered.events += sign * (events.length + (missed > 0 ? 1 : 0));
    for (const [, , , value] of events) this.#buffered.bytes += sign * (value?.length ?? 0);
  }

  /** `readyError` rejects `ready`, unless the subscription has been active. */
  #end(readyError: unknown): void {
    this.#hasEnded = true;
    this.#subscribed.reject(readyError);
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
