/** Determines the permissions that a request needs. Those of commands and reads come from their declarations. */

import { parseFence } from '../../protocol/schema/fence.js';
import { findOperation } from '../../protocol/schema/operations.js';
import {
  type AccessRequirement,
  BACKUP_ACCESS,
  OPERATE_ACCESS,
  READ_ALL_ACCESS,
  readAccess,
  writeAccess,
} from '../../protocol/schema/primitives/permissions.js';
import { ORDER_FENCE } from '../../protocol/schema/services/queues/bullmq-format.js';
import { decodeEnvelope } from '../../protocol/wire/envelope.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { keysOfLinesRequest } from '../cache/admin-requests.js';
import type { RequestDescription } from '../network/client.js';

/** Chunks belong to no file name, so a user who can read any file can read every chunk whose hash they know. */
const READ_CHUNKS: readonly AccessRequirement[] = [{ level: 'read', kind: 'file', name: null }];
const WRITE_CHUNKS: readonly AccessRequirement[] = [{ level: 'write', kind: 'file', name: null }];

/** Read-only admin requests. All others change something or are expensive for a node. */
const MONITORING_COMMANDS: ReadonlySet<string> = new Set([
  'status',
  'quorum',
  'log',
  'messages',
  'metrics',
  'sessions',
  'ring',
  'lines',
  'faults',
  'compaction',
]);

/** A request that cannot be decoded needs the `operate` permission, so that other users get no further with it. */
export function requiredAccessOf(message: WireMessage): RequestDescription {
  try {
    return decodeRequiredAccess(message);
  } catch {
    return { description: message.kind, needs: OPERATE_ACCESS, principal: null };
  }
}

/** True for a request that only shows the state of nodes. */
export function isMonitoring(message: WireMessage): boolean {
  return message.kind === 'subscribe' || (message.kind === 'admin' && MONITORING_COMMANDS.has(message.word));
}

function decodeRequiredAccess(message: WireMessage): RequestDescription {
  const needs = (...permissions: readonly AccessRequirement[]): RequestDescription => ({
    description: message.kind,
    needs: permissions,
    principal: null,
  });
  switch (message.kind) {
    case 'command': {
      const { operation, body, name, fence, principal } = decodeEnvelope(message.envelope);
      return { ...operationAccess(operation, body, name, fence), principal };
    }
    case 'read':
      return operationAccess(message.operation, message.body, message.name, message.fence);
    case 'subscription_open':
      return operationAccess(message.operation, message.body, message.name, '');
    case 'cache_read':
      return needs(readAccess('key', message.key));
    case 'cache_write':
      return needs(writeAccess('key', message.key));
    case 'chunks_have':
    case 'chunk_read':
    case 'chunk_piece':
      return needs(...READ_CHUNKS);
    case 'chunk_write':
    case 'chunk_grow':
    case 'chunks_spread':
      return needs(...WRITE_CHUNKS);
    case 'file_append':
    case 'file_stage':
      return needs(writeAccess('file', message.path));
    case 'keepalive':
    case 'waits_verify':
      return needs({ session: message.session });
    case 'subscribe':
      return needs(...READ_ALL_ACCESS);
    case 'admin':
      return { description: message.word, needs: adminPermissions(message), principal: null };
    default:
      return needs(...OPERATE_ACCESS);
  }
}

/** A fencing token needs write permission on its lock, because one excessive token would lock out all holders. */
function operationAccess(operation: number, body: Buffer, name: string, fence: string): RequestDescription {
  const declared = findOperation(operation);
  if (declared === undefined) return { description: `operation ${operation}`, needs: OPERATE_ACCESS, principal: null };
  const needs = declared.operation.needs(body, name);
  const onlyOrders = fence === ORDER_FENCE && declared.operation.isOrdered;
  const lock = fence === '' || onlyOrders ? undefined : (parseFence(fence)?.lock ?? '');
  return {
    description: declared.name,
    needs: lock === undefined ? needs : [...needs, writeAccess('lock', lock)],
    principal: null,
  };
}

function adminPermissions({ word: command, argument }: MessageOf<'admin'>): readonly AccessRequirement[] {
  const keys = command === 'lines' ? keysOfLinesRequest(argument) : [];
  if (keys.length > 0) return keys.map((key) => readAccess('key', key));
  if (command === INVITED_COMMAND) return [{ level: 'join' }];
  if (command === 'backup' || (command === 'cache' && isFullFlush(argument))) return BACKUP_ACCESS;
  // A trace reveals only the timings of the user's own requests and of log entries, not their contents.
  if (command === 'trace') return [];
  // Every client needs the cause of an outage, and already receives the members and leaders.
  if (command === 'quorum') return [];
  const isReadOnly =
    MONITORING_COMMANDS.has(command) || (command === 'cache' && Object.keys(argument ?? {}).length === 0);
  return isReadOnly ? READ_ALL_ACCESS : OPERATE_ACCESS;
}

/** True if a `cache` request only flushes, as a backup does. Any other argument would change a setting. */
function isFullFlush(argument: unknown): boolean {
  return Object.keys(argument ?? {}).length === 1 && (argument as { flush?: unknown }).flush === true;
}

/** The admin request with which an invited machine gets its certificate and settings. */
export const INVITED_COMMAND = 'invited';
