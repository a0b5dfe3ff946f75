/** The node's diagnostic log, with one JSON line per event. */
import { mkdirSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { type Logger, pino } from 'pino';
import { SETTINGS, type SettingValues } from '../../../protocol/config/settings.js';
import { createDirectory } from '../../../protocol/platform/durable-directory.js';
import { redactSecrets } from '../../../protocol/secrets/secret-text.js';
import { escapeHidden } from '../../../protocol/util/printable.js';
import type { NodeEvent } from '../../stats/node-event.js';
import { openLogDestination } from './log-destination.js';

export interface NodeLog {
  /** The path of the log file, or null if the log goes to standard output or to a terminal. */
  readonly path: string | null;
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  error(error: Error, message: string): void;
  /** Reopens the log file after a tool such as logrotate has moved it. */
  reopen(): void;
  whenIdle(): Promise<void>;
  flush(): void;
}

export type LogSettings = Partial<Pick<SettingValues, 'log_level' | 'log_file' | 'log_file_bytes'>>;

/** Events that indicate a bug in Concord. */
const ERROR_EVENTS: ReadonlySet<NodeEvent> = new Set(['replica stopped', 'replicas differ', 'internal error']);

/** Events that can require action by an operator. */
const WARNING_EVENTS: ReadonlySet<NodeEvent> = new Set([
  'backup aborted',
  'certificate expired',
  'certificate expires soon',
  'certificate locks users out',
  'certificate name not stored',
  'certificate not taken',
  'cluster record not stored',
  'connection limit reached',
  'damaged',
  'deliveries stopped',
  'disk full',
  'restarting within the disk quota',
  'disk quota reached',
  'disk stalled',
  'dropping job history',
  'entry skipped',
  'eviction budget overruled',
  'garbage collection failed',
  'http server failed',
  'member slow',
  'obsolete state discarded',
  'open to all accounts',
  'peer down',
  'peer refused',
  'peer unreachable',
  'reader aborted',
  'refusing new data',
  'refusing new keys',
  'removed',
  'schedule problem',
  'shards setting ignored',
  'snapshot failed',
  'snapshot unreadable',
  'state not copied',
  'unflushed writes lost',
]);

/** Creates the data directory and opens the log. @throws ConcordError BAD_CONFIG if the log cannot be opened */
export function openNodeLog(directory: string, node: string, settings: LogSettings = {}): NodeLog {
  const { log_level = 'info', log_file = '', log_file_bytes = SETTINGS.log_file_bytes.default } = settings;
  createDirectory(dirname(resolve(directory)));
  // The data directory is synced to its parent directory later, when the node writes its identity file.
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const file = openLogDestination(log_file, directory, log_file_bytes);
  // Redact every log line, because a user can accidentally paste a secret wherever a name is expected.
  // JSON allows DEL, C1 and bidirectional controls in a string, and a terminal that shows the log would obey them.
  const redacting = { write: (line: string) => file.write(`${escapeHidden(redactSecrets(line).trimEnd())}\n`) };
  const options = { base: { node }, timestamp: pino.stdTimeFunctions.isoTime, level: log_level };
  const logger: Logger = pino(options, redacting);
  // The audit log has a fixed level, so that raising `log_level` cannot disable it.
  const audit = logger.child({}, { level: 'info' });
  const droppedField = () => (file.droppedLines === 0 ? {} : { dropped: file.droppedLines });
  return {
    path: file.path,
    event: (event, fields) =>
      (event === 'audit' ? audit : logger)[levelOf(event)]({ ...fields, ...droppedField() }, event),
    error: (error, message) => logger.error({ err: error, ...droppedField() }, message),
    reopen: () => file.reopen((error) => logger.warn({ error: error.message, ...droppedField() }, 'log not reopened')),
    whenIdle: () => file.whenIdle(),
    flush: () => file.flush(),
  };
}

export function levelOf(event: NodeEvent): 'error' | 'warn' | 'info' {
  if (ERROR_EVENTS.has(event)) return 'error';
  return WARNING_EVENTS.has(event) ? 'warn' : 'info';
}
