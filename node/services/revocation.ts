/** Finds the claims that users' permissions no longer cover. Leaders use it to look, and state machines to apply. */
import { needText, type Right } from '../../protocol/rights.js';
import type { Claim } from './claims.js';
import type { Revocation } from './entry.js';
import { type Outcome, refusal } from './machine.js';
import { missingOf } from './users/rights.js';

export class RevocationCheck {
  readonly sessions: ReadonlySet<number>;
  readonly #rights = new Map<number, readonly Right[]>();

  constructor(revocations: readonly Revocation[]) {
    for (const { rights, sessions } of revocations) for (const session of sessions) this.#rights.set(session, rights);
    this.sessions = new Set(this.#rights.keys());
  }

  /** Returns a copy, so that the caller can end the claims while it iterates. */
  forbidden<C extends Claim>(claims: Iterable<C> = []): C[] {
    const found: C[] = [];
    for (const claim of claims)
      if (missingOf(this.#rights.get(claim.session) ?? [], [claim.need], () => true) !== undefined) found.push(claim);
    return found;
  }
}

/** The outcome of a wait that has lost its permission. */
export function revokedWait({ need }: Claim): Outcome {
  const needs = needText(need);
  return refusal('FORBIDDEN', `the permission \`${needs}\` was revoked while the command waited`, { needs });
}
