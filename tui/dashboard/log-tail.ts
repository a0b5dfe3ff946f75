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
const BEGIN_BYTES = 16 << 10;
/** What is read in one look. A node that writes more is cut short: nobody could read it, and the others have to be seen. */
const LOOK_BYTES_MAX = 256 << 10;
const LOOK_MS = 250;
const LINE_LENGTH_MAX = 64 << 10;

/** Calls back with each line until `signal` is aborted, and with the number of bytes that were passed over. Never rejects: a file that is not there may come. */
export async function tailLog(
  path: string,
  node: string,
  signal: AbortSignal,
  line: (line: LogLine) => void,
  skipped: (bytes: number) => void,
): Promise<void> {
  const buffer = Buffer.allocUnsafe(LOOK_BYTES_MAX);
  let at = -1;
  let lines = splitter(node, line);
  while (!signal.aborted) {
    const found = await look(path, at, buffer);
    if (found === null) at = Math.min(at, 0);
    else {
      const { from, length } = found;
      if (from !== at) {
        // The first line would be the rest of one.
        lines = splitter(node, line, from > 0);
        if (at >= 0 && from > at) skipped(from - at);
      }
      lines.write(Buffer.from(buffer.subarray(0, length)));
      at = from + length;
    }
    await delay(LOOK_MS, signal);
  }
}

/** Reads what is new behind `at`, -1 for the first time; null while there is no such file. */
async function look(path: string, at: number, buffer: Buffer): Promise<{ from: number; length: number } | null> {
  try {
    await using file = await open(path);
    const { size } = await file.stat();
    // A shorter file is another one.
    const since = at > size ? 0 : at;
    const from = since < 0 ? Math.max(0, size - BEGIN_BYTES) : Math.max(since, size - LOOK_BYTES_MAX);
    const { bytesRead } = await file.read(buffer, 0, Math.min(buffer.length, size - from), from);
    return { from, length: bytesRead };
  } catch {
    return null;
  }
}

function splitter(node: string, line: (line: LogLine) => void, isInside = false) {
  let isRest = isInside;
  // Its types lack the option by which a line that is too long is left out, in place of an error.
  const skip = { skipOverflow: true };
  const lines = split2({ maxLength: LINE_LENGTH_MAX, ...skip });
  lines.on('data', (text: string) => {
    const parsed = isRest ? null : readLogLine(text, node);
    isRest = false;
    if (parsed !== null) line(parsed);
  });
  return lines;
}

/** What a line of JSON says, as people read it: the event, then its facts. Null for what is no such line. */
export function readLogLine(text: string, node: string): LogLine | null {
  try {
    const { level, time, msg, node: _, pid: _pid, hostname: _host, err, ...facts } = JSON.parse(text);
    if (typeof level !== 'number' || typeof time !== 'string') return null;
    const told = Object.entries(facts).map(
      ([name, value]) => `${name}=${typeof value === 'string' ? value : JSON.stringify(value)}`,
    );
    const error = typeof err?.message === 'string' ? [err.message] : [];
    return { node, level, time, text: [msg, ...error, ...told].join('  ') };
  } catch {
    return null;
  }
}
