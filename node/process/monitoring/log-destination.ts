/** Chooses and opens the destination of a node's log: a file or standard output. */
import { constants, fstatSync, openSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isatty } from 'node:tty';
import { LOG_TO_STDOUT } from '../../../protocol/config/settings.js';
import { ConcordError } from '../../../protocol/errors.js';
import { describeSystemError } from '../../../protocol/platform/system-error.js';
import { canPassWithMount, TransientConfigError } from '../config/exit-codes.js';
import { LOG_FILE_MODE, LOG_OPEN_FLAGS, LogFile } from './log-file.js';

/** After these errors the node starts anyway, and opens its log once space has been freed. */
const DISK_FULL_CODES: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT']);

const NON_BLOCKING_FLAGS = constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY;

/** `path` is the `log_file` setting. @throws ConcordError BAD_CONFIG if the file cannot be opened */
export function openLogDestination(path: string, dataDirectory: string, bytes_max: number): LogFile {
  if (path === LOG_TO_STDOUT || (path === '' && isSupervised())) return new LogFile(openStandardOutput());
  const rotation = { path: path || join(dataDirectory, 'node.log'), bytes_max };
  try {
    return new LogFile(openSync(rotation.path, LOG_OPEN_FLAGS, LOG_FILE_MODE), rotation);
  } catch (error) {
    if (DISK_FULL_CODES.has((error as NodeJS.ErrnoException).code)) return new LogFile(null, rotation);
    throw openError(rotation.path, (error as NodeJS.ErrnoException).code, describeSystemError(error));
  }
}

/** Validates `log_file`, except permissions, as the node can run as another user. @throws ConcordError BAD_CONFIG */
export function validateLogDestination(path: string, dataDirectory: string): void {
  if (path === '' || path === LOG_TO_STDOUT) return;
  // The node creates the data directory and its parents before it opens the log.
  const willBeCreated = (directory: string) => `${dataDirectory}/`.startsWith(join(directory, '/'));
  let isDirectory = willBeCreated(path);
  try {
    isDirectory ||= statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
    if (!willBeCreated(dirname(path))) statSync(`${dirname(path)}/`);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'EACCES') throw openError(path, code, describeSystemError(error));
  }
  if (isDirectory) throw openError(path, 'EISDIR', 'it is a directory');
}

function openError(path: string, code: string | undefined, reason: string): ConcordError {
  const alternative = `set log_file to another file or to ${LOG_TO_STDOUT}`;
  const remedy = code === 'ENOENT' ? `create the directory ${dirname(path)}` : 'make its directory writable';
  const advice = code === 'EISDIR' || code === 'ENOTDIR' ? alternative : `${remedy}, or ${alternative}`;
  const message = `cannot open the log ${path}: ${reason}; ${advice}`;
  return canPassWithMount({ code }) ? new TransientConfigError(message) : new ConcordError('BAD_CONFIG', message);
}

/** Returns true for the main process of a container or systemd service. */
function isSupervised(): boolean {
  return process.pid === 1 || isSystemdService();
}

/**
 * Returns true for the main process of a systemd service. All descendants of a service, such as a desktop terminal,
 * inherit systemd's variables, so the variables count only if they refer to this process.
 */
export function isSystemdService(): boolean {
  if (process.env['SYSTEMD_EXEC_PID'] === String(process.pid)) return true;
  const { dev, ino } = fstatSync(1, { bigint: true });
  return process.env['JOURNAL_STREAM'] === `${dev}:${ino}`;
}

/** Returns a non-blocking descriptor, because a write that waits for a stalled reader would prevent process exit. */
function openStandardOutput(): number {
  const stats = fstatSync(1);
  if (stats.isFile()) return 1;
  try {
    // Open a separate descriptor, so that other processes on the pipe or terminal cannot change its blocking mode.
    return openSync('/proc/self/fd/1', NON_BLOCKING_FLAGS);
  } catch {
    // A socket cannot be reopened. Node.js makes it non-blocking when it creates `process.stdout`.
    process.stdout.on('error', () => {});
    return 1;
  }
}

/** Returns a non-blocking descriptor of standard output if that is a terminal that can be reopened, otherwise null. */
export function openTerminal(): number | null {
  if (!isatty(1)) return null;
  // The first path is missing on macOS, and is forbidden after `su`, because the terminal belongs to another user.
  for (const path of ['/proc/self/fd/1', '/dev/tty'])
    try {
      return openSync(path, NON_BLOCKING_FLAGS);
    } catch {
      // A node does not need its terminal.
    }
  return null;
}
