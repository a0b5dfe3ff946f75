/** Locks and semaphores of one client: owners, what they hold, and the news of it. */
import { ConcordError } from '../../errors.js';
import { needFunction, optionsOf } from '../session/arguments.js';
import type { ClusterConnection, Service } from '../session/connection.js';
import { type Claim, Claims } from './claims.js';
import { PERMISSION_LOST } from './life.js';
import { Handle, type Hold } from './lock.js';
import { Context } from './lock-context.js';
import { NewsFeed } from './lock-news.js';
import { semaphoreOf } from './semaphore.js';
import type { AcquireOptions, Lock, LockContext, LockEvent, NamedLock, Semaphore } from './types.js';

// Tests of a program may replace the global.
const { queueMicrotask } = globalThis;

/** Greatest number of listeners to news. */
const LISTENERS_MAX = 1024;

/** Options of one acquisition. */
type Options = AcquireOptions & { readonly context?: LockContext };

/** The locks of one client. */
export class Locks implements Service {
  readonly #claims: Claims;
  readonly #feed: NewsFeed;
  /** Owners that hold or ask for something, by number. */
  readonly #concerned = new Map<number, Context>();
  readonly #listeners = new Set<(news: LockEvent) => void>();
  /** Contexts that the program was given. */
  readonly #contexts = new WeakSet<LockContext>();
  /** The permits that are held, by owner. */
  readonly #permits = new Map<number, Claim>();
  #owners = 0;

  constructor(connection: ClusterConnection) {
    connection.watch(this);
    this.#claims = new Claims(connection, {
      kept: () => this.#feed.start(),
      lost: (claims) => this.#lost(claims),
    });
    this.#feed = new NewsFeed(
      connection,
      () => this.#concerned.size > 0 || this.#permits.size > 0,
      (news) => this.#heard(news),
      (owner, name, token) => this.#forbidden(owner, name, token),
    );
  }

  lock(name: string): NamedLock {
    return { acquire: (options) => this.#acquire(name, options) };
  }

  /** A new owner, for the program. */
  context(): LockContext {
    const context = this.#fresh();
    this.#contexts.add(context);
    return context;
  }

  /** As `Cluster.withLock`. */
  async withLock<T>(name: string, run: (lock: Lock) => T | Promise<T>, options?: Options): Promise<T> {
    needFunction('the second argument of withLock()', run);
    const lock = await this.#acquire(name, options);
    let result: T;
    try {
      result = await run(lock);
    } catch (error) {
      await leave(lock, options, error);
      throw error;
    }
    await leave(lock, options);
    return result;
  }

  semaphore(name: string): Semaphore {
    return semaphoreOf(name, this.#claims, this.#permits, () => ++this.#owners);
  }

  /** As `Cluster.onLockNews`. @throws RangeError */
  listen(listener: (news: LockEvent) => void): () => void {
    needFunction('the listener', listener);
    if (this.#listeners.size >= LISTENERS_MAX)
      throw new RangeError(`cannot add an onLockNews listener: the maximum is ${LISTENERS_MAX} per client`);
    // The same function may listen twice.
    const own = (news: LockEvent) => listener(news);
    this.#listeners.add(own);
    return () => this.#listeners.delete(own);
  }

  sessionInDanger(): void {
    this.#claims.endanger();
  }

  sessionRenewed(): void {
    this.#claims.renewed();
  }

  sessionLost(session: number): void {
    this.#claims.ended(session);
    this.#feed.reset();
  }

  leaving(): void {
    this.#claims.close();
    this.#feed.reset();
    this.#listeners.clear();
  }

  async #acquire(name: string, given?: Options): Promise<Lock> {
    const options = optionsOf(given);
    const { context } = options;
    if (context !== undefined && context !== null && !this.#contexts.has(context))
      throw new ConcordError('INVALID', '`context` must be the result of lockContext() on the same client');
    const [lock] = await (context ?? this.#fresh()).acquire(name, options);
    if (lock === undefined)
      throw new ConcordError('INTERNAL', `the cluster sent an empty response to the request for lock ${name}`);
    return lock;
  }

  #fresh(): Context {
    return new Context(++this.#owners, this.#claims, this.#concerned);
  }

  #heard(news: LockEvent): void {
    const { kind, owner, lock, token } = news;
    const context = this.#concerned.get(owner);
    if (kind === 'held_too_long') context?.ended(lock, token, 'its maximum hold time (`hold_ms`) expired');
    if (kind === 'revoked') context?.ended(lock, token, 'it was revoked');
    this.#tell(news);
  }

  /** The cluster has taken a lock or permits, because the user has lost the permission. */
  #forbidden(owner: number, name: string, token: number): void {
    const permits = this.#permits.get(owner);
    if (permits !== undefined) this.#claims.lose([permits], PERMISSION_LOST);
    else this.#concerned.get(owner)?.ended(name, token, PERMISSION_LOST);
  }

  /** Tells one piece of news for each lock, however often its owner acquired it. */
  #lost(claims: readonly Claim[]): void {
    const told = new Set<Hold>();
    for (const claim of claims) {
      if (!(claim instanceof Handle) || told.has(claim.hold)) continue;
      told.add(claim.hold);
      const { name, token, owner } = claim;
      this.#tell({ kind: 'lost', lock: name, token, owner, ms: 0 });
    }
  }

  /** Listeners run the program's own code, so call them later, after the signals. */
  #tell(news: LockEvent): void {
    for (const listener of this.#listeners)
      queueMicrotask(() => {
        if (this.#listeners.has(listener)) listener(news);
      });
  }
}

/**
 * Releases a lock after `run`, which may have failed with `cause`. Other errors of the release are not told: the lock was held until `run` had ended, and
 * the library releases it in any case. @throws ConcordError LOCK_LOST
 */
async function leave(lock: Lock, options: Options | undefined, cause?: unknown): Promise<void> {
  const { timeout_ms } = options ?? {};
  try {
    if (lock.state !== 'released') await lock.release(timeout_ms === undefined ? {} : { timeout_ms });
  } catch (failure) {
    const isForbidden = failure instanceof ConcordError && failure.code === 'FORBIDDEN';
    const error: unknown = isForbidden ? lock.signal.reason : failure;
    if (!(error instanceof ConcordError) || error.code !== 'LOCK_LOST') return;
    if (cause !== undefined && cause !== error) error.cause = cause;
    throw error;
  }
}
