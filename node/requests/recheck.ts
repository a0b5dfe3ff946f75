/**
 * Applies a change of users to this node's open connections: their logins, subscriptions and waiting requests.
 * Commands that wait in a Raft group are ended through its log instead (see `PermissionRevoker`).
 */

import { ConcordError } from '../../protocol/errors.js';
import type { Scheduler } from '../../protocol/platform/env.js';
import type { Connection } from '../../protocol/wire/connection.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import type { Login } from '../network/client.js';
import type { ClientConnection } from '../network/clients.js';
import type { NodeNetwork } from '../network/network.js';
import type { Groups } from '../replication/groups/groups.js';
import { type AccessState, accessStateOf, checkLogin, checkPermissions } from './access.js';
import { isRestricted } from './admin-permissions.js';
import { requiredAccessOf } from './required-permissions.js';
import type { SubscriptionTable } from './subscriptions.js';

/**
 * Delay before closing a connection whose user or secret was removed; new requests are rejected. The client can still
 * learn that its waits and locks have ended or, if it has a newer secret, receive its in-flight responses.
 */
const REVOKED_CLOSE_DELAY_MS = 300;

const SHARED_CORRELATION_MESSAGE =
  "the user's permissions changed while several requests shared this correlation ID: use a unique ID for each request";
const SUBSCRIPTION_ACCESS = requiredAccessOf({ kind: 'subscribe', correlation: 0, interval_ms: 1 });

export interface RecheckHost {
  readonly env: { readonly scheduler: Scheduler };
  readonly status: {
    revoke(connection: Connection, reason: string): void;
    setRestricted(connection: Connection, isRestricted: boolean): void;
  };
  readonly subscriptions: Pick<SubscriptionTable, 'revoke'>;
  readonly groups: Groups;
  readonly network: NodeNetwork;
}

/** Rechecks the logins and permissions of the connections of `users`, or of all users if it is null. */
export function recheckConnections(host: RecheckHost, users: ReadonlySet<string> | null): void {
  if (host.groups.coordination.suspended) return;
  const state = accessStateOf(host.groups);
  for (const client of [...host.network.clients.all()])
    if (client.login !== null && (users?.has(client.login.user) ?? true))
      recheckConnection(host, state, client, client.login);
}

function recheckConnection(host: RecheckHost, state: AccessState, client: ClientConnection, login: Login): void {
  const { connection } = client;
  const loginError = checkLogin(state, login);
  const subscriptionError = loginError ?? checkPermissions(state, login.user, SUBSCRIPTION_ACCESS);
  if (subscriptionError === null) host.status.setRestricted(connection, isRestricted(state.users, login.user));
  else host.status.revoke(connection, subscriptionError.message);
  host.subscriptions.revoke(client, (access) => loginError ?? checkPermissions(state, login.user, access));
  if (loginError !== null)
    host.env.scheduler.after(REVOKED_CLOSE_DELAY_MS, () =>
      loginError.code === 'LOGIN_FAILED'
        ? connection.refuse(loginError.code, loginError.message, loginError.details)
        : connection.end(),
    );
  client.cancel((request) => {
    if (request === null) return new ConcordError('FORBIDDEN', SHARED_CORRELATION_MESSAGE, { definite: false });
    const { description, kind } = request;
    // A command may already be proposed, so the Raft log decides its outcome.
    if (kind === 'command') return null;
    const error = checkPermissions(state, login.user, description);
    if (error === null || error.code === 'RETRY') return null;
    return new ConcordError(error.code, error.message, {
      details: error.details,
      definite: !canTakeEffectAfterCancel(kind),
    });
  });
}

/** True if a cancelled request may still take effect. A file append cannot, because it needs a later `file.put`. */
function canTakeEffectAfterCancel(kind: WireMessage['kind']): boolean {
  return kind === 'cache_write' || kind === 'admin';
}
