/** Tests in which stored forms `compact --absent` finds a text. */
import { expect } from 'chai';
import { TextMatcher } from '../../../../node/requests/text-matcher.js';
import { encodeValue } from '../../../../protocol/encoding/user-value.js';

function finish(search: Generator<undefined, boolean>): { isFound: boolean; pauses: number } {
  for (let pauses = 0; ; pauses++) {
    const { done, value } = search.next();
    if (done) return { isFound: value, pauses };
  }
}

const contains = (stored: string | Buffer, ...texts: string[]) =>
  finish(new TextMatcher(texts).search(Buffer.from(stored))).isFound;

describe('the search for a text in stored bytes', () => {
  const forms: Readonly<Record<string, readonly [text: string, stored: string | Buffer]>> = {
    'in another letter case': ['ada@example.com', 'To: Ada@Example.COM'],
    'in another letter case, if it is not ASCII': ['ΟΔΥΣ', 'οδυσσευς'],
    'in another Unicode normalization': ['Zoë', 'Zoë'.normalize('NFD')],
    'between bytes that are not UTF-8': ['Élise 😀', Buffer.from([0xe2, ...Buffer.from('Élise 😀'), 0x80])],
    'in JSON': ['"Ada"\n\\n', JSON.stringify({ name: '"Ada"\n\\n' })],
    'in JSON inside JSON': ['"Ada"\tL', JSON.stringify(JSON.stringify({ name: '"Ada"\tL' }))],
    'in JSON that has only ASCII': ['Zoë 😀', String.raw`"Zo\u00EB \ud83d\ude00"`],
    'in JSON that escapes ASCII characters': ['a+b/c@d', String.raw`"a\u002Bb\/c\u0040d"`],
    'after a backslash': ['nancy/é', String.raw`"DOMAIN\\nancy\/\u00e9"`],
    'in a URL': ['zoë l@example.com', `/?to=${encodeURIComponent('zoë l@example.com')}`],
    'in a form': ['Ada L@x', `${new URLSearchParams({ to: 'Ada L@x' })}`],
    'that looks like an escape, after a percent sign': ['ada', '100%ada'],
    'in UTF-16': ['Ada', Buffer.from('to Ada', 'utf16le')],
    'in Latin-1': ['Müller', Buffer.from('Frau Müller', 'latin1')],
    'that the client library has stored as a number': ['4915112345678', encodeValue({ phone: 4915112345678 })],
  };
  for (const [title, [text, stored]] of Object.entries(forms))
    it(`finds a text ${title}`, () => {
      expect([contains(stored, text), contains(stored, 'other', text), contains(stored, `${text}!`)]).to.eql([
        true,
        true,
        false,
      ]);
    });

  it('normalizes only the first 30 of a run of combining marks, because the work is quadratic', () => {
    const stored = `ü${'\u0301'.repeat(100)}x`;
    expect(contains(stored, `ü${'\u0301'.repeat(40)}x`)).to.equal(true);
  });

  it('finds no text that consists of backslashes in bytes without one', () => {
    expect([contains('a', '\\'), contains('a\\', '\\')]).to.eql([false, true]);
  });

  it('finds an escaped text wherever the pieces of a value divide it', () => {
    const stored = Buffer.from(String.raw`.. Zo\u00eb ü ..`);
    for (let at = 0; at < stored.length; at++) {
      const search = new TextMatcher(['Zoë ü']).createPieceSearch();
      const pieces = [stored.subarray(0, at), stored.subarray(at, at + 1), stored.subarray(at + 1)];
      expect(
        pieces.some((piece) => finish(search(piece)).isFound),
        `${at}`,
      ).to.equal(true);
    }
  });

  it('pauses after each 128 KiB of a large value, and finds a text across a pause', () => {
    const stored = Buffer.alloc(1 << 20, '.');
    stored.write('ada', (7 << 17) - 1);
    expect(finish(new TextMatcher(['ada']).search(stored))).to.eql({ isFound: true, pauses: 7 });
  });
});
