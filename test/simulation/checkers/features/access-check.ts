/**
 * Checks permissions. Each node authorizes a request against its own replica of the coordination group, so a change
 * takes effect once the nodes have applied it. While a change is in flight, either the old or the new permissions can
 * apply.
 */
import type { Permission } from '../../../../protocol/schema/primitives/permissions.js';
import { InvariantViolation } from '../invariant-violation.js';

/** A user's permissions, starting at one log index of the coordination group. */
export interface PermissionGrant {
  readonly index: number;
  /** The permissions, which contain no wildcards. Null if the user was removed. */
  readonly rights: readonly Permission[] | null;
}

/** A completed request of a user, with the range of log indexes whose permissions could have applied to it. */
export interface AccessAttempt {
  readonly description: string;
  readonly required: Permission;
  /** 'ok', or the error code. */
  readonly code: string;
  /** A coordination group log index that every node able to serve the request had applied before the request began. */
  readonly appliedIndexAtStart: number;
  /**
   * An index of the coordination group that the nodes had applied before the client connected. It is the lower bound
   * for LOGIN_FAILED, because a failed login makes all further calls fail.
   */
  readonly appliedIndexAtConnect: number;
  /** The commit index of the coordination group when the request completed. */
  readonly commitIndexAtEnd: number;
  /** True for a blocking command. If its user is removed, it can fail with FORBIDDEN before the connection closes. */
  readonly canWait?: boolean;
  /**
   * For a blocking consume that received a message: an index of the coordination group that the nodes had applied
   * before the message was sent. If the permission was revoked by then, the message must not be delivered, even if the
   * consume began earlier.
   */
  readonly appliedIndexAtSend?: number;
}

/**
 * Checks a request's outcome against `grants`, which are in log order. Returns true if only one outcome was correct.
 * @throws InvariantViolation
 */
export function checkAccessAttempt(grants: readonly PermissionGrant[], attempt: AccessAttempt): boolean {
  const { description, required, code, commitIndexAtEnd } = attempt;
  const from =
    code === 'LOGIN_FAILED'
      ? attempt.appliedIndexAtConnect
      : Math.max(attempt.appliedIndexAtStart, attempt.appliedIndexAtSend ?? 0);
  const possible = [
    grants.findLast(({ index }) => index <= from)?.rights ?? null,
    ...grants.filter(({ index }) => index > from && index <= commitIndexAtEnd).map(({ rights }) => rights),
  ];
  const allowedCodes = new Set(possible.map((rights) => expectedOutcome(required, rights)));
  if (attempt.canWait && allowedCodes.has('LOGIN_FAILED')) allowedCodes.add('FORBIDDEN');
  if (!['ok', 'FORBIDDEN', 'LOGIN_FAILED'].includes(code)) return false;
  if (!allowedCodes.has(code))
    throw new InvariantViolation(
      `Permissions: ${description} returned ${code}, expected ${[...allowedCodes].join(' or ')} (entries ${from} to ${commitIndexAtEnd} of c)`,
    );
  return allowedCodes.size === 1;
}

function expectedOutcome(required: Permission, rights: PermissionGrant['rights']): string {
  if (rights === null) return 'LOGIN_FAILED';
  const covers = ({ level, kind, names }: Permission) =>
    kind === required.kind && names === required.names && (level === 'write' || level === required.level);
  return rights.some(covers) ? 'ok' : 'FORBIDDEN';
}
