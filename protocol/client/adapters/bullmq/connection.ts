/** What a Redis connection is to one queue, worker or listener: its database, its readiness and its calls in flight. */
import { ConcordError } from '../../../errors.js';
import { bullMQTagOf } from '../../../schema/services/queues/bullmq-format.js';
import type { Client } from '../../cluster.js';
import { onAbort } from '../../session/abort.js';
import { tryAsync } from '../../session/arguments.js';
import { ClientClosedError, hasCode, isUnavailable, unsupported } from './failures.js';
import type { ClientInstance } from './redis/client-instance.js';
import { addSameServers, bindQueue, listRedisAddresses, type RedisDatabase } from './redis-servers.js';
import type { ClientUser } from './shared-client.js';
import type { SharedState } from './shared-state.js';
import { toWellFormed } from './well-formed.js';

// An application's tests may replace the global with a fake.
const { setImmediate } = globalThis;

/** A failover ends sooner than this. */
const OUTAGE_AFTER_MS = 3000;
const REPORT_INTERVAL_MS = 10_000;
/** Over 11 days. The client accepts no infinite timeout. */
export const TIMEOUT_MS_MAX = 1_000_000_000;
/** Limits the memory of a handler that does not await its calls in an outage. Further calls fail. */
export const WORKER_CALLS_MAX = 100_000;
/**
 * How long a queue stays connected without a call, once its Redis client has ended. An application that has no Redis
 * server can keep using the queue, and must not connect for each call.
 */
const LINGER_MS = { first: 500, later: 5000 };
const REPLACED_TEXT = 'the cluster was replaced, as by a restore, and later calls use the new cluster';

const isRefused = (problem: unknown) => hasCode(problem, 'WRONG_CLUSTER', 'LOGIN_FAILED');

/** Has the meaning of `status` in ioredis. */
export type ConnectionStatus = 'connecting' | 'ready' | 'reconnecting' | 'end';

export interface RedisOptions extends RedisDatabase {
  readonly failsFast: boolean;
  /** The application's client, if on Redis no other connection of this object would keep the process alive. */
  readonly instance?: ClientInstance | undefined;
}

/** Reads BullMQ's option `connection`: the options of ioredis, or an instance of ioredis or node-redis. */
export function parseRedisOptions(connection: unknown): RedisOptions {
  const { url, db, database, enableOfflineQueue, disableOfflineQueue } = Object(
    Object(connection).options ?? connection,
  );
  // In ioredis, the URL takes precedence.
  const [, inPath, inQuery] = /:\/\/[^/]*\/(\d+)(?:\?|$)|[?&]db=(\d+)/.exec(String(url)) ?? [];
  const number = Number(inPath ?? inQuery ?? (db || database || 0));
  if (!Number.isSafeInteger(number) || number < 0)
    unsupported(`the database ${db ?? database}`, 'set connection.db to an integer of at least 0');
  const failsFast = enableOfflineQueue === false || disableOfflineQueue === true;
  return { db: number, failsFast, addresses: listRedisAddresses(connection) };
}

interface Waiter {
  /** The call's position in the order of calls, which a repeated call keeps. */
  readonly position: number;
  /** A call needs only a connected client, which then waits for a leader itself. */
  readonly needsLeader: boolean;
  /** True if the application's Redis client had already ended, so that its end does not abandon the call. */
  readonly followsEnd: boolean;
  left_ms: number;
  start(): void;
  reject(error: unknown): void;
}

/** A permanent callback keeps the signal's listener, which each lone request would otherwise add and remove. */
function createController(): AbortController {
  const controller = new AbortController();
  onAbort(controller.signal, () => {});
  return controller;
}

export class Connection implements ClientUser {
  readonly shared: SharedState;
  /** The database number in the native names. */
  readonly db: number;
  readonly failsFast: boolean;
  readonly isWorker: boolean;
  /** Runs after a restore, to register a worker or listener again. */
  restore = () => {};
  /** Runs whenever `status` can have changed. */
  onChecked = () => {};
  readonly #instance: ClientInstance | undefined;
  readonly #database: RedisDatabase;
  readonly #queue: string;
  readonly #onError: (error: unknown) => void;
  readonly #waiters = new Set<Waiter>();
  /** The waits of `awaitUnlessOutage`. */
  readonly #watches = new Set<{ left_ms: number; end(): void }>();
  /** Cancels the requests of all calls. */
  #requests = createController();
  #state: 'open' | 'closing' | 'closed' = 'open';
  #isAttached = false;
  #wasReady = false;
  /** True if the end of the application's Redis client has detached this connection at least once. */
  #wasReleased = false;
  #idle_ms = 0;
  #problem_ms = 0;
  /** For how long calls have been in flight without any of them ending, although the cluster seems available. */
  #stalled_ms = 0;
  #callCount = 0;
  #lastPosition = 0;
  #isCheckScheduled = false;
  #onIdle = () => {};

  constructor(
    shared: SharedState,
    prefix: string,
    options: RedisOptions,
    onError: (error: unknown) => void,
    isWorker: boolean,
  ) {
    this.isWorker = isWorker;
    this.shared = shared;
    // With the application's own client, release 0.9.0 has stored the jobs under names without a database.
    this.db = shared.client.isOwned ? options.db : 0;
    this.failsFast = options.failsFast;
    this.#instance = options.instance;
    this.#database = { db: options.db, addresses: addSameServers(options.addresses, shared.sameServers) };
    this.#queue = this.tagOf(prefix);
    this.#onError = onError;
  }

  get signal(): AbortSignal {
    return this.#requests.signal;
  }

  /** The timeout of a request. While a command waits in the client, its resends take effect only once. */
  get timeout_ms(): number {
    return this.#outlastsOutages ? TIMEOUT_MS_MAX : this.shared.timeout_ms;
  }

  /** A failed call of a worker would fail its job, or end the process if the handler does not await it. */
  get #outlastsOutages(): boolean {
    return this.isWorker && !this.shared.hasTimeout && this.#state !== 'closed';
  }

  get problem(): ConcordError | undefined {
    return this.shared.client.findProblem(this.#queue);
  }

  get isClosed(): boolean {
    return this.#state === 'closed';
  }

  get status(): ConnectionStatus {
    const { problem } = this;
    if (this.isClosed || problem?.code === 'CLOSED') return 'end';
    if (!this.#isAttached) return this.#wasReleased ? 'end' : 'connecting';
    return problem === undefined ? 'ready' : this.#wasReady ? 'reconnecting' : 'connecting';
  }

  /** Resolves once the connection has been ready, or has failed to become ready. A later outage does not delay it. */
  async awaitOpen(): Promise<void> {
    if (!this.isClosed && !(this.#isAttached && this.#wasReady)) await this.run(async () => {}, true).catch(() => {});
  }

  /** Returns the start of the native names of a prefix's queues. */
  tagOf(prefix: string): string {
    return bullMQTagOf(toWellFormed(prefix), this.db);
  }

  /** @throws ConcordError INVALID if this process has opened the same native queue for another Redis server */
  checkServer(queue: string): void {
    const { clusterKey, cluster } = this.shared.client;
    // Factories with different clients or addresses can use one cluster, which shows once they are connected.
    const identity = (cluster as Client | undefined)?.clusterIdentity;
    if (identity) bindQueue(identity, queue, this.#database);
    bindQueue(clusterKey, queue, this.#database);
  }

  /** Returns the error to report for a failed call. If a new client takes over after a restore, that is an outage. */
  async explain(error: unknown): Promise<unknown> {
    if (!hasCode(error, 'WRONG_CLUSTER', 'CANCELLED', 'CLOSED')) return error;
    const { client } = this.shared;
    // The client fails its calls before its listeners learn of the refusal.
    await new Promise(process.nextTick);
    const { replacing } = client;
    await replacing;
    const { problem } = this;
    if (isRefused(problem)) return problem;
    if (replacing === undefined) return error;
    return new ConcordError('UNREACHABLE', REPLACED_TEXT, { definite: error.definite, details: { replaced: true } });
  }

  /** Emits the error of a call that BullMQ or the backend repeats, unless `check` reports its cause. */
  report(error: ConcordError): void {
    // BullMQ emits this error itself.
    if (error instanceof ClientClosedError) return;
    const { problem } = this;
    if (problem?.code === 'CLOSED') this.#onError(problem);
    else if (problem === undefined && error.code !== 'CLOSED' && !error.details['replaced']) this.#onError(error);
  }

  /** Notes that a call is retried after the cluster has refused it, so that the call does not count as unanswered. */
  onRetrying(refusal: ConcordError, isFirst: boolean): void {
    this.#stalled_ms = 0;
    if (isFirst) this.report(refusal);
  }

  onReplaced(): void {
    // The restored cluster can have given the same job, with the same delivery number, to another worker.
    this.shared.locks.clear();
    this.#requests = createController();
    this.restore();
  }

  /** Starts `call` once there is a client, in the order of the calls. `close` waits for it. */
  async track<T>(call: () => Promise<T>, needsLeader = false): Promise<T> {
    if (this.#callCount >= WORKER_CALLS_MAX && this.#outlastsOutages && this.problem !== undefined)
      throw new ConcordError('OVERLOADED', `${WORKER_CALLS_MAX} calls are already waiting: await the calls of a job`);
    this.#callCount++;
    const position = ++this.#lastPosition;
    try {
      for (let result = this.#start(call, needsLeader, position); ; result = this.#wait(call, needsLeader, position))
        try {
          return await result;
        } catch (error) {
          if (!this.#canRepeat(error)) throw error;
          // The session's jobs can be ready again, so its calls must precede the worker's next fetch.
          if (error.code === 'SESSION_EXPIRED') this.#scheduleCheck();
        }
    } catch (error) {
      throw await this.explain(error);
    } finally {
      this.#stalled_ms = 0;
      if (--this.#callCount === 0) this.#onIdle();
    }
  }

  /** Like `track`, but `close` cancels the call. The methods of a job still work after its queue has closed. */
  run<T>(call: () => Promise<T>, needsLeader = false): Promise<T> {
    if (this.#state === 'closed') return this.track(call, needsLeader);
    return this.#start(call, needsLeader, ++this.#lastPosition);
  }

  /** Resolves when `work` has ended, during an outage, or after the timeout, which a worker's requests do not have. */
  async awaitUnlessOutage(work: Promise<unknown>): Promise<void> {
    if (this.problem !== undefined) return;
    await new Promise<void>((resolve) => {
      const watch = { left_ms: this.shared.timeout_ms, end: () => resolve(void this.#watches.delete(watch)) };
      this.#watches.add(watch);
      work.then(watch.end, watch.end);
    });
  }

  check(elapsed_ms: number): void {
    const { problem } = this;
    this.#problem_ms = problem === undefined ? 0 : this.#problem_ms + elapsed_ms;
    this.#wasReady ||= problem === undefined;
    const hasEnded = this.#instance?.hasEnded === true;
    const isOutage = this.#problem_ms >= OUTAGE_AFTER_MS;
    for (const watch of this.#watches) {
      watch.left_ms -= elapsed_ms;
      if (isOutage || watch.left_ms <= 0) watch.end();
    }
    const { cluster, replacing } = this.shared.client;
    if ((isOutage && this.failsFast) || (cluster && isRefused(problem))) this.#requests.abort();
    else if (this.signal.aborted) this.#requests = createController();
    if (replacing !== undefined) return;
    const isClosed = problem?.code === 'CLOSED';
    const givesUp = !isUnavailable(problem) || isClosed || (isOutage && this.failsFast);
    for (const waiter of [...this.#waiters].sort((a, b) => a.position - b.position)) {
      waiter.left_ms -= elapsed_ms;
      // An earlier waiter can have changed `this.problem`, by opening a session.
      const canStart = problem === undefined || this.#canStart(waiter.needsLeader);
      const isClosing = this.#state !== 'open' || (hasEnded && !waiter.followsEnd);
      const isAbandoned = isOutage && isClosing && (waiter.needsLeader || cluster === undefined);
      if (!canStart && !givesUp && !isAbandoned && waiter.left_ms > 0) continue;
      // A call that has started can have checked the waiters again.
      if (!this.#waiters.delete(waiter)) continue;
      if (canStart) waiter.start();
      else waiter.reject(problem);
    }
    if (hasEnded) this.#releaseIfIdle(elapsed_ms);
    this.onChecked();
    const isDue = elapsed_ms > 0 && this.#problem_ms % REPORT_INTERVAL_MS === OUTAGE_AFTER_MS;
    if (isDue && !isClosed && this.#state === 'open') this.#onError(problem);
    this.#stalled_ms = problem === undefined && this.#callCount > 0 ? this.#stalled_ms + elapsed_ms : 0;
    if (this.#stalled_ms < this.shared.timeout_ms || !this.#outlastsOutages) return;
    this.#onError(new ConcordError('TIMEOUT', `no response within ${this.#stalled_ms} ms; the worker keeps waiting`));
    this.#stalled_ms = 0;
  }

  /** Resolves when no tracked call is in flight. */
  async drain(): Promise<void> {
    if (this.#state === 'open') this.#state = 'closing';
    // BullMQ's calls reach the backend, and continue with further ones, after some microtasks.
    for (
      await new Promise(process.nextTick);
      this.#callCount > 0 && this.#state === 'closing';
      await new Promise(process.nextTick)
    )
      await new Promise<void>((resolve) => {
        // `disconnect()` and `close()` can both be waiting.
        const earlier = this.#onIdle;
        this.#onIdle = () => resolve(earlier());
      });
  }

  async close(): Promise<void> {
    const { client } = this.shared;
    this.#state = 'closed';
    this.onChecked();
    this.#onIdle();
    this.#onIdle = () => void client.detach(this);
    this.#requests.abort();
    this.#requests = createController();
    for (const { reject } of this.#waiters)
      reject(new ConcordError('CLOSED', 'the queue was closed', { definite: true }));
    this.#waiters.clear();
    for (const { end } of this.#watches) end();
    const isReachable = this.problem === undefined;
    const detached = client.detach(this);
    if (isReachable) await detached;
  }

  /** Lets the process exit. The next call attaches the connection again. */
  #releaseIfIdle(elapsed_ms: number): void {
    this.#idle_ms = this.#callCount + this.#waiters.size > 0 ? 0 : this.#idle_ms + elapsed_ms;
    if (this.#idle_ms < (this.#wasReleased ? LINGER_MS.later : LINGER_MS.first)) return;
    this.#isAttached = false;
    this.#wasReleased = true;
    this.#problem_ms = 0;
    void this.shared.client.detach(this);
  }

  /**
   * A call that was in flight when its session ended can take effect twice, as after a reconnection to Redis. Other
   * errors come from an earlier call in the pipeline, or from `check`, which abandons calls of a closing worker.
   */
  #canRepeat(error: unknown): error is ConcordError {
    if (!this.#outlastsOutages || !isUnavailable(error) || hasCode(error, 'CLOSED', 'CANCELLED')) return false;
    return this.#state === 'open' || hasCode(error, 'SESSION_EXPIRED');
  }

  /** Lets all calls that fail together become waiters first, so that they restart in order. */
  #scheduleCheck(): void {
    if (this.#isCheckScheduled) return;
    this.#isCheckScheduled = true;
    setImmediate(() => {
      this.#isCheckScheduled = false;
      this.check(0);
    });
  }

  #canStart(needsLeader: boolean): boolean {
    return needsLeader ? this.problem === undefined : this.shared.client.acceptsCalls;
  }

  #start<T>(call: () => Promise<T>, needsLeader: boolean, position: number): Promise<T> {
    const { client } = this.shared;
    client.attach(this);
    this.#isAttached = true;
    this.#idle_ms = 0;
    if (this.signal.aborted) this.check(0);
    if (this.signal.aborted && client.replacing === undefined) return Promise.reject(this.problem);
    const isBehindWaiters = this.#outlastsOutages && this.#waiters.size > 0;
    if (!this.#canStart(needsLeader) || isBehindWaiters) return this.#wait(call, needsLeader, position);
    this.#wasReady = true;
    return call();
  }

  #wait<T>(call: () => Promise<T>, needsLeader: boolean, position: number): Promise<T> {
    const { client, hasTimeout } = this.shared;
    const followsEnd = this.#instance?.hasEnded === true;
    const left_ms =
      hasTimeout || followsEnd || client.cluster !== undefined ? this.timeout_ms : Number.POSITIVE_INFINITY;
    return new Promise((resolve, reject) =>
      this.#waiters.add({ position, needsLeader, followsEnd, left_ms, reject, start: () => resolve(tryAsync(call)) }),
    );
  }
}
