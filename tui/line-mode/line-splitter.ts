/** Splits a stream into lines of bounded length. */
import { pipeline, type Readable, Transform } from 'node:stream';
import { decodeUtf8Strictly, TextDecodingError, Utf8Transcoder } from '../../protocol/util/text-decoding.js';

/**
 * Yields each line without its terminator (LF, CRLF or CR), or a `TextDecodingError` if it is not valid text. A line
 * longer than `bytes_max` is truncated to slightly more than that, so the reader can reject it and memory stays
 * bounded.
 */
export function splitLines(input: Readable, bytes_max: number): Readable {
  return pipeline(input, new LineSplitter(bytes_max), () => {
    // Nothing to do here, because the returned stream emits any error.
  });
}

/** Extra bytes kept beyond the limit, so that a line truncated in mid-character is still too long. */
const TRUNCATION_SLACK_BYTES = 8;
const LINE_FEED = 10;
const CARRIAGE_RETURN = 13;

class LineSplitter extends Transform {
  readonly #toUtf8 = new Utf8Transcoder();
  readonly #length_max: number;
  #parts: Buffer[] = [];
  #length = 0;
  #lineNumber = 1;
  /** True if the last byte was a CR, in which case a following LF does not end another line. */
  #isAfterCr = false;

  constructor(bytes_max: number) {
    super({ readableObjectMode: true });
    this.#length_max = bytes_max + TRUNCATION_SLACK_BYTES;
  }

  override _transform(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#split(this.#toUtf8.write(chunk));
    done();
  }

  override _flush(done: () => void): void {
    this.#split(this.#toUtf8.end());
    if (this.#length > 0) this.#emitLine();
    done();
  }

  #split(bytes: Buffer): void {
    let [start, lfIndex, crIndex] = [0, bytes.indexOf(LINE_FEED), bytes.indexOf(CARRIAGE_RETURN)];
    while (lfIndex !== -1 || crIndex !== -1) {
      const isLf = crIndex === -1 || (lfIndex !== -1 && lfIndex < crIndex);
      const at = isLf ? lfIndex : crIndex;
      // Skip the LF of a CRLF. The line was emitted at its CR, so that an interactive user gets a prompt reply.
      const isCrlfTail = isLf && this.#isAfterCr && at === start;
      if (!isCrlfTail) {
        this.#append(bytes.subarray(start, at));
        this.#emitLine();
      }
      this.#isAfterCr = !isLf;
      start = at + 1;
      if (isLf) lfIndex = bytes.indexOf(LINE_FEED, start);
      else crIndex = bytes.indexOf(CARRIAGE_RETURN, start);
    }
    if (start < bytes.length) this.#isAfterCr = false;
    this.#append(bytes.subarray(start));
  }

  #append(bytes: Buffer): void {
    const part = bytes.subarray(0, this.#length_max - this.#length);
    if (part.length === 0) return;
    this.#parts.push(part);
    this.#length += part.length;
  }

  #emitLine(): void {
    const line = Buffer.concat(this.#parts);
    // Do not validate a truncated line, because it may end in the middle of a character.
    const isTruncated = line.length === this.#length_max;
    this.push(isTruncated ? line.toString() : decodeLine(line, this.#lineNumber));
    this.#parts = [];
    this.#length = 0;
    this.#lineNumber++;
  }
}

function decodeLine(line: Buffer, lineNumber: number): string | TextDecodingError {
  try {
    return decodeUtf8Strictly(line, lineNumber);
  } catch (error) {
    if (error instanceof TextDecodingError) return error;
    throw error;
  }
}
