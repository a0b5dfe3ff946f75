/**
 * One attempt to load a missing key for several `getOrSet()` calls: obtains the load lease, runs one call's `load`, and
 * stores the result. Calls can join only until `load` starts, because a later call may follow a deletion of the key.
 */
import { encodeCacheValue } from '../../coherence/wire.js';
import { ConcordError, isUnknownCommand } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { onAbort } from '../session/abort.js';
import { TIMEOUT_MS_MAX } from '../session/arguments.js';
import { callError, toDefiniteError } from '../session/calls/call-errors.js';
import { responseValue } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';
import { isPermanent } from '../session/long-running-calls.js';
import type { CallOptions, CallResponse } from '../session/types.js';

export type LoadOutcome =
  /** `bytes` is null if `load` has returned undefined. */
  | { readonly kind: 'loaded'; readonly bytes: Buffer | null; readonly isStored: boolean }
  /** The call must read the key again. */
  | { readonly kind: 'retry' }
  /** With `canRetry`, only the `load` of another call has failed. */
  | { readonly kind: 'failed'; readonly error: unknown; readonly canRetry?: boolean };

export interface LoadMember {
  readonly load: (signal: AbortSignal) => unknown;
  readonly expire_ms: number;
  readonly evictable: boolean;
  onOutcome(outcome: LoadOutcome): void;
  onNotStored(error: ConcordError): void;
}

/** What calls must have in common to share a load. */
export interface LoadTarget {
  readonly shard: RequestDestination;
  readonly load_timeout_ms: number;
  readonly route: Pick<CallOptions, 'node' | 'fence'>;
}

const NO_LEASE = 0;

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
    const [verdict, lease] = await this.#requestLease();
    const [loader] = this.#members;
    if (verdict === 'retry' || loader === undefined) {
      this.#abandon(lease, false);
      return { kind: 'retry' };
    }
    let bytes: Buffer | null;
    try {
      const value = await this.#runLoad(loader);
      bytes = value === undefined ? null : this.#encode(value);
      this.#abort.signal.throwIfAborted();
    } catch (error) {
      this.#abandon(lease, false);
      this.fail(loader, error);
      return { kind: 'failed', error, canRetry: true };
    }
    if (bytes === null) this.#abandon(lease, true);
    const isStored = bytes !== null && lease !== NO_LEASE && (await this.#store(lease, bytes, loader));
    return { kind: 'loaded', bytes, isStored };
  }

  #encode(value: unknown): Buffer {
    try {
      return encodeCacheValue(value);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      const call = { subject: `key ${this.#target.shard.name}`, isDefinite: true };
      throw callError(
        error.code,
        call,
        `cannot store the result of the load function: ${error.message}`,
        error.details,
      );
    }
  }

  async #requestLease(): Promise<ResultOf<'line.lease'>> {
    const { shard, load_timeout_ms, route } = this.#target;
    // Each member has its own deadline, and the last one to leave cancels the command.
    const options = { ...route, timeout_ms: TIMEOUT_MS_MAX, signal: this.#abort.signal };
    const decode = responseValue<ResultOf<'line.lease'>>;
    const onLateResult = (response: CallResponse) => {
      const [_verdict, lease] = decode(response);
      this.#abandon(lease, false);
    };
    try {
      return await this.#connection.runAt(shard, 'line.lease', [load_timeout_ms], options, decode, { onLateResult });
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'SESSION_EXPIRED') return ['retry', NO_LEASE];
      if (!isUnknownCommand(error)) throw toDefiniteError(error);
      // Older nodes do not record the deletion of a missing key, so a stored value could be stale.
      for (const member of this.#members) member.onNotStored(error as ConcordError);
      return ['bypass', NO_LEASE];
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
    const decode = responseValue<ResultOf<'line.fill'>>;
    this.stage = 'storing';
    try {
      const [version] = await this.#connection.runAt(
        shard,
        'line.fill',
        [lease, bytes, expire_ms, evictable],
        route,
        decode,
      );
      return version > 0;
    } catch (thrown) {
      const error = thrown as ConcordError;
      this.#abandon(lease, error.code === 'NO_SPACE' || error.code === 'KEY_LIMIT');
      if (isPermanent(error) || error.code === 'FENCED') throw error;
      for (const member of this.#members) member.onNotStored(error);
      return false;
    }
  }

  /** With `bypass`, the waiting clients load concurrently. Otherwise each would wait for all those before it. */
  #abandon(lease: number, bypass: boolean): void {
    if (lease === NO_LEASE) return;
    this.#connection
      .runAt(this.#target.shard, 'line.abandon', [lease, bypass], undefined, responseValue, { mustRun: true })
      // The lease also ends at its time limit, and with the session.
      .catch(() => {});
  }
}
