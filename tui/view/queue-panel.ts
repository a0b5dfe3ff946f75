/** The queues where most happens: what is in them, how fast they fill and empty, and who works on them. */
import { type QueueRow, selectQueues } from '../session/queues.js';
import { formatCompact, formatRate } from '../spelling.js';
import type { LivePanel } from './live-panel.js';
import { type Column, fittedColumn, listing } from './live-panel.js';
import { dim, type Span, span } from './row.js';

export const QUEUES: LivePanel = {
  name: 'queues',
  example: 'enqueue 5',
  ...listing(selectQueues, columnsOf, (queue) => [
    span(` ${queue.name}`, { bold: true }),
    span(` ${formatCompact(queue.ready)} ready`),
    ...(delayedOf(queue) > 0 ? [span(` ${formatCompact(delayedOf(queue))} delayed`)] : []),
    ...(blockedOf(queue) > 0 ? [span(` ${formatCompact(blockedOf(queue))} blocked`)] : []),
    ...(queue.taken > 0 ? [span(` ${formatCompact(queue.taken)} taken`)] : []),
    ...(queue.dead > 0 ? [span(` ${formatCompact(queue.dead)} dead`, { tone: 'warn', bold: true })] : []),
    dim(` ${formatRate(queue.out)}/s `),
  ]),
};

/** In a narrower panel DELAYED gives way to BLOCKED, or DEAD would be cut off. */
const BOTH_WAITING_FROM = 48;

const WAITING = [
  ['DELAYED', delayedOf],
  ['BLOCKED', blockedOf],
] as const;

function columnsOf(width: number, shown: readonly QueueRow[]): Column<QueueRow>[] {
  // The panel is narrow, so these columns appear only while they have a value, and displace the rates and the workers.
  const waiting = WAITING.filter(([, count]) => shown.some((queue) => count(queue) > 0));
  if (waiting.length > 1 && width < BOTH_WAITING_FROM) waiting.shift();
  const extra = waiting.reduce((sum, [head]) => sum + head.length + 2, 0);
  const number = (head: string, least: number, text: (queue: QueueRow) => string, from = 0): Column<QueueRow> => ({
    ...{ head, width: least, align: 'right', from },
    cell: (queue) => numberOf(text(queue)),
  });
  return [
    fittedColumn('QUEUE', width - extra < 50 ? 10 : 24, (queue) => span(queue.name)),
    number('READY', 5, ({ ready }) => formatCompact(ready)),
    ...waiting.map(([head, count]) => number(head, head.length, (queue) => formatCompact(count(queue)))),
    number('TAKEN', 5, ({ taken }) => formatCompact(taken)),
    { head: 'DEAD', width: 4, align: 'right', cell: deadOf },
    number('IN/S', 5, (queue) => formatRate(queue.in), 46 + extra),
    number('OUT/S', 5, ({ out }) => formatRate(out), extra === 0 ? 0 : 38 + extra),
    { head: 'WORKERS', width: 0, from: 54 + extra, cell: (queue) => span(workersOf(queue)) },
  ];
}

/** Nodes include blocked messages in `delayed`, for screens of release 0.2.0. */
function delayedOf(queue: QueueRow): number {
  return queue.delayed - blockedOf(queue);
}

function blockedOf({ blocked = 0 }: QueueRow): number {
  return blocked;
}

function numberOf(text: string): Span {
  return span(text, { dim: text === '0' });
}

/** Dead letters wait for a person. */
function deadOf({ dead }: QueueRow): Span {
  return dead === 0 ? dim('0') : span(`${formatCompact(dead)}!`, { tone: 'warn', bold: true });
}

/** Who works, and how far the jobs are that tell it. */
function workersOf({ workers, clients, progress = [] }: QueueRow): string {
  const more = workers - clients.length;
  const far = progress.map((percent) => `${Math.round(percent)}%`);
  return workers === 0 ? '-' : [...far, ...clients, ...(more > 0 ? [`+${more}`] : [])].join(' ');
}
