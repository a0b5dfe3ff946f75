/** Shared writers for standard output and standard error, so that a failed write can be reported at exit. */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { EXIT } from './exit-code.js';
import { OutputWriter } from './output-writer.js';

let stdout: OutputWriter | undefined;
let stderr: OutputWriter | undefined;

export function standardOutput(): OutputWriter {
  stdout ??= new OutputWriter(withCompleteWrites(process.stdout));
  return stdout;
}

export function standardError(): OutputWriter {
  stderr ??= new OutputWriter(withCompleteWrites(process.stderr));
  return stderr;
}

/** Flushes stdout and returns the exit code. If a write failed, prints the lost text to stderr and fails. */
export async function finishOutput(code: number): Promise<number> {
  if (stdout === undefined) return code;
  // The empty write resolves after all earlier output has been written.
  await stdout.write('');
  const { failedWrite } = stdout;
  if (failedWrite === null) return code;
  const { error, text } = failedWrite;
  const suffix = text === '' ? '\n' : `. The unwritten output was:\n${text}`;
  await standardError().write(`error: cannot write to standard output: ${error.message}${suffix}`);
  return Math.max(code, EXIT.failed);
}

/** Retries short writes, because Node's file streams silently drop the rest when the disk is nearly full. */
function withCompleteWrites(stream: NodeJS.WriteStream): Writable {
  if (stream instanceof Socket) return stream;
  const { fd } = stream as { readonly fd: number };
  return new Writable({
    decodeStrings: true,
    write(chunk: Buffer, _encoding, done) {
      try {
        for (let offset = 0; offset < chunk.length; ) offset += writeSync(fd, chunk, offset);
        done();
      } catch (error) {
        done(error as Error);
      }
    },
  });
}
