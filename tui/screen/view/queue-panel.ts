/** The queues panel: the busiest queues, with their message counts, rates and workers, and why their jobs wait. */

import { formatCompactCount, formatRate } from '../../format/format.js';
import { displayWidth } from '../../terminal/cells.js';
import { countQueues, type QueuePanelRow, selectQueues } from '../state/queue-rows.js';
import type { ScreenState } from '../state/screen-state.js';
import { isStatusForbidden } from '../state/selectors.js';
import { type LivePanel, listPanel, type PanelColumn } from './live-panel.js';
import { dim, rowWidth, type ScreenRow, span, type TextSpan } from './row.js';

export const QUEUE_PANEL: LivePanel = {
  name: 'queues',
  example: 'enqueue 5',
  ...listPanel(selectQueues, queueColumns, summarize),
};

const COLUMN_GAP = 2;
/** A long name is shortened to `usual` cells before a column is dropped. */
const NAME_WIDTH = { usual: 10, max: 24 };
/** A panel that is too narrow drops whole columns in this order, because a clipped figure would be a wrong figure. */
const DROP_ORDER = ['WORKERS', 'IN/S', 'OUT/S', 'DELAYED', 'BLOCKED', 'TAKEN', 'READY', 'WHY'];

type SizedColumn = PanelColumn<QueuePanelRow> & { readonly width: number };

function queueColumns(width: number, visible: readonly QueuePanelRow[], state: ScreenState): SizedColumn[] {
  const text = (header: string, cell: (queue: QueuePanelRow) => TextSpan, widthMin = header.length): SizedColumn => ({
    header,
    cell,
    width: Math.max(widthMin, ...visible.map((queue) => displayWidth(cell(queue).text))),
  });
  const figure = (...args: Parameters<typeof text>): SizedColumn => ({ ...text(...args), align: 'right' });
  const count = (header: string, countOf: (queue: QueuePanelRow) => number) =>
    figure(header, (queue) => numberSpan(formatCompactCount(countOf(queue))));
  const rates = [
    figure('IN/S', (queue) => numberSpan(formatRate(queue.incomingPerSecond)), 5),
    figure('OUT/S', (queue) => numberSpan(formatRate(queue.outgoingPerSecond))),
  ];
  const total = countQueues(state);
  const plus = isStatusForbidden(state) && state.queueListing.isPartial ? '+' : '';
  const name = text(total > visible.length || plus ? `${visible.length} of ${total}${plus}` : 'QUEUE', (queue) =>
    span(queue.name),
  );
  // WHY, DELAYED and BLOCKED appear only while they have a value, because they displace the rates and the workers.
  let columns: SizedColumn[] = [
    count('READY', ({ ready }) => ready),
    ...(visible.some(delayedCount) ? [count('DELAYED', delayedCount)] : []),
    ...(visible.some(blockedCount) ? [count('BLOCKED', blockedCount)] : []),
    count('TAKEN', ({ taken }) => taken),
    figure('DEAD', deadLetterSpan),
    ...(visible.every(({ hasRates }) => hasRates) ? rates : []),
    ...(visible.some(isHeldBack) ? [text('WHY', causeSpan)] : []),
    { header: 'WORKERS', width: 'WORKERS'.length, cell: (queue) => [span(describeWorkers(queue, workersWidth))] },
  ];
  const widthForName = () => columns.reduce((left, column) => left - column.width - COLUMN_GAP, width - COLUMN_GAP);
  const nameWidthMin = Math.max(name.header.length, Math.min(name.width, NAME_WIDTH.usual));
  for (const dropped of DROP_ORDER)
    if (widthForName() < nameWidthMin) columns = columns.filter(({ header }) => header !== dropped);
  const nameWidth = Math.max(nameWidthMin, Math.min(name.width, NAME_WIDTH.max, widthForName()));
  const workersWidth = widthForName() - nameWidth + 'WORKERS'.length + COLUMN_GAP;
  return [{ ...name, width: nameWidth }, ...columns];
}

function summarize(queue: QueuePanelRow): ScreenRow {
  return [
    span(` ${queue.name}`, { bold: true }),
    ...(isHeldBack(queue) ? [{ ...causeSpan(queue), ...span(` (${queue.cause})`) }] : []),
    span(` ${formatCompactCount(queue.ready)} ready`),
    ...(delayedCount(queue) > 0 ? [span(` ${formatCompactCount(delayedCount(queue))} delayed`)] : []),
    ...(blockedCount(queue) > 0 ? [span(` ${formatCompactCount(blockedCount(queue))} blocked`)] : []),
    ...(queue.taken > 0 ? [span(` ${formatCompactCount(queue.taken)} taken`)] : []),
    ...(queue.dead > 0 ? [span(` ${formatCompactCount(queue.dead)} dead`, { tone: 'warn', bold: true })] : []),
    dim(queue.hasRates ? ` ${formatRate(queue.outgoingPerSecond)}/s ` : ' '),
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

function isHeldBack({ cause }: QueuePanelRow): boolean {
  return cause !== undefined && !['ready', 'running', 'dead', 'empty'].includes(cause);
}

/** Highlights the causes that usually need an operator. */
function causeSpan(queue: QueuePanelRow): TextSpan {
  const { cause = '-' } = queue;
  if (!isHeldBack(queue)) return dim(cause);
  return span(
    cause,
    ['restoring', 'paused', 'disk-full', 'no-workers', 'quarantined', 'stalled'].includes(cause)
      ? { tone: 'warn' }
      : {},
  );
}

/** Lists as many progress values and names as fit, and counts the other workers. */
function describeWorkers({ workers, clients, progress = [] }: QueuePanelRow, width: number): string {
  if (workers === 0) return '-';
  const items = [...progress.map((percent) => `${Math.round(percent)}%`), ...clients];
  for (; items.length > 0; items.pop()) {
    const unlisted = workers - Math.max(0, items.length - progress.length);
    const text = [...items, ...(unlisted > 0 ? [`+${unlisted}`] : [])].join(' ');
    if (rowWidth([span(text)]) <= width) return text;
  }
  return formatCompactCount(workers);
}
