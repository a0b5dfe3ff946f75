/** The lines of a stream, each of a bounded length. */
import { pipeline, type Readable, Transform } from 'node:stream';
import { decodeUtf8Strictly, TextDecodingError, Utf8Transcoder } from '../../protocol/text.js';

/**
 * The lines of `input`, without their ends (LF, CR LF, or CR alone); for one that is no text, the TextError that says so. Of a line longer than `bytes_max`
 * only the beginning is passed on, a little more than that long, so that whoever reads it sees that it is too long: it is neither
 * kept in memory nor dropped unseen.
 */
export function splitLines(input: Readable, bytes_max: number): Readable {
  return pipeline(input, new LineSplitter(bytes_max), () => {
    // Whoever reads the lines sees the error there.
  });
}

/** Passed on beyond the bound: a character cut in half must not make the rest fit. */
const SLACK_BYTES = 8;
const LINE_FEED = 10;
const CARRIAGE_RETURN = 13;

class LineSplitter extends Transform {
  readonly #toUtf8 = new Utf8Transcoder();
  readonly #length_max: number;
  /** Of the line that has not ended yet. */
  #parts: Buffer[] = [];
  #length = 0;
  #lineNumber = 1;
  /** The last byte was a CR: an LF behind it ends no line. */
  #isAfterCr = false;

  constructor(bytes_max: number) {
    super({ readableObjectMode: true });
    this.#length_max = bytes_max + SLACK_BYTES;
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
      // The line has ended with its CR: whoever types waits for the answer, whatever follows.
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
    // Cut off, it may end in half a character.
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
