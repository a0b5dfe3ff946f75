/** Determines the permissions that admin requests and the status stream need. */
import {
  type AccessRequirement,
  BACKUP_ACCESS,
  MONITOR_ACCESS,
  NO_PERMISSION,
  OPERATE_ACCESS,
  READ_ALL_ACCESS,
  readAccess,
} from '../../protocol/schema/primitives/permissions.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { keysOfLinesRequest } from '../cache/admin-requests.js';
import { findMissingPermission } from '../engine/permissions.js';
import type { UserService } from '../services/users/users.js';

export const STATUS_STREAM_ACCESS = MONITOR_ACCESS;

/** The read-only admin requests. All others change something or are expensive for a node. */
export const MONITORING_COMMANDS: ReadonlyMap<string, readonly AccessRequirement[]> = new Map([
  // Every client needs the cause of an outage, and already receives the members and leaders.
  ['quorum', NO_PERMISSION],
  // These two omit names and commands if `isRestricted()`.
  ['status', MONITOR_ACCESS],
  ['metrics', MONITOR_ACCESS],
  ['messages', MONITOR_ACCESS],
  ['ring', MONITOR_ACCESS],
  ['faults', MONITOR_ACCESS],
  ['log', READ_ALL_ACCESS],
  ['sessions', READ_ALL_ACCESS],
  ['lines', READ_ALL_ACCESS],
  ['compaction', READ_ALL_ACCESS],
]);

/** True if the user lacks `read all`, so that status and metrics must reveal no stored data. A node has no user. */
export function isRestricted(users: UserService, user: string | undefined): boolean {
  if (user === undefined) return false;
  return findMissingPermission(users.find(user)?.rights ?? [], READ_ALL_ACCESS, () => false) !== undefined;
}

/** True for a request that only shows the state of nodes. */
export function isMonitoring(message: WireMessage): boolean {
  return message.kind === 'subscribe' || (message.kind === 'admin' && MONITORING_COMMANDS.has(message.word));
}

export function adminPermissions({ word: command, argument }: MessageOf<'admin'>): readonly AccessRequirement[] {
  const keys = command === 'lines' ? keysOfLinesRequest(argument) : [];
  if (keys.length > 0) return keys.map((key) => readAccess('key', key));
  if (command === INVITED_COMMAND) return [{ level: 'join' }];
  if (command === 'backup' || (command === 'cache' && isFullFlush(argument))) return BACKUP_ACCESS;
  // A trace reveals only the timings of the user's own requests and of log entries, not their contents.
  if (command === 'trace') return [];
  if (command === 'cache' && Object.keys(argument ?? {}).length === 0) return MONITOR_ACCESS;
  return MONITORING_COMMANDS.get(command) ?? OPERATE_ACCESS;
}

/** True if a `cache` request only flushes, as a backup does. Any other argument would change a setting. */
function isFullFlush(argument: unknown): boolean {
  return Object.keys(argument ?? {}).length === 1 && (argument as { flush?: unknown }).flush === true;
}

/** The admin request with which an invited machine gets its certificate and settings. */
export const INVITED_COMMAND = 'invited';
