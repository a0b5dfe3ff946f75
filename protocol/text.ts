/** Text that people and programs wrote, from its bytes: UTF-8, or UTF-16 that begins with its mark, and nothing else. */
import { isUtf8 } from 'node:buffer';

/** Bytes that are no text: what is wrong, and where. Line and column are counted from 1, the column in UTF-16 units. */
export class TextDecodingError extends Error {
  readonly problem: string;
  readonly line: number;
  readonly column: number;

  constructor(problem: string, line: number, column: number) {
    super(`line ${line}, column ${column}: ${problem}`);
    this.problem = problem;
    this.line = line;
    this.column = column;
  }
}

/** The text of a whole file, without its mark. Lines that end in CR alone end in LF here. @throws TextError at the first byte that belongs to no character */
export function decodeTextFile(file: Buffer): string {
  const transcoder = new Utf8Transcoder();
  return decodeUtf8Strictly(Buffer.concat([transcoder.write(file), transcoder.end()])).replace(/\r(?!\n)/g, '\n');
}

/** The text in `bytes`, which begin at `line` of their source. @throws TextError */
export function decodeUtf8Strictly(bytes: Buffer, line = 1): string {
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString();
  const offset = findInvalidByte(bytes);
  const validPrefix = bytes.toString('utf8', 0, offset);
  const problem =
    bytes[offset] === 0
      ? 'unexpected NUL byte: save the text as UTF-8 (it may be UTF-16 without a byte order mark)'
      : 'invalid UTF-8: save the text as UTF-8 (it may use a legacy code page)';
  const lines = validPrefix.split(/\r\n|\r|\n/);
  throw new TextDecodingError(problem, line + lines.length - 1, (lines.at(-1) ?? '').length + 1);
}

/** Offset of the first byte that is zero or belongs to no character. */
function findInvalidByte(bytes: Buffer): number {
  let offset = 0;
  for (const part of bytes.toString().split(/[\0\uFFFD]/)) {
    offset += Buffer.byteLength(part);
    // The replacement character may also stand there as itself.
    if (!bytes.subarray(offset, offset + REPLACEMENT.length).equals(REPLACEMENT)) break;
    offset += REPLACEMENT.length;
  }
  return offset;
}

const REPLACEMENT = Buffer.from('\uFFFD');

const BYTE_ORDER_MARKS = {
  utf8: Buffer.from([0xef, 0xbb, 0xbf]),
  utf16le: Buffer.from([0xff, 0xfe]),
  utf16be: Buffer.from([0xfe, 0xff]),
} as const;
type Encoding = keyof typeof BYTE_ORDER_MARKS;
const ENCODINGS = Object.keys(BYTE_ORDER_MARKS) as Encoding[];

/** Never part of UTF-8: half a character of UTF-16 stays wrong, so that it is found where it stands. */
const INVALID_BYTE = Buffer.from([0xff]);
const EMPTY_BUFFER = Buffer.alloc(0);

/** Bytes piece by piece into UTF-8, the mark left out. What is UTF-8 already is passed on unchecked. */
export class Utf8Transcoder {
  #encoding: Encoding | null = null;
  /** The beginning of a mark or of a character. */
  #pending: Buffer = EMPTY_BUFFER;

  write(chunk: Buffer): Buffer {
    let bytes = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
    this.#pending = EMPTY_BUFFER;
    if (this.#encoding === null) {
      const detected = ENCODINGS.find((encoding) => startsWith(bytes, BYTE_ORDER_MARKS[encoding]));
      if (detected === undefined && ENCODINGS.some((encoding) => startsWith(BYTE_ORDER_MARKS[encoding], bytes))) {
        this.#pending = bytes;
        return EMPTY_BUFFER;
      }
      this.#encoding = detected ?? 'utf8';
      if (detected !== undefined) bytes = bytes.subarray(BYTE_ORDER_MARKS[detected].length);
    }
    return this.#encoding === 'utf8' ? bytes : this.#convertUtf16(bytes, this.#encoding === 'utf16be');
  }

  /** What is left at the end of the source: a character that breaks off. */
  end(): Buffer {
    const isTruncated = this.#pending.length > 0;
    this.#pending = EMPTY_BUFFER;
    return isTruncated ? INVALID_BYTE : EMPTY_BUFFER;
  }

  #convertUtf16(bytes: Buffer, isBigEndian: boolean): Buffer {
    let length = bytes.length - (bytes.length % 2);
    const highByte = bytes[length - (isBigEndian ? 2 : 1)] ?? 0;
    // The first half of a pair waits for the second.
    if (length > 0 && highByte >= 0xd8 && highByte <= 0xdb) length -= 2;
    this.#pending = bytes.subarray(length);
    const units = bytes.subarray(0, length);
    const text = (isBigEndian ? Buffer.from(units).swap16() : units).toString('utf16le');
    const parts = text.split(/\p{Surrogate}/u).map((part) => Buffer.from(part));
    return Buffer.concat(parts.flatMap((part, i) => (i === 0 ? [part] : [INVALID_BYTE, part])));
  }
}

function startsWith(bytes: Buffer, prefix: Buffer): boolean {
  return bytes.subarray(0, prefix.length).equals(prefix);
}
