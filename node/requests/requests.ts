/** What clients ask of a node: each request goes to the part of it that answers. */

import type { Connection } from '../../protocol/connection.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message } from '../../protocol/messages.js';
import type { NodeCache } from '../cache/node-cache.js';
import type { RenewalGate } from '../cache/renewal-gate.js';
import type { NodeFiles } from '../files/node-files.js';
import type { Groups } from '../groups/groups.js';
import { type Login, type RequestDescription, sendFailure } from '../network/client.js';
import type { ClientConnection } from '../network/clients.js';
import { accessStateOf, whyForbidden, whyLoggedOut } from './access.js';
import type { Admin } from './admin.js';
import type { Audit } from './audit.js';
import type { Commands } from './commands.js';
import { askedOf, isMonitoring } from './needs.js';
import type { Reads } from './reads.js';
import { scopeListing } from './scoped-listing.js';
import type { SessionAddresses } from './session-addresses.js';

/** Those who answer. */
export interface Serving {
  readonly groups: Groups;
  readonly commands: Commands;
  readonly reads: Reads;
  readonly admin: Admin;
  readonly audit: Audit;
  readonly sessionAddresses: SessionAddresses;
  /** Pushes the state of this node. */
  readonly status: { subscribe(connection: Connection, interval_ms: number): void };
  readonly cache: NodeCache;
  readonly renewalGate: RenewalGate;
  readonly files: NodeFiles;
  /** Reports an exception, and returns the error for the request that caused it. */
  reportException(what: string, error: unknown): ConcordError;
  /** Why no group can be asked now, or null. */
  unfit(): ConcordError | null;
  /** Why files are better asked of another node, or null. */
  unfitForFiles(): ConcordError | null;
}

/** Who has logged in may have what his rights allow: those that the cluster has given him, as soon as this node knows them. */
function refusalOf(groups: Groups, login: Login, message: Message, asked: RequestDescription): ConcordError | null {
  // A restarted node begins with the users of its checkpoint, who can have permissions that were revoked since. Only
  // monitoring is allowed by those, because operators need it most while `c` has no leader. A stopped replica cannot
  // catch up, and must accept `skip`.
  const { suspended, hasCaughtUp, stopped } = groups.coordination;
  if (suspended || (!hasCaughtUp && stopped === null && !isMonitoring(message)))
    return new ConcordError('NO_LEADER', 'this node has not loaded the users and their permissions yet');
  const state = accessStateOf(groups);
  return whyLoggedOut(state, login) ?? whyForbidden(state, login.user, asked);
}

/** Bytes that a large request holds on to until it is answered; 0 for a light one. */
function weightOf(message: Message): number {
  const bytes = bytesOf(message);
  return bytes > LIMITS.light_bytes_max ? bytes : 0;
}

function bytesOf(message: Message): number {
  switch (message.kind) {
    case 'command':
      return message.envelope.length;
    case 'read':
      return message.body.length;
    case 'cache_write':
      return message.change.length;
    case 'chunk_write':
    case 'chunk_grow':
    case 'file_append':
      return message.data.length;
    default:
      return 0;
  }
}

/** Has a request answered, now or later. */
export function serve(serving: Serving, client: ClientConnection, message: Message): void {
  const correlation = 'correlation' in message ? message.correlation : 0;
  const bytes = weightOf(message);
  client.beginRequest(correlation, bytes);
  if (client.tryStart(correlation, bytes)) {
    carryOut(serving, client, message);
    return;
  }
  // What has arrived is written over soon.
  const kept = Object.fromEntries(
    Object.entries(message).map(([name, value]) => [name, Buffer.isBuffer(value) ? Buffer.from(value) : value]),
  ) as unknown as Message;
  client.enqueue(correlation, bytes, () => carryOut(serving, client, kept));
}

function carryOut(serving: Serving, client: ClientConnection, message: Message): void {
  try {
    dispatch(serving, client, message);
  } catch (error) {
    sendFailure(
      client,
      'correlation' in message ? message.correlation : 0,
      serving.reportException(`a ${message.kind} request`, error),
    );
  }
}

function dispatch(serving: Serving, client: ClientConnection, message: Message): void {
  const { groups, reads, commands, admin, status } = serving;
  let refused: ConcordError | null = null;
  if (client.login !== null && 'correlation' in message) {
    const asked = askedOf(message);
    refused = refusalOf(groups, client.login, message, asked);
    const scoped =
      refused?.code === 'FORBIDDEN' && scopeListing(message, groups.users.find(client.login.user)?.rights ?? []);
    if (scoped) {
      dispatch(serving, client, scoped);
      return;
    }
    client.track(message.correlation, { kind: message.kind, description: asked });
  }
  if (refused !== null && 'correlation' in message) {
    const isForbiddenCommand = refused.code === 'FORBIDDEN' && message.kind === 'command';
    if (isForbiddenCommand && serving.unfit() === null && commands.submitForbidden(client, message, refused)) return;
    serving.audit.rejected(client, message, refused);
    sendFailure(client, message.correlation, refused);
    return;
  }
  switch (message.kind) {
    case 'cache_read':
    case 'cache_write': {
      const unfit = serving.unfit();
      if (unfit !== null) sendFailure(client, message.correlation, unfit);
      else if (message.kind === 'cache_read') serving.cache.read(client, message);
      else serving.cache.write(client, message);
      break;
    }
    case 'chunks_have':
    case 'chunk_write':
    case 'chunk_read':
    case 'chunks_spread':
    case 'file_append':
    case 'chunk_grow':
    case 'chunk_piece': {
      const unfit = serving.unfitForFiles();
      // Whoever writes a chunk brings it to another node then. After NO_LEADER he would wait for this one.
      if (unfit?.code === 'NO_LEADER' && message.kind === 'chunk_write')
        sendFailure(client, message.correlation, new ConcordError('TOO_FEW_COPIES', unfit.message));
      else if (unfit !== null) sendFailure(client, message.correlation, unfit);
      else serving.files.serve(client, message);
      break;
    }
    case 'command':
    case 'read': {
      const unfit = serving.unfit();
      if (unfit !== null) {
        reads.misdirected++;
        sendFailure(client, message.correlation, unfit);
      } else if (message.kind === 'command') commands.submit(client, message);
      else reads.read(serving.audit.watch(client, message), message);
      break;
    }
    case 'keepalive':
      serving.sessionAddresses.record(message.session, client);
      serving.renewalGate.admit(message.session, () => reads.keepalive(client, message));
      break;
    case 'admin':
      admin.ask(serving.audit.watch(client, message), message);
      break;
    case 'subscribe':
      status.subscribe(client.connection, message.interval_ms);
      client.respond({ kind: 'answer', correlation: message.correlation, value: null });
      break;
    default:
      break;
  }
}
