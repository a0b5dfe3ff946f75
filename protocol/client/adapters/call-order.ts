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

/** The deletion of all ids of a store, which can take many seconds. */
export interface Sweep {
  run(): Promise<void>;
  /** Deletes `id` ahead of the others, after which `run()` leaves it alone. Only the first call has an effect. */
  deleteEarly(id: string): Promise<void>;
}

/** Consecutive calls that run concurrently. */
interface Turn<Kind> {
  readonly kind: Kind | undefined;
  /** Resolves when the earlier turns have ended. Undefined if there were none. */
  readonly start: Promise<Outage | undefined> | undefined;
  /** The earlier sweeps that had not ended when the turn was created. */
  readonly sweeps: readonly Sweep[];
  earlyDeletions?: Promise<unknown>;
  unfinishedCount: number;
  outage?: Outage | undefined;
  /** Set when a later call waits for the turn, which no call can then join. */
  end?: Promise<Outage | undefined>;
  onEnd?: (outage: Outage | undefined) => void;
}

/** Consecutive calls of the same `Kind` do not wait for each other, so they must commute or be ordered by the cache. */
export class CallOrder<Kind> {
  /** The last unfinished turn of each id. */
  readonly #turnById = new Map<string, Turn<Kind>>();
  readonly #turnBySweep = new Map<Sweep, Turn<Kind>>();
  #lastCall = 0;

  /** If true, `run()` calls its action synchronously. */
  startsAtOnce(id: string, kind: Kind): boolean {
    const last = this.#turnById.get(String(id));
    if (last === undefined) return this.#turnBySweep.size === 0;
    return kind === this.lastKind(id) && last.start === undefined && last.sweeps.length === 0;
  }

  /** Returns the kind that a call needs to run concurrently with the previous call for `id`. */
  lastKind(id: string): Kind | undefined {
    const last = this.#turnById.get(String(id));
    return last?.end === undefined ? last?.kind : undefined;
  }

  /** Runs `action` after the earlier calls for the id. Without a `kind`, it runs concurrently with none of them. */
  run<R>(rawId: string, kind: Kind | undefined, action: (id: string) => Promise<R>): Promise<R> {
    const id = String(rawId);
    const last = this.#turnById.get(id);
    const turn: Turn<Kind> =
      last && kind !== undefined && kind === this.lastKind(id)
        ? last
        : { kind, start: last && endOf(last), sweeps: [...this.#turnBySweep.keys()], unfinishedCount: 0 };
    this.#turnById.set(id, turn);
    return this.#runInTurn(turn, id, action);
  }

  /** Runs `list` after all earlier calls. Like a SCAN in Redis, it delays no later call, and can see its effect. */
  runListing<R>(list: () => Promise<R>): Promise<R> {
    return this.#runInTurn(this.#createTurnAfterAll(), '', list);
  }

  /** Runs `sweep` after all earlier calls. A later call waits only for the deletion of its own id. */
  async runSweep(sweep: Sweep): Promise<void> {
    const turn = this.#createTurnAfterAll();
    this.#turnBySweep.set(sweep, turn);
    await this.#runInTurn(turn, '', () => sweep.run(), sweep);
  }

  #createTurnAfterAll(): Turn<Kind> {
    const ends = Promise.all([...this.#turnById.values(), ...this.#turnBySweep.values()].map(endOf));
    const start = ends.then((outages) => outages.reduce(latestOutage, undefined));
    return { kind: undefined, start, sweeps: [], unfinishedCount: 0 };
  }

  async #runInTurn<R>(turn: Turn<Kind>, id: string, action: (id: string) => Promise<R>, sweep?: Sweep): Promise<R> {
    const call = ++this.#lastCall;
    turn.unfinishedCount++;
    const outage = turn.start && (await turn.start);
    // Otherwise, each waiting call would add its own timeout to the wait of the next call.
    const isAbandoned = outage !== undefined && call <= outage.lastCall;
    const lastCall = this.#lastCall;
    try {
      if (isAbandoned) throw toUnsentError(outage.error);
      if (turn.sweeps.length > 0) {
        turn.earlyDeletions ??= Promise.all(turn.sweeps.map((s) => this.#turnBySweep.has(s) && s.deleteEarly(id)));
        await turn.earlyDeletions;
      }
      return await action(id);
    } catch (error) {
      turn.outage = latestOutage(turn.outage, isAbandoned ? outage : toOutage(error, lastCall));
      throw error;
    } finally {
      if (--turn.unfinishedCount === 0) {
        if (sweep) this.#turnBySweep.delete(sweep);
        if (this.#turnById.get(id) === turn) this.#turnById.delete(id);
        turn.onEnd?.(turn.outage);
      }
    }
  }
}

function endOf(turn: Turn<unknown>): Promise<Outage | undefined> {
  turn.end ??= new Promise((resolve) => {
    turn.onEnd = resolve;
  });
  return turn.end;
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
