/** Tests decoding bytes as text, and the errors for invalid encodings. */
import { expect } from 'chai';
import { decodeText, TextDecodingError } from '../../../../protocol/util/text-decoding.js';

describe('text decoding', () => {
  it('accepts UTF-8, drops its byte order mark, and converts each line ending to LF', () => {
    for (const mark of ['', '\uFEFF'])
      expect(decodeText(Buffer.from(`${mark}é€😀\uFFFD\r\nb\rc\n`))).to.equal('é€😀\uFFFD\nb\nc\n');
  });

  it('rejects Latin-1, UTF-16 and a truncated character, with the position and the conversion', () => {
    for (const [bytes, position] of [
      [Buffer.from('a\rb\r\ncdé"', 'latin1'), 'line 3, column 3'],
      [Buffer.from('ab€').subarray(0, 4), 'line 1, column 3'],
      [Buffer.from('\uFEFFab', 'utf16le'), 'line 1, column 1'],
      [Buffer.from('ab', 'utf16le'), 'line 1, column 2'],
      [Buffer.from('ab', 'utf16le').swap16(), 'line 1, column 1'],
    ] as const)
      expect(() => decodeText(bytes)).to.throw(TextDecodingError, new RegExp(`^${position}: invalid UTF-8.*iconv`));
  });
});
