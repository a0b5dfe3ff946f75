/** Splits a stream into lines of bounded length. */
import { pipeline, type Readable } from 'node:stream';
import split2 from 'split2';
import { decodeText, TextDecodingError } from '../../protocol/util/text-decoding.js';
import { LONG_LINE_ADVICE } from '../syntax/limits.js';

/** A CR at the end of a chunk can be the first half of a CRLF. */
const LINE_END = /\r?\n|\r(?!$)/;

/**
 * Yields each line without its terminator (LF, CRLF or CR), or a `TextDecodingError` if it is not valid text. Ends with
 * such an error once it holds more than `bytes_max` of an unfinished line.
 */
export async function* splitLines(input: Readable, bytes_max: number): AsyncGenerator<string | TextDecodingError> {
  // An error discards the buffered lines, so the splitter must not read ahead.
  const lines = split2(LINE_END, String, { maxLength: bytes_max + '\r'.length, readableHighWaterMark: 1 });
  // Latin-1 preserves the bytes. split2 would silently replace those that are not UTF-8.
  pipeline(input.setEncoding('latin1'), lines, () => {
    // The loop below receives any error.
  });
  let lineNumber = 1;
  try {
    for await (const line of lines) yield decodeLine(line, lineNumber++);
  } catch (error) {
    if ((error as Error).message !== 'maximum buffer reached') throw error;
    const problem = `the line is too long (maximum: ${bytes_max} bytes), so it and the rest of the input were not run`;
    yield new TextDecodingError(`${problem}: ${LONG_LINE_ADVICE}`, lineNumber, 1);
  }
}

function decodeLine(line: string, lineNumber: number): string | TextDecodingError {
  try {
    return decodeText(Buffer.from(line.replace(/\r$/, ''), 'latin1'), lineNumber);
  } catch (error) {
    if (error instanceof TextDecodingError) return error;
    throw error;
  }
}
