/** Shared writers for standard output and standard error, so that a failed write can be reported at exit. */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { isatty } from 'node:tty';
import { toAsciiSymbols } from '../terminal/ascii-symbols.js';
import { writeFromChild } from '../terminal/child-writer.js';
import { terminalStyle } from '../terminal/environment.js';
import { unblockTerminalOutput } from '../terminal/output-queue.js';
import { EXIT } from './exit-code.js';
import { OutputWriter } from './output-writer.js';

/** Limits the unread notices, progress and log lines, which are written without waiting. Replies are never dropped. */
const STDERR_BACKLOG_MAX = 1 << 20;

let stdout: OutputWriter | undefined;
let stderr: OutputWriter | undefined;

export function standardOutput(): OutputWriter {
  unblockTerminalOutput();
  stdout ??= new OutputWriter(withCompleteWrites(process.stdout));
  return stdout;
}

export function standardError(): OutputWriter {
  unblockTerminalOutput();
  stderr ??= new OutputWriter(withCompleteWrites(process.stderr), STDERR_BACKLOG_MAX);
  return stderr;
}

/** Prints a report's symbols in ASCII with `--ascii`, or on a terminal without Unicode. JSON is never changed. */
export function applyReportStyle({ ascii, json }: { readonly ascii: boolean; readonly json: boolean }): void {
  const isAscii = isatty(1) ? terminalStyle(ascii, process.env).ascii : ascii;
  if (isAscii && !json) standardOutput().filterLines(toAsciiSymbols);
}

/**
 * Must be called before a child process inherits standard error. Starting the child makes a pipe blocking for both
 * processes, so a write to the full pipe would block the event loop.
 */
export function shareStandardError(): void {
  if (process.stderr instanceof Socket && !isatty(2)) standardError().redirect(createSharedPipeWriter());
}

/** Flushes all output and returns the exit code. If a write failed, prints the lost text to stderr and fails. */
export async function finishOutput(code: number): Promise<number> {
  // The TUI bypasses the writers. The empty write resolves after all earlier output to the terminal.
  const terminal = isatty(1) ? new OutputWriter(process.stdout).write('') : null;
  await Promise.all([terminal, stdout?.flush(), stderr?.flush()]);
  const failedWrite = stdout?.failedWrite ?? null;
  if (failedWrite === null) return code;
  const { error, text } = failedWrite;
  const suffix = text === '' ? '\n' : `. The unwritten output was:\n${text}`;
  await standardError().write(`error: cannot write to standard output: ${error.message}${suffix}`);
  return Math.max(code, EXIT.failed);
}

function createSharedPipeWriter(): Writable {
  return new Writable({
    writev(chunks, done) {
      const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
      void writeFromChild(2, bytes).then((hasRun) => (hasRun ? done() : process.stderr.write(bytes, done)));
    },
  });
}

/** Retries short writes, because Node's file streams silently drop the rest when the disk is nearly full. */
function withCompleteWrites(stream: NodeJS.WriteStream): Writable {
  if (stream instanceof Socket) return stream;
  const { fd } = stream as { readonly fd: number };
  return new Writable({
    decodeStrings: true,
    write(chunk: Buffer, _encoding, done) {
      try {
        for (let offset = 0; offset < chunk.length;) offset += writeSync(fd, chunk, offset);
        done();
      } catch (error) {
        done(error as Error);
      }
    },
  });
}
