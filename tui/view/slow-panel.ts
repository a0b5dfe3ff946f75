/** The commands that took longest within the last hour, and where their time went. */
import type { SlowState } from '../../protocol/node-state.js';
import { slowestOf, waitedFor } from '../session/slowest.js';
import type { ScreenState } from '../session/state.js';
import { latency } from '../spelling.js';
import type { LivePanel } from './live-panel.js';
import { columnRows, nameWidth } from './live-panel.js';
import { dim, type ScreenRow, span } from './row.js';

export const SLOWEST: LivePanel = {
  name: 'slowest',
  title: 'slowest commands of the last hour',
  count: (state) => slowestOn(state).length,
  table(state, { width, from, rows }) {
    const shown = slowestOn(state).slice(from, from + rows - 1);
    const command = nameWidth(
      shown.map((slow) => slow.command),
      7,
      width < 80 ? 20 : 36,
    );
    const client = nameWidth(
      shown.map((slow) => slow.client),
      6,
      18,
    );
    return columnRows(
      shown,
      [
        { head: 'TIME', width: 6, align: 'right', cell: ({ ms }) => span(latency(ms), { bold: true }) },
        { head: 'COMMAND', width: command, cell: (slow) => span(slow.command) },
        { head: 'CLIENT', width: client, from: 80, cell: (slow) => span(slow.client === '' ? '-' : slow.client) },
        { head: 'WAITED FOR', width: 0, cell: (slow) => span(waitedFor(slow)) },
      ],
      width,
    );
  },
  line: (state) =>
    slowestOn(state).flatMap(
      (slow): ScreenRow => [span(` ${slow.command}`, { bold: true }), dim(` ${latency(slow.ms)} `)],
    ),
};

function slowestOn({ nodes }: ScreenState): SlowState[] {
  return slowestOf(Object.values(nodes).flatMap(({ told }) => told.slowest ?? []));
}
