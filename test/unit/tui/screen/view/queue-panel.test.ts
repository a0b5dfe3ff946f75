/** Tests how the queues panel fits its columns and rows. */
import { expect } from 'chai';
import type { QueueState } from '../../../../../protocol/schema/node-state.js';
import { QUEUE_PANEL } from '../../../../../tui/screen/view/queue-panel.js';
import { fitRow, rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const THEME = createTheme({ ascii: false, colour: false });
const QUEUE: QueueState = {
  ...{ name: 'notifications', ready: 9999, delayed: 30, blocked: 10, taken: 1234, dead: 1377, came: 0, left: 0 },
  ...{ workers: 120, clients: ['mailer-1', 'mailer-2', 'mailer-3'], progress: [100, 55], cause: 'concurrency' },
};

function render(width: number, queues: QueueState[], unlisted_queues = 0): string[] {
  const status = { queues, unlisted_queues };
  const { state } = healthyScreen().observe({ kind: 'status', node: 'n1', whole: false, state: status });
  const rows = QUEUE_PANEL.renderTable(state, { width, offset: 0, rows: 2 }, THEME);
  return rows.map((row) => rowText(fitRow(row, width, THEME), THEME));
}

describe('the queues panel', () => {
  it('keeps the cause and the dead letters, and clips only the name, at any width', () => {
    for (let width = 36; width <= 130; width++)
      expect(render(width, [QUEUE])[1], `width ${width}`).to.match(/^noti\S+ [^…]*1,?377! [^…]*concurrency[^…]*$/);
  });

  it('counts the queues that do not fit, and those that the nodes do not report', () => {
    expect(render(80, [QUEUE])[0]).to.match(/^QUEUE /);
    expect(render(80, [QUEUE, { ...QUEUE, name: 'mail' }], 30)[0]).to.match(/^1 of 32 /);
  });

  it('reports only the dead letters that were added while it was watching as new', () => {
    const screen = healthyScreen();
    for (const dead of [1377, 1379]) {
      screen.observe({ kind: 'status', node: 'n1', whole: false, state: { queues: [{ ...QUEUE, dead }] } });
      screen.advance(1100);
    }
    expect(screen.state.feed.flatMap(({ text }) => /has (.*) letters/.exec(text)?.[1] ?? [])).to.eql([
      '1377 dead',
      '2 new dead',
    ]);
  });
});
