/** The queues panel: the busiest queues, with their message counts, rates and workers. */

import { formatCompactCount, formatRate } from '../../format/format.js';
import { type QueuePanelRow, selectQueues } from '../state/queue-rows.js';
import { fittedColumn, type LivePanel, listPanel, type PanelColumn } from './live-panel.js';
import { dim, span, type TextSpan } from './row.js';

export const QUEUE_PANEL: LivePanel = {
  name: 'queues',
  example: 'enqueue 5',
  ...listPanel(selectQueues, queueColumns, (queue) => [
    span(` ${queue.name}`, { bold: true }),
    span(` ${formatCompactCount(queue.ready)} ready`),
    ...(delayedCount(queue) > 0 ? [span(` ${formatCompactCount(delayedCount(queue))} delayed`)] : []),
    ...(blockedCount(queue) > 0 ? [span(` ${formatCompactCount(blockedCount(queue))} blocked`)] : []),
    ...(queue.taken > 0 ? [span(` ${formatCompactCount(queue.taken)} taken`)] : []),
    ...(queue.dead > 0 ? [span(` ${formatCompactCount(queue.dead)} dead`, { tone: 'warn', bold: true })] : []),
    dim(` ${formatRate(queue.outgoingPerSecond)}/s `),
  ]),
};

/** The panel width needed for both the DELAYED and BLOCKED columns. A narrower panel drops DELAYED to fit DEAD. */
const DELAYED_AND_BLOCKED_WIDTH_MIN = 48;

const NOT_READY_COLUMNS = [
  ['DELAYED', delayedCount],
  ['BLOCKED', blockedCount],
] as const;

function queueColumns(width: number, visible: readonly QueuePanelRow[]): PanelColumn<QueuePanelRow>[] {
  // DELAYED and BLOCKED appear only while non-zero, because they displace the rate and worker columns.
  const waiting = NOT_READY_COLUMNS.filter(([, count]) => visible.some((queue) => count(queue) > 0));
  if (waiting.length > 1 && width < DELAYED_AND_BLOCKED_WIDTH_MIN) waiting.shift();
  const extraWidth = waiting.reduce((sum, [head]) => sum + head.length + 2, 0);
  const numberColumn = (
    header: string,
    columnWidth: number,
    text: (queue: QueuePanelRow) => string,
    panelWidthMin = 0,
  ): PanelColumn<QueuePanelRow> => ({
    ...{ header, width: columnWidth, align: 'right', panelWidthMin },
    cell: (queue) => numberSpan(text(queue)),
  });
  return [
    fittedColumn('QUEUE', width - extraWidth < 50 ? 10 : 24, (queue) => span(queue.name)),
    numberColumn('READY', 5, ({ ready }) => formatCompactCount(ready)),
    ...waiting.map(([head, count]) => numberColumn(head, head.length, (queue) => formatCompactCount(count(queue)))),
    numberColumn('TAKEN', 5, ({ taken }) => formatCompactCount(taken)),
    { header: 'DEAD', width: 4, align: 'right', cell: deadLetterSpan },
    numberColumn('IN/S', 5, (queue) => formatRate(queue.incomingPerSecond), 46 + extraWidth),
    numberColumn(
      'OUT/S',
      5,
      ({ outgoingPerSecond }) => formatRate(outgoingPerSecond),
      extraWidth === 0 ? 0 : 38 + extraWidth,
    ),
    { header: 'WORKERS', width: 0, panelWidthMin: 54 + extraWidth, cell: (queue) => span(describeWorkers(queue)) },
  ];
}

/** Nodes include blocked messages in `delayed`, for compatibility with the TUI of release 0.2.0. */
function delayedCount(queue: QueuePanelRow): number {
  return queue.delayed - blockedCount(queue);
}

function blockedCount({ blocked = 0 }: QueuePanelRow): number {
  return blocked;
}

function numberSpan(text: string): TextSpan {
  return span(text, { dim: text === '0' });
}

/** Highlights dead letters, because they need an operator's attention. */
function deadLetterSpan({ dead }: QueuePanelRow): TextSpan {
  return dead === 0 ? dim('0') : span(`${formatCompactCount(dead)}!`, { tone: 'warn', bold: true });
}

function describeWorkers({ workers, clients, progress = [] }: QueuePanelRow): string {
  const unlisted = workers - clients.length;
  const percentages = progress.map((percent) => `${Math.round(percent)}%`);
  return workers === 0 ? '-' : [...percentages, ...clients, ...(unlisted > 0 ? [`+${unlisted}`] : [])].join(' ');
}
