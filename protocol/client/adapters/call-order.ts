/**
 * Makes the unawaited calls of one store take effect in call order, as on one Redis connection. The cache orders only a
 * key's writes, and many store calls take several requests, so a call waits for the earlier calls with the same id.
 */
import { ConcordError, isUnavailable } from '../../errors.js';

/** A call has failed because the cluster was unavailable. */
interface Outage {
  readonly error: ConcordError;
  /** The number of the last call that was made before the failed call started. */
  readonly lastCall: number;
}

/** Consecutive calls that run concurrently. */
interface Turn<Kind> {
  readonly kind: Kind | undefined;
  /** Resolves when the earlier turns have ended. Undefined if there were none. */
  readonly start: Promise<Outage | undefined> | undefined;
  unfinishedCount: number;
  outage: Outage | undefined;
  onEnd: ((outage: Outage | undefined) => void) | undefined;
}

/** Consecutive calls of the same `Kind` do not wait for each other, so they must commute or be ordered by the cache. */
export class CallOrder<Kind> {
  /** The last unfinished turn of each id, unless it precedes `#barrier`. */
  readonly #turnById = new Map<string, Turn<Kind>>();
  /** The end of the last unfinished call of `runExclusive()`. */
  #barrier: Promise<Outage | undefined> | undefined;
  #lastCall = 0;

  /** If true, `run()` calls its action synchronously. */
  isIdle(id: string): boolean {
    return this.#barrier === undefined && !this.#turnById.has(String(id));
  }

  /** Returns the kind that a call needs to run concurrently with the previous call for `id`. */
  lastKind(id: string): Kind | undefined {
    return this.#turnById.get(String(id))?.kind;
  }

  /** Runs `action` after the earlier calls for the id. Without a `kind`, it runs concurrently with none of them. */
  run<R>(rawId: string, kind: Kind | undefined, action: (id: string) => Promise<R>): Promise<R> {
    const id = String(rawId);
    const last = this.#turnById.get(id);
    const turn =
      kind !== undefined && kind === last?.kind ? last : createTurn(kind, last ? endOf(last) : this.#barrier);
    this.#turnById.set(id, turn);
    return this.#runInTurn(turn, id, action);
  }

  /** Runs `action` after all earlier calls, and before all later calls. */
  runExclusive<R>(action: () => Promise<R>): Promise<R> {
    const ends = Promise.all([this.#barrier, ...Array.from(this.#turnById.values(), endOf)]);
    const turn = createTurn<Kind>(
      undefined,
      ends.then((outages) => outages.reduce(latestOutage)),
    );
    this.#turnById.clear();
    const barrier = endOf(turn);
    this.#barrier = barrier;
    void barrier.then(() => {
      if (this.#barrier === barrier) this.#barrier = undefined;
    });
    return this.#runInTurn(turn, '', action);
  }

  async #runInTurn<R>(turn: Turn<Kind>, id: string, action: (id: string) => Promise<R>): Promise<R> {
    const call = ++this.#lastCall;
    turn.unfinishedCount++;
    const outage = turn.start && (await turn.start);
    // Otherwise, each waiting call would add its own timeout to the wait of the next call.
    const isAbandoned = outage !== undefined && call <= outage.lastCall;
    const lastCall = this.#lastCall;
    try {
      if (isAbandoned) throw toUnsentError(outage.error);
      return await action(id);
    } catch (error) {
      turn.outage = latestOutage(turn.outage, isAbandoned ? outage : toOutage(error, lastCall));
      throw error;
    } finally {
      if (--turn.unfinishedCount === 0) {
        if (this.#turnById.get(id) === turn) this.#turnById.delete(id);
        turn.onEnd?.(turn.outage);
      }
    }
  }
}

function createTurn<Kind>(kind: Kind | undefined, start: Turn<Kind>['start']): Turn<Kind> {
  return { kind, start, unfinishedCount: 0, outage: undefined, onEnd: undefined };
}

/** Must be called at most once for a turn, and no call may join the turn afterwards. */
function endOf(turn: Turn<unknown>): Promise<Outage | undefined> {
  return new Promise((resolve) => {
    turn.onEnd = resolve;
  });
}

function latestOutage(a: Outage | undefined, b: Outage | undefined): Outage | undefined {
  return (a?.lastCall ?? 0) < (b?.lastCall ?? 0) ? b : a;
}

function toOutage(failure: unknown, lastCall: number): Outage | undefined {
  // The cluster can come from the other package, `concord` or `concord-client`, which has its own error class.
  const { name, code, message, details } = failure as ConcordError;
  const error = name === 'ConcordError' && new ConcordError(code, message, { details });
  return isUnavailable(error) ? { error, lastCall } : undefined;
}

function toUnsentError({ code, message, details }: ConcordError): ConcordError {
  const text = `the store did not send this call, so a retry is safe; it waited for a call that failed: ${message}`;
  return new ConcordError(code, text, { definite: true, details });
}
