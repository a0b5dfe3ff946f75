/** The node's own log: one JSON line for each event. */
import { mkdirSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { type Logger, pino } from 'pino';
import { createDirectory } from '../../protocol/durable-folder.js';
import { redactSecrets } from '../../protocol/secret-text.js';
import { SETTINGS, type SettingValues } from '../../protocol/settings.js';
import { openDestination } from './log-destination.js';

/** A log that can be flushed before the process ends. */
export interface NodeLog {
  event(event: string, facts: Readonly<Record<string, unknown>>): void;
  error(error: Error, message: string): void;
  /** Opens the log file again, after a program such as logrotate has moved it. */
  reopen(): void;
  flush(): void;
}

export type LogSettings = Partial<Pick<SettingValues, 'log_level' | 'log_file' | 'log_file_bytes'>>;

/** Events that mean a bug in Concord. They are logged at the error level. */
const FAULTS: ReadonlySet<string> = new Set(['replica stopped', 'replicas differ', 'internal error']);

/** Events that can need an operator's action. They are logged at the warn level. */
const WARNINGS: ReadonlySet<string> = new Set([
  'certificate locks users out',
  'certificate not taken',
  'damaged',
  'disk full',
  'entry skipped',
  'http server failed',
  'peer down',
  'peer refused',
  'peer unreachable',
  'removed',
  'schedule problem',
  'snapshot unreadable',
  'state not copied',
]);

/** Creates the data directory `folder` and opens the log. @throws ConcordError BAD_CONFIG if the log cannot be opened */
export function openNodeLog(folder: string, node: string, settings: LogSettings = {}): NodeLog {
  const { log_level = 'info', log_file = '', log_file_bytes = SETTINGS.log_file_bytes.default } = settings;
  createDirectory(dirname(resolve(folder)));
  // Its own name becomes durable with the identity in it.
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const file = openDestination(log_file, folder, log_file_bytes);
  // A secret can be pasted by mistake wherever a name belongs.
  const redacting = { write: (line: string) => file.write(redactSecrets(line)) };
  const options = { base: { node }, timestamp: pino.stdTimeFunctions.isoTime, level: log_level };
  const logger: Logger = pino(options, redacting);
  // Reducing noise must not disable the audit trail.
  const audit = logger.child({}, { level: 'info' });
  const count = () => (file.dropped === 0 ? {} : { dropped: file.dropped });
  return {
    event: (event, facts) => (event === 'audit' ? audit : logger)[levelOf(event)]({ ...facts, ...count() }, event),
    error: (error, message) => logger.error({ err: error, ...count() }, message),
    reopen: () => file.reopen((error) => logger.warn({ error: error.message, ...count() }, 'log not reopened')),
    flush: () => file.flush(),
  };
}

function levelOf(event: string): 'error' | 'warn' | 'info' {
  if (FAULTS.has(event)) return 'error';
  return WARNINGS.has(event) ? 'warn' : 'info';
}
