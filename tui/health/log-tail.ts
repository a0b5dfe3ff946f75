/** Follows a node's log file like `tail -f`: reads its last lines, and then each new line. */
import { open } from 'node:fs/promises';
import split2 from 'split2';
import { delay } from '../platform/control-flow.js';

export interface LogLine {
  readonly node: string;
  /** The pino log level: 30 info, 40 warn, 50 error, 60 fatal. */
  readonly level: number;
  readonly time: string;
  readonly text: string;
}

const INITIAL_TAIL_BYTES = 16 << 10;
/** Log output beyond this many bytes per poll is skipped: it is too fast to read and would hide other nodes' lines. */
const POLL_BYTES_MAX = 256 << 10;
const POLL_INTERVAL_MS = 250;
const LINE_LENGTH_MAX = 64 << 10;

/**
 * Reports each line, and any skipped bytes, until `signal` is aborted. Reads at least once. Never rejects: a missing
 * file may appear.
 */
export async function tailLog(
  path: string,
  node: string,
  signal: AbortSignal,
  onLine: (logLine: LogLine) => void,
  onSkipped: (bytes: number) => void,
): Promise<void> {
  const buffer = Buffer.allocUnsafe(POLL_BYTES_MAX);
  let offset = -1;
  let lines = createSplitter(node, onLine);
  let inode = 0;
  do {
    const range = await readNewBytes(path, offset, inode, buffer);
    if (range === null) offset = Math.min(offset, 0);
    else {
      const { from, length } = range;
      if (from !== offset) {
        // Reading resumes in the middle of a line, so discard the first line.
        lines = createSplitter(node, onLine, from > 0);
        if (offset >= 0 && from > offset) onSkipped(from - offset);
      }
      lines.write(Buffer.from(buffer.subarray(0, length)));
      offset = from + length;
      inode = range.inode;
    }
    await delay(POLL_INTERVAL_MS, signal);
  } while (!signal.aborted);
}

/** Reads the new bytes after `offset`, which is -1 on the first call. Returns null if the file does not exist. */
async function readNewBytes(
  path: string,
  offset: number,
  previousInode: number,
  buffer: Buffer,
): Promise<{ from: number; length: number; inode: number } | null> {
  try {
    await using file = await open(path);
    const { size, ino: inode } = await file.stat();
    // Read a file that has been truncated, or replaced by a rotation, from the start.
    const start = offset > size || (offset > 0 && inode !== previousInode) ? 0 : offset;
    const from = start < 0 ? Math.max(0, size - INITIAL_TAIL_BYTES) : Math.max(start, size - POLL_BYTES_MAX);
    const { bytesRead } = await file.read(buffer, 0, Math.min(buffer.length, size - from), from);
    return { from, length: bytesRead, inode };
  } catch {
    return null;
  }
}

function createSplitter(node: string, onLine: (logLine: LogLine) => void, startsMidLine = false) {
  let isPartial = startsMidLine;
  // The types of split2 lack `skipOverflow`, which drops an overlong line instead of failing.
  const skip = { skipOverflow: true };
  const lines = split2({ maxLength: LINE_LENGTH_MAX, ...skip });
  lines.on('data', (text: string) => {
    const parsed = isPartial ? null : parseLogLine(text, node);
    isPartial = false;
    if (parsed !== null) onLine(parsed);
  });
  return lines;
}

/** Converts a JSON log line to readable text: the message, then its fields. Returns null for any other line. */
export function parseLogLine(text: string, node: string): LogLine | null {
  try {
    const { level, time, msg, node: _, pid: _pid, hostname: _host, err, ...fields } = JSON.parse(text);
    if (typeof level !== 'number' || typeof time !== 'string') return null;
    const pairs = Object.entries(fields).map(
      ([name, value]) => `${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`,
    );
    const error = typeof err?.message === 'string' ? [err.message] : [];
    return { node, level, time, text: [msg, ...error, ...pairs].join('  ') };
  } catch {
    return null;
  }
}
