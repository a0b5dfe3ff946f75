/** Whether a client may have what it asks for. Whoever showed the certificate of a node may, and everybody where there are none. */
import { ConcordError } from '../../protocol/errors.js';
import { formatRequirement } from '../../protocol/rights.js';
import { hashSecret, parseSecret } from '../../protocol/secret.js';
import type { Groups } from '../groups/groups.js';
import type { Login, RequestDescription } from '../network/client.js';
import type { SessionService } from '../services/sessions.js';
import { findMissingPermission } from '../services/users/rights.js';
import type { User, UserService } from '../services/users/users.js';

/** State of `c`, as far as this node has applied it. */
export interface AccessState {
  /** Up to this index. */
  readonly knownIndex: number;
  readonly users: UserService;
  readonly sessions: SessionService;
}

export function accessStateOf({ coordination, users, sessions }: Groups): AccessState {
  return { knownIndex: coordination.readableIndex, users, sessions };
}

/** So long others may take to say what this node has not heard yet, ms. */
const CATCH_UP_MS_MAX = 2000;

/**
 * A user who was made a moment ago may not have come here yet: before a secret is refused, `c` is asked once. What is wrong with it is not told, so nobody
 * learns which users there are.
 */
export function logIn(groups: Groups, now: number, secret: Buffer, done: (result: Login | ConcordError) => void): void {
  const user = parseSecret(secret.toString())?.user;
  const failed = new ConcordError('LOGIN_FAILED');
  if (user === undefined) {
    done(failed);
    return;
  }
  const login: Login = { user, hash: hashSecret(secret) };
  const isKnown = () => !groups.coordination.suspended && groups.users.verifySecret(user, login.hash);
  if (isKnown()) done(login);
  else groups.coordination.confirmRead(now + CATCH_UP_MS_MAX, (error) => done(error ?? (isKnown() ? login : failed)));
}

/** For each login, the row of its user in which its secret was last found. */
const verifiedRows = new WeakMap<Login, User>();

/** LOGIN_FAILED if the user was removed. STOPPING, which makes a client reconnect, if only the secret was forgotten. */
export function checkLogin({ users, knownIndex }: AccessState, login: Login): ConcordError | null {
  const { user, hash } = login;
  const row = users.find(user);
  // Every change replaces the row, so the hashes need to be compared only once per change.
  if (row !== undefined && verifiedRows.get(login) === row) return null;
  if (row === undefined) return userRemovedError(user, knownIndex);
  if (!users.verifySecret(user, hash))
    return new ConcordError('STOPPING', `this secret of user ${user} was revoked: reconnect with a current secret`);
  verifiedRows.set(login, row);
  return null;
}

/** Why the user's present permissions do not cover the request, or null. */
export function checkPermissions(
  { knownIndex, users, sessions }: AccessState,
  user: string,
  { description, needs, principal }: RequestDescription,
): ConcordError | null {
  const rights = users.find(user)?.rights;
  if (rights === undefined) return userRemovedError(user, knownIndex);
  if (principal !== null && principal !== user)
    return new ConcordError(
      'FORBIDDEN',
      `the command names ${principal || 'no user'} as its sender, but the connection is authenticated as ${user}`,
    );
  // Whose it is can be told once this node has heard of it.
  if (needs.some((need) => 'session' in need && need.session > knownIndex))
    return new ConcordError('RETRY', 'this node does not know the session yet: retry shortly');
  const ownsSession = (session: number) => !sessions.isOpen(session) || sessions.userOf(session) === user;
  const missing = findMissingPermission(rights, needs, ownsSession);
  if (missing === undefined) return null;
  const details = { user, operation: description, needs: formatRequirement(missing) };
  return new ConcordError(
    'FORBIDDEN',
    `${description}: user ${user} lacks the permission \`${formatRequirement(missing)}\``,
    {
      details,
    },
  );
}

function userRemovedError(user: string, known: number): ConcordError {
  return new ConcordError('LOGIN_FAILED', `user ${user} was removed`, { details: { removedAt: known } });
}
