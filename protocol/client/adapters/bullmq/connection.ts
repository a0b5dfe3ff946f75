/** What a Redis connection is to one queue, worker or listener: its database, its readiness and its calls in flight. */
import { ConcordError } from '../../../errors.js';
import { onAbort } from '../../session/abort.js';
import { tryAsync } from '../../session/arguments.js';
import { ClientClosedError, hasCode, isUnavailable, unsupported } from './failures.js';
import { findMerge, listRedisAddresses } from './redis-servers.js';
import type { ClientUser } from './shared-client.js';
import type { SharedState } from './shared-state.js';

/** A failover ends sooner than this. */
const OUTAGE_AFTER_MS = 3000;
const REPORT_INTERVAL_MS = 10_000;
const REPLACED_TEXT = 'the cluster was replaced, as by a restore, and later calls use the new cluster';

const isRefused = (problem: unknown) => hasCode(problem, 'WRONG_CLUSTER', 'LOGIN_FAILED');

export interface RedisOptions {
  readonly db: number;
  readonly failsFast: boolean;
  readonly addresses: readonly string[];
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
  /** A call needs only a connected client, which then waits for a leader itself. */
  readonly needsLeader: boolean;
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
  readonly db: number;
  readonly failsFast: boolean;
  readonly isWorker: boolean;
  /** Runs after a restore, to register a worker or listener again. */
  restore = () => {};
  readonly #addresses: readonly string[];
  readonly #queue: string;
  readonly #onError: (error: unknown) => void;
  readonly #waiters = new Set<Waiter>();
  /** Cancels the requests of all calls. */
  #requests = createController();
  #state: 'open' | 'closing' | 'closed' = 'open';
  #problem_ms = 0;
  #callCount = 0;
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
    this.db = options.db;
    this.failsFast = options.failsFast;
    this.#addresses = options.addresses;
    this.#queue = this.tagOf(prefix);
    this.#onError = onError;
  }

  get signal(): AbortSignal {
    return this.#requests.signal;
  }

  get problem(): ConcordError | undefined {
    return this.shared.client.findProblem(this.#queue);
  }

  /** Returns the start of the native names of a prefix's queues. */
  tagOf(prefix: string): string {
    return this.db === 0 ? `{${prefix}}` : `{${prefix}@${this.db}}`;
  }

  /** Warns if this process has opened the same native queue for another Redis server. */
  checkServer(queue: string): void {
    const warning = findMerge(this.shared.client.clusterKey, queue, this.#addresses);
    if (warning !== undefined) this.shared.warnOnce(warning);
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
    return new ConcordError('UNREACHABLE', REPLACED_TEXT, { definite: error.definite });
  }

  /** Emits the error of a call that BullMQ or the backend repeats, unless `check` reports its cause. */
  report(error: ConcordError): void {
    // BullMQ emits this error itself.
    if (error instanceof ClientClosedError) return;
    const { problem } = this;
    if (problem?.code === 'CLOSED') this.#onError(problem);
    else if (problem === undefined && error.code !== 'CLOSED' && error.message !== REPLACED_TEXT) this.#onError(error);
  }

  onReplaced(): void {
    // The restored cluster can have given the same job, with the same delivery number, to another worker.
    this.shared.locks.clear();
    this.#requests = createController();
    this.restore();
  }

  /** Starts `call` once there is a client, in the order of the calls. `close` waits for it. */
  async track<T>(call: () => Promise<T>, needsLeader = false): Promise<T> {
    this.#callCount++;
    try {
      return await this.#start(call, needsLeader);
    } catch (error) {
      throw await this.explain(error);
    } finally {
      if (--this.#callCount === 0) this.#onIdle();
    }
  }

  /** Like `track`, but `close` cancels the call. The methods of a job still work after its queue has closed. */
  run<T>(call: () => Promise<T>, needsLeader = false): Promise<T> {
    return this.#state === 'closed' ? this.track(call, needsLeader) : this.#start(call, needsLeader);
  }

  check(elapsed_ms: number): void {
    const { problem } = this;
    this.#problem_ms = problem === undefined ? 0 : this.#problem_ms + elapsed_ms;
    const isOutage = this.#problem_ms >= OUTAGE_AFTER_MS;
    const { cluster, replacing } = this.shared.client;
    if ((isOutage && this.failsFast) || (cluster && isRefused(problem))) this.#requests.abort();
    else if (this.signal.aborted) this.#requests = createController();
    if (replacing !== undefined) return;
    const isClosed = problem?.code === 'CLOSED';
    const givesUp = !isUnavailable(problem) || isClosed || (isOutage && this.failsFast);
    const isClosingInOutage = isOutage && this.#state !== 'open';
    for (const waiter of this.#waiters) {
      waiter.left_ms -= elapsed_ms;
      const canStart = this.#canStart(waiter.needsLeader);
      const isAbandoned = isClosingInOutage && (waiter.needsLeader || cluster === undefined);
      if (!canStart && !givesUp && !isAbandoned && waiter.left_ms > 0) continue;
      this.#waiters.delete(waiter);
      if (canStart) waiter.start();
      else waiter.reject(problem);
    }
    const isDue = elapsed_ms > 0 && this.#problem_ms % REPORT_INTERVAL_MS === OUTAGE_AFTER_MS;
    if (isDue && !isClosed && this.#state === 'open') this.#onError(problem);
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
    this.#onIdle();
    this.#onIdle = () => void client.detach(this);
    this.#requests.abort();
    this.#requests = createController();
    for (const { reject } of this.#waiters)
      reject(new ConcordError('CLOSED', 'the queue was closed', { definite: true }));
    this.#waiters.clear();
    const isReachable = this.problem === undefined;
    const detached = client.detach(this);
    if (isReachable) await detached;
  }

  #canStart(needsLeader: boolean): boolean {
    return needsLeader ? this.problem === undefined : this.shared.client.acceptsCalls;
  }

  #start<T>(call: () => Promise<T>, needsLeader: boolean): Promise<T> {
    const { client, timeout_ms, connectTimeout_ms } = this.shared;
    client.attach(this);
    if (this.signal.aborted) this.check(0);
    if (this.signal.aborted && client.replacing === undefined) return Promise.reject(this.problem);
    if (this.#canStart(needsLeader)) return call();
    const left_ms = client.cluster === undefined ? connectTimeout_ms : timeout_ms;
    return new Promise((resolve, reject) =>
      this.#waiters.add({ needsLeader, left_ms, reject, start: () => resolve(tryAsync(call)) }),
    );
  }
}
