/** Follows the log file of a node: what stands at its end, then every line as it comes. */
import { open } from 'node:fs/promises';
import split2 from 'split2';
import { delay } from '../control-flow.js';

/** A line of a node's log. */
export interface LogLine {
  readonly node: string;
  /** As pino has them: 30 info, 40 warn, 50 error, 60 fatal. */
  readonly level: number;
  readonly time: string;
  readonly text: string;
}

/** What is read of a log that is there already, bytes. */
const INITIAL_TAIL_BYTES = 16 << 10;
/** What is read in one look. A node that writes more is cut short: nobody could read it, and the others have to be seen. */
const POLL_BYTES_MAX = 256 << 10;
const POLL_INTERVAL_MS = 250;
const LINE_LENGTH_MAX = 64 << 10;

/** Calls back with each line until `signal` is aborted, and with the number of bytes that were passed over. Never rejects: a file that is not there may come. */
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
  while (!signal.aborted) {
    const range = await readNewBytes(path, offset, buffer);
    if (range === null) offset = Math.min(offset, 0);
    else {
      const { from, length } = range;
      if (from !== offset) {
        // The first line would be the rest of one.
        lines = createSplitter(node, onLine, from > 0);
        if (offset >= 0 && from > offset) onSkipped(from - offset);
      }
      lines.write(Buffer.from(buffer.subarray(0, length)));
      offset = from + length;
    }
    await delay(POLL_INTERVAL_MS, signal);
  }
}

/** Reads what is new behind `at`, -1 for the first time; null while there is no such file. */
async function readNewBytes(
  path: string,
  offset: number,
  buffer: Buffer,
): Promise<{ from: number; length: number } | null> {
  try {
    await using file = await open(path);
    const { size } = await file.stat();
    // A shorter file is another one.
    const start = offset > size ? 0 : offset;
    const from = start < 0 ? Math.max(0, size - INITIAL_TAIL_BYTES) : Math.max(start, size - POLL_BYTES_MAX);
    const { bytesRead } = await file.read(buffer, 0, Math.min(buffer.length, size - from), from);
    return { from, length: bytesRead };
  } catch {
    return null;
  }
}

function createSplitter(node: string, onLine: (logLine: LogLine) => void, startsMidLine = false) {
  let isPartial = startsMidLine;
  // Its types lack the option by which a line that is too long is left out, in place of an error.
  const skip = { skipOverflow: true };
  const lines = split2({ maxLength: LINE_LENGTH_MAX, ...skip });
  lines.on('data', (text: string) => {
    const parsed = isPartial ? null : parseLogLine(text, node);
    isPartial = false;
    if (parsed !== null) onLine(parsed);
  });
  return lines;
}

/** What a line of JSON says, as people read it: the event, then its facts. Null for what is no such line. */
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
