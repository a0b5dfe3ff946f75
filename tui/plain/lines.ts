/** The lines of a stream, each of a bounded length. */
import { pipeline, type Readable, Transform } from 'node:stream';
import { decodeUtf8Strictly, TextDecodingError, Utf8Transcoder } from '../../protocol/text.js';

/**
 * The lines of `input`, without their ends (LF, CR LF, or CR alone); for one that is no text, the TextError that says so. Of a line longer than `bytes_max`
 * only the beginning is passed on, a little more than that long, so that whoever reads it sees that it is too long: it is neither
 * kept in memory nor dropped unseen.
 */
export function linesOf(input: Readable, bytes_max: number): Readable {
  return pipeline(input, new Lines(bytes_max), () => {
    // Whoever reads the lines sees the error there.
  });
}

/** Passed on beyond the bound: a character cut in half must not make the rest fit. */
const SLACK_BYTES = 8;
const LINE_FEED = 10;
const RETURN = 13;

class Lines extends Transform {
  readonly #toUtf8 = new Utf8Transcoder();
  readonly #room_max: number;
  /** Of the line that has not ended yet. */
  #parts: Buffer[] = [];
  #length = 0;
  #number = 1;
  /** The last byte was a CR: an LF behind it ends no line. */
  #hasTurned = false;

  constructor(bytes_max: number) {
    super({ readableObjectMode: true });
    this.#room_max = bytes_max + SLACK_BYTES;
  }

  override _transform(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#take(this.#toUtf8.write(chunk));
    done();
  }

  override _flush(done: () => void): void {
    this.#take(this.#toUtf8.end());
    if (this.#length > 0) this.#end();
    done();
  }

  #take(bytes: Buffer): void {
    let [start, feed, turn] = [0, bytes.indexOf(LINE_FEED), bytes.indexOf(RETURN)];
    while (feed !== -1 || turn !== -1) {
      const isFeed = turn === -1 || (feed !== -1 && feed < turn);
      const at = isFeed ? feed : turn;
      // The line has ended with its CR: whoever types waits for the answer, whatever follows.
      const isRest = isFeed && this.#hasTurned && at === start;
      if (!isRest) {
        this.#add(bytes.subarray(start, at));
        this.#end();
      }
      this.#hasTurned = !isFeed;
      start = at + 1;
      if (isFeed) feed = bytes.indexOf(LINE_FEED, start);
      else turn = bytes.indexOf(RETURN, start);
    }
    if (start < bytes.length) this.#hasTurned = false;
    this.#add(bytes.subarray(start));
  }

  #add(bytes: Buffer): void {
    const part = bytes.subarray(0, this.#room_max - this.#length);
    if (part.length === 0) return;
    this.#parts.push(part);
    this.#length += part.length;
  }

  #end(): void {
    const line = Buffer.concat(this.#parts);
    // Cut off, it may end in half a character.
    const isCut = line.length === this.#room_max;
    this.push(isCut ? line.toString() : textOrError(line, this.#number));
    this.#parts = [];
    this.#length = 0;
    this.#number++;
  }
}

function textOrError(line: Buffer, number: number): string | TextDecodingError {
  try {
    return decodeUtf8Strictly(line, number);
  } catch (error) {
    if (error instanceof TextDecodingError) return error;
    throw error;
  }
}
