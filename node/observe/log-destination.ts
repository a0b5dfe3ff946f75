/** Chooses and opens the destination of a node's log: a file or standard output. */
import { constants, fstatSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { ConcordError } from '../../protocol/errors.js';
import { STANDARD_OUTPUT } from '../../protocol/settings.js';
import { systemMessage } from '../../protocol/system-message.js';
import { LOG_MODE, LOG_OPEN_FLAGS, LogFile } from './log-file.js';

/** Errors that end when space is freed. The node starts, and the log is opened later. */
const DISK_FULL: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT']);

/** `path` is the setting `log_file`. @throws ConcordError BAD_CONFIG if the file cannot be opened */
export function openDestination(path: string, data: string, bytes_max: number): LogFile {
  if (path === STANDARD_OUTPUT || (path === '' && isSupervised())) return new LogFile(openStandardOutput());
  const rotation = { path: path || join(data, 'node.log'), bytes_max };
  try {
    return new LogFile(openSync(rotation.path, LOG_OPEN_FLAGS, LOG_MODE), rotation);
  } catch (error) {
    if (DISK_FULL.has((error as NodeJS.ErrnoException).code)) return new LogFile(null, rotation);
    const advice = `make its directory writable, or set log_file to another file or to ${STANDARD_OUTPUT}`;
    throw new ConcordError('BAD_CONFIG', `cannot open the log ${rotation.path}: ${systemMessage(error)}; ${advice}`);
  }
}

/**
 * True for the main process of a container or of a systemd service. Every descendant of a service inherits systemd's
 * variables, a desktop's terminal for example, so they count only if they describe this process.
 */
function isSupervised(): boolean {
  if (process.pid === 1 || process.env['SYSTEMD_EXEC_PID'] === String(process.pid)) return true;
  const { dev, ino } = fstatSync(1, { bigint: true });
  return process.env['JOURNAL_STREAM'] === `${dev}:${ino}`;
}

/** Returns a non-blocking descriptor. A write that waits for a stalled reader would prevent the process's exit. */
function openStandardOutput(): number {
  const stats = fstatSync(1);
  if (stats.isFile()) return 1;
  try {
    // A descriptor of its own, whose mode no process that shares the pipe or terminal can change.
    return openSync('/proc/self/fd/1', constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    // A socket cannot be reopened. Node.js makes it non-blocking when it creates `process.stdout`.
    process.stdout.on('error', () => {});
    return 1;
  }
}
