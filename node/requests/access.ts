/** Authenticates and authorizes clients. Clients with a node's certificate, and clusters without TLS, are exempt. */
import { ConcordError } from '../../protocol/errors.js';
import { formatRequirement } from '../../protocol/schema/primitives/permissions.js';
import { hashSecret, parseSecret } from '../../protocol/secrets/secret.js';
import { alternativesOf, findMissingPermission } from '../engine/permissions.js';
import type { Login, RequestDescription } from '../network/client.js';
import type { Groups } from '../replication/groups/groups.js';
import type { SessionService } from '../services/sessions/sessions.js';
import type { User, UserService } from '../services/users/users.js';
import { listedKindOf } from './scoped-listing.js';

/** The users and sessions of group `c`, as far as this node has applied its log. */
export interface AccessState {
  /** The log index of group `c` up to which `users` and `sessions` are current. */
  readonly coordinationIndex: number;
  readonly users: UserService;
  readonly sessions: SessionService;
}

export function accessStateOf({ coordination, users, sessions }: Groups): AccessState {
  return { coordinationIndex: coordination.readableIndex, users, sessions };
}

/** How long a login waits for this node to catch up with group `c`. */
const LOGIN_CATCH_UP_MS_MAX = 2000;

/**
 * This node may not know a newly created user yet, so it catches up with group `c` once before it rejects a secret. The
 * error gives no reason, so that it does not reveal which users exist.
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
  else
    groups.coordination.confirmRead(now + LOGIN_CATCH_UP_MS_MAX, (error) =>
      done(error === null ? (isKnown() ? login : failed) : explainUnverified(error)),
    );
}

/** The client cannot ask for the cause before it has logged in. */
function explainUnverified(error: ConcordError): ConcordError {
  if (error.code !== 'NOT_LEADER' && error.code !== 'DEADLINE') return error;
  const message = 'the node cannot verify the secret until it is in sync with a quorum of Raft group c';
  return new ConcordError(error.code, `${message}: check that a majority of the nodes is running`);
}

/** For each login, the user row against which its secret was last verified. */
const verifiedUserByLogin = new WeakMap<Login, User>();

/** Returns `LOGIN_FAILED` if the user was removed, or `STOPPING` (the client reconnects) if the secret was revoked. */
export function checkLogin({ users, coordinationIndex }: AccessState, login: Login): ConcordError | null {
  const { user, hash } = login;
  const row = users.find(user);
  // Every change replaces the user's row, so the secret's hash needs to be compared only once per change.
  if (row !== undefined && verifiedUserByLogin.get(login) === row) return null;
  if (row === undefined) return userRemovedError(user, coordinationIndex);
  if (!users.verifySecret(user, hash))
    return new ConcordError('STOPPING', `this secret of user ${user} was revoked: reconnect with a current secret`);
  verifiedUserByLogin.set(login, row);
  return null;
}

export function checkPermissions(
  { coordinationIndex, users, sessions }: AccessState,
  user: string,
  { description, needs, principal }: RequestDescription,
): ConcordError | null {
  const rights = users.find(user)?.rights;
  if (rights === undefined) return userRemovedError(user, coordinationIndex);
  if (principal !== null && principal !== user)
    return new ConcordError(
      'FORBIDDEN',
      `the command names ${principal || 'no user'} as its sender, but the connection is authenticated as ${user}`,
    );
  // The owner of a session can be checked only after this node has applied the entry that opened it.
  if (needs.some((need) => 'session' in need && need.session > coordinationIndex))
    return new ConcordError('RETRY', 'this node does not know the session yet: retry shortly');
  const ownsSession = (session: number) => !sessions.isOpen(session) || sessions.userOf(session) === user;
  const missing = findMissingPermission(rights, needs, ownsSession);
  if (missing === undefined) return null;
  // The user needs a key of a BullMQ queue only because they lack the permission for that queue.
  const [narrowest = missing, ...others] = [
    ...('kind' in missing && missing.kind === 'key' ? [] : [missing]),
    ...alternativesOf(missing),
  ];
  const details = { user, operation: description, needs: formatRequirement(narrowest) };
  const kind = ['read all', 'monitor'].includes(details.needs) ? listedKindOf(description) : undefined;
  const alternatives = others.map((other) => `\`${formatRequirement(other)}\``).join(' or ');
  const alternative =
    kind === undefined
      ? alternatives && `; ${alternatives} also suffices`
      : `; \`read ${kind}=PATTERN\` suffices to list the matching names`;
  const message = `${description}: user ${user} lacks the permission \`${details.needs}\`${alternative}`;
  return new ConcordError('FORBIDDEN', message, { details });
}

function userRemovedError(user: string, knownIndex: number): ConcordError {
  return new ConcordError('LOGIN_FAILED', `user ${user} was removed`, { details: { removedAt: knownIndex } });
}
