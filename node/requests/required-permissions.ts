/** Determines the permissions that a request needs. Those of commands and reads come from their declarations. */

import { parseFence } from '../../protocol/schema/fence.js';
import { findOperation } from '../../protocol/schema/operations.js';
import {
  type AccessRequirement,
  BACKUP_ACCESS,
  OPERATE_ACCESS,
  type Permission,
  readAccess,
  writeAccess,
} from '../../protocol/schema/primitives/permissions.js';
import { ORDER_FENCE } from '../../protocol/schema/services/queues/bullmq-format.js';
import { decodeEnvelope } from '../../protocol/wire/envelope.js';
import type { WireMessage } from '../../protocol/wire/messages.js';
import { findMissingPermission } from '../engine/permissions.js';
import type { RequestDescription } from '../network/client.js';
import { adminPermissions, STATUS_STREAM_ACCESS } from './admin-permissions.js';

/** Chunks belong to no file name. `ChunkGuard` further limits the users who cannot read all files. */
const READ_CHUNKS: readonly AccessRequirement[] = [{ level: 'read', kind: 'file', name: null }];
const WRITE_CHUNKS: readonly AccessRequirement[] = [{ level: 'write', kind: 'file', name: null }];

const READ_ALL_FILES: readonly AccessRequirement[] = [{ level: 'read', kind: 'file', name: '', isPrefix: true }];

export function canReadAllFiles(rights: readonly Permission[]): boolean {
  return [READ_ALL_FILES, BACKUP_ACCESS].some((needs) => !findMissingPermission(rights, needs, () => false));
}

/** A request that cannot be decoded needs the `operate` permission, so that other users get no further with it. */
export function requiredAccessOf(message: WireMessage): RequestDescription {
  try {
    return decodeRequiredAccess(message);
  } catch {
    return { description: message.kind, needs: OPERATE_ACCESS, principal: null };
  }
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
    case 'file_open':
    case 'file_chunk':
      return needs(readAccess('file', message.path));
    case 'file_spread':
    case 'file_append':
    case 'file_stage':
      return needs(writeAccess('file', message.path));
    case 'keepalive':
    case 'waits_verify':
      return needs({ session: message.session });
    case 'subscribe':
      return needs(...STATUS_STREAM_ACCESS);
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
