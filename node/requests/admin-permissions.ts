/** Determines the permissions that admin requests and the status stream need. */
import {
  type AccessRequirement,
  BACKUP_ACCESS,
  OPERATE_ACCESS,
  READ_ALL_ACCESS,
  readAccess,
} from '../../protocol/schema/primitives/permissions.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { keysOfLinesRequest } from '../cache/admin-requests.js';

export const STATUS_STREAM_ACCESS = READ_ALL_ACCESS;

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
