/**
 * One attempt to load a missing key for several `getOrSet()` calls: obtains the load lease, runs one call's `load`, and
 * stores the result. Calls can join only until `load` starts, because a later call may follow a deletion of the key.
 */

import { decodeCacheValue, encodeCacheValue } from '../../coherence/wire.js';
import { copyAsStored } from '../../encoding/user-value.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { AwaitedLoad } from '../../schema/services/loads.js';
import { attempt } from '../../util/thrown-value.js';
import { onAbort } from '../session/abort.js';
import { TIMEOUT_MS_MAX } from '../session/arguments.js';
import { callError, toDefiniteError } from '../session/calls/call-errors.js';
import type { ClusterConnection } from '../session/connection.js';
import { isPermanent } from '../session/long-running-calls.js';
import type { CallOptions, CallResponse } from '../session/types.js';

export type LoadOutcome =
  /** `copy` returns the value as a new object. */
  | { readonly kind: 'loaded'; readonly copy: () => unknown; readonly isStored: boolean }
  /** The call must read the key again. */
  | { readonly kind: 'retry' }
  /** Another client has got the next lease. */
  | { readonly kind: 'passed' }
  /** The `load` of another call has thrown, has reached `load_timeout_ms`, or has thrown after its call had ended. */
  | { readonly kind: 'interrupted'; readonly error: unknown; readonly cause: 'failure' | 'timeout' | 'cancellation' }
  | { readonly kind: 'failed'; readonly error: unknown };

export interface LoadMember {
  readonly load: (signal: AbortSignal) => unknown;
  readonly expire_ms: number;
  readonly evictable: boolean;
  onAwaited(load: AwaitedLoad): void;
  onOutcome(outcome: LoadOutcome): void;
  onNotStored(error: ConcordError): void;
}

/** What calls must have in common to share a load. */
export interface LoadTarget {
  readonly shard: RequestDestination;
  readonly load_timeout_ms: number;
  /** If false, the load starts without a lease instead of waiting for one. */
  readonly waits: boolean;
  readonly route: Pick<CallOptions, 'node' | 'fence'>;
}

const NO_LEASE = 0;
/** The errors after which the cache would refuse the value of any other client too. */
const REFUSAL_CODES: ReadonlySet<ErrorCode> = new Set(['NO_SPACE', 'KEY_LIMIT', 'TOO_BIG']);

/** The result of a load: either its bytes, or the reason why the cache cannot store it. Neither for undefined. */
interface LoadedValue {
  readonly copy: () => unknown;
  readonly bytes?: Buffer;
  readonly refusal?: ConcordError;
}

export class SharedLoad {
  stage: 'waiting' | 'loading' | 'storing' = 'waiting';
  readonly #members = new Set<LoadMember>();
  readonly #connection: ClusterConnection;
  readonly #target: LoadTarget;
  readonly #abort = new AbortController();

  constructor(connection: ClusterConnection, target: LoadTarget) {
    this.#connection = connection;
    this.#target = target;
  }

  get canJoin(): boolean {
    return this.stage === 'waiting' && !this.#abort.signal.aborted;
  }

  join(member: LoadMember): void {
    this.#members.add(member);
  }

  /** Fails one call. The work continues as long as another call needs it. */
  fail(member: LoadMember, error: unknown): void {
    if (!this.#members.delete(member)) return;
    member.onOutcome({ kind: 'failed', error });
    if (this.#members.size === 0 && this.stage !== 'storing') this.#abort.abort(error);
  }

  /** Calls `onEnded`, and then passes the outcome to each member. */
  async run(onEnded: () => void): Promise<void> {
    const outcome = await this.#attempt().catch((error: unknown) => ({ kind: 'failed', error }) as const);
    onEnded();
    for (const member of this.#members) member.onOutcome(outcome);
  }

  async #attempt(): Promise<LoadOutcome> {
    const [verdict, lease, awaited] = await this.#requestLease();
    if (awaited !== undefined) for (const member of this.#members) member.onAwaited(awaited);
    if (verdict === 'retry' || verdict === 'passed') return { kind: verdict };
    const [loader] = this.#members;
    if (loader === undefined) {
      this.#abandon(lease);
      return { kind: 'retry' };
    }
    let loaded: LoadedValue;
    try {
      loaded = this.#encode(await this.#runLoad(loader));
      this.#abort.signal.throwIfAborted();
    } catch (error) {
      // If its own call has ended, `load` has probably thrown for that reason, and its source may be healthy.
      const cause = this.#abort.signal.aborted ? 'timeout' : this.#members.has(loader) ? 'failure' : 'cancellation';
      this.#abandon(lease, { failed: cause === 'failure' });
      this.fail(loader, error);
      return { kind: 'interrupted', error, cause };
    }
    const { copy, bytes, refusal } = loaded;
    if (bytes === undefined) this.#abandon(lease, { bypass: true });
    if (refusal !== undefined) for (const member of this.#members) member.onNotStored(refusal);
    const isStored = bytes !== undefined && lease !== NO_LEASE && (await this.#store(lease, bytes, loader));
    return { kind: 'loaded', copy, isStored };
  }

  /** @throws ConcordError if the value has a type that the cache never stores, which is a programming error */
  #encode(value: unknown): LoadedValue {
    if (value === undefined) return { copy: () => undefined };
    try {
      const bytes = encodeCacheValue(value);
      return { bytes, copy: () => decodeCacheValue(bytes) };
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      const call = { subject: `key ${this.#target.shard.name}`, isDefinite: true };
      const problem = `cannot store the result of the load function: ${error.message}`;
      const refusal = callError(error.code, call, problem, error.details);
      const snapshot = attempt(() => copyAsStored(value));
      if (snapshot === undefined) throw refusal;
      return { refusal, copy: () => copyAsStored(snapshot) };
    }
  }

  async #requestLease(): Promise<ResultOf<'line.load'>> {
    const { shard, load_timeout_ms, waits, route } = this.#target;
    // Each member has its own deadline, and the last one to leave cancels the command.
    const options = { ...route, timeout_ms: TIMEOUT_MS_MAX, signal: this.#abort.signal };
    const onLateResult = ({ value: [_verdict, lease] }: CallResponse<ResultOf<'line.load'>>) => this.#abandon(lease);
    try {
      return await this.#connection.request(shard, 'line.load', [load_timeout_ms, waits], options, {
        onLateResult,
      });
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'SESSION_EXPIRED') return ['retry', NO_LEASE];
      throw toDefiniteError(error);
    }
  }

  /** Ends at the time limit or with the last member, even if `load` ignores its signal. */
  async #runLoad({ load }: LoadMember): Promise<unknown> {
    const { shard, load_timeout_ms } = this.#target;
    const { timers } = this.#connection;
    const { signal } = this.#abort;
    const timer = new CallbackTimer(() => {
      const problem = `the load function did not finish within its \`load_timeout_ms\` of ${load_timeout_ms} ms`;
      this.#abort.abort(
        callError('DEADLINE', { subject: `key ${shard.name}`, isDefinite: true }, problem, { load_timeout_ms }),
      );
    });
    this.stage = 'loading';
    timers.set(timer, load_timeout_ms);
    try {
      return await new Promise((resolve, reject) => {
        onAbort(signal, () => reject(signal.reason));
        Promise.resolve(load(signal)).then(resolve, reject);
      });
    } finally {
      timers.clear(timer);
    }
  }

  /** Returns true if the key has the value. A cache that is full or unavailable does not fail the calls. */
  async #store(lease: number, bytes: Buffer, { expire_ms, evictable }: LoadMember): Promise<boolean> {
    const { shard, route } = this.#target;
    this.stage = 'storing';
    try {
      const [version] = await this.#connection.request(shard, 'line.fill', [lease, bytes, expire_ms, evictable], route);
      return version > 0;
    } catch (thrown) {
      const error = thrown as ConcordError;
      const bypass = REFUSAL_CODES.has(error.code);
      this.#abandon(lease, { bypass });
      if (!bypass && (isPermanent(error) || error.code === 'FENCED')) throw error;
      for (const member of this.#members) member.onNotStored(error);
      return false;
    }
  }

  /** With `bypass`, the waiting clients load concurrently, because none of them could store a value either. */
  #abandon(lease: number, { bypass = false, failed = false } = {}): void {
    if (lease === NO_LEASE) return;
    const argument = failed ? ([lease, bypass, true] as const) : ([lease, bypass] as const);
    const policy = { mustRun: true, runsWhileClosing: this.#connection.sessionKeeper.isKept };
    this.#connection
      .request(this.#target.shard, 'line.abandon', argument, undefined, policy)
      // After an error, the lease ends at its time limit or with the session.
      .catch(() => {});
  }
}
