/** Checks every call of simulated clients: its outcome has to be allowed, in time, and true. */
import { decodeEntry } from '../../node/services/entry.js';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { SimulatedCluster } from './cluster.js';
import { ALLOWED_ERRORS } from './fair.js';
import { InvariantViolation } from './promise.js';

/** A call may end at most this long after its time-out, by the slowest clock, ms. */
const OVERRUN_MS_MAX = 60;
const SLOWEST_CLOCK_RATE = 0.95;
/** Outcomes that even a patient call may have: the session has ended, or the disk is full. */
const ALWAYS_ALLOWED_OUTCOMES: ReadonlySet<string> = new Set(['ok', 'SESSION_EXPIRED', 'NO_SPACE']);
/** A call, and what is expected of it. */
export interface CallSpec {
  /** In a few words. */
  readonly description: string;
  /** Longest duration of the call by its client's clock, waits included, ms. */
  readonly time_ms: number;
  /** True when the time-out is longer than any fault lasts, so that the call has to succeed. */
  readonly mustSucceed: boolean;
  /** Further codes that are allowed for this call, even if it is patient. */
  readonly allowedErrors?: ReadonlySet<string>;
}

/** An answer; and if it tells that, the group that gave the answer, and the index of its log. */
export interface CallResult<T> {
  readonly output: T;
  readonly from?: { readonly group: string; readonly index: number };
}

/** Is told how the call ended, at that very moment. */
export interface OutcomeListener<T> {
  ok(output: T): void;
  rejected(code: string): void;
  unknown(code: string): void;
}

/** All calls of a run. */
export class CallChecker {
  /** Number of calls, and of those that succeeded. */
  attempted = 0;
  succeeded = 0;
  readonly #cluster: SimulatedCluster;
  /** Group -> the highest index of its log with which a call was answered. */
  readonly #highestIndexes = new Map<string, number>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** The code that the call ended in, or 'ok'. @throws BrokenPromise */
  async call<T>(
    client: Cluster,
    spec: CallSpec,
    run: () => Promise<CallResult<T>>,
    listener: OutcomeListener<T>,
  ): Promise<string> {
    const { time } = this.#cluster;
    const { description, time_ms, mustSucceed, allowedErrors } = spec;
    const name = client.clientId;
    const process = this.#cluster.processOf(name);
    const pausesBefore = process.pauseCount;
    const session = client.session.id;
    const indexesBefore = new Map(this.#highestIndexes);
    const callNumber = this.attempted++;
    const started = time.now();
    this.#cluster.note(`${name} ${callNumber} ${description}`);
    let code = 'ok';
    try {
      const { output, from } = await run();
      if (from !== undefined) this.#checkNotStale(from, indexesBefore, `${name} ${description}`);
      listener.ok(output);
      this.succeeded++;
      this.#cluster.note(`${name} ${callNumber} ${description} -> ${JSON.stringify(output).replace(/\.+/, '')}`);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      code = error.code;
      if (error.definite) listener.rejected(code);
      else listener.unknown(code);
      this.#cluster.note(`${name} ${callNumber} ${description} -> ${code}${error.definite ? '' : ', outcome unknown'}`);
    }
    if (code !== 'ok' && !ALLOWED_ERRORS.has(code) && !allowedErrors?.has(code))
      throw new InvariantViolation(`${name} received unexpected error ${code} for ${description}`);
    if (mustSucceed && !ALWAYS_ALLOWED_OUTCOMES.has(code) && !allowedErrors?.has(code))
      throw new InvariantViolation(
        `${name} ${description} failed with ${code} although its timeout outlasts all faults`,
      );
    if (code === 'SESSION_EXPIRED' && session > 0 && !this.#hasExpired(session))
      throw new InvariantViolation(
        `${name} received SESSION_EXPIRED, but no committed entry expired session ${session}`,
      );
    const overrun_ms = time.now() - started - time_ms / SLOWEST_CLOCK_RATE;
    if (overrun_ms > OVERRUN_MS_MAX && process.pauseCount === pausesBefore)
      throw new InvariantViolation(
        `Timeouts: ${name} ${description} ended ${overrun_ms.toFixed(0)} ms after its timeout`,
      );
    return code;
  }

  /** Checks that no answer is older than one that had been given before the call. @throws BrokenPromise */
  #checkNotStale(
    from: { readonly group: string; readonly index: number },
    before: ReadonlyMap<string, number>,
    description: string,
  ) {
    const { group, index } = from;
    const index_min = before.get(group) ?? 0;
    if (index < index_min)
      throw new InvariantViolation(
        `stale response: ${description} was served at index ${index}, after an earlier response at index ${index_min}`,
      );
    this.#highestIndexes.set(group, Math.max(this.#highestIndexes.get(group) ?? 0, index));
  }

  /** True when a committed entry ends the session. */
  #hasExpired(session: number): boolean {
    return this.#cluster.raftChecker.entries('c').some(({ entry }) => {
      const decoded = decodeEntry(entry);
      return decoded?.kind === 'expire' && decoded.sessions.includes(session);
    });
  }
}
