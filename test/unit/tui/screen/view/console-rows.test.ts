/** Tests the commands that an empty console suggests. */
import { expect } from 'chai';
import type { ScreenState } from '../../../../../tui/screen/state/screen-state.js';
import { consoleRows } from '../../../../../tui/screen/view/console-rows.js';
import { computeLayout } from '../../../../../tui/screen/view/layout.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { healthyScreen } from '../../../../support/tui/headless-screen.js';

const THEME = createTheme({ ascii: false, colour: false });
const WRITES = /enqueue 5|write city|kill leader/g;

function suggestionsOf(state: ScreenState): string {
  const { output } = consoleRows(state, computeLayout(state), '', THEME);
  return output.map((row) => rowText(row, THEME)).join('\n');
}

describe('an empty console', () => {
  const connected = () => {
    const screen = healthyScreen();
    screen.store.dispatch({ kind: 'resize', columns: 120, rows: 40 });
    return screen;
  };
  const local = () => connected().setProcesses(['n1', 'running'], ['n2', 'running'], ['n3', 'running']);

  it('suggests writes on a local cluster', () => {
    expect(suggestionsOf(local().state).match(WRITES)).to.include.members(['enqueue 5', 'write city', 'kill leader']);
  });

  it('suggests only reads on a cluster that the TUI reaches through --connect', () => {
    expect(suggestionsOf(connected().state)).to.contain('list the queues').and.not.match(WRITES);
  });

  it('suggests only reads in read-only mode', () => {
    expect(suggestionsOf({ ...local().state, readonly: true }))
      .to.contain('list the queues')
      .and.not.match(WRITES);
  });
});
