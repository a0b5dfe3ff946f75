/** Tests the keyboard input tokenizer, with input split at any byte, and the key bindings. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { findKeyAction, formatKey, KEY_BINDINGS } from '../../../../tui/screen/state/key-bindings.js';
import type { KeyEvent } from '../../../../tui/terminal/key-event.js';
import { PASTE_BYTES_MAX, TtyKeyReader } from '../../../../tui/terminal/key-reader.js';

const ESC = '\u001b';

/** Formats events compactly: text unchanged, keys in angle brackets, pastes in braces. */
function formatEvents(events: readonly KeyEvent[]): string {
  return events
    .map((event) => {
      if (event.kind === 'text') return event.text;
      return event.kind === 'key' ? `<${event.name}>` : `{${event.text}}`;
    })
    .join('');
}

function tokenize(...chunks: (string | Buffer)[]): string {
  const reader = new TtyKeyReader();
  return formatEvents(chunks.flatMap((chunk) => reader.push(Buffer.from(chunk))).concat(reader.flush()));
}

describe('keyboard input tokenizer', () => {
  const cases: [string, string, string][] = [
    ['letters', 'abc', 'abc'],
    ['a line in one chunk', 'log\r', 'log<enter>'],
    ['two lines in one chunk', 'log\rnodes\r', 'log<enter>nodes<enter>'],
    ['CR LF as one enter', 'log\r\n', 'log<enter>'],
    ['LF as enter', 'log\n', 'log<enter>'],
    ['several backspaces in one chunk', '\u007f\u007f\b', '<backspace><backspace><backspace>'],
    ['control letters', '\u0001\u0003\u0017\u001f\u0000', '<ctrl+a><ctrl+c><ctrl+w><ctrl+_><ctrl+space>'],
    ['tab and shift-tab', `\t${ESC}[Z`, '<tab><shift+tab>'],
    ['arrows', `${ESC}[A${ESC}[B${ESC}OC${ESC}OD`, '<up><down><right><left>'],
    ['arrows with modifiers', `${ESC}[1;5C${ESC}[1;3D${ESC}[1;2A`, '<ctrl+right><alt+left><shift+up>'],
    [
      'all encodings of Home and End',
      `${ESC}[H${ESC}[F${ESC}OH${ESC}[1~${ESC}[4~${ESC}[7~`,
      '<home><end><home><home><end><home>',
    ],
    ['pages and delete', `${ESC}[5~${ESC}[6~${ESC}[3~${ESC}[3;5~`, '<pageup><pagedown><delete><ctrl+delete>'],
    ['function keys', `${ESC}OP${ESC}[11~${ESC}[15~${ESC}[[A`, '<f1><f1><f5><f1>'],
    ['alt with letters', `${ESC}b${ESC}f${ESC}d`, '<alt+b><alt+f><alt+d>'],
    ['alt with keys', `${ESC}\u007f${ESC}\r${ESC}${ESC}[D`, '<alt+backspace><alt+enter><alt+left>'],
    ['an Alt key followed by letters', `${ESC}bxyz`, '<alt+b>xyz'],
    ['the CSI-u form', `${ESC}[97;5u${ESC}[13u${ESC}[27u${ESC}[98u`, '<ctrl+a><enter><escape>b'],
    ['multi-byte characters', 'é宽👩', 'é宽👩'],
    ['a paste as one event', `${ESC}[200~two\rlines\n${ESC}[A${ESC}[201~x`, `{two\nlines\n${ESC}[A}x`],
    ['mouse reports as no event', `a${ESC}[<0;10;5M${ESC}[<0;10;5mb${ESC}[M !!c`, 'abc'],
    ['focus reports as no event', `a${ESC}[I${ESC}[Ob`, 'ab'],
    [
      'terminal query responses as no event',
      `a${ESC}[?62;c${ESC}[24;80R${ESC}]11;rgb:0/0/0\u0007${ESC}P1$r${ESC}\\b`,
      'ab',
    ],
    ['the escape key', ESC, '<escape>'],
    ['escape twice', ESC + ESC, '<alt+escape>'],
    ['Alt-[ at the end of the input', `${ESC}[`, '<alt+[>'],
    ['C1 controls as no event', 'a\u009bb', 'ab'],
  ];
  for (const [name, bytes, events] of cases) {
    it(`parses ${name}`, () => expect(tokenize(bytes)).to.equal(events));
  }

  it('produces the same events regardless of where the input is split', () => {
    const bytes = Buffer.from(cases.map(([, text]) => text.replaceAll(ESC + ESC, 'x')).join('é') + ESC);
    const whole = tokenize(bytes);
    for (let cut = 1; cut < bytes.length; cut++) {
      expect(tokenize(bytes.subarray(0, cut), bytes.subarray(cut)), `cut at ${cut}`).to.equal(whole);
    }
    expect(tokenize(...Array.from(bytes, (byte) => Buffer.from([byte])))).to.equal(whole);
  });

  it('waits for the rest of an escape sequence, and emits the Escape key on flush', () => {
    let now = 0;
    const reader = new TtyKeyReader(() => now);
    expect(reader.push(Buffer.from(ESC))).to.deep.equal([]);
    expect(reader.pending).to.equal('sequence');
    expect(formatEvents(reader.flush())).to.equal('<escape>');
    expect(reader.pending).to.equal(null);
    now += 1001;
    expect(formatEvents(reader.push(Buffer.from('[A')))).to.equal('[A');
  });

  /** Sends one byte at a time, with pauses that exceed the short timeout but not the long one. */
  function tokenizeSlowly(text: string): string {
    const reader = new TtyKeyReader(() => 0);
    const events = [...Buffer.from(text)].flatMap((byte) => [
      ...reader.push(Buffer.of(byte)),
      ...(reader.pending === 'sequence' ? reader.flush() : []),
    ]);
    return formatEvents([...events, ...reader.flush()]);
  }

  it('keeps UTF-8 characters whose bytes arrive slowly', () => {
    expect(tokenizeSlowly('é宽👩a')).to.equal('é宽👩a');
  });

  it('recognizes keys and paste markers whose bytes arrive slowly, after reporting their ESC', () => {
    expect(tokenizeSlowly(`${ESC}[1;5Ca${ESC}OP`)).to.equal('<escape><ctrl+right>a<escape><f1>');
    expect(tokenizeSlowly(`${ESC}[200~é\r宽${ESC}[201~x`)).to.equal('<escape>{é\n宽}x');
  });

  it('keeps text that is typed directly after the Escape key', () => {
    for (const text of ['[1, 2]', 'Oslo', '[', 'O', 'log'])
      expect(tokenizeSlowly(ESC + text)).to.equal(`<escape>${text}`);
  });

  it('keeps a character or end marker at which a paste stalls', () => {
    const bytes = Buffer.from(`${ESC}[200~a宽${ESC}[201~`);
    for (let cut = 7; cut < bytes.length; cut++) {
      const reader = new TtyKeyReader();
      const events = [...reader.push(bytes.subarray(0, cut)), ...reader.flush(), ...reader.push(bytes.subarray(cut))];
      expect(formatEvents(events), `cut at ${cut}`).to.be.oneOf(['{a}宽', '{a宽}']);
    }
  });

  it('ends an unterminated paste on flush', () => {
    const reader = new TtyKeyReader();
    expect(reader.push(Buffer.from(`${ESC}[200~half`))).to.deep.equal([]);
    expect(reader.pending).to.equal('paste');
    expect(formatEvents(reader.flush())).to.equal('{half}');
    expect(formatEvents(reader.push(Buffer.from('x')))).to.equal('x');
  });

  it('truncates a paste at the size limit and marks it as truncated', () => {
    const reader = new TtyKeyReader();
    const events = [`${ESC}[200~`, ...Array<string>(5).fill('y'.repeat(PASTE_BYTES_MAX / 4)), `${ESC}[201~z`].flatMap(
      (chunk) => reader.push(Buffer.from(chunk)),
    );
    const [paste, after] = events;
    expect(paste).to.include({ kind: 'paste', isTruncated: true });
    expect(paste?.kind === 'paste' && paste.text.length).to.equal(PASTE_BYTES_MAX);
    expect(after).to.deep.equal({ kind: 'text', text: 'z' });
  });

  it('never throws or hangs on arbitrary bytes, and has nothing pending after a flush', async () => {
    await fc.assert(
      fc.property(fc.array(fc.uint8Array({ maxLength: 64 }), { maxLength: 8 }), (chunks) => {
        const reader = new TtyKeyReader();
        for (const chunk of chunks) reader.push(chunk);
        reader.flush();
        expect(reader.pending).to.equal(null);
      }),
      { numRuns: 500 },
    );
  });
});

describe('key bindings', () => {
  it('binds each key at most once per context', () => {
    const all = KEY_BINDINGS.flatMap((row) => row.keys.map((key) => `${row.scope} ${key}`));
    expect(all).to.have.lengthOf(new Set(all).size);
  });

  it('resolves a key in the innermost context first', () => {
    expect(findKeyAction('tab', ['line'])).to.equal('complete');
    expect(findKeyAction('tab', ['list', 'line'])).to.equal('complete.next');
    expect(findKeyAction('ctrl+a', ['list', 'line'])).to.equal('cursor.home');
    expect(findKeyAction('f12', ['list', 'line'])).to.equal(undefined);
  });

  it('formats key names for display', () => {
    expect(['ctrl+r', 'alt+b', 'pageup', 'f1', 'ctrl+left', '?'].map(formatKey)).to.deep.equal([
      '^R',
      'Alt-B',
      'PgUp',
      'F1',
      'Ctrl-Left',
      '?',
    ]);
  });
});
