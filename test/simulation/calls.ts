/** Checks every call of simulated clients: its outcome has to be allowed, in time, and true. */
import { decodeEntry } from '../../node/services/entry.js';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { SimulatedCluster } from './cluster.js';
import { FAIR } from './fair.js';
import { BrokenPromise } from './promise.js';

/** A call may end at most this long after its time-out, by the slowest clock, ms. */
const LATE_MS = 60;
const SLOWEST_CLOCK = 0.95;
/** Outcomes that even a patient call may have: the session has ended, or the disk is full. */
const NO_PATIENCE_HELPS: ReadonlySet<string> = new Set(['ok', 'SESSION_EXPIRED', 'NO_SPACE']);
/** A call, and what is expected of it. */
export interface Asking {
  /** In a few words. */
  readonly what: string;
  /** Longest duration of the call by its client's clock, waits included, ms. */
  readonly time_ms: number;
  /** True when the time-out is longer than any fault lasts, so that the call has to succeed. */
  readonly patient: boolean;
  /** Further codes that are allowed for this call, even if it is patient. */
  readonly fair?: ReadonlySet<string>;
}

/** An answer; and if it tells that, the group that gave the answer, and the index of its log. */
export interface Told<T> {
  readonly output: T;
  readonly from?: { readonly group: string; readonly index: number };
}

/** Is told how the call ended, at that very moment. */
export interface Record<T> {
  ok(output: T): void;
  refused(code: string): void;
  unknown(code: string): void;
}

/** All calls of a run. */
export class Calls {
  /** Number of calls, and of those that succeeded. */
  asked = 0;
  succeeded = 0;
  readonly #cluster: SimulatedCluster;
  /** Group -> the highest index of its log with which a call was answered. */
  readonly #answeredAt = new Map<string, number>();

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  /** The code that the call ended in, or 'ok'. @throws BrokenPromise */
  async call<T>(client: Cluster, asking: Asking, run: () => Promise<Told<T>>, record: Record<T>): Promise<string> {
    const { time } = this.#cluster;
    const { what, time_ms, patient, fair } = asking;
    const name = client.clientId;
    const process = this.#cluster.processOf(name);
    const stoodStill = process.pauses;
    const session = client.session.id;
    const answeredBefore = new Map(this.#answeredAt);
    const number = this.asked++;
    const started = time.now();
    this.#cluster.note(`${name} ${number} ${what}`);
    let ended = 'ok';
    try {
      const { output, from } = await run();
      if (from !== undefined) this.#answered(from, answeredBefore, `${name} ${what}`);
      record.ok(output);
      this.succeeded++;
      this.#cluster.note(`${name} ${number} ${what} -> ${JSON.stringify(output).replace(/\.+/, '')}`);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      ended = error.code;
      if (error.definite) record.refused(ended);
      else record.unknown(ended);
      this.#cluster.note(`${name} ${number} ${what} -> ${ended}${error.definite ? '' : ', outcome unknown'}`);
    }
    if (ended !== 'ok' && !FAIR.has(ended) && !fair?.has(ended))
      throw new BrokenPromise(`${name} received unexpected error ${ended} for ${what}`);
    if (patient && !NO_PATIENCE_HELPS.has(ended) && !fair?.has(ended))
      throw new BrokenPromise(`${name} ${what} failed with ${ended} although its timeout outlasts all faults`);
    if (ended === 'SESSION_EXPIRED' && session > 0 && !this.#hasEnded(session))
      throw new BrokenPromise(`${name} received SESSION_EXPIRED, but no committed entry expired session ${session}`);
    const late = time.now() - started - time_ms / SLOWEST_CLOCK;
    if (late > LATE_MS && process.pauses === stoodStill)
      throw new BrokenPromise(`Timeouts: ${name} ${what} ended ${late.toFixed(0)} ms after its timeout`);
    return ended;
  }

  /** Checks that no answer is older than one that had been given before the call. @throws BrokenPromise */
  #answered(
    from: { readonly group: string; readonly index: number },
    before: ReadonlyMap<string, number>,
    what: string,
  ) {
    const { group, index } = from;
    const least = before.get(group) ?? 0;
    if (index < least)
      throw new BrokenPromise(
        `stale response: ${what} was served at index ${index}, after an earlier response at index ${least}`,
      );
    this.#answeredAt.set(group, Math.max(this.#answeredAt.get(group) ?? 0, index));
  }

  /** True when a committed entry ends the session. */
  #hasEnded(session: number): boolean {
    return this.#cluster.judge.entries('c').some(({ entry }) => {
      const decoded = decodeEntry(entry);
      return decoded?.kind === 'expire' && decoded.sessions.includes(session);
    });
  }
}
