/**
 * Keeps long-running calls, such as watches, elections and workers, from waiting silently. A permanent error ends such
 * a call. A temporary error goes to the application's `onError`, or becomes a process warning, and is retried.
 */
import { ConcordError, type ErrorCode, isUnavailable } from '../../errors.js';
import type { TimerHeap } from '../../platform/timer-heap.js';
import { getOrInsert } from '../../util/maps.js';
import { checkFunction } from './arguments.js';
import { callListener, emitErrorWarning } from './callbacks.js';

// Capture `queueMicrotask` now, because an application's tests may replace the global with a fake.
const { queueMicrotask } = globalThis;

/** An outage is reported after this time, which an ordinary failover does not reach. Also the interval of repeats. */
const REPORT_INTERVAL_MS = 5000;
/** Checks and subscriptions notice an outage about once a second. Without such a notice for this long, it is over. */
const OUTAGE_NOTICE_VALID_MS = 2500;
/** In each period, a client warns once per call and error code, and for at most `calls_max` calls per error code. */
const WARNING_LIMIT = { period_ms: 60_000, calls_max: 10 };

/** Follows the subject in the warning about a temporary error. */
export const RETRYING_TEXT = 'is interrupted, and the client keeps retrying';

const PERMANENT_CODES: ReadonlySet<ErrorCode> = new Set([
  'WRONG_CLUSTER',
  'LOGIN_FAILED',
  'FORBIDDEN',
  'NOT_ALLOWED',
  'INVALID',
  'TOO_BIG',
  'CLOSED',
]);
/** These errors end one attempt in normal operation, and do not predict that the next attempt fails. */
const ROUTINE_CODES: ReadonlySet<ErrorCode> = new Set(['SESSION_EXPIRED', 'LOCK_LOST', 'LOCK_TIMEOUT', 'DEADLOCK']);

/** True if a retry cannot fix `error`. An error that is not a `ConcordError` comes from the application or a bug. */
export function isPermanent(error: unknown): boolean {
  return !(error instanceof ConcordError) || PERMANENT_CODES.has(error.code);
}

/** True if `error` means that the cluster refuses the whole client, and not only one call. */
export function isRefusal({ code }: ConcordError): boolean {
  return code === 'WRONG_CLUSTER' || code === 'LOGIN_FAILED';
}

/** @throws ConcordError INVALID if `onError` is set and is not a function */
export function checkErrorHandler(onError: unknown): void {
  if (onError !== undefined && onError !== null) checkFunction('`onError`', onError);
}

export interface LongRunningCallSpec {
  /** Names the call in warnings, such as `the watch of key city`. */
  readonly subject: string;
  /** The Raft groups whose outage is reported to the call. */
  readonly groups: readonly string[];
  /** The application's handler. Default: emit a process warning. */
  readonly onError?: ((error: ConcordError) => unknown) | null | undefined;
  /** Called about once a second while the cluster refuses the client. It should end the call. */
  readonly onRefused?: (error: ConcordError) => void;
}

/** A client's open long-running calls. */
export class LongRunningCalls {
  readonly timers: TimerHeap;
  readonly active = new Set<LongRunningCall>();
  readonly #warnedPrefixesByCode = new Map<string, Set<string>>();
  #warningPeriodEnd_ms = 0;

  constructor(timers: TimerHeap) {
    this.timers = timers;
  }

  /** Registers a call until its `close`. @throws ConcordError INVALID if `onError` is not a function */
  open(spec: LongRunningCallSpec): LongRunningCall {
    checkErrorHandler(spec.onError);
    const call = new LongRunningCall(this, spec);
    this.active.add(call);
    return call;
  }

  /** Reports outages while `run` waits for a lock, a permit or a message. The command's lane handles a refusal. */
  async during<T>(spec: LongRunningCallSpec, run: () => Promise<T>): Promise<T> {
    const call = this.open(spec);
    try {
      return await run();
    } finally {
      call.close();
    }
  }

  /** Emits a process warning, unless it exceeds `WARNING_LIMIT`. */
  warn(prefix: string, error: unknown): void {
    const now_ms = this.timers.now();
    if (now_ms >= this.#warningPeriodEnd_ms) {
      this.#warningPeriodEnd_ms = now_ms + WARNING_LIMIT.period_ms;
      this.#warnedPrefixesByCode.clear();
    }
    const code = error instanceof ConcordError ? error.code : '';
    const warned = getOrInsert(this.#warnedPrefixesByCode, code, () => new Set());
    if (warned.has(prefix) || warned.size >= WARNING_LIMIT.calls_max) return;
    warned.add(prefix);
    emitErrorWarning(prefix, error);
  }
}

export class LongRunningCall {
  readonly spec: LongRunningCallSpec;
  readonly #calls: LongRunningCalls;
  /** The monotonic time until which a further notice belongs to the same outage. */
  #outageEnd_ms = Number.NEGATIVE_INFINITY;
  #nextOutageReport_ms = 0;
  #nextRejectionReport_ms = 0;

  constructor(calls: LongRunningCalls, spec: LongRunningCallSpec) {
    this.#calls = calls;
    this.spec = spec;
  }

  close(): void {
    this.#calls.active.delete(this);
  }

  /**
   * Handles an error that is being retried. An outage is reported once it has lasted, and a rejection, such as a
   * reached limit, at once. `nextNotice_ms` is the extra time that the next error of the same outage can take.
   */
  onTemporaryError(error: ConcordError, nextNotice_ms = 0): void {
    if (ROUTINE_CODES.has(error.code)) return;
    const now_ms = this.#calls.timers.now();
    if (isOutage(error)) {
      if (now_ms > this.#outageEnd_ms) this.#nextOutageReport_ms = now_ms + REPORT_INTERVAL_MS;
      this.#outageEnd_ms = Math.max(this.#outageEnd_ms, now_ms + nextNotice_ms + OUTAGE_NOTICE_VALID_MS);
      if (now_ms < this.#nextOutageReport_ms) return;
      this.#nextOutageReport_ms = now_ms + REPORT_INTERVAL_MS;
    } else {
      if (now_ms < this.#nextRejectionReport_ms) return;
      this.#nextRejectionReport_ms = now_ms + REPORT_INTERVAL_MS;
    }
    this.report(error, RETRYING_TEXT);
  }

  /** Records that the call works again, so that the next failover is not mistaken for the rest of an outage. */
  onRecovered(): void {
    this.#outageEnd_ms = Number.NEGATIVE_INFINITY;
  }

  /** Passes `error` to the application. In a warning, `consequence` follows the subject. */
  report(error: ConcordError, consequence: string): void {
    const { subject, onError } = this.spec;
    // The handler is application code, so it must not run while a frame is being read.
    if (onError) queueMicrotask(() => callListener(`${subject}: onError`, onError, error));
    else this.#calls.warn(`${subject} ${consequence}`, error);
  }
}

function isOutage(error: ConcordError): boolean {
  return error.code === 'RETRY' || error.code === 'OVERLOADED' || isUnavailable(error);
}
