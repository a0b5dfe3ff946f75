/**
 * Runs a client's `update` calls. Calls for one key do not compete with each other: their functions run in call order
 * on the result of one read, and one conditional write stores the last result. Only other writers cause a retry.
 */

import { decodeCacheValue, encodeCacheValue, withDecodedValue } from '../../coherence/wire.js';
import { ConcordError } from '../../errors.js';
import { bindContext, runDetached } from '../../platform/async-context.js';
import type { Random } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import type { LinkPool } from '../links/links.js';
import { onAbort } from '../session/abort.js';
import type { ResolvedOptions } from '../session/arguments.js';
import { createRejecter } from '../session/calls/async-stack.js';
import { abandonedQueryError, explainKeyOutage, withSubject } from '../session/calls/call-errors.js';
import type { CallResponse } from '../session/types.js';
import type { Durability } from './types.js';

/** Limits of one batch of updates. They bound how long it blocks the event loop, and the work lost in a conflict. */
const BATCH_CALLS_MAX = 1000;
const BATCH_BYTES_MAX = 4 << 20;
/** The backoff is random, up to a multiple of the time that the failed attempt took. */
const BACKOFF_FACTOR_MAX = 4;
const BACKOFF_MS_MAX = 250;
/** How soon an `update` call that has timed out checks again whether its request in flight has ended. */
const TIMEOUT_RECHECK_MS = 10;

/** A key's stored bytes and version: null and 0 if the key does not exist. */
export interface StoredValue {
  readonly value: Buffer | null;
  readonly version: number;
}

/** When the cluster can delete a key. An update keeps each setting that is undefined. */
export interface KeyLifetime {
  readonly expire_ms?: number | undefined;
  readonly evictable?: boolean | undefined;
}

/** Reads and writes one key, with the durability that the `update` calls have requested. */
export interface UpdateTarget {
  read(options: ResolvedOptions): Promise<StoredValue>;
  /** @throws ConcordError CONFLICT, with the stored bytes */
  write(value: Buffer, ifVersion: number, lifetime: KeyLifetime, options: ResolvedOptions): Promise<unknown>;
}

export interface UpdateRequest extends KeyLifetime {
  readonly change: (value: never) => unknown;
  readonly options: ResolvedOptions;
}

interface UpdateEnv {
  readonly links: LinkPool;
  readonly timers: TimerHeap;
  readonly random: Random;
}

/** One `update` call whose promise is not settled yet. */
interface UpdateCall extends UpdateRequest {
  /** When the call times out, in monotonic ms. */
  readonly deadline_ms: number;
  /** True while a write with this call's result is in flight. */
  isWriting: boolean;
  retryCause: ConcordError | undefined;
  resolve(value: unknown): void;
  reject(error: unknown): void;
}

interface BatchResult {
  /** The bytes to write, or undefined if no update function returned a value. */
  value: Buffer | undefined;
  lifetime: KeyLifetime;
  readonly results: Map<UpdateCall, unknown>;
  /** Errors thrown by update functions that ran on an uncommitted value. Reported only if the write succeeds. */
  readonly errors: Map<UpdateCall, unknown>;
}

export class UpdateBatcher {
  readonly #env: UpdateEnv;
  readonly #targetOf: (key: string, durability: Durability) => UpdateTarget;
  readonly #queueByRoute = new Map<string, UpdateQueue>();

  constructor(connection: UpdateEnv, targetOf: (key: string, durability: Durability) => UpdateTarget) {
    this.#env = connection;
    this.#targetOf = targetOf;
  }

  run(key: string, durability: Durability, request: UpdateRequest): Promise<unknown> {
    const { node, fence, signal } = request.options;
    if (signal?.aborted === true) return Promise.reject(abandonedQueryError('CANCELLED', true));
    // Each route has its own queue, so that an unreachable node delays only the calls that are addressed to it.
    const route = JSON.stringify([key, durability, node, fence]);
    let queue = this.#queueByRoute.get(route);
    if (queue === undefined) {
      queue = new UpdateQueue(this.#env, key, this.#targetOf(key, durability));
      this.#queueByRoute.set(route, queue);
      const created = queue;
      void runDetached(() => created.drain(() => this.#queueByRoute.delete(route)));
    }
    return queue.add(request);
  }

  /** Ends every backoff, because a closing client's timers stop. The pending calls then fail with CLOSED. */
  close(): void {
    for (const queue of this.#queueByRoute.values()) queue.close();
  }
}

/** The pending `update` calls for one key and route, oldest first. */
class UpdateQueue {
  readonly #env: UpdateEnv;
  readonly #key: string;
  readonly #target: UpdateTarget;
  readonly #calls = new Set<UpdateCall>();
  /** The calls of the current attempt, its deadline, and the controller that cancels its request. */
  #batch = new Set<UpdateCall>();
  #deadline_ms = 0;
  #requestAbort: AbortController | undefined;
  #consecutiveRetries = 0;
  #endBackoff: (() => void) | undefined;
  #isClosed = false;

  constructor(connection: UpdateEnv, key: string, target: UpdateTarget) {
    this.#env = connection;
    this.#key = key;
    this.#target = target;
  }

  add(request: UpdateRequest): Promise<unknown> {
    const { timers } = this.#env;
    const { timeout_ms, signal } = request.options;
    return new Promise((resolve) => {
      const withCleanup = (settle: (outcome: unknown) => void) => (outcome: unknown) => {
        if (!this.#calls.delete(call)) return;
        timers.clear(timeout);
        unlisten();
        // Abort the request if all its callers are gone, so that the next batch does not wait for it.
        if (this.#batch.delete(call) && this.#batch.size === 0) this.#requestAbort?.abort();
        settle(outcome);
      };
      const call: UpdateCall = {
        ...request,
        change: bindContext(request.change),
        deadline_ms: timers.now() + timeout_ms,
        isWriting: false,
        retryCause: undefined,
        resolve: withCleanup(resolve),
        reject: withCleanup(createRejecter(resolve)),
      };
      const timeout = new CallbackTimer(() => {
        // If the request in flight has the same deadline, wait for it to fail, because its error names the cause.
        const endsWithRequest = this.#batch.has(call) && call.deadline_ms >= this.#deadline_ms;
        if (endsWithRequest) timers.set(timeout, TIMEOUT_RECHECK_MS);
        else call.reject(this.#timeoutError(call));
      }, false);
      const unlisten = onAbort(signal, () => call.reject(abandonedQueryError('CANCELLED', !call.isWriting)));
      timers.set(timeout, timeout_ms);
      this.#calls.add(call);
    });
  }

  /** Runs attempts until no call is left, and then calls `done` synchronously. Never rejects. */
  async drain(done: () => void): Promise<void> {
    const { timers } = this.#env;
    // Yield once, so that all calls that the application makes in the same tick join the first batch.
    await undefined;
    while (this.#calls.size > 0) {
      const started_ms = timers.now();
      this.#beginBatch(started_ms);
      try {
        // A conflict contains the current value, so an immediate retry needs no read and has the best chance.
        const conflicting = this.#batch.size === 0 ? undefined : await this.#attemptBatch(undefined);
        if (conflicting !== undefined && this.#consecutiveRetries > 1) await this.#attemptBatch(conflicting);
      } catch (error) {
        this.#requestAbort = undefined;
        // Updates of many other keys can briefly exhaust the session's limit of pending commands.
        if (error instanceof ConcordError && error.code === 'WAIT_LIMIT') this.#markForRetry(error);
        else for (const call of [...this.#batch]) call.reject(error);
      }
      this.#requestAbort = undefined;
      this.#batch = new Set();
      if (this.#consecutiveRetries > 0 && this.#calls.size > 0) await this.#backOff(timers.now() - started_ms);
    }
    done();
  }

  close(): void {
    this.#isClosed = true;
    this.#endBackoff?.();
  }

  #beginBatch(now_ms: number): void {
    // A large batch always loses against a fast writer, so the batch shrinks while the conflicts continue.
    const size = Math.max(
      1,
      Math.floor(Math.min(BATCH_CALLS_MAX, this.#calls.size) / 2 ** (this.#consecutiveRetries >> 1)),
    );
    this.#deadline_ms = 0;
    let first: UpdateCall | undefined;
    for (const call of this.#calls) {
      if (now_ms >= call.deadline_ms) {
        call.reject(this.#timeoutError(call));
        continue;
      }
      first ??= call;
      // A request belongs to at most one trace, so a call with a different trace ends the batch.
      if (this.#batch.size === size || call.options.tracer !== first.options.tracer) break;
      this.#batch.add(call);
      this.#deadline_ms = Math.max(this.#deadline_ms, call.deadline_ms);
    }
  }

  /** Applies the batch to `known`, or to a fresh read. Returns the stored value if the write had a conflict. */
  async #attemptBatch(known: StoredValue | undefined): Promise<StoredValue | undefined> {
    if (this.#batch.size === 0) return undefined;
    const stored = known ?? (await this.#target.read(this.#requestOptions()));
    const { value, lifetime, results, errors } = this.#runUpdateFunctions(stored.value);
    // Remove the calls that contributed no result, because a failure of this write must not reject them.
    for (const call of this.#batch) if (!results.has(call)) this.#batch.delete(call);
    if (value === undefined || this.#batch.size === 0) return undefined;
    try {
      await this.#target.write(value, stored.version, lifetime, this.#requestOptions());
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'CONFLICT') throw error;
      this.#markForRetry(error);
      const { value: bytes, version } = error.details;
      return { value: Buffer.isBuffer(bytes) ? bytes : null, version: Number(version) };
    }
    this.#consecutiveRetries = 0;
    this.#requestAbort = undefined;
    for (const [call, result] of results) call.resolve(result);
    for (const [call, error] of errors) call.reject(error);
    return undefined;
  }

  /** Records an attempt that had no effect. The calls of the batch stay queued for a retry. */
  #markForRetry(cause: ConcordError): void {
    this.#consecutiveRetries++;
    for (const call of this.#batch) {
      call.isWriting = false;
      call.retryCause = cause;
    }
  }

  #runUpdateFunctions(stored: Buffer | null): BatchResult {
    const applied: BatchResult = { value: undefined, lifetime: {}, results: new Map(), errors: new Map() };
    let bytes = 0;
    for (const call of this.#batch) {
      if (bytes > BATCH_BYTES_MAX) break;
      if (this.#env.timers.now() >= call.deadline_ms) {
        call.reject(this.#timeoutError(call));
        continue;
      }
      try {
        // Each update function gets its own decoded copy, so that it cannot modify the result of an earlier call.
        const result = call.change(decodeCacheValue(applied.value ?? stored) as never);
        // `encodeCacheValue` throws for a promise. If that promise rejects later, it must not also crash the process.
        if (result instanceof Promise) result.catch(() => {});
        const value = encodeCacheValue(result);
        // The update function may have cancelled this call by aborting the call's signal.
        if (!this.#calls.has(call)) continue;
        bytes += value.length;
        applied.value = value;
        const { expire_ms, evictable } = applied.lifetime;
        applied.lifetime = { expire_ms: call.expire_ms ?? expire_ms, evictable: call.evictable ?? evictable };
        applied.results.set(call, result);
        call.isWriting = true;
      } catch (error) {
        if (applied.value === undefined) call.reject(error);
        else applied.errors.set(call, error);
      }
    }
    return applied;
  }

  /** Builds the options of the next request, which lasts as long as any call of the batch is waiting for it. */
  #requestOptions(): ResolvedOptions {
    const calls = [...this.#batch];
    const { options } = calls[0] as UpdateCall;
    const listeners = calls.filter((call) => call.options.onReceipt !== undefined);
    const onReceipt = (receipt: CallResponse) => {
      for (const call of listeners) {
        try {
          if (this.#calls.has(call)) call.options.onReceipt?.(receipt);
        } catch (error) {
          call.reject(error);
        }
      }
    };
    // An AbortController is expensive, and a single call without a signal cannot end before its request.
    this.#requestAbort = calls.length > 1 || options.signal !== undefined ? new AbortController() : undefined;
    this.#deadline_ms = Math.max(...calls.map(({ deadline_ms }) => deadline_ms));
    const timeout_ms = Math.max(1, this.#deadline_ms - this.#env.timers.now());
    return { ...options, timeout_ms, signal: this.#requestAbort?.signal, onReceipt };
  }

  #backOff(attempt_ms: number): Promise<void> | undefined {
    if (this.#isClosed) return undefined;
    const { timers, random } = this.#env;
    const span_ms = Math.min(attempt_ms * Math.min(this.#consecutiveRetries, BACKOFF_FACTOR_MAX), BACKOFF_MS_MAX);
    return new Promise((resolve) => {
      this.#endBackoff = resolve;
      timers.set(new CallbackTimer(resolve), (span_ms * random.uint32()) / 2 ** 32);
    });
  }

  #timeoutError({ options, isWriting, retryCause }: UpdateCall): unknown {
    const message = withSubject(`key ${this.#key}`, `the update did not finish within ${options.timeout_ms} ms`);
    const explain = (error: ConcordError) => explainKeyOutage(this.#env.links, error, this.#key);
    if (isWriting) return explain(new ConcordError('TIMEOUT', `${message}; it may have taken effect`));
    return withDecodedValue(retryCause) ?? explain(new ConcordError('DEADLINE', `${message}; it did not take effect`));
  }
}
