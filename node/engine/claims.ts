/**
 * Claims are a session's waiting commands and holds (such as locks) in a Raft group. A claim needs its permission for
 * as long as it lasts. Services only list their claims; `GroupMachine` ends those whose permission was revoked.
 */
import {
  type AccessRequirement,
  formatRequirement,
  type Permission,
} from '../../protocol/schema/primitives/permissions.js';
import type { Revocation } from './log-entries.js';
import { findMissingPermission } from './permissions.js';
import { type Effects, type Outcome, type Position, rejection } from './service.js';

export interface Claim {
  readonly session: number;
  readonly requirement: AccessRequirement;
  /** If a log entry already ends this many claims of the service, a later entry ends this claim and the following. */
  readonly perEntry_max?: number;
}

/** A waiting command. A command that needs several permissions is listed once for each. */
export interface WaitClaim extends Claim {
  readonly lane: number;
}

/** Something that a session holds: a lock, semaphore permits, an in-flight message or a cache line. */
export interface HoldClaim extends Claim {
  /** Releases this hold. Other holds may have ended since this hold was listed. */
  end(at: Position, effects: Effects): void;
}

/** A service whose operations can leave waiting commands or holds, such as locks. They are declared as `lasting`. */
export interface ClaimSource {
  /** Lists the sessions' waiting commands. The order must depend only on the stored rows and on `sessions`. */
  waitClaims?(sessions: ReadonlySet<number>): Iterable<WaitClaim>;
  /** Lists what the sessions hold in this service. The order must depend only on the stored rows and on `sessions`. */
  holdClaims?(sessions: ReadonlySet<number>): Iterable<HoldClaim>;
}

/** Finds the waiting commands and holds, such as locks, that are forbidden after users have lost permissions. */
export class RevocationCheck {
  readonly sessions: ReadonlySet<number>;
  /** True if `findForbidden` has stopped at a claim's `perEntry_max`. */
  isIncomplete = false;
  readonly #permissionsBySession = new Map<number, readonly Permission[]>();

  constructor(revocations: readonly Revocation[]) {
    for (const { rights, sessions } of revocations)
      for (const session of sessions) this.#permissionsBySession.set(session, rights);
    this.sessions = new Set(this.#permissionsBySession.keys());
  }

  /** Lists the claims that lack their permission, in a new array so that the caller can end them while iterating. */
  findForbidden<C extends Claim>(claims: Iterable<C> = []): C[] {
    const found: C[] = [];
    for (const claim of claims)
      if (
        findMissingPermission(this.#permissionsBySession.get(claim.session) ?? [], [claim.requirement], () => true) !==
        undefined
      ) {
        if (found.length === claim.perEntry_max) {
          this.isIncomplete = true;
          break;
        }
        found.push(claim);
      }
    return found;
  }
}

export function rejectRevokedWait({ requirement }: Claim): Outcome {
  const needs = formatRequirement(requirement);
  return rejection('FORBIDDEN', `the permission \`${needs}\` was revoked while the command waited`, { needs });
}
