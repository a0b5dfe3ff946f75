/** One candidate of an election: its campaigns, which outlast sessions, and the loop of `election.run()`. */
import { ConcordError, type ErrorCode } from '../../errors.js';
import { Backoff } from '../../platform/backoff.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { COORDINATION_GROUP } from '../../schema/routing.js';
import { onAbort } from '../session/abort.js';
import type { ClusterConnection } from '../session/connection.js';
import { runInGuard } from '../session/guard-scope.js';
import { isRefusal, type LongRunningCall } from '../session/long-running-calls.js';
import { Retrier } from '../session/retrier.js';
import type { CallOptions, LongRunningOptions } from '../session/types.js';
import type { Leadership } from './election-types.js';
import { encodeCandidateValue } from './election-value.js';
import { LockLeadership } from './leadership.js';
import type { LockHandle } from './lock-handle.js';
import type { AcquireOptions } from './types.js';

/** The wait of one lock request: about 12 days, which leaves room for `timeout_ms` in a timer. */
const REQUEST_WAIT_MS_MAX = 2 ** 30;
const CAMPAIGN_BACKOFF_MS = { first: 25, last: 1000 };
const RUN_BACKOFF_MS = { first: 200, last: 10_000 };

/** The errors that end one lock request, but not the campaign. None of them leaves the lock held. */
const TRANSIENT_CODES: ReadonlySet<ErrorCode> = new Set([
  'SESSION_EXPIRED',
  'LOCK_LOST',
  'LOCK_TIMEOUT',
  'DEADLOCK',
  'DEADLINE',
  'TIMEOUT',
  'UNREACHABLE',
]);
/** The errors with which calls fail because the leadership has ended. */
const STOP_CODES: ReadonlySet<ErrorCode> = new Set(['LOCK_LOST', 'CANCELLED', 'CLOSED', 'FENCED', 'SESSION_EXPIRED']);

export interface CandidateHost {
  readonly connection: ClusterConnection;
  /** The locks of the elections that the client leads. */
  readonly leadingLocks: Set<LockHandle>;
  acquire(name: string, options: AcquireOptions): Promise<LockHandle>;
  endGuard(lock: LockHandle): Promise<void> | undefined;
}

export class Candidate<Value> {
  readonly #host: CandidateHost;
  readonly #name: string;
  readonly #value: Value;
  readonly #note: string;
  readonly #call: LongRunningCall;
  readonly #stop = new AbortController();
  /** True while `run` waits for the lock. */
  isStandby = false;

  /** The candidate is a long-running call until `close`. @throws ConcordError INVALID or TOO_BIG */
  constructor(host: CandidateHost, name: string, value: Value, onError: LongRunningOptions['onError']) {
    this.#host = host;
    this.#name = name;
    this.#note = encodeCandidateValue(value);
    this.#value = JSON.parse(this.#note);
    this.#call = host.connection.longRunningCalls.open({
      subject: `the campaign for election ${name}`,
      groups: [COORDINATION_GROUP],
      onError,
      onRefused: (error) => this.stop(error),
    });
  }

  close(): void {
    this.#call.close();
  }

  get stopSignal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Fails the campaign with `reason`, or ends the run. */
  stop(reason: ConcordError): void {
    this.#stop.abort(reason);
  }

  async campaign(options: CallOptions, wait_ms: number): Promise<Leadership<Value>> {
    return this.#toLeadership(await this.#acquire(options, wait_ms));
  }

  /** Resolves when `lead` has finished its work, or after `stop`. @throws ConcordError if a campaign cannot succeed */
  async run(lead: (leadership: Leadership<Value>) => unknown, report: (error: unknown) => void): Promise<void> {
    const { timers, random } = this.#host.connection;
    const backoff = new Backoff(RUN_BACKOFF_MS.first, RUN_BACKOFF_MS.last, random);
    const retrier = new Retrier(this.#host.connection, this.#call, RUN_BACKOFF_MS);
    while (!this.stopSignal.aborted) {
      let lock: LockHandle;
      this.isStandby = true;
      try {
        lock = await this.#acquire({}, Number.POSITIVE_INFINITY);
      } catch (error) {
        if (this.stopSignal.aborted || (error instanceof ConcordError && error.code === 'CLOSED')) return;
        await retrier.wait(error, this.stopSignal);
        continue;
      }
      this.isStandby = false;
      retrier.onSuccess();
      const elected_ms = timers.now();
      const outcome = await this.#leadOnce(lock, lead, report);
      if (outcome === 'finished') return;
      if (timers.now() - elected_ms > RUN_BACKOFF_MS.last) backoff.reset();
      if (outcome === 'failed') await this.#sleep(backoff.nextDelayMs());
    }
  }

  /** Calls `lead`, and resigns when it has ended. */
  async #leadOnce(
    lock: LockHandle,
    lead: (leadership: Leadership<Value>) => unknown,
    report: (error: unknown) => void,
  ): Promise<'finished' | 'failed' | 'lost'> {
    const leadership = this.#toLeadership(lock);
    const requestStop = () => leadership.requestStop('the run was stopped');
    // A refusal also ends the session. Let the signal report the lost lock first.
    const removeAbortListener = onAbort(this.stopSignal, () =>
      isRefusal(this.stopSignal.reason) ? void Promise.resolve().then(requestStop) : requestStop(),
    );
    let hasFailed = false;
    const guard = { hasEnded: false, isObserved: () => true };
    lock.isGuarding = true;
    try {
      if (!this.stopSignal.aborted && !leadership.signal.aborted) await runInGuard(guard, () => lead(leadership));
    } catch (error) {
      hasFailed = !(leadership.signal.aborted && isStopError(error));
      if (hasFailed) report(error);
    }
    guard.hasEnded = true;
    removeAbortListener();
    const released = this.#host.endGuard(lock);
    if (released !== undefined) await released;
    do
      try {
        await leadership.resign();
      } catch (error) {
        // A release that times out continues in the background. Only a definite error leaves the lock held.
        if (lock.state !== 'held') break;
        if (this.stopSignal.aborted) throw error;
        await this.#sleep(CAMPAIGN_BACKOFF_MS.last);
      }
    while (lock.state === 'held');
    if (hasFailed) return 'failed';
    return lock.state === 'lost' ? 'lost' : 'finished';
  }

  async #acquire(options: CallOptions, wait_ms: number): Promise<LockHandle> {
    const { timers } = this.#host.connection;
    const signal = this.stopSignal;
    const retrier = new Retrier(this.#host.connection, this.#call, CAMPAIGN_BACKOFF_MS);
    const deadline_ms = timers.now() + wait_ms;
    // A later request waits at least 1 ms, so that it fails with LOCK_TIMEOUT instead of WOULD_BLOCK.
    for (let left_ms = wait_ms; ; left_ms = Math.max(1, deadline_ms - timers.now())) {
      signal.throwIfAborted();
      try {
        const request = { ...options, signal, note: this.#note, wait_ms: Math.min(left_ms, REQUEST_WAIT_MS_MAX) };
        // The candidate reports outages itself, across its lock requests.
        return await this.#host.acquire(this.#name, { ...request, onError: () => {} });
      } catch (error) {
        signal.throwIfAborted();
        if (!hasCode(error, TRANSIENT_CODES) || timers.now() >= deadline_ms) throw error;
        // The cluster measures the wait with its own clock, which can be faster.
        if (error.code === 'LOCK_TIMEOUT' && left_ms <= REQUEST_WAIT_MS_MAX) throw error;
        await retrier.wait(error, signal, deadline_ms - timers.now());
      }
    }
  }

  #toLeadership(lock: LockHandle): LockLeadership<Value> {
    const { leadingLocks } = this.#host;
    if (lock.state === 'held') leadingLocks.add(lock);
    return new LockLeadership(lock, this.#value, () => leadingLocks.delete(lock));
  }

  /** Resolves after `ms`, or as soon as the candidate is stopped. */
  #sleep(ms: number): Promise<void> {
    if (this.stopSignal.aborted) return Promise.resolve();
    const { timers } = this.#host.connection;
    return new Promise((resolve) => {
      const wake = () => {
        timers.clear(timer);
        removeAbortListener();
        resolve();
      };
      const timer = new CallbackTimer(wake);
      const removeAbortListener = onAbort(this.stopSignal, wake);
      timers.set(timer, Math.max(0, ms));
    });
  }
}

function hasCode(error: unknown, codes: ReadonlySet<ErrorCode>): error is ConcordError {
  return error instanceof ConcordError && codes.has(error.code);
}

/** True if the error is the usual way in which a call reacts to the end of the leadership. */
function isStopError(error: unknown): boolean {
  return hasCode(error, STOP_CODES) || (error as Partial<Error> | null | undefined)?.name === 'AbortError';
}
