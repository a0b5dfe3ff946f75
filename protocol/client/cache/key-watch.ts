/**
 * Implements `cache.watch()` and `cache.watchPrefix()`: merges the events of the shards into one iterator. While its
 * buffer is full, the watch stops receiving, so a slow consumer uses no more memory and delays no writer.
 */

import { decodeCacheValue } from '../../coherence/wire.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { KEY_ROW, type WatchedKeyRow } from '../../schema/services/watches.js';
import { hashedPart, shardGroupName, shardGroupNames, shardOf } from '../../schema/shards.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { checkName, describeValue, throwInvalid, tryAsync } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { DONE, IteratorStatus } from '../session/iterator-status.js';
import { asListener } from '../session/option-names.js';
import { CACHE_OPTIONS } from './options.js';
import { ENTRY_BYTES, type RawKeyEvent, ShardWatch, type ShardWatchOwner, type WatchTarget } from './shard-watch.js';
import type { KeyEvent, KeySetEvent, KeyWatch, WatchOptions } from './watch-types.js';

/** The response that reaches either limit is the last one until the consumer has emptied the buffer. */
const BUFFER_MAX = { events: 1000, bytes: 1 << 20 };
/** The buffer of a watch with a quota. It exceeds a response with several rows, so one response does not pause it. */
const QUOTA_BUFFER_BYTES = 384 << 10;

/** Marks the end of the initial values in the buffer of a watch with a quota. */
const READY_MARK: RawKeyEvent = { key: '', version: 0, value: null, hasExpired: false };

type NextResult<T> = IteratorResult<KeyEvent<T>, undefined>;

const sizeOf = (key: string, value: Buffer | null) => key.length + (value?.length ?? 0) + ENTRY_BYTES;

/** Memory that several watches share. The methods can run while a frame is being read. */
export interface WatchQuota {
  /** True if the watch can buffer this many bytes. */
  admit(bytes: number): boolean;
  waitForRoom(resume: () => void): void;
  /** Reports the memory of the watch's buffered events, and of the keys whose versions it remembers. */
  report(eventBytes: number, keyBytes: number): void;
}

/**
 * A watch with a quota. If its initial values exceed the buffer, `ready` resolves early, and the values follow in no
 * order, mixed with changes of the keys that it has yielded. The event `ready` always follows the initial values.
 */
export interface StreamedWatch extends Pick<KeyWatch, 'ready' | 'close'> {
  next(): Promise<IteratorResult<KeyEvent | { readonly kind: 'ready' }, undefined>>;
}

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
  readonly #quota: WatchQuota | undefined;
  /** The estimated memory of `#initialValues` and `#buffer`. */
  #heldBytes = 0;
  /** True while the watch yields initial values although some shards are still listing their keys. */
  #isStreaming = false;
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
    rawOptions: WatchOptions | undefined,
    openWatches: Set<ShardWatchOwner>,
    quota?: WatchQuota,
  ) {
    this.#quota = quota;
    this.#connection = connection;
    this.#status = new IteratorStatus(connection);
    this.#openWatches = openWatches.add(this);
    try {
      const options = CACHE_OPTIONS.watch.check(rawOptions);
      const { signal, timeout_ms } = connection.checkCall(options);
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

  async takeInitial(...unused: unknown[]): Promise<KeySetEvent<T>[]> {
    CACHE_OPTIONS.takeInitial.checkSurplusArgument(...unused);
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

  readonly close = asListener((...unused: unknown[]): void => {
    CACHE_OPTIONS.closeWatch.checkSurplusArgument(...unused);
    this.#isClosed = true;
    this.#clearBuffer();
    this.#status.close(cancelledError('the watch was closed before it had loaded the current values'));
    this.#end();
  });

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  admitPage(rows: readonly WatchedKeyRow[]): boolean {
    if (this.#quota === undefined) return true;
    if (
      this.#quota.admit(
        rows.map(KEY_ROW.toFields).reduce((sum, { key, value }) => sum + sizeOf(key, value), this.#heldBytes),
      )
    )
      return true;
    this.#setPaused(true);
    this.#startStreaming();
    this.#quota.waitForRoom(this.#resumeIfEmpty);
    return false;
  }

  onEvent(event: RawKeyEvent): void {
    this.#heldBytes += sizeOf(event.key, event.value);
    if (this.#initialValues === undefined) this.#append(event);
    else if (event.value === null) this.#initialValues.delete(event.key);
    else this.#initialValues.set(event.key, event);
  }

  onPageEnd(hasListedMore: boolean): void {
    if (hasListedMore && (this.#initialValues !== undefined || this.#isStreaming)) this.#finishLoadingIfListed();
    if (this.#quota !== undefined && this.#isFull) this.#startStreaming();
    this.#serveReaders();
    if (this.#isFull) this.#setPaused(true);
    this.#reportMemory();
  }

  onError(error: unknown): void {
    this.#status.fail(error);
    this.#end();
  }

  get #isFull(): boolean {
    if (this.#quota !== undefined) return this.#heldBytes >= QUOTA_BUFFER_BYTES;
    return this.#buffer.length >= BUFFER_MAX.events || this.#bufferedBytes >= BUFFER_MAX.bytes;
  }

  #finishLoadingIfListed(): void {
    if (!this.#shards.every((shard) => shard.hasListed)) {
      if (!this.#isStreaming) this.#connection.timers.set(this.#loadTimer, this.timeout_ms);
      return;
    }
    this.#releaseInitialValues();
    this.#isStreaming = false;
    this.#initialEnd = this.#buffer.length;
    if (this.#quota !== undefined) this.#append(READY_MARK);
  }

  #startStreaming(): void {
    if (this.#initialValues === undefined) return;
    this.#isStreaming = true;
    this.#releaseInitialValues();
    if (this.#buffer.length === 0) this.#clearBuffer();
  }

  #releaseInitialValues(): void {
    const values = this.#initialValues;
    if (values === undefined) return;
    this.#connection.timers.clear(this.#loadTimer);
    this.#initialValues = undefined;
    for (const event of [...values.values()].sort((a, b) => (a.key < b.key ? -1 : 1))) this.#append(event);
    this.#status.markReady();
  }

  readonly #resumeIfEmpty = (): void => {
    if (this.#buffer.length === 0) this.#setPaused(false);
  };

  #reportMemory(): void {
    this.#quota?.report(
      this.#heldBytes,
      this.#shards.reduce((sum, { keyBytes }) => sum + keyBytes, 0),
    );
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
    const initial = this.#readPosition++ < this.#initialEnd || this.#isStreaming;
    if (this.#readPosition === this.#buffer.length) {
      this.#clearBuffer();
      this.#setPaused(false);
    }
    this.#reportMemory();
    if (event === READY_MARK) return { kind: 'ready' } as never;
    const { key, version, value, hasExpired } = event;
    if (value === null) return { kind: hasExpired ? 'expired' : 'deleted', key, value: undefined };
    return { kind: 'set', key, value: decodeCacheValue(value) as T, version, initial };
  }

  #finalResult(): Promise<NextResult<T>> {
    return tryAsync(() => Promise.resolve(this.#status.finish()));
  }

  #clearBuffer(): void {
    this.#buffer = [];
    this.#readPosition = this.#initialEnd = this.#bufferedBytes = this.#heldBytes = 0;
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    // The first shard to respond can fill the buffer again, so the shards take turns.
    if (isPaused && this.#quota !== undefined) this.#shards.push(...this.#shards.splice(0, 1));
    for (const shard of this.#shards)
      if (isPaused) shard.pause();
      else shard.resume();
  }

  #end(): void {
    this.#openWatches.delete(this);
    this.#connection.timers.clear(this.#loadTimer);
    this.#removeAbortListener();
    for (const shard of this.#shards.splice(0)) shard.close();
    if (this.#buffer.length === 0) this.#clearBuffer();
    this.#reportMemory();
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
