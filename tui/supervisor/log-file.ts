/** Opens the size-limited log file of a child process, and extracts the last error from it. */
import { closeSync, fstatSync, ftruncateSync, openSync, readSync } from 'node:fs';
import { devNull } from 'node:os';

/** A log file that is larger than this is emptied when its process starts. */
const LOG_BYTES_MAX = 1 << 20;

const ERROR_SEARCH_TAIL_BYTES = 16_384;

const REASON_LENGTH_MAX = 300;

/**
 * Opens a log for appending; the caller closes the descriptor. `size` is the offset at which the new output starts. If
 * the log cannot be opened, for example on a full disk, the output is discarded.
 */
export function openLog(file: string): { readonly fd: number; readonly size: number } {
  let fd: number;
  try {
    fd = openSync(file, 'a+', 0o600);
  } catch {
    return { fd: openSync(devNull, 'w'), size: Number.POSITIVE_INFINITY };
  }
  if (fstatSync(fd).size > LOG_BYTES_MAX) ftruncateSync(fd, 0);
  return { fd, size: fstatSync(fd).size };
}

/** Returns the last error line after offset `from`, else the last line, else ''. Removes control characters. */
export function readLastError(file: string, from: number): string {
  const lines = readTail(file, from)
    .split('\n')
    .map((line) => line.replace(/\p{Cc}/gu, ' ').trim())
    .filter((line) => line !== '');
  const error = lines.findLast((line) => /^(?:\w*Error\b|FATAL ERROR)/.test(line));
  return (error ?? lines.at(-1) ?? '').slice(0, REASON_LENGTH_MAX);
}

function readTail(file: string, from: number): string {
  let fd: number | null = null;
  try {
    fd = openSync(file, 'r');
    const end = fstatSync(fd).size;
    const start = Math.max(from, end - ERROR_SEARCH_TAIL_BYTES);
    const bytes = Buffer.alloc(Math.max(0, end - start));
    return bytes.toString('utf8', 0, readSync(fd, bytes, 0, bytes.length, start));
  } catch {
    return '';
  } finally {
    if (fd !== null) closeSync(fd);
  }
}
