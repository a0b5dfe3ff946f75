/** Decodes text input, which must be UTF-8. */
import { isUtf8 } from 'node:buffer';

export const UTF8_ADVICE = 'save it as UTF-8, or convert it, as with `iconv -f UTF-16 -t UTF-8` or `-f WINDOWS-1252`';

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

/** Drops a byte order mark, and converts each line ending to LF. @throws TextDecodingError */
export function decodeText(bytes: Uint8Array, firstLine = 1): string {
  const text = new TextDecoder().decode(bytes).replace(/\r\n?/g, '\n');
  // NUL is valid UTF-8, but no text has it.
  if (isUtf8(bytes) && !text.includes('\0')) return text;
  const lines = text.slice(0, text.search(/[\0\uFFFD]/)).split('\n');
  const column = (lines.at(-1) ?? '').length + 1;
  throw new TextDecodingError(`invalid UTF-8 text: ${UTF8_ADVICE}`, firstLine + lines.length - 1, column);
}
