/** Standard output and standard error of this process. Each is one Output, so that text which could not be written is reported at the end. */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { EXIT } from './exit-code.js';
import { OutputWriter } from './output.js';

let stdout: OutputWriter | undefined;
let stderr: OutputWriter | undefined;

/** For replies and reports. */
export function standardOutput(): OutputWriter {
  stdout ??= new OutputWriter(withCompleteWrites(process.stdout));
  return stdout;
}

/** For messages to people. */
export function standardError(): OutputWriter {
  stderr ??= new OutputWriter(withCompleteWrites(process.stderr));
  return stderr;
}

/** The exit code. `code`: that of the work. Output that could not be written is a failure too, and its last text goes to standard error. */
export async function finishOutput(code: number): Promise<number> {
  if (stdout === undefined) return code;
  // Wait until all earlier output is written.
  await stdout.write('');
  const { failedWrite } = stdout;
  if (failedWrite === null) return code;
  const { error, text } = failedWrite;
  const suffix = text === '' ? '\n' : `. The unwritten output was:\n${text}`;
  await standardError().write(`error: cannot write to standard output: ${error.message}${suffix}`);
  return Math.max(code, EXIT.failed);
}

/** A disk that is nearly full takes only part of the text. The streams of Node for files drop the rest and report nothing, so write until all is taken. */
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
