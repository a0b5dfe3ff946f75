/** The public types of a cluster connection. Queues, locks, the cache and files have their own `types.ts`. */
import type { Env } from '../platform/env.js';
import type { ArgumentOf, OperationName, ResultOf } from '../schema/operations.js';
import type { Cache, CacheOptions, NearCache, NearCacheOptions } from './cache/types.js';
import type { Files } from './files/types.js';
import type { KeepaliveThread } from './keepalive/renewer.js';
import type { Member } from './links/member.js';
import type { Election } from './locks/election-types.js';
import type { Semaphore } from './locks/semaphore-types.js';
import type { AcquireOptions, Lock, LockContext, LockEvent, LockList, NamedLock } from './locks/types.js';
import type { QueuesOptions } from './queues/job-types.js';
import type { FlowJob, FlowResult, Queue, QueueSummary } from './queues/types.js';
import type { TelemetryApi } from './session/telemetry.js';
import type {
  CallOptions,
  CallResponse,
  ConnectionInfo,
  Defined,
  NodeEvent,
  OperationOptions,
  PingOptions,
  SessionInfo,
  Trace,
} from './session/types.js';
import type { Transaction, TransactionResult, TransactionSpec } from './transactions/types.js';

export type { LockMode, LockModeWord } from '../schema/services/locks.js';
export type * from './cache/types.js';
export type * from './cache/watch-types.js';
export type * from './files/types.js';
export type { Member } from './links/member.js';
export type * from './locks/election-types.js';
export type * from './locks/semaphore-types.js';
export type * from './locks/types.js';
export type * from './queues/diagnosis/diagnosis-types.js';
export type * from './queues/flows/child-job.js';
export type * from './queues/job-types.js';
export type { RetryPolicy } from './queues/retry-policy.js';
export type * from './queues/steps/step-types.js';
export type * from './queues/throttle-types.js';
export type * from './queues/typed-queue.js';
export type * from './queues/types.js';
export type * from './session/types.js';
export type * from './transactions/types.js';

/** Options of `connect()`. */
export interface ConnectOptions {
  /**
   * Addresses (`host:port`) of 1 to 64 nodes. One reachable node is enough: the client discovers the others. It keeps
   * using these addresses afterwards.
   */
  readonly nodes: readonly string[];
  /**
   * The expected cluster name. The client rejects nodes of any other cluster with WRONG_CLUSTER. Default: any cluster.
   */
  readonly cluster?: string;
  /**
   * A name for this client, of up to 255 characters, shown in lists of sessions, workers and lock holders. Default:
   * the environment variable `CONCORD_CLIENT_ID`, or else `client-` and 8 random hexadecimal digits.
   */
  readonly clientId?: string;
  /**
   * If true, the client follows redirects to the leader and waits for elections. If false, such calls fail with
   * NOT_LEADER, MOVED or NO_LEADER. Default: true.
   */
  readonly follow?: boolean;
  /**
   * The user's secret, as printed by `concord user`. A cluster with TLS requires it. Bytes must be UTF-8. A function is
   * called for each new connection, and can be async. If its first call fails, `connect()` rejects. If it fails at a
   * reconnect, or takes more than 5 s, the client emits the process warning `CONCORD_SECRET_UNREADABLE` and retries.
   * With a secret, the client sends nothing to a node of another cluster. Default: none (no TLS).
   */
  readonly secret?: string | Uint8Array | (() => string | Uint8Array | PromiseLike<string | Uint8Array>);
  /**
   * The CA certificates that the client trusts, in PEM format. Used only together with `secret`. Default: the CA that
   * the secret identifies.
   */
  readonly ca?: string | Uint8Array;
  /**
   * The session's time to live, in milliseconds, from 1,000 to 3,600,000. If the cluster receives no keepalive for this
   * long, it ends the session, releases its locks and redelivers its messages. Default: 10,000.
   */
  readonly ttl_ms?: number;
  /**
   * How long the client keeps renewing its session while the event loop is blocked, in milliseconds. After that, the
   * session expires within about `ttl_ms`, so that a hung process loses its locks, leaderships and messages. Default:
   * Infinity.
   */
  readonly max_blocked_ms?: number;
  /**
   * The timeout of `connect()`, and of every call that does not set its own `timeout_ms`, in milliseconds. Default:
   * 5,000.
   */
  readonly timeout_ms?: number;
  /**
   * The application's `@opentelemetry/api` module. The client then creates spans for producing and processing jobs, and
   * passes the trace context from producer to handler in the job's headers. Default: none (no spans).
   */
  readonly telemetry?: TelemetryApi;
  /**
   * Replaces the client's timers, network and random numbers, for simulation tests. With this option, the client does
   * not use `secret` or `ca`. Default: the real environment.
   */
  readonly env?: Env & {
    /**
     * Creates the keepalive thread, which renews the session while the event loop is blocked. Default: none, so only
     * the event loop renews the session.
     */
    readonly deputy?: () => KeepaliveThread;
  };
}

/**
 * A client's connection to a cluster, returned by `connect()`. It reconnects, follows leader changes and resends
 * requests automatically. `await using` closes it.
 *
 * A callback runs in the `AsyncLocalStorage` context of the call that received it. As usual in Node.js, a listener on
 * an `AbortSignal` runs in the context that aborts the signal, unless you wrap it in `AsyncResource.bind()`.
 * Connections and timers use the context in which the library was loaded, and not that of the request that connected
 * the client.
 *
 * If a node accepts a connection but does not respond, the client waits at least 10 s before it opens another one to
 * that address. If it needs the node, it also tries through another node after 2 s. If a command waits while no node is
 * connected, the client repeats its attempt at one node after those 2 s.
 */
export interface Cluster extends AsyncDisposable {
  /** This client's name: the `clientId` option of `connect()`, `CONCORD_CLIENT_ID` or a generated name. */
  readonly clientId: string;
  /** The current state of the client's connection to the cluster. */
  readonly connection: ConnectionInfo;
  /** Calls `listener` each time that `connection.state` changes. Returns a function that removes the listener. */
  onConnectionChange(listener: (connection: ConnectionInfo) => void): () => void;
  /**
   * Resolves once a quorum of the coordination group has responded, for example for a readiness probe. It needs no
   * permission and no session, and writes nothing.
   * @throws ConcordError NO_LEADER, UNREACHABLE or DEADLINE after `timeout_ms`
   */
  ping(options?: PingOptions): Promise<void>;
  /** The client's current session. The first command opens a session. */
  readonly session: SessionInfo;
  /** All cluster members that this client knows of. */
  readonly members: readonly Member[];
  /** The names of all Raft groups: the coordination group `c`, then the shards `s0`, `s1` and so on. */
  readonly groups: readonly string[];
  /**
   * Returns the id of the node that leads the Raft group, as far as this client knows, or `''` if it knows of no
   * leader.
   */
  leaderOf(group: string): string;
  /** Returns the Raft group (shard) that stores the queue `'default'`. */
  groupOf(): string;
  /** Returns the Raft group (shard) that stores the queue, even if the queue is empty. */
  groupOf(queue: string): string;
  /**
   * Runs a state-changing operation of the wire protocol exactly once, for example
   * `command('sem.set', ['uploads', 4])`. This is a low-level call for operations that have no method of their own.
   * @throws ConcordError with the operation's error code
   */
  command<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options?: OperationOptions,
  ): Promise<CallResponse<ResultOf<N>>>;
  /**
   * Runs a read-only operation of the wire protocol, for example `read('member.list', [])`. The read is linearizable.
   * This is a low-level call for operations that have no method of their own.
   * @throws ConcordError with the operation's error code
   */
  read<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options?: OperationOptions,
  ): Promise<CallResponse<ResultOf<N>>>;
  /**
   * Sends an admin request to one node, which the `node` option selects. `word` names the request, such as `status`,
   * `log`, `transfer`, `sessions`, `metrics`, `ring` or a fault injection request.
   * @throws ConcordError with the request's error code, or INVALID if `fence` is set
   */
  admin(word: string, argument: unknown, options?: CallOptions): Promise<CallResponse>;
  /** Starts a latency trace. Pass it as the `trace` option of one or more calls, then call its `report()`. */
  trace(): Trace;
  /** Returns a handle for the queue `'default'`. */
  queue<Job = unknown, Result = unknown>(): Queue<Job, Result>;
  /**
   * Returns a handle for the queue with this name, of up to 255 characters. The name must not be undefined. Queues
   * need not be created: a queue exists while it has messages. A client's commands to one queue run in call order. That
   * also holds across queues whose names have the same part in braces, such as `jobs{a}` and `done{a}`.
   * `Job` is the type of the message bodies, and `Result` is the type of the job results.
   */
  queue<Job = unknown, Result = unknown>(name: string): Queue<Job, Result>;
  /** Returns a handle for a queue whose results have no type. A wrapper of `Cluster` can implement this form alone. */
  queue<Job = unknown>(name: string): Queue<Job>;
  /**
   * Lists the queues that have messages, waiting workers, settings or schedules, with their counts, in name order. The
   * list has only the queues that the user may read. Each shard is read separately, so the list is not a snapshot.
   * @throws ConcordError FORBIDDEN if the user can read no queue name that `match` selects
   */
  queues<Given = unknown>(options?: Defined<QueuesOptions, Given>): Promise<QueueSummary[]>;
  /**
   * Adds a flow atomically: a tree of up to 1,000 jobs, in which each parent is delivered only after its children have
   * ended. Resolves with the ids of the jobs, in the shape of the flow.
   * @throws ConcordError INVALID if the queues do not share a `{tag}`; QUEUE_FULL or TOO_BIG
   */
  flow<Given = unknown>(root: Defined<FlowJob, Given>, options?: CallOptions): Promise<FlowResult>;
  /**
   * Calls `run`, commits the changes that it has collected, and resolves with its result. If another writer has changed
   * a key that `run` has read, `run` is called again, so it must have no other side effects. If it throws, nothing
   * changes. `timeout_ms` covers all attempts, including the time of `run`.
   *
   * If the timeout ends before a commit is sent, the call fails with CONFLICT or a definite TIMEOUT. An attempt that
   * will be retried can read inconsistent values, so its exceptions are ignored. After a conflict, a read-only function
   * runs again on a snapshot of the keys that it read, so frequent writers cannot starve it. A snapshot holds up to
   * 16 KiB of keys and values. One client's conflicting transactions take turns, but different clients compete, and
   * conflict more in a slow cluster. A nested transaction does not wait for a turn, and can conflict with the outer
   * one.
   * @throws ConcordError CONFLICT if the attempts still conflict after `timeout_ms`, or an error of the other form
   */
  transaction<T>(run: (transaction: Transaction) => T | Promise<T>, options?: CallOptions): Promise<T>;
  // This overload must come last. Otherwise TypeScript can infer `any` for the parameter of a transaction function.
  /**
   * Checks keys, and then sets and deletes keys, adds jobs and acknowledges messages, all or nothing. Resolves when the
   * changes are durable on a majority, and no cache has an older value.
   * @throws ConcordError CONFLICT if a check fails, with the details `key`, `version` and `value`; INVALID if the names
   * do not share a `{tag}`; STALE_RECEIPT, NOT_FOUND, QUEUE_FULL, KEY_LIMIT or TOO_BIG
   */
  transaction<Given = unknown>(
    spec: Defined<TransactionSpec, Given>,
    options?: CallOptions,
  ): Promise<TransactionResult>;
  /** Returns a handle for the lock with this name, of up to 255 characters. It does not acquire the lock. */
  lock(name: string): NamedLock;
  /**
   * Creates a lock owner, which can hold several locks and acquire them reentrantly. The owner stays valid across
   * sessions, until the client is closed.
   */
  lockContext(): LockContext;
  /**
   * Acquires the lock, calls `run`, and releases the lock even if `run` throws. Resolves with the result of `run`. A
   * list of up to 64 locks is acquired atomically: `run` receives the first, and `lock.context.held` has all. If any of
   * them is lost while `run` is running, `lock.signal` is aborted, and the call fails with LOCK_LOST after `run` has
   * finished. An outage of the cluster does not fail the call if `run` cannot have noticed the loss.
   *
   * If `cluster.close()` is called while `run` is running, `lock.release()` still frees the lock, and the call fails
   * with LOCK_LOST, whose `cause` is the error of `run`, if any. `hold_ms` still applies after `close()`, and so does
   * the lock delay of a handle that was not released.
   * @throws ConcordError WOULD_BLOCK, LOCK_TIMEOUT, DEADLOCK or LOCK_LOST
   */
  withLock<T>(
    name: string | LockList,
    run: (lock: Lock) => T | Promise<T>,
    options?: AcquireOptions & {
      /** The owner that acquires the lock: `lock.context` or `cluster.lockContext()`. Default: a new owner. */
      readonly context?: LockContext;
    },
  ): Promise<T>;
  /**
   * Returns a handle for the semaphore with this name, of up to 255 characters. Its limit comes from the `limit` option
   * of `acquire()`, or from `setLimit()`.
   */
  semaphore(name: string): Semaphore;
  /**
   * Returns a handle for the leader election with this name, of up to 255 characters. The election uses the lock with
   * the same name, and that lock's permissions.
   */
  election<Value = unknown>(name: string): Election<Value>;
  /**
   * Returns a handle for the cluster's key-value cache. Its writes are durable, unless the handle or the call has
   * `durability: 'memory'`.
   */
  cache<T = unknown>(options?: CacheOptions): Cache<T>;
  /**
   * Returns a handle for the same keys as `cache()` that also keeps the values it reads in this process. A client has
   * one near cache, which all its handles share. A call with `lines` or `bytes` resizes it.
   */
  nearCache<T = unknown>(options?: NearCacheOptions): NearCache<T>;
  /** The cluster's replicated file storage. */
  readonly files: Files;
  /**
   * Calls `listener` once for each event that affects a lock that this client holds or held, such as a revocation.
   * Returns a function that removes the listener.
   */
  onLockNews(listener: (event: LockEvent) => void): () => void;
  /**
   * Calls `listener` when the client connects to a node or loses it, and when the state of a node changes. Returns a
   * function that removes the listener.
   */
  observe(
    listener: (event: NodeEvent) => void,
    options?: {
      /** The minimum time between two state updates from one node, in milliseconds. Default: 100. */
      readonly interval_ms?: number;
    },
  ): () => void;
  /**
   * Acknowledges finished jobs, ends the session, which releases its locks and messages, and closes the connections.
   * Reads, and calls that are waiting for a message or a lock, fail immediately with CLOSED. Other calls in flight get
   * up to 3 s to complete. Before that, uploads of large jobs and results continue until they end, or make no progress
   * for 10 s.
   *
   * A running function of `withLock()` or `election.run()` keeps its locks until it ends, and a running handler keeps
   * its job. This call aborts their signals, and waits up to 2 s for them. The session then continues in the background
   * until they have ended, without keeping the process alive.
   */
  close(): Promise<void>;
}
