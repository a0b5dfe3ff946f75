/** Checks the permissions for each client request, and dispatches it to the component that handles it. */

import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Connection } from '../../protocol/wire/connection.js';
import { type MessageOf, payloadBytesOf, type WireMessage } from '../../protocol/wire/messages.js';
import type { NodeCache } from '../cache/node-cache.js';
import type { RenewalGate } from '../cache/renewal-gate.js';
import type { NodeFiles } from '../files/node-files.js';
import { type Login, type RequestDescription, sendFailure } from '../network/client.js';
import type { ClientConnection } from '../network/clients.js';
import type { Groups } from '../replication/groups/groups.js';
import { accessStateOf, checkLogin, checkPermissions } from './access.js';
import type { AdminHandler } from './admin.js';
import { isMonitoring, isRestricted } from './admin-permissions.js';
import type { AuditLog } from './audit.js';
import type { CommandHandler } from './commands.js';
import { withFileContents } from './file-contents.js';
import { checkAdoption, restrictRequest } from './queue-restrictions.js';
import type { ReadHandler } from './reads.js';
import { requiredAccessOf } from './required-permissions.js';
import { scopeListing } from './scoped-listing.js';
import type { SessionAddresses } from './session-addresses.js';
import { pushFailure, type SubscriptionTable } from './subscriptions.js';
import type { WaitVerification } from './wait-verification.js';

export interface RequestHandlers {
  readonly groups: Groups;
  readonly commands: CommandHandler;
  readonly reads: ReadHandler;
  readonly subscriptions: SubscriptionTable;
  readonly waits: WaitVerification;
  readonly admin: AdminHandler;
  readonly audit: AuditLog;
  readonly sessionAddresses: SessionAddresses;
  readonly status: { subscribe(connection: Connection, interval_ms: number, isRestricted: boolean): void };
  readonly cache: NodeCache;
  readonly renewalGate: RenewalGate;
  readonly files: NodeFiles;
  /** Reports an exception, and returns the error for the request that caused it. */
  reportException(what: string, error: unknown): ConcordError;
  /** Returns an error if this node cannot serve requests for any Raft group now, and otherwise null. */
  checkReady(): ConcordError | null;
  /** Returns an error if clients should send file requests to another node, and otherwise null. */
  checkFilesReady(): ConcordError | null;
}

/** Checks a request against the user's login and permissions, as far as this node has applied them. */
function authorize(
  groups: Groups,
  login: Login,
  message: WireMessage,
  access: RequestDescription,
): ConcordError | null {
  // A restarted node begins with the users of its checkpoint, whose permissions may have been revoked since. They allow
  // only monitoring, which operators need most while group `c` has no leader. A stopped replica cannot catch up, and
  // must accept `skip`.
  const { suspended, hasCaughtUp, stopped } = groups.coordination;
  if (suspended || (!hasCaughtUp && stopped === null && !isMonitoring(message)))
    return new ConcordError('NO_LEADER', 'this node has not loaded the users and their permissions yet');
  const state = accessStateOf(groups);
  return checkLogin(state, login) ?? checkPermissions(state, login.user, access);
}

/** Returns the bytes that a large request keeps in memory until its response, or 0 for a small request. */
function chargedBytesOf(message: WireMessage): number {
  const bytes = payloadBytesOf(message);
  return bytes > LIMITS.light_bytes_max ? bytes : 0;
}

/** Handles a request now, or queues it if the client is over its limits. */
export function serveRequest(handlers: RequestHandlers, client: ClientConnection, message: WireMessage): void {
  // Subscriptions have their own limits. As requests in flight, they would use up the client's share while they wait.
  if (message.kind === 'subscription_open') openSubscription(handlers, client, message);
  else if (message.kind === 'subscription_close') handlers.subscriptions.close(client, message.correlation);
  else if (message.kind === 'waits_lost') handlers.waits.repair(client);
  else if (message.kind === 'reserve') client.budget.reserve(message.bytes);
  else admitRequest(handlers, client, message);
}

function openSubscription(
  handlers: RequestHandlers,
  client: ClientConnection,
  message: MessageOf<'subscription_open'>,
): void {
  try {
    const denial = client.login && authorize(handlers.groups, client.login, message, requiredAccessOf(message));
    if (denial !== null) handlers.audit.logRejection(client, message, denial);
    const error = denial ?? handlers.checkReady();
    if (error === null) handlers.subscriptions.open(client, message);
    else pushFailure(client, message.correlation, error);
  } catch (error) {
    pushFailure(client, message.correlation, handlers.reportException('a subscription', error));
  }
}

function admitRequest(handlers: RequestHandlers, client: ClientConnection, message: WireMessage): void {
  const correlation = 'correlation' in message ? message.correlation : 0;
  const bytes = chargedBytesOf(message);
  client.beginRequest(correlation, bytes);
  if (client.tryStart(correlation, bytes)) {
    dispatchSafely(handlers, client, message);
    return;
  }
  // A queued request is charged only for its own bytes.
  const copy = Object.fromEntries(
    Object.entries(message).map(([name, value]) => [name, Buffer.isBuffer(value) ? toOwned(value) : value]),
  ) as unknown as WireMessage;
  client.enqueue(correlation, bytes, () => dispatchSafely(handlers, client, copy));
}

function dispatchSafely(handlers: RequestHandlers, client: ClientConnection, message: WireMessage): void {
  try {
    dispatch(handlers, client, message);
  } catch (error) {
    sendFailure(
      client,
      'correlation' in message ? message.correlation : 0,
      handlers.reportException(`a ${message.kind} request`, error),
    );
  }
}

function dispatch(handlers: RequestHandlers, client: ClientConnection, message: WireMessage): void {
  const { groups, reads, commands, admin, status } = handlers;
  let denial: ConcordError | null = null;
  if (client.login !== null && 'correlation' in message) {
    const access = requiredAccessOf(message);
    denial = authorize(groups, client.login, message, access);
    const { user } = client.login;
    const rights = denial === null || denial.code === 'FORBIDDEN' ? (groups.users.find(user)?.rights ?? []) : [];
    const scoped = denial?.code === 'FORBIDDEN' && scopeListing(message, user, rights);
    if (scoped instanceof ConcordError) denial = scoped;
    else if (scoped) {
      dispatch(handlers, client, scoped);
      return;
    }
    client.track(message.correlation, { kind: message.kind, description: access });
    denial ??= checkAdoption(groups, message, access, user, rights);
    if (denial === null) message = restrictRequest(message, access, rights);
  }
  if (denial !== null && 'correlation' in message) {
    const command = denial.code === 'FORBIDDEN' && message.kind === 'command' && message;
    if (command && handlers.checkReady() === null && commands.submitForbidden(client, command, denial)) return;
    handlers.audit.logRejection(client, message, denial);
    sendFailure(client, message.correlation, denial);
    return;
  }
  switch (message.kind) {
    case 'cache_read':
    case 'cache_write': {
      const notReady = handlers.checkReady();
      if (notReady !== null) sendFailure(client, message.correlation, notReady);
      else if (message.kind === 'cache_read') handlers.cache.read(client, message);
      else handlers.cache.write(client, message);
      break;
    }
    case 'chunks_have':
    case 'chunk_write':
    case 'chunk_read':
    case 'chunks_spread':
    case 'file_append':
    case 'file_stage':
    case 'file_open':
    case 'file_chunk':
    case 'file_spread':
    case 'chunk_keys':
    case 'chunk_grow':
    case 'chunk_piece': {
      const notReady = handlers.checkFilesReady();
      if (notReady !== null) sendFailure(client, message.correlation, notReady);
      else handlers.files.serve(client, message);
      break;
    }
    case 'command':
    case 'read': {
      const notReady = handlers.checkReady();
      if (notReady !== null) {
        reads.misdirectedCount++;
        sendFailure(client, message.correlation, notReady);
      } else if (message.kind === 'command') commands.submit(client, message);
      else reads.read(withFileContents(handlers.audit.watchRequest(client, message), message, handlers), message);
      break;
    }
    case 'keepalive':
      client.onKeepalive();
      handlers.sessionAddresses.record(message.session, client);
      handlers.renewalGate.admit(message.session, () => reads.keepalive(client, message));
      break;
    case 'waits_verify':
      handlers.waits.verify(client, message);
      break;
    case 'admin':
      admin.handle(handlers.audit.watchRequest(client, message), message);
      break;
    case 'subscribe':
      status.subscribe(client.connection, message.interval_ms, isRestricted(groups.users, client.user));
      client.respond({ kind: 'answer', correlation: message.correlation, value: null });
      break;
    default:
      break;
  }
}
