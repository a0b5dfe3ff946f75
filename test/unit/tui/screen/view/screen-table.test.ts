/** Tests how a TUI table shrinks when it is wider than the screen. */
import { expect } from 'chai';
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

  it('shrinks by dropping empty columns, then narrowing gaps, then truncating headers, and only then truncating values', () => {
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
      'ID ADDRESS        APPL… SINCE',
      'n1 127.0.0.1:7101     8  3.0s',
      'n2 127.0.0.1:7102    12  4.0s',
    ]);
    expect(renderLines(24)[1]).to.equal('n1 127.0.0.1:…    8 3.0s');
  });
});
