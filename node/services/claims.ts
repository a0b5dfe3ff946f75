/**
 * What sessions have in a Raft group beyond the request that was checked: waiting commands and holds. Each needs a
 * permission for as long as it lasts. Services only list their claims; group-machine.ts ends the forbidden ones.
 */
import { type AccessRequirement, formatRequirement, type Permission } from '../../protocol/rights.js';
import type { Revocation } from './entry.js';
import { type Effects, type Outcome, type Position, rejection } from './machine.js';
import { findMissingPermission } from './users/rights.js';

export interface Claim {
  readonly session: number;
  readonly need: AccessRequirement;
}

/** A pending command. A command that needs several permissions is listed once for each. */
export interface WaitClaim extends Claim {
  readonly lane: number;
}

/** A lock, permits, an in-flight message or a cache line. */
export interface HoldClaim extends Claim {
  /** Takes the hold from its session. Other holds may have ended since it was listed. */
  end(at: Position, effects: Effects): void;
}

/** A service with operations that are declared `lasting`. */
export interface ClaimSource {
  /** The commands of these sessions that wait here. The order must depend only on the rows and on `sessions`. */
  waitClaims?(sessions: ReadonlySet<number>): Iterable<WaitClaim>;
  /** What these sessions hold here. The order must depend only on the rows and on `sessions`. */
  holdClaims?(sessions: ReadonlySet<number>): Iterable<HoldClaim>;
}

/** Finds the claims that users' permissions no longer cover, for a leader's checks and when a revocation is applied. */
export class RevocationCheck {
  readonly sessions: ReadonlySet<number>;
  readonly #rights = new Map<number, readonly Permission[]>();

  constructor(revocations: readonly Revocation[]) {
    for (const { rights, sessions } of revocations) for (const session of sessions) this.#rights.set(session, rights);
    this.sessions = new Set(this.#rights.keys());
  }

  /** Returns a copy, so that the caller can end the claims while it iterates. */
  findForbidden<C extends Claim>(claims: Iterable<C> = []): C[] {
    const found: C[] = [];
    for (const claim of claims)
      if (findMissingPermission(this.#rights.get(claim.session) ?? [], [claim.need], () => true) !== undefined)
        found.push(claim);
    return found;
  }
}

/** The outcome of a wait that has lost its permission. */
export function rejectRevokedWait({ need }: Claim): Outcome {
  const needs = formatRequirement(need);
  return rejection('FORBIDDEN', `the permission \`${needs}\` was revoked while the command waited`, { needs });
}
