/** What a program sees of a cluster. The types of queues, locks, cache and files stand in their folders. */
import type { Env } from '../env.js';
import type { ArgumentOf, OperationName } from '../operations.js';
import type { Cache, NearCache, NearCacheOptions } from './cache/types.js';
import type { Files } from './files/types.js';
import type { Member } from './links/member.js';
import type { AcquireOptions, Lock, LockContext, LockNews, NamedLock, Semaphore } from './locks/types.js';
import type { Queue } from './queues/types.js';
import type { Deputy } from './session/deputy/deputy.js';
import type { CallOptions, Observation, OperationOptions, Receipt, SessionInfo, Trace } from './session/types.js';

export type { LockMode } from '../services/locks.js';
export type * from './cache/types.js';
export type * from './files/types.js';
export type { Member } from './links/member.js';
export type * from './locks/types.js';
export type * from './queues/types.js';
export type * from './session/types.js';

/** How to reach a cluster. */
export interface ConnectOptions {
  /** Addresses "host:port" of one or more nodes. The client learns the others from them. */
  readonly nodes: readonly string[];
  /** Refuse nodes of another cluster. Default: any. */
  readonly cluster?: string;
  /** A name for this client, shown by `sessions`. Default: a random one. */
  readonly clientId?: string;
  /** Follow redirects and wait for elections. Default true. With false, calls end in NOT_LEADER, MOVED or NO_LEADER. */
  readonly follow?: boolean;
  /**
   * The user's secret, as the `user` command printed it, for a cluster with TLS. Bytes can be UTF-8 or UTF-16. A function is
   * called for each new connection, and can be async. If it fails at a reconnect, or takes more than 5 s, the client emits a
   * process warning and retries. With a secret, the client sends nothing to a node of another cluster.
   */
  readonly secret?: string | Uint8Array | (() => string | Uint8Array | PromiseLike<string | Uint8Array>);
  /** Certificates of the CAs that the client trusts, PEM. Default: the CA that the secret identifies. */
  readonly ca?: string | Uint8Array;
  /** TTL of the session, ms, 1,000 to 3,600,000. Default 10,000. */
  readonly ttl_ms?: number;
  /** Time allowed for a call that names none, ms. Default 5,000. */
  readonly timeout_ms?: number;
  /** Time, sockets, randomness, and the deputy that renews the session while the program computes. Default: the real ones. Without `deputy` nobody does that. */
  readonly env?: Env & { readonly deputy?: () => Deputy };
}

/** A cluster to which the program is connected. */
export interface Cluster extends AsyncDisposable {
  readonly clientId: string;
  /** The present session. The first command opens it. */
  readonly session: SessionInfo;
  /** Every known member. */
  readonly members: readonly Member[];
  /** Every group: `c`, then the shards by number. */
  readonly groups: readonly string[];
  /** The member that leads the group, as far as this client knows; '' for none. */
  leaderOf(group: string): string;
  /** The group that keeps the queue with this name (default `default`), even if the queue is empty. */
  groupOf(queue?: string): string;
  /** Runs a command of the catalogue exactly once. @throws ConcordError */
  command<N extends OperationName>(name: N, argument: ArgumentOf<N>, options?: OperationOptions): Promise<Receipt>;
  /** Answers a linearizable read of the catalogue. @throws ConcordError */
  read<N extends OperationName>(name: N, argument: ArgumentOf<N>, options?: OperationOptions): Promise<Receipt>;
  /** Asks one node: `status`, `log`, `transfer`, `sessions`, `metrics`, `ring`, or a fault word. @throws ConcordError */
  admin(word: string, argument: unknown, options?: CallOptions): Promise<Receipt>;
  /** For the option `trace` of a call: tells where its time went. */
  trace(): Trace;
  /**
   * The queue with this name, up to 255 characters. Default `default`. A queue exists while there are messages in it. Commands to one queue are done in the order
   * of the calls. The same holds for queues that share a part of their names in braces.
   */
  queue<Job = unknown>(name?: string): Queue<Job>;
  lock(name: string): NamedLock;
  /** A new owner of locks. It lasts as long as the client, over all its sessions. */
  lockContext(): LockContext;
  /**
   * Acquires the lock, calls `run`, and releases the lock whatever happens. Returns the result of `run`. If the lock is lost meanwhile, `lock.signal` is
   * aborted, and the call ends in LOCK_LOST after `run` has ended.
   */
  withLock<T>(
    name: string,
    run: (lock: Lock) => T | Promise<T>,
    options?: AcquireOptions & { readonly context?: LockContext },
  ): Promise<T>;
  semaphore(name: string): Semaphore;
  /** Keys and values in the caches of the nodes. The option `node` of a call names the cache to ask. */
  cache<T = unknown>(): Cache<T>;
  /** The same keys, but this program holds those that it reads. Each client has one near cache: further calls return it, and may change its size. */
  nearCache<T = unknown>(options?: NearCacheOptions): NearCache<T>;
  /** Files that every node has. */
  readonly files: Files;
  /** Calls `listener` once with each piece of news of locks that this client holds or held. Returns a function that removes the listener. */
  onLockNews(listener: (news: LockNews) => void): () => void;
  /** Calls `listener` with the state of each node as it changes, at most once per `interval_ms` and node. Returns a function that removes the listener. */
  observe(listener: (news: Observation) => void, options?: { readonly interval_ms?: number }): () => void;
  /**
   * Ends the session and closes the connections. Reads, and calls that wait for something, end in CLOSED at once. All other calls are answered first, if that
   * takes no longer than 3 s.
   */
  close(): Promise<void>;
}
