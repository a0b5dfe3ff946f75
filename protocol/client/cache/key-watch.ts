/**
 * Implements `cache.watch()` and `cache.watchPrefix()`: merges the events of the shards into one iterator. While its
 * buffer is full, the watch stops receiving, so a slow consumer uses no more memory and delays no writer.
 */
import { decodeCacheValue } from '../../coherence/wire.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { hashedPart, shardGroupName, shardGroupNames, shardOf } from '../../schema/shards.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { checkName, describeValue, throwInvalid, tryAsync } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { DONE, IteratorStatus } from '../session/iterator-status.js';
import { CACHE_OPTIONS } from './options.js';
import { type RawKeyEvent, ShardWatch, type ShardWatchOwner, type WatchTarget } from './shard-watch.js';
import type { KeyEvent, KeySetEvent, KeyWatch, WatchOptions } from './watch-types.js';

/** The response that reaches either limit is the last one until the consumer has emptied the buffer. */
const BUFFER_MAX = { events: 1000, bytes: 1 << 20 };

type NextResult<T> = IteratorResult<KeyEvent<T>, undefined>;

export class BufferedKeyWatch<T> implements KeyWatch<T>, ShardWatchOwner {
  timeout_ms = 0;
  readonly #connection: ClusterConnection;
  readonly #openWatches: Set<ShardWatchOwner>;
  readonly #status: IteratorStatus;
  readonly #loadTimer = new CallbackTimer(() => this.#onLoadTimeout(), false);
  #shards: ShardWatch[] = [];
  /** The current values, until all shards have listed their keys. */
  #initialValues: Map<string, RawKeyEvent> | undefined = new Map();
  #buffer: RawKeyEvent[] = [];
  /** The positions in `#buffer` of the next event, and of the first event that is not a current value. */
  #readPosition = 0;
  #initialEnd = 0;
  #bufferedBytes = 0;
  #isPaused = false;
  #isClosed = false;
  readonly #readers: ((result: NextResult<T> | Promise<NextResult<T>>) => void)[] = [];
  #removeAbortListener = () => {};

  /**
   * Starts immediately. Invalid arguments fail `ready` and the iteration, as any other error does. The watch is in
   * `openWatches` until it ends, because without a subscription it would not notice that the client closes.
   */
  constructor(
    connection: ClusterConnection,
    target: WatchTarget,
    options: WatchOptions | undefined,
    openWatches: Set<ShardWatchOwner>,
  ) {
    this.#connection = connection;
    this.#status = new IteratorStatus(connection.longRunningCalls);
    this.#openWatches = openWatches.add(this);
    try {
      const { signal, timeout_ms } = connection.checkCall(CACHE_OPTIONS.watch.check(options));
      const groups = groupsOf(target, connection.links.shards);
      const call = this.#status.open({
        subject: `the watch of ${target.isPrefix ? 'prefix' : 'key'} ${describeValue(target.name)}`,
        groups,
        onError: options?.onError,
        onRefused: (error) => this.onError(error),
      });
      this.timeout_ms = timeout_ms;
      if (signal?.aborted) {
        this.close();
        return;
      }
      this.#removeAbortListener = onAbort(signal, () => this.close());
      this.#shards = groups.map((group) => new ShardWatch(connection, group, target, this, call));
      connection.timers.set(this.#loadTimer, timeout_ms);
    } catch (error) {
      this.onError(error);
    }
  }

  get ready(): Promise<void> {
    return this.#status.ready;
  }

  async takeInitial(): Promise<KeySetEvent<T>[]> {
    await this.ready;
    // `close` discards the values, and an empty result would mean that no key exists.
    if (this.#isClosed) throw cancelledError('the watch was closed before its initial values were taken');
    const events = this.#buffer.slice(this.#readPosition, this.#initialEnd);
    return events.map((event) => this.#take(event) as KeySetEvent<T>);
  }

  get isReady(): boolean {
    return this.#initialValues === undefined;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<NextResult<T>> {
    return new Promise((resolve) => {
      this.#readers.push(resolve);
      this.#serveReaders();
    });
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.close();
    return DONE;
  }

  close(): void {
    this.#isClosed = true;
    this.#clearBuffer();
    this.#status.close(cancelledError('the watch was closed before it had loaded the current values'));
    this.#end();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  onEvent(event: RawKeyEvent): void {
    if (this.#initialValues === undefined) this.#append(event);
    else if (event.value === null) this.#initialValues.delete(event.key);
    else this.#initialValues.set(event.key, event);
  }

  onPageEnd(hasListedMore: boolean): void {
    if (this.#initialValues !== undefined && hasListedMore) this.#finishLoadingIfListed(this.#initialValues);
    this.#serveReaders();
    if (this.#buffer.length >= BUFFER_MAX.events || this.#bufferedBytes >= BUFFER_MAX.bytes) this.#setPaused(true);
  }

  onError(error: unknown): void {
    this.#status.fail(error);
    this.#end();
  }

  #finishLoadingIfListed(values: ReadonlyMap<string, RawKeyEvent>): void {
    const { timers } = this.#connection;
    if (!this.#shards.every((shard) => shard.hasListed)) {
      timers.set(this.#loadTimer, this.timeout_ms);
      return;
    }
    timers.clear(this.#loadTimer);
    this.#initialValues = undefined;
    for (const event of [...values.values()].sort((a, b) => (a.key < b.key ? -1 : 1))) this.#append(event);
    this.#initialEnd = this.#buffer.length;
    this.#status.markReady();
  }

  /** A shard that is still registering reports its own timeout, with the cause. */
  #onLoadTimeout(): void {
    const errors = this.#shards.flatMap((shard) => (shard.hasListed ? [] : (shard.delayError ?? [])));
    if (errors[0] === undefined) this.#connection.timers.set(this.#loadTimer, this.timeout_ms);
    else this.onError(errors[0]);
  }

  #append(event: RawKeyEvent): void {
    this.#buffer.push(event);
    this.#bufferedBytes += event.value?.length ?? 0;
  }

  #serveReaders(): void {
    while (this.#readers.length > 0) {
      const event = this.#buffer[this.#readPosition];
      if (event === undefined && !this.#status.hasEnded) return;
      this.#readers.shift()?.(event === undefined ? this.#finalResult() : { done: false, value: this.#take(event) });
    }
  }

  #take(event: RawKeyEvent): KeyEvent<T> {
    const initial = this.#readPosition++ < this.#initialEnd;
    if (this.#readPosition === this.#buffer.length) {
      this.#clearBuffer();
      this.#setPaused(false);
    }
    const { key, version, value, hasExpired } = event;
    if (value === null) return { kind: hasExpired ? 'expired' : 'deleted', key, value: undefined };
    return { kind: 'set', key, value: decodeCacheValue(value) as T, version, initial };
  }

  #finalResult(): Promise<NextResult<T>> {
    return tryAsync(() => Promise.resolve(this.#status.finish()));
  }

  #clearBuffer(): void {
    this.#buffer = [];
    this.#readPosition = this.#initialEnd = this.#bufferedBytes = 0;
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    for (const shard of this.#shards)
      if (isPaused) shard.pause();
      else shard.resume();
  }

  #end(): void {
    this.#openWatches.delete(this);
    this.#connection.timers.clear(this.#loadTimer);
    this.#removeAbortListener();
    for (const shard of this.#shards.splice(0)) shard.close();
    this.#serveReaders();
  }
}

/** Returns the shards that can have a matching key: one if the name determines it. @throws ConcordError INVALID */
function groupsOf({ name, isPrefix }: WatchTarget, shardCount: number): string[] {
  if (isPrefix && typeof name !== 'string') throwInvalid(`the prefix must be a string, got ${describeValue(name)}`);
  if (!isPrefix || name !== '') checkName(isPrefix ? 'the prefix' : 'the key', name);
  const isInOneShard = !isPrefix || hashedPart(name) !== name;
  return isInOneShard ? [shardGroupName(shardOf(name, shardCount))] : shardGroupNames(shardCount);
}
