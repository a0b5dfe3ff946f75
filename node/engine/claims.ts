/**
 * Claims are a session's waiting commands and holds (such as locks) in a Raft group. A claim needs its permission for
 * as long as it lasts. Services only list their claims; `Revocations` ends those whose permission was revoked.
 */
import {
  type AccessRequirement,
  formatRequirement,
  type Permission,
} from '../../protocol/schema/primitives/permissions.js';
import type { Revocation } from './log-entries.js';
import { findMissingPermission } from './permissions.js';
import { RULES_V11 } from './rules.js';
import { type CommandId, type Effects, type Position, type Rejection, rejection } from './service.js';

export interface Claim {
  readonly session: number;
  readonly requirement: AccessRequirement;
  /** Before `RULES_V6`: if an entry already ends this many claims of the service, a later entry ends the rest. */
  readonly perEntry_max?: number;
}

/** A waiting command. A command that needs several permissions is listed once for each. */
export interface WaitClaim extends Claim {
  readonly lane: number;
}

/** Identifies a hold among a session's holds in one service. The service defines its meaning and order. */
export type ClaimPosition = readonly [number: number, name: string];

export const FIRST_CLAIM: ClaimPosition = [0, ''];

export interface HoldScan {
  /** The position at which the listing of each session begins. */
  readonly from: ClaimPosition;
  /** If holds have no position of their own, a service lists only the first `count_max` that are forbidden. */
  readonly count_max: number;
  isForbidden(claim: Claim): boolean;
}

/** Something that a session holds: a lock, semaphore permits, an in-flight message or a cache line. */
export interface HoldClaim extends Claim {
  readonly position: ClaimPosition;
  /** Releases this hold. Other holds may have ended since this hold was listed. */
  end(at: Position, effects: Effects): void;
}

/** A service whose operations can leave waiting commands or holds, such as locks. They are declared as `lasting`. */
export interface ClaimSource {
  /** Returns the permissions that a command needs, or none if the command does not wait in this service. */
  waitClaims?(command: CommandId): readonly AccessRequirement[];
  /** Yields the sessions' holds, which can end during the loop. The order must depend only on the stored rows. */
  holdClaims?(sessions: ReadonlySet<number>, scan: HoldScan): Iterable<HoldClaim>;
}

/** Finds the waiting commands and holds, such as locks, that are forbidden after users have lost permissions. */
export class RevocationCheck {
  readonly sessions: ReadonlySet<number>;
  /** True if `findForbidden` has stopped at a claim's `perEntry_max`. */
  isIncomplete = false;
  readonly #permissionsBySession = new Map<number, readonly Permission[]>();

  readonly rulesVersion: number;

  constructor(revocations: readonly Revocation[], rulesVersion: number) {
    this.rulesVersion = rulesVersion;
    for (const { rights, sessions } of revocations)
      for (const session of sessions) this.#permissionsBySession.set(session, rights);
    this.sessions = new Set(this.#permissionsBySession.keys());
  }

  readonly isForbidden = ({ session, requirement }: Claim): boolean =>
    underRules([requirement], this.rulesVersion).some((needed) =>
      isForbiddenBy(this.#permissionsBySession.get(session) ?? [], needed),
    );

  /** Lists the claims that lack their permission, in a new array so that the caller can end them while iterating. */
  findForbidden<C extends Claim>(claims: Iterable<C> = []): C[] {
    const found: C[] = [];
    for (const claim of claims)
      if (this.isForbidden(claim)) {
        if (found.length === claim.perEntry_max) {
          this.isIncomplete = true;
          break;
        }
        found.push(claim);
      }
    return found;
  }
}

/**
 * Before `RULES_V11`, a queue needs `write` once, in place of `consume` and `produce`, and nothing suffices instead.
 */
export function underRules(
  requirements: readonly AccessRequirement[],
  rulesVersion: number,
): readonly AccessRequirement[] {
  if (rulesVersion >= RULES_V11) return requirements;
  return requirements.flatMap((requirement): AccessRequirement[] => {
    if (!('name' in requirement) || requirement.name === null) return [requirement];
    const { level, since = 0 } = requirement;
    if (since > rulesVersion) return [];
    return [{ ...requirement, level: level === 'read' ? level : 'write', or: [] }];
  });
}

export function isForbiddenBy(permissions: readonly Permission[], requirement: AccessRequirement): boolean {
  return findMissingPermission(permissions, [requirement], () => true) !== undefined;
}

export function rejectRevokedWait({ requirement }: Claim): Rejection {
  const needs = formatRequirement(requirement);
  return rejection('FORBIDDEN', `the permission \`${needs}\` was revoked while the command waited`, { needs });
}
