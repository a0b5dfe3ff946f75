/** Strictly decodes text input: UTF-8, or UTF-16 with a byte order mark. Any other encoding is rejected. */
import { isUtf8 } from 'node:buffer';

/** Invalid bytes in text input. `line` and `column` start at 1, and `column` counts UTF-16 code units. */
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

/** Decodes a file, drops its byte order mark, and converts a lone CR to LF. @throws TextDecodingError */
export function decodeTextFile(file: Buffer): string {
  const transcoder = new Utf8Transcoder();
  return decodeUtf8Strictly(Buffer.concat([transcoder.write(file), transcoder.end()])).replace(/\r(?!\n)/g, '\n');
}

/** Decodes UTF-8 that starts at `line` of its source. @throws TextDecodingError */
export function decodeUtf8Strictly(bytes: Buffer, line = 1): string {
  if (isUtf8(bytes) && !bytes.includes(0)) return bytes.toString();
  const offset = findNulOrInvalidByte(bytes);
  const validPrefix = bytes.toString('utf8', 0, offset);
  const problem =
    bytes[offset] === 0
      ? 'unexpected NUL byte: save the text as UTF-8 (it may be UTF-16 without a byte order mark)'
      : 'invalid UTF-8: save the text as UTF-8 (it may use a legacy code page)';
  const lines = validPrefix.split(/\r\n|\r|\n/);
  throw new TextDecodingError(problem, line + lines.length - 1, (lines.at(-1) ?? '').length + 1);
}

function findNulOrInvalidByte(bytes: Buffer): number {
  let offset = 0;
  for (const part of bytes.toString().split(/[\0\uFFFD]/)) {
    offset += Buffer.byteLength(part);
    // The input can also contain a correctly encoded replacement character.
    if (!bytes.subarray(offset, offset + REPLACEMENT_CHAR.length).equals(REPLACEMENT_CHAR)) break;
    offset += REPLACEMENT_CHAR.length;
  }
  return offset;
}

const REPLACEMENT_CHAR = Buffer.from('\uFFFD');

const BYTE_ORDER_MARKS = {
  utf8: Buffer.from([0xef, 0xbb, 0xbf]),
  utf16le: Buffer.from([0xff, 0xfe]),
  utf16be: Buffer.from([0xfe, 0xff]),
} as const;
type Encoding = keyof typeof BYTE_ORDER_MARKS;
const ENCODINGS = Object.keys(BYTE_ORDER_MARKS) as Encoding[];

/** Replaces an incomplete UTF-16 character, so that UTF-8 validation later fails at the right position. */
const INVALID_UTF8_BYTE = Buffer.from([0xff]);
const EMPTY_BUFFER = Buffer.alloc(0);

/** Converts a byte stream to UTF-8 and drops the byte order mark. UTF-8 input is passed through unchecked. */
export class Utf8Transcoder {
  #encoding: Encoding | null = null;
  /** The incomplete byte order mark or character at the end of the previous chunk. */
  #incompleteBytes: Buffer = EMPTY_BUFFER;

  write(chunk: Buffer): Buffer {
    let bytes = this.#incompleteBytes.length === 0 ? chunk : Buffer.concat([this.#incompleteBytes, chunk]);
    this.#incompleteBytes = EMPTY_BUFFER;
    if (this.#encoding === null) {
      const detected = ENCODINGS.find((encoding) => startsWith(bytes, BYTE_ORDER_MARKS[encoding]));
      if (detected === undefined && ENCODINGS.some((encoding) => startsWith(BYTE_ORDER_MARKS[encoding], bytes))) {
        this.#incompleteBytes = bytes;
        return EMPTY_BUFFER;
      }
      this.#encoding = detected ?? 'utf8';
      if (detected !== undefined) bytes = bytes.subarray(BYTE_ORDER_MARKS[detected].length);
    }
    return this.#encoding === 'utf8' ? bytes : this.#convertUtf16(bytes, this.#encoding === 'utf16be');
  }

  /** Ends the input. Returns an invalid byte if the last character is truncated. */
  end(): Buffer {
    const isTruncated = this.#incompleteBytes.length > 0;
    this.#incompleteBytes = EMPTY_BUFFER;
    return isTruncated ? INVALID_UTF8_BYTE : EMPTY_BUFFER;
  }

  #convertUtf16(bytes: Buffer, isBigEndian: boolean): Buffer {
    let length = bytes.length - (bytes.length % 2);
    const highByte = bytes[length - (isBigEndian ? 2 : 1)] ?? 0;
    // Hold back a high surrogate until its low surrogate arrives.
    if (length > 0 && highByte >= 0xd8 && highByte <= 0xdb) length -= 2;
    this.#incompleteBytes = bytes.subarray(length);
    const units = bytes.subarray(0, length);
    const text = (isBigEndian ? Buffer.from(units).swap16() : units).toString('utf16le');
    const parts = text.split(/\p{Surrogate}/u).map((part) => Buffer.from(part));
    return Buffer.concat(parts.flatMap((part, i) => (i === 0 ? [part] : [INVALID_UTF8_BYTE, part])));
  }
}

function startsWith(bytes: Buffer, prefix: Buffer): boolean {
  return bytes.subarray(0, prefix.length).equals(prefix);
}
