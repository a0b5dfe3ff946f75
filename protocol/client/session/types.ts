/** The public types of calls, sessions and node events. */

import type { ConcordError } from '../../errors.js';
import type { WaitKind } from '../../schema/latency-breakdown.js';
import type { NodeStateDelta } from '../../schema/node-state.js';

/**
 * Options that every request to the cluster accepts.
 *
 * An unknown option or a surplus argument fails with INVALID, as a rejection if the method returns a promise. The
 * exceptions are values that are undefined or null, symbol keys, a handle or result of the library that is passed as
 * the options (such as a lock, for its `fence` and `signal`), the index and the array that `Array.map()` passes, and
 * the signal that `close()` gets as a listener.
 *
 * Under overload, each command is uploaded once, and the clients of a shard get equal shares of it. Once its calls have
 * waited for 500 ms, a client gives an equal share to each of four kinds of call: fetches of jobs, calls about
 * delivered jobs (such as acks), adds, and all other commands. Calls of one kind keep their order. The first two kinds
 * can overtake any earlier call, except each other's for the same queue or `{tag}`. The last two can overtake only
 * calls for other queues, keys and tags. The commands of a BullMQ `Worker` count as calls about delivered jobs, but can
 * overtake, and be overtaken by, any other kind. If the client's wait queue is full, it still accepts a kind that uses
 * less than a sixteenth of it.
 *
 * Large responses slow their client down, because a shard keeps at most 16 MiB of a session's unconfirmed responses.
 * Large requests wait in the client while a node's buffer is full, but reads, lock calls and keepalives do not wait
 * behind them. File uploads and `memory` writes wait on a node instead. A `memory` write fails with OVERLOADED if its
 * shard's backlog would outlast its timeout, and a small one can overtake large writes of other keys.
 */
export interface CallOptions {
  /**
   * The call's timeout, in milliseconds. When it expires, the call fails with TIMEOUT if it may have taken effect.
   * Otherwise it fails with DEADLINE, or with the cause of the delay, such as NO_LEADER or UNREACHABLE. The `wait_ms`
   * of a call is in addition to this time. Default: the `timeout_ms` of `connect()` (5,000).
   */
  readonly timeout_ms?: number;
  /**
   * Cancels the call when aborted. The call fails with CANCELLED. If the request was already sent, it may still take
   * effect. Default: none.
   */
  readonly signal?: AbortSignal;
  /**
   * The id of the node to send the call to. That node serves reads and admin requests itself. A command goes to it
   * first, and is then redirected to the leader. Default: the client chooses.
   */
  readonly node?: string;
  /**
   * A fencing token as `lock:token`, normally `lock.fence`. The Raft group that serves the call remembers the highest
   * token of each lock, and rejects a call with a lower token with FENCED. A fenced read goes through the Raft log,
   * like a command. Admin requests cannot be fenced. Default: none.
   */
  readonly fence?: string;
  /**
   * Called just before the call resolves, with the response and its metadata, such as the responding node and the log
   * index. Not called if the call fails. Default: none.
   */
  readonly onReceipt?: (receipt: CallResponse) => void;
  /** A trace from `cluster.trace()`, which records where the call spends its time. Default: none. */
  readonly trace?: Trace;
}

/**
 * The option of every long-running call, such as a watch, an election or a wait for a lock.
 *
 * A call that reaches a limit when it starts fails instead of retrying, except for workers and `election.run()`. If
 * `secret` is a function, a refused secret or a new CA counts as an outage (UNREACHABLE), because the function can
 * still return the next secret. Leaving the loop, aborting `signal` or closing the client ends an iteration without an
 * error.
 */
export interface LongRunningOptions {
  /**
   * Called with each temporary error that the client retries, at most every 5 s: a reached limit, or an outage that has
   * lasted 5 s. Also called with the permanent error that ends the call, if no pending promise receives that error.
   * Default: emit a `ConcordWarning`, once a minute per call and error code, for at most 10 calls.
   */
  readonly onError?: (error: ConcordError) => void;
}

/** Options of `cluster.ping()`. */
export interface PingOptions {
  /** How long to wait for the cluster's response, in milliseconds. Default: the `timeout_ms` of `connect()` (5,000). */
  readonly timeout_ms?: number;
  /** Cancels the call when aborted. The call fails with CANCELLED. Default: none. */
  readonly signal?: AbortSignal;
}

/**
 * The state of a client's connection to its cluster. `refused` follows 3 s of WRONG_CLUSTER or LOGIN_FAILED. After
 * either error, the client's locks and permits are lost, and its near cache invalidates every key.
 */
export interface ConnectionInfo {
  /**
   * `connected`: at least one node has accepted the client; `ping()` also checks for a quorum. `disconnected`: the
   * client reaches no node, and keeps dialing. `refused`: the nodes refuse the client permanently, as after a restore
   * or the removal of its user, and its long-running calls have ended. `closed`: the application has closed the client.
   */
  readonly state: 'connected' | 'disconnected' | 'refused' | 'closed';
  /** The cause: UNREACHABLE if `disconnected`, WRONG_CLUSTER or LOGIN_FAILED if `refused`, and otherwise undefined. */
  readonly error: ConcordError | undefined;
}

/** Records where the calls that have it as their `trace` option spend their time. Created by `cluster.trace()`. */
export interface Trace {
  /**
   * Returns a breakdown of the time from `cluster.trace()` until now. Call it right after the traced calls have
   * finished or failed, because nodes keep their timings for only about a second. It never rejects.
   */
  report(): Promise<TraceReport>;
}

/** The latency breakdown of the traced calls. */
export interface TraceReport {
  /** A one-sentence summary, such as `11 ms, 8 of them waiting for the disk of n2`. */
  readonly text: string;
  /** The spans of the trace, ordered by start time. */
  readonly spans: readonly TraceSpan[];
}

/** One interval of a trace. */
export interface TraceSpan {
  /** Where the time was spent: a node id, `client`, or the Raft group if `what` is `leader`. */
  readonly where: string;
  /**
   * What the time was spent on. `way`: the network. `disk`: a disk write. `work`: processing. `line`: waiting in a wait
   * queue, for example for a lock. `leader`: waiting for an election. `refused`: an attempt that a node rejected or did
   * not finish. `member`: time at a node that reported no details.
   */
  readonly what: WaitKind;
  /**
   * The other party: the node at the other end of a `way` span, the client that ended the wait of a `line` span, or the
   * error code of a `refused` span. null if there is none.
   */
  readonly who: string | null;
  /** The start of the span, in microseconds since the start of the trace. */
  readonly at_us: number;
  /** The duration of the span, in microseconds. */
  readonly us: number;
  /**
   * True if the span is on the call's critical path. Such spans follow each other without gaps; all other spans ran
   * concurrently with them.
   */
  readonly waited: boolean;
}

/** The result of a request, with metadata about the response. */
export interface CallResponse<T = unknown> {
  /** The decoded result of the request. */
  readonly value: T;
  /** The id of the node that responded. */
  readonly node: string;
  /** The Raft group that served the request, or `''` if no Raft group did, as for admin requests. */
  readonly group: string;
  /** The Raft term in which the request was served, or 0 for an admin request. */
  readonly term: number;
  /**
   * The Raft log index of a command's entry, or the applied index at which a read was served. 0 for an admin request.
   */
  readonly index: number;
  /** The time from the call to its response, in milliseconds. */
  readonly ms: number;
}

/** Options of `cluster.command()` and `cluster.read()`. */
export interface OperationOptions extends CallOptions {
  /**
   * Called every 5 s while an outage of the Raft group delays the command, for example while it waits for a lock. Only
   * `command()` uses it. Default: none.
   */
  readonly onError?: (error: ConcordError) => void;
  /** The queue that the operation applies to. Default: `'default'`. */
  readonly queue?: string;
  /** The cache key that the operation applies to. It takes precedence over `queue`. Default: none. */
  readonly key?: string;
  /**
   * The Raft group to read from, for a read that covers all queues or keys of a shard. Only `read()` accepts it.
   * Default: the Raft group that the operation, `queue` or `key` implies.
   */
  readonly group?: string;
}

/**
 * A client's session. The cluster ties locks and in-flight messages to it.
 *
 * A client that cannot renew its session reports its locks as lost before `ttl_ms` has passed since the last renewal.
 * If the session expires, a command whose response was lost fails with an indefinite SESSION_EXPIRED, and the commands
 * behind it with a definite one.
 *
 * While the event loop is blocked, a background thread renews the session. The thread opens its own connection to the
 * leader, and closes it after `ttl_ms` without use. If the thread cannot start, the process warns, and blocking the
 * event loop for longer than `ttl_ms` ends the session.
 */
export interface SessionInfo {
  /** The session id, which is the Raft log index of the entry that opened the session. 0 if there is no session yet. */
  readonly id: number;
  /**
   * `none`: no session has been opened. `opening`: the client is opening one. `open`: the session is valid.
   * `suspended`: the client could not renew the session in time, so it may have expired. `ended`: the session has
   * expired or was closed.
   */
  readonly state: 'none' | 'opening' | 'open' | 'suspended' | 'ended';
}

/** An event about one node, passed to the listener of `cluster.observe()`. */
export type NodeEvent =
  | {
      /** The client has connected to the node. */
      readonly kind: 'up';
      /** The id of the node. */
      readonly node: string;
      /** The node's address, as `host:port`. */
      readonly address: string;
    }
  | {
      /**
       * The client has no connection to the node, or the node refuses to report its state to this user. The event is
       * repeated if `forbidden` or `refused` changes.
       */
      readonly kind: 'down';
      /** The id of the node. */
      readonly node: string;
      /** The node's address, as `host:port`. */
      readonly address: string;
      /** Why the node is unavailable to this client. */
      readonly reason: string;
      /** True if the node is connected and serves requests, but this user lacks the permission `monitor`. */
      readonly forbidden?: true;
      /** True if the node responds but refuses the login, for example because the user was removed. */
      readonly refused?: true;
    }
  | {
      /** The node is no longer a cluster member. */
      readonly kind: 'gone';
      /** The id of the node. */
      readonly node: string;
    }
  | {
      /** The node has sent a state update. */
      readonly kind: 'status';
      /** The id of the node. */
      readonly node: string;
      /** True if `state` is the node's complete state, and false if it contains only changes. */
      readonly whole: boolean;
      /** The fields of the node's state that have changed, or all fields if `whole` is true. */
      readonly state: NodeStateDelta;
    };

/** The options that fail with INVALID if they are `undefined`, in the calls whose options have the type `Defined`. */
export type OptionWithValue =
  | 'ifVersion'
  | 'fence'
  | 'check'
  | 'cluster'
  | 'version'
  | 'job'
  | 'match'
  | 'dedup'
  | 'unique'
  | 'jobKey'
  | 'group'
  | 'partition'
  | 'state'
  | 'older_than_ms'
  | 'n';

/**
 * The type `Options`, in which an `OptionWithValue` can be left out, but cannot be `undefined`. The compiler infers
 * `Given` from the argument, so the check needs no `exactOptionalPropertyTypes`.
 */
export type Defined<Options, Given> = [Given] extends [never]
  ? Given & Options
  : Options & Record<UndefinedIn<Given, OptionWithValue & keyof Options>, NonNullable<unknown>>;

/** The `Names` whose property is present in `Given`, and can be `undefined`. */
export type UndefinedIn<Given, Names extends string> = {
  [Name in Names]: Given extends Record<Name, NonNullable<unknown> | null>
    ? never
    : Given extends Record<Name, unknown>
      ? Name
      : never;
}[Names];
