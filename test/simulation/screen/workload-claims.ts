/** Compares the displayed fencing tokens, lost holds and invalidations with the nodes' own state. */
import { LOCK_PANEL } from '../../../tui/screen/view/lock-panel.js';
import { rowText } from '../../../tui/screen/view/row.js';
import { createTheme } from '../../../tui/screen/view/theme.js';
import type { Claim, SettledStep } from './claims.js';
import { CACHED_KEYS } from './ground-truth.js';

const theme = createTheme({ ascii: true, colour: false });

export function* workloadClaims({ state, nodes, history, tokenOf }: SettledStep): Generator<Claim> {
  for (const row of LOCK_PANEL.renderTable(state, { width: 200, offset: 0, rows: 100 }, theme).slice(1)) {
    const [name = '', _mode, _holder, token] = rowText(row, theme).split(/ +/);
    const actual = tokenOf(name);
    if (actual !== undefined) yield [`token of ${name}`, Number(token), actual];
  }
  // No fault lasts as long as the session of a client that holds a lock.
  yield ['lost holds', state.feed.filter(({ cause }) => cause.startsWith('lost hold')).map(({ text }) => text), []];
  for (const { id, process, invalidations } of nodes) {
    const lines = state.nodeLines.filter(({ node, omitted }) => node === id && omitted !== undefined);
    for (const { text } of lines)
      yield [`${id} "${text}", key`, CACHED_KEYS.some((key) => text.includes(` ${key} `)), true];
    const wasKilled = history.some((truth) => truth.nodes.some((node) => node.id === id && node.process === 'killed'));
    if (process === 'running' && !wasKilled)
      yield [`${id}, invalidations`, lines.reduce((sum, { omitted = 0 }) => sum + 1 + omitted, 0), invalidations];
  }
}
