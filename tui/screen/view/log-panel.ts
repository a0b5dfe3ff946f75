/** The panel of `tail`, which lists the log lines of the local nodes, newest first. */
import { formatTime } from '../../format/format.js';
import type { LogLine } from '../../health/log-tail.js';
import { formatLogMessage } from '../../health/log-view.js';
import { wrapText } from '../../terminal/cells.js';
import type { ScreenState } from '../state/screen-state.js';
import type { LivePanel } from './live-panel.js';
import { dim, rowWidth, type ScreenRow, span } from './row.js';

const LINE_ROWS_MAX = 3;

export const LOG_PANEL: LivePanel = {
  name: 'logs',
  title: 'node logs',
  legend: 'newest first',
  count: (state) => displayedLines(state).length,
  renderTable(state, { width, offset, rows }) {
    const lines = displayedLines(state);
    if (lines.length === 0) return [[span(''), dim(`No log lines of ${state.logs.node ?? 'any node'} yet.`)]];
    return lines
      .slice(offset, offset + rows)
      .flatMap((line) => logRows(line, width))
      .slice(0, rows);
  },
  renderSummary: (state) =>
    displayedLines(state)
      .slice(0, 1)
      .map((line) => span(formatLogMessage(line))),
};

/** A rewind hides the lines that were written after the displayed time. */
function displayedLines({ logs, past, wall }: ScreenState): LogLine[] {
  return logs.lines.filter(({ time }) => past === null || Date.parse(time) <= wall).reverse();
}

function logRows(line: LogLine, width: number): ScreenRow[] {
  const prefix = [dim(`${formatTime(Date.parse(line.time))}  `), span(`${line.node}  `, { bold: true })];
  const indent = [span(' '.repeat(rowWidth(prefix)))];
  const tone = line.level >= 50 ? 'bad' : line.level >= 40 ? 'warn' : 'plain';
  return wrapText(span(formatLogMessage(line)).text, Math.max(1, width - rowWidth(prefix)), LINE_ROWS_MAX).map(
    (text, index) => [...(index === 0 ? prefix : indent), span(text, { tone })],
  );
}
