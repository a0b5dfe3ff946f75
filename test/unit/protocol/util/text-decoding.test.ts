/** Tests decoding bytes as text, and the errors for invalid encodings. */
import { expect } from 'chai';
import { decodeTextFile, TextDecodingError, Utf8Transcoder } from '../../../../protocol/util/text-decoding.js';

const utf16le = (text: string) => Buffer.from(`\uFEFF${text}`, 'utf16le');
const utf16be = (text: string) => utf16le(text).swap16();

/** Returns the line and column of the first decoding error, or an empty array if there is none. */
function errorPosition(bytes: Buffer): number[] {
  try {
    decodeTextFile(bytes);
  } catch (error) {
    if (error instanceof TextDecodingError) return [error.line, error.column];
    throw error;
  }
  return [];
}

describe('text decoding', () => {
  it('accepts UTF-8, or UTF-16 with a byte order mark, and strips the mark', () => {
    const text = 'é€😀\uFFFD\r\nb';
    for (const bytes of [Buffer.from(text), Buffer.from(`\uFEFF${text}`), utf16le(text), utf16be(text)])
      expect(decodeTextFile(bytes)).to.equal(text);
    expect([Buffer.alloc(0), utf16le(''), Buffer.from('\uFEFF')].map(decodeTextFile)).to.deep.equal(['', '', '']);
  });

  it('treats a lone CR as a line ending', () => {
    expect(decodeTextFile(Buffer.from('a\rb\r\nc\r'))).to.equal('a\nb\r\nc\n');
    expect(errorPosition(Buffer.concat([Buffer.from('a\rb\rcd'), Buffer.from([0xe9])]))).to.deep.equal([3, 3]);
  });

  it('reports the position of the first invalid UTF-8 byte', () => {
    expect(errorPosition(Buffer.from('é\uFFFD\nab\u00e9"', 'latin1'))).to.deep.equal([1, 1]);
    expect(errorPosition(Buffer.concat([Buffer.from('é\uFFFD\nab'), Buffer.from([0xe9, 0x22])]))).to.deep.equal([2, 3]);
    expect(errorPosition(Buffer.from('ab€').subarray(0, 4))).to.deep.equal([1, 3]);
  });

  it('rejects UTF-16 that has no byte order mark or an incomplete character', () => {
    expect(errorPosition(Buffer.from('ab', 'utf16le'))).to.deep.equal([1, 2]);
    expect(errorPosition(utf16le('a\nb\uD83Dc'))).to.deep.equal([2, 2]);
    expect(errorPosition(utf16le('a\uD83D'))).to.deep.equal([1, 2]);
    expect(errorPosition(utf16be('ab').subarray(0, 5))).to.deep.equal([1, 2]);
  });

  it('produces the same text if the input arrives one byte at a time', () => {
    for (const bytes of [utf16le('é😀\n€'), utf16be('é😀\n€'), Buffer.from('\uFEFFé😀\n€')]) {
      const toUtf8 = new Utf8Transcoder();
      const pieces = [...bytes].map((byte) => toUtf8.write(Buffer.from([byte])));
      expect(Buffer.concat([...pieces, toUtf8.end()]).toString()).to.equal('é😀\n€');
    }
  });
});
