/**
 * Checks permissions. Each node checks a request against its own replica of `c`, so a change has taken effect once the
 * nodes have applied it. While a change is in flight, either the old or the new permissions can decide.
 */
import type { Permission } from '../../../protocol/rights.js';
import { InvariantViolation } from '../promise.js';

/** The permissions of a user from one entry of `c` on. */
export interface PermissionGrant {
  readonly index: number;
  /** Without wildcards. Null if the user was removed. */
  readonly rights: readonly Permission[] | null;
}

/** A request of a user that has ended. */
export interface AccessAttempt {
  readonly description: string;
  readonly required: Permission;
  /** 'ok', or the error code. */
  readonly code: string;
  /** An index of `c` that every node that could serve the request had applied before the request began. */
  readonly from: number;
  /** The same as `from`, but before the client connected. After a failed login the library fails all further calls. */
  readonly connectedFrom: number;
  /** The commit index of `c` when the request ended. */
  readonly to: number;
  /** True for a command that can wait. The removal of its user can end it with FORBIDDEN, before the connection closes. */
  readonly canWait?: boolean;
  /**
   * For a wait that received a message: the same as `from`, but before the message was sent. Permissions that were
   * revoked by then must not deliver it, even if the wait began earlier.
   */
  readonly sentFrom?: number;
}

/** `grants`: in log order. Returns true if the permissions left only one correct outcome. @throws BrokenPromise */
export function checkAccessAttempt(grants: readonly PermissionGrant[], attempt: AccessAttempt): boolean {
  const { description, required, code, to } = attempt;
  const from = code === 'LOGIN_FAILED' ? attempt.connectedFrom : Math.max(attempt.from, attempt.sentFrom ?? 0);
  const possible = [
    grants.findLast(({ index }) => index <= from)?.rights ?? null,
    ...grants.filter(({ index }) => index > from && index <= to).map(({ rights }) => rights),
  ];
  const allowedCodes = new Set(possible.map((rights) => expectedOutcome(required, rights)));
  if (attempt.canWait && allowedCodes.has('LOGIN_FAILED')) allowedCodes.add('FORBIDDEN');
  if (!['ok', 'FORBIDDEN', 'LOGIN_FAILED'].includes(code)) return false;
  if (!allowedCodes.has(code))
    throw new InvariantViolation(
      `Permissions: ${description} returned ${code}, expected ${[...allowedCodes].join(' or ')} (entries ${from} to ${to} of c)`,
    );
  return allowedCodes.size === 1;
}

function expectedOutcome(required: Permission, rights: PermissionGrant['rights']): string {
  if (rights === null) return 'LOGIN_FAILED';
  const covers = ({ level, kind, names }: Permission) =>
    kind === required.kind && names === required.names && (level === 'write' || level === required.level);
  return rights.some(covers) ? 'ok' : 'FORBIDDEN';
}
