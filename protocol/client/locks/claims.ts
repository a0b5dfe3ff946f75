/** What the session holds, locks and permits: how these are acquired and released, and how they are lost when the session may have ended. */
import { ConcordError } from '../../errors.js';
import type { ArgumentOf, OperationName } from '../../operations.js';
import { termsOf, timeWithWait } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { type Life, PERMISSION_LOST } from './life.js';
import { Unsure } from './unsure.js';

// Tests of a program may replace the global.
const { queueMicrotask } = globalThis;

/** Claims that one client may hold at once. */
const HELD_MAX = 1 << 18;

/** A lock or permits, held for a program. */
export interface Claim {
  readonly life: Life;
  /** Lists the claim as held: here, and with its owner. */
  keep(): void;
  /** The claim is not held any more. */
  forget(): void;
  /** Tells the cluster to release the claim, in case it still counts as held there. */
  giveBack(): void;
}

/** Hears which claims are kept and lost. */
export interface Witness {
  kept(claim: Claim): void;
  /** The session has ended, or may have, and these claims with it. */
  lost(claims: readonly Claim[]): void;
}

/** What becomes of a grant: `take` gives it to the program, `giveBack` returns it unused. */
export interface Grant<T> {
  take(receipt: CallResponse): T;
  giveBack(receipt: CallResponse): void;
}

/** The claims of one client. */
export class Claims {
  readonly #connection: ClusterConnection;
  readonly #witness: Witness;
  readonly #held = new Set<Claim>();
  readonly #unsure: Unsure;

  constructor(connection: ClusterConnection, witness: Witness) {
    this.#connection = connection;
    this.#witness = witness;
    this.#unsure = new Unsure(connection.alarms);
  }

  /** True while the session surely lives. Once the clock says that it may have ended, all claims are lost at this moment. */
  look(): boolean {
    return this.#connection.session.sure();
  }

  /**
   * Runs a command that ends in a grant, within the time for a call and `wait_ms`. If the caller has given up by then, the grant is given back.
   * @throws ConcordError at once, for what is wrong before anything is sent
   */
  grant<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions,
    wait_ms: number,
    { take, giveBack }: Grant<T>,
  ): Promise<T> {
    // Lost claims have to be released before a new one is asked for. Their timer may be late, so look at the clock.
    const now_ms = this.#connection.alarms.now();
    this.#connection.session.sure(now_ms);
    if (this.#held.size >= HELD_MAX)
      throw new ConcordError('LOCK_LIMIT', `this client has reached its limit of ${HELD_MAX} held locks and permits`);
    const timeout_ms = timeWithWait(options.timeout_ms, this.#connection.settings.timeout_ms, wait_ms);
    const { signal } = termsOf(options, timeout_ms);
    const until_ms = now_ms + timeout_ms;
    const whenSure = (receipt: CallResponse): T | Promise<T> => {
      if (this.look()) return take(receipt);
      return this.#unsure.wait(
        until_ms,
        signal,
        () => take(receipt),
        () => giveBack(receipt),
      );
    };
    const granted = this.#connection.run(name, argument, { ...options, timeout_ms }, whenSure, { late: giveBack });
    // A promise that is resolved with a promise takes over its value.
    return granted as Promise<T>;
  }

  /** Runs a command that is done even if the caller gives up. `take` gets the result, in time or late. */
  steadfast<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    take: (receipt: CallResponse) => T,
  ): Promise<T> {
    return this.#connection.run(name, argument, options, take, { steadfast: true, late: take });
  }

  /** Releases `claim`, as `Hold.release` says. */
  async release<N extends OperationName>(
    claim: Claim,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
  ): Promise<void> {
    const { life } = claim;
    life.need();
    life.release();
    this.#remove(claim);
    try {
      await this.steadfast(name, argument, options, ignore);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      // The end of the session has released the claim.
      if (error.code === 'SESSION_EXPIRED') return;
      if (error.code === 'NOT_HOLDER') {
        const loss = life.lose('release() found that the cluster no longer lists this owner as a holder');
        life.tell();
        throw loss;
      }
      if (error.code === 'FORBIDDEN') {
        // The cluster may have taken the claim already. If only the call's fence was forbidden, a plain release ends it.
        this.lose([claim], PERMISSION_LOST);
        claim.giveBack();
      } else if (error.definite) this.#resume(claim);
      throw error;
    }
  }

  /** As `steadfast`, but nobody waits for the result. */
  send<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    take: (receipt: CallResponse) => void = ignore,
  ): void {
    this.steadfast(name, argument, undefined, take).catch(ignore);
  }

  add(claim: Claim): void {
    this.#held.add(claim);
    this.#witness.kept(claim);
  }

  /** These claims are lost. `why`: for the errors of their handles. */
  lose(claims: readonly Claim[], why: string): void {
    for (const claim of claims) {
      claim.life.lose(why);
      this.#remove(claim);
    }
    // Abort listeners run the program's own code, so call them later.
    queueMicrotask(() => {
      for (const { life } of claims) life.tell();
    });
  }

  /**
   * The session may have ended: all claims are lost. They are also released, before any new request. If the session lives after all, other clients need not
   * wait for locks that nobody uses.
   */
  endanger(): void {
    const claims = [...this.#held];
    this.lose(claims, 'the client could not renew its session in time, so the session may have expired');
    for (const claim of claims) claim.giveBack();
    this.#witness.lost(claims);
  }

  /** The session surely lives again: grants that have waited for this are handed out. */
  renewed(): void {
    this.#unsure.sure();
  }

  /** The session has ended, and all claims with it. */
  ended(session: number): void {
    const claims = [...this.#held];
    this.lose(claims, `session ${session} has ended`);
    this.#unsure.fail(
      new ConcordError('LOCK_LOST', `the lock or permits were granted, but session ${session} has since ended`),
    );
    this.#witness.lost(claims);
  }

  /** The client closes, and its session ends. */
  close(): void {
    this.lose([...this.#held], 'the client was closed');
    this.#unsure.fail(new ConcordError('CLOSED'));
  }

  /** A release was refused, and the claim is still held. */
  #resume(claim: Claim): void {
    if (this.look()) {
      claim.life.resume();
      claim.keep();
      return;
    }
    claim.life.lose('the release failed, and the session may have expired');
    claim.giveBack();
  }

  #remove(claim: Claim): void {
    this.#held.delete(claim);
    claim.forget();
  }
}

function ignore(): void {}
