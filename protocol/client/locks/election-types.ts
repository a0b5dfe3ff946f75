/** The public types of leader elections. */
import type { CallOptions, LongRunningOptions } from '../session/types.js';

/** A handle for one leader election, returned by `cluster.election()`. `Value` is the type of the candidates' values. */
export interface Election<Value = unknown> {
  /** The name of the election, which is also the name of its lock. */
  readonly name: string;
  /**
   * Waits until this candidate is the leader, across failovers and lost sessions. Each call is a separate candidate,
   * and candidates lead in arrival order. `value` identifies the candidate to observers, and can have up to 255
   * characters as JSON. A call that fails or is cancelled never leaves the candidate as the leader.
   * @throws ConcordError WOULD_BLOCK or LOCK_TIMEOUT if `wait_ms` is set; CANCELLED, CLOSED, FORBIDDEN or TOO_BIG
   */
  campaign(value: Value, options?: CampaignOptions): Promise<Leadership<Value>>;
  /**
   * Campaigns, and calls `lead` each time that this candidate becomes the leader. `lead` must return once the signal
   * of its leadership is aborted. After a loss, or if `lead` throws, the candidate campaigns again. Resolves after
   * resigning if `lead` returns while it leads, if `signal` is aborted, or if the client closes. A closed client keeps
   * the leadership until `lead` returns. A client never runs two `lead` functions of one election at the same time.
   * @throws ConcordError an error that a retry cannot fix, such as FORBIDDEN, WRONG_CLUSTER or TOO_BIG
   */
  run(value: Value, lead: (leadership: Leadership<Value>) => unknown, options?: ElectionRunOptions): Promise<void>;
  /** Returns the current leader, or undefined if the election has no leader. The read is linearizable. */
  leader(options?: CallOptions): Promise<ElectionLeader<Value> | undefined>;
  /**
   * Returns an async iterator that yields the current leader and then each change, with undefined for no leader. It
   * resumes after a reconnect or a failover. Rapid changes can be coalesced, but fencing tokens never decrease.
   */
  observe(options?: ObserveLeaderOptions): LeaderIterator<Value>;
}

/** Options for `election.campaign()`. */
export interface CampaignOptions extends CallOptions, LongRunningOptions {
  /**
   * How long to wait for other leaders, in milliseconds, in addition to `timeout_ms`. The call then fails with
   * LOCK_TIMEOUT. With 0, it fails immediately with WOULD_BLOCK. Default: Infinity, with which `timeout_ms` has no effect.
   */
  readonly wait_ms?: number;
}

/** Options for `election.run()`. */
export interface ElectionRunOptions {
  /**
   * Ends the run. If the candidate leads, the signal of its leadership is aborted, and the candidate resigns after the
   * `lead` function has returned. Default: none.
   */
  readonly signal?: AbortSignal;
  /**
   * Called with each error of the `lead` function, and with the temporary errors of a campaign that the client retries.
   * Also called with the error that ends the run, if the promise has no handler. Default: emit a process warning.
   */
  readonly onError?: (error: unknown) => void;
}

/** Options for `election.observe()`. */
export interface ObserveLeaderOptions extends LongRunningOptions {
  /** Ends the iteration without an error. Default: none. */
  readonly signal?: AbortSignal;
}

/** The leader of an election, as any client can read it. */
export interface ElectionLeader<Value = unknown> {
  /** The value with which the leader campaigned. */
  readonly value: Value;
  /** The leader's fencing token, which is higher than the token of every earlier leader of the election. */
  readonly token: number;
  /** The `clientId` of the leader's client. */
  readonly clientId: string;
}

/** One candidate's time as the leader of an election. `await using` resigns. */
export interface Leadership<Value = unknown> extends AsyncDisposable {
  /** The value with which the candidate campaigned. */
  readonly value: Value;
  /** The fencing token, which is higher than the token of every earlier leader of the election. */
  readonly token: number;
  /** The election's name and the fencing token as `name:token`, for the `fence` option of other calls. */
  readonly fence: string;
  /**
   * Aborted when the leader must stop: with LOCK_LOST if the leadership is lost or the client closes, and with
   * CANCELLED if the leader resigns or its run is stopped. Reading `signal.aborted` checks the clock, so it is correct
   * even after the process was paused or the event loop was blocked.
   */
  readonly signal: AbortSignal;
  /**
   * Aborts `signal` and lets the next candidate lead. Does nothing if the leadership has ended. If the call fails with
   * TIMEOUT, the library keeps retrying in the background. After a definite error, call it again.
   */
  resign(options?: {
    /** How long to wait for the cluster's response, in milliseconds. Default: the client's `timeout_ms`. */
    readonly timeout_ms?: number;
  }): Promise<void>;
}

/** The leaders of an election over time, returned by `election.observe()`. `await using` closes it. */
export interface LeaderIterator<Value = unknown>
  extends AsyncIterableIterator<ElectionLeader<Value> | undefined>,
    AsyncDisposable {
  /**
   * Resolves when the current leader has arrived. Rejects, as the iteration does, if the cluster rejects the
   * subscription or does not respond within the client's `timeout_ms`.
   */
  readonly ready: Promise<void>;
  /** Ends the iteration without an error. Leaving a `for await` loop has the same effect. */
  close(): void;
}
