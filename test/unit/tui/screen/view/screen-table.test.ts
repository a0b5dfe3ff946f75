/** Tests how a TUI table shrinks when it is wider than the screen. */
import { expect } from 'chai';
import { fitRow, rowText } from '../../../../../tui/screen/view/row.js';
import { tableRows } from '../../../../../tui/screen/view/table.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';

const NODE_ROWS = [
  { id: 'n1', address: '127.0.0.1:7101', applied: 8, missing: [], since: 3000, note: null },
  { id: 'n2', address: '127.0.0.1:7102', applied: 12, missing: [], since: 4000, note: null },
];

function renderLines(width: number): string[] {
  const rows = tableRows(NODE_ROWS, width, createTheme({ ascii: false, colour: false }));
  return rows.map((row) =>
    row
      .map(({ text }) => text)
      .join('')
      .trimEnd(),
  );
}

describe('TUI table', () => {
  it('has a column for each key, and shows a dash for an empty value', () => {
    expect(renderLines(80)).to.deep.equal([
      'ID  ADDRESS         APPLIED  MISSING  SINCE  NOTE',
      'n1  127.0.0.1:7101        8  -         3.0s  -',
      'n2  127.0.0.1:7102       12  -         4.0s  -',
    ]);
  });

  it('shrinks by dropping empty columns, then narrowing gaps, then hiding the last columns', () => {
    expect(renderLines(36)).to.deep.equal([
      'ID  ADDRESS         APPLIED  SINCE',
      'n1  127.0.0.1:7101        8   3.0s',
      'n2  127.0.0.1:7102       12   4.0s',
    ]);
    expect(renderLines(32)).to.deep.equal([
      'ID ADDRESS        APPLIED SINCE',
      'n1 127.0.0.1:7101       8  3.0s',
      'n2 127.0.0.1:7102      12  4.0s',
    ]);
    expect(renderLines(29)).to.deep.equal([
      'ID ADDRESS        APPLIED +1',
      'n1 127.0.0.1:7101       8',
      'n2 127.0.0.1:7102      12',
    ]);
  });

  it('keeps every header whole, and the command of a log entry readable', () => {
    const theme = createTheme({ ascii: false, colour: false });
    const entry = {
      index: 7,
      term: 1,
      kind: 'command',
      session: 3,
      command: 'x'.repeat(90),
      bytes: 41,
      on: 'n1 n2 n3 n4 n5',
    };
    for (let width = 56; width <= 120; width++) {
      const [header, row] = tableRows([entry], width, theme).map((line) => rowText(fitRow(line, width, theme), theme));
      expect(header).to.match(/^INDEX TERM KIND +SESSION COMMAND +(\+2|BYTES \+1|BYTES ON( +)?)$/);
      expect(row).to.include('x'.repeat(23));
    }
  });

  it('shows a figure whole or not at all, and counts the hidden columns', () => {
    const theme = createTheme({ ascii: false, colour: false });
    const list = [{ queue: 'notifications', ready: 123_456_789, oldest: 754_000, token: 9_876_543_210 }];
    for (let width = 26; width <= 50; width++) {
      const [header, row = ''] = tableRows(list, width, theme).map((line) =>
        rowText(fitRow(line, width, theme), theme),
      );
      expect(row, `width ${width}`).to.match(/^noti\S+ +123456789( +12m ?34s( +9876543210)?)?$/);
      if (!row.endsWith('9876543210')) expect(header).to.match(row.endsWith('s') ? / \+1$/ : / \+2$/);
    }
  });
});
