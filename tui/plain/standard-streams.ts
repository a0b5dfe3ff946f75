/** Standard output and standard error of this process. Each is one Output, so that text which could not be written is reported at the end. */
import { writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { EXIT } from './exit-code.js';
import { Output } from './output.js';

let out: Output | undefined;
let notes: Output | undefined;

/** For replies and reports. */
export function standardOutput(): Output {
  out ??= new Output(wholeWrites(process.stdout));
  return out;
}

/** For messages to people. */
export function standardError(): Output {
  notes ??= new Output(wholeWrites(process.stderr));
  return notes;
}

/** The exit code. `code`: that of the work. Output that could not be written is a failure too, and its last text goes to standard error. */
export async function codeOfOutput(code: number): Promise<number> {
  if (out === undefined) return code;
  // Wait until all earlier output is written.
  await out.raw('');
  const { unwritten } = out;
  if (unwritten === null) return code;
  const { error, text } = unwritten;
  const last = text === '' ? '\n' : `. The unwritten output was:\n${text}`;
  await standardError().raw(`error: cannot write to standard output: ${error.message}${last}`);
  return Math.max(code, EXIT.failed);
}

/** A disk that is nearly full takes only part of the text. The streams of Node for files drop the rest and report nothing, so write until all is taken. */
function wholeWrites(stream: NodeJS.WriteStream): Writable {
  if (stream instanceof Socket) return stream;
  const { fd } = stream as { readonly fd: number };
  return new Writable({
    decodeStrings: true,
    write(chunk: Buffer, _encoding, done) {
      try {
        for (let at = 0; at < chunk.length; ) at += writeSync(fd, chunk, at);
        done();
      } catch (error) {
        done(error as Error);
      }
    },
  });
}
