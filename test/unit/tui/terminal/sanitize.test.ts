/** Tests that untrusted text cannot control the terminal, and that all text has a known display width. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { initialScreenState } from '../../../../tui/screen/state/screen-state.js';
import { promptRow } from '../../../../tui/screen/view/prompt-row.js';
import { fitRow, rowWidth, span } from '../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../tui/screen/view/theme.js';
import { displayWidth, fitToWidth, splitGraphemes, truncateEnd, wrapText } from '../../../../tui/terminal/cells.js';
import { sanitize } from '../../../../tui/terminal/sanitize.js';

const ESC = '\u001b';

/** Returns the result of `run` and the number of characters that it passed to the slow grapheme segmenter. */
function countSegmentedChars<T>(run: () => T): { readonly chars: number; readonly result: T } {
  const { prototype } = Intl.Segmenter;
  const { segment } = prototype;
  let chars = 0;
  prototype.segment = function (text) {
    chars += text.length;
    return segment.call(this, text);
  };
  try {
    return { result: run(), chars };
  } finally {
    prototype.segment = segment;
  }
}

describe('terminal text sanitizer', () => {
  const cases: [string, string, string][] = [
    ['leaves plain text unchanged', 'enqueue(1) -> 41', 'enqueue(1) -> 41'],
    ['leaves non-ASCII letters unchanged', 'grüße 宽字 привет', 'grüße 宽字 привет'],
    ['removes colour sequences', `${ESC}[31mred${ESC}[0m`, 'red'],
    ['removes cursor movement sequences', `a${ESC}[2J${ESC}[1;1Hb${ESC}7c`, 'abc'],
    ['removes window title and hyperlink sequences', `a${ESC}]0;title\u0007b${ESC}]8;;http://x${ESC}\\c`, 'abc'],
    ['removes device control strings', `a${ESC}P1$r0m${ESC}\\b${ESC}_x${ESC}\\c`, 'abc'],
    ['removes 8-bit escape sequences', 'a\u009b31mb\u009d0;t\u009cc', 'abc'],
    ['removes control characters', 'a\u0000\u0007\b\u007fb', 'ab'],
    ['replaces line breaks and tabs with spaces', 'a\tb\r\nc\u2028d', 'a b c d'],
    ['removes bidirectional overrides', 'a\u202eb\u2066c\u200fd', 'abcd'],
    ['removes other Unicode format characters', 'a\ufff9b\u0600c', 'abc'],
    ['removes zero-width joiners and variation selectors', 'a\u200db\ufe0fc\u200b', 'abc'],
    ['splits a joined emoji into its components', '👩‍👩‍👧', '👩👩👧'],
    ['removes skin tone modifiers', '👋🏽', '👋'],
    ['replaces a flag emoji with its country code', '🇩🇪', 'DE'],
    ['composes a letter and a combining mark into one code point', 'e\u0301', 'é'],
    [
      'replaces lone surrogates and unassigned or private-use code points with U+FFFD',
      'a\ud800b\u0378\ue000',
      'a\ufffdb\ufffd\ufffd',
    ],
    ['keeps at most four combining marks on a letter', `a${'\u0316'.repeat(40)}b`, `a${'\u0316'.repeat(4)}b`],
    ['drops a combining mark that has no base character', '\u0316x', 'x'],
  ];
  for (const [name, text, safe] of cases) it(name, () => expect(sanitize(text)).to.equal(safe));

  it('is idempotent and leaves no control characters for arbitrary input', async () => {
    const specialChars = fc.constantFrom(
      ESC,
      '[',
      ']',
      '31m',
      '\u009b',
      '\u202e',
      '\u200d',
      '\u0301',
      '👩',
      '宽',
      '\u0007',
      'a',
    );
    await fc.assert(
      fc.property(
        fc.oneof(
          fc.string({ unit: 'binary' }),
          fc.array(specialChars).map((parts) => parts.join('')),
        ),
        (text) => {
          const safe = sanitize(text);
          expect(safe).not.to.match(/[\p{Cc}\p{Cs}\u202a-\u202e\u2066-\u2069\u200b-\u200f]/u);
          expect(sanitize(safe)).to.equal(safe);
        },
      ),
      { numRuns: 1000 },
    );
  });
});

describe('text width in terminal cells', () => {
  const widths: [string, number][] = [
    ['', 0],
    ['abc', 3],
    ['é', 1],
    ['e\u0316', 1],
    ['宽字', 4],
    ['ｆｕｌｌ', 8],
    ['👩', 2],
    ['★●✓━', 4],
    ['한국', 4],
  ];
  for (const [text, width] of widths)
    it(`measures "${text}" as width ${width}`, () => expect(displayWidth(text)).to.equal(width));

  it('truncates with an ellipsis and never splits a wide character', () => {
    expect(truncateEnd('abcdef', 4)).to.equal('abc…');
    expect(truncateEnd('abcd', 4)).to.equal('abcd');
    expect(truncateEnd('宽字宽', 5)).to.equal('宽字…');
    expect(truncateEnd('宽字宽', 4)).to.equal('宽…');
    expect(truncateEnd('abc', 0)).to.equal('');
  });

  it('pads to a width on the left or the right', () => {
    expect(fitToWidth('ab', 4)).to.equal('ab  ');
    expect(fitToWidth('41', 4, 'right')).to.equal('  41');
    expect(fitToWidth('宽字宽', 4)).to.equal('宽… ');
  });

  it('wraps at spaces where possible', () => {
    expect(wrapText('one two three', 8, 9)).to.deep.equal(['one two', 'three']);
    expect(wrapText('onetwothree', 4, 9)).to.deep.equal(['onet', 'woth', 'ree']);
    expect(wrapText('one two three four', 8, 2)).to.deep.equal(['one two', 'three f…']);
  });

  it('splits only the visible part of a long text into graphemes', () => {
    const theme = createTheme({ ascii: false, colour: false });
    const long = '漢é'.repeat(8000);
    const { editor } = initialScreenState('demo', false, 0);
    const prompt = (cursor: number) =>
      promptRow({ ...editor, line: { ...editor.line, text: long, cursor } }, 'auto', '', 40, theme);
    const rows = [
      () => fitRow([span('> '), span(long)], 40, theme),
      () => prompt(long.length).row,
      () => prompt(0).row,
      () => prompt(4000).row,
    ];
    for (const row of rows) {
      const { chars, result } = countSegmentedChars(row);
      expect(chars).to.be.below(5000);
      expect(rowWidth(result)).to.be.within(36, 40);
    }
  });

  it('never exceeds the requested width for arbitrary text', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'binary' }).map(sanitize), fc.integer({ min: 1, max: 12 }), (text, width) => {
        expect(displayWidth(truncateEnd(text, width))).to.be.at.most(width);
        expect(displayWidth(fitToWidth(text, width))).to.equal(width);
        for (const cell of splitGraphemes(text)) expect(cell.width).to.be.within(0, 4);
      }),
      { numRuns: 500 },
    );
  });
});
