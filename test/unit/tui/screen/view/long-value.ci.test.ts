/** Tests that the TUI shows long dequeued values in full, because they are no longer stored anywhere else. */
import { expect } from 'chai';
import { formatValue } from '../../../../../tui/commands/parser/index.js';
import { successReply } from '../../../../../tui/commands/runtime/execute.js';
import { consoleRows, textScrollOffset } from '../../../../../tui/screen/view/console-rows.js';
import { computeLayout } from '../../../../../tui/screen/view/layout.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { displayWidth } from '../../../../../tui/terminal/cells.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const theme = createTheme({ ascii: false, colour: false });
const SCREEN_WIDTH = 100;

function renderValue(value: unknown): string[] {
  const rows = replyRows(okReply('dequeue', value, { ms: 2 }), SCREEN_WIDTH, theme);
  return rows.map((row) => rowText(row, theme));
}

describe('long values in the TUI', () => {
  const nested = [[[[[[['deep']]]]]]];
  const order = { lines: Array.from({ length: 300 }, (_, n) => ({ sku: `A-${n}`, n })), last: 'THE-END' };
  for (const [label, value] of [
    ['an object', order],
    ['a string', 'some words, and more. '.repeat(500)],
    ['wide characters', '宽字é'.repeat(20_000)],
    ['a megabyte', 'x'.repeat(1_000_000)],
    ['bytes', Buffer.alloc(33, 7)],
    ['a deeply nested value', nested],
  ] as const)
    it(`shows the whole value and its size: ${label}`, () => {
      const [first, ...rows] = renderValue(value);
      const last = rows.pop();
      expect(first).to.match(/^ {2}✓ [\d.]+ [km]?B +n1 2\.0ms$/i);
      expect(last).to.match(/^ {4}[\d.]+ [km]?B in \d+ rows: PgUp scrolls to the start$/i);
      // Compare without spaces, because trailing spaces in a row are not rendered.
      expect(rows.join('').replaceAll(' ', '')).to.equal(formatValue(value).replaceAll(' ', ''));
      for (const row of rows) expect(displayWidth(row)).to.be.at.most(SCREEN_WIDTH);
    });

  it('shows a short value compactly', () => {
    expect(renderValue({ a: 1 })).to.have.length(1);
    expect(renderValue('x'.repeat(500))).to.have.length.below(8);
  });
});

describe('long text output in the TUI', () => {
  const renderResult = (result: unknown) => {
    const line = 'help';
    const screen = healthyScreen();
    screen.store.dispatch({ kind: 'output', change: { do: 'queued', id: 900, line } });
    const reply = successReply(line, { result }, null);
    screen.store.dispatch({ kind: 'output', change: { do: 'replied', id: 900, reply } });
    screen.store.dispatch({ kind: 'scroll', to: textScrollOffset(screen.state, 900, theme) });
    const { output, hiddenRowsBelow } = consoleRows(screen.state, computeLayout(screen.state), '', theme);
    return { first: rowText(output[0] ?? [], theme), below: hiddenRowsBelow };
  };

  it('scrolls to the start of a long text', () => {
    const { first, below } = renderResult({ word: null, usage: null, text: 'line\n'.repeat(100) });
    expect(first).to.match(/^. help/);
    expect(below).to.be.above(50);
  });

  it('stays scrolled to the bottom for a short text', () => {
    expect(renderResult({ text: 'one\ntwo' }).below).to.equal(0);
  });
});
