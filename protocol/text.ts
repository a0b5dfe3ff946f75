/** Text that people and programs wrote, from its bytes: UTF-8, or UTF-16 that begins with its mark, and nothing else. */
import { isUtf8 } from 'node:buffer';

/** Bytes that are no text: what is wrong, and where. Line and column are counted from 1, the column in UTF-16 units. */
export class TextError extends Error {
  readonly what: string;
  readonly line: number;
  readonly column: number;

  constructor(what: string, line: number, column: number) {
    super(`line ${line}, column ${column}: ${what}`);
    this.what = what;
    this.line = line;
    this.column = column;
  }
}

/** The text of a whole file, without its mark. Lines that end in CR alone end in LF here. @throws TextError at the first byte that belongs to no character */
export function textOf(file: Buffer): string {
  const toUtf8 = new ToUtf8();
  return ofUtf8(Buffer.concat([toUtf8.write(file), toUtf8.end()])).replace(/\r(?!\n)/g, '\n');
}

/** The text in `bytes`, which begin at `line` of their source. @throws TextError */
export function ofUtf8(bytes: Buffer, line = 1): string {
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString();
  const offset = wrongOffset(bytes);
  const before = bytes.toString('utf8', 0, offset);
  const what =
    bytes[offset] === 0
      ? 'unexpected NUL byte: save the text as UTF-8 (it may be UTF-16 without a byte order mark)'
      : 'invalid UTF-8: save the text as UTF-8 (it may use a legacy code page)';
  const lines = before.split(/\r\n|\r|\n/);
  throw new TextError(what, line + lines.length - 1, (lines.at(-1) ?? '').length + 1);
}

/** Offset of the first byte that is zero or belongs to no character. */
function wrongOffset(bytes: Buffer): number {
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

const MARKS = {
  utf8: Buffer.from([0xef, 0xbb, 0xbf]),
  utf16le: Buffer.from([0xff, 0xfe]),
  utf16be: Buffer.from([0xfe, 0xff]),
} as const;
type Encoding = keyof typeof MARKS;
const ENCODINGS = Object.keys(MARKS) as Encoding[];

/** Never part of UTF-8: half a character of UTF-16 stays wrong, so that it is found where it stands. */
const NO_CHARACTER = Buffer.from([0xff]);
const NOTHING = Buffer.alloc(0);

/** Bytes piece by piece into UTF-8, the mark left out. What is UTF-8 already is passed on unchecked. */
export class ToUtf8 {
  #encoding: Encoding | null = null;
  /** The beginning of a mark or of a character. */
  #held: Buffer = NOTHING;

  write(chunk: Buffer): Buffer {
    let bytes = this.#held.length === 0 ? chunk : Buffer.concat([this.#held, chunk]);
    this.#held = NOTHING;
    if (this.#encoding === null) {
      const marked = ENCODINGS.find((encoding) => startsWith(bytes, MARKS[encoding]));
      if (marked === undefined && ENCODINGS.some((encoding) => startsWith(MARKS[encoding], bytes))) {
        this.#held = bytes;
        return NOTHING;
      }
      this.#encoding = marked ?? 'utf8';
      if (marked !== undefined) bytes = bytes.subarray(MARKS[marked].length);
    }
    return this.#encoding === 'utf8' ? bytes : this.#ofUtf16(bytes, this.#encoding === 'utf16be');
  }

  /** What is left at the end of the source: a character that breaks off. */
  end(): Buffer {
    const isHalf = this.#held.length > 0;
    this.#held = NOTHING;
    return isHalf ? NO_CHARACTER : NOTHING;
  }

  #ofUtf16(bytes: Buffer, isBigEndian: boolean): Buffer {
    let length = bytes.length - (bytes.length % 2);
    const high = bytes[length - (isBigEndian ? 2 : 1)] ?? 0;
    // The first half of a pair waits for the second.
    if (length > 0 && high >= 0xd8 && high <= 0xdb) length -= 2;
    this.#held = bytes.subarray(length);
    const units = bytes.subarray(0, length);
    const text = (isBigEndian ? Buffer.from(units).swap16() : units).toString('utf16le');
    const parts = text.split(/\p{Surrogate}/u).map((part) => Buffer.from(part));
    return Buffer.concat(parts.flatMap((part, i) => (i === 0 ? [part] : [NO_CHARACTER, part])));
  }
}

function startsWith(bytes: Buffer, beginning: Buffer): boolean {
  return bytes.subarray(0, beginning.length).equals(beginning);
}
