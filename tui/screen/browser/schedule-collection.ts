/** The browser's list of the schedules of all queues, and the details of each. */
import { decodeSchedule } from '../../../protocol/client/queues/schedules.js';
import type { Schedule } from '../../../protocol/client/types.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { formatExactMs } from '../../../protocol/schema/services/command-format.js';
import { formatAge } from '../../format/format.js';
import type { Collection, ListItem } from './collection.js';
import { listByQueue } from './queue-listing.js';
import { cellText, valueBlock, valueText } from './value-text.js';

export const SCHEDULE_COLLECTION: Collection = {
  noun: 'schedule',
  columns: [
    { header: 'QUEUE', kind: 'text' },
    { header: 'SCHEDULE', kind: 'text' },
    { header: 'NEXT' },
    { header: 'WHEN', kind: 'text' },
    { header: 'PROBLEM', kind: 'text' },
    { header: 'BODY', kind: 'text', isOptional: true },
  ],
  orders: [{ label: 'next run first', rank: 'urgency' }],
  emptyText: 'No queue that you can read has a schedule.',
  list: (request) =>
    listByQueue(request, async (queue, after) => {
      const { value } = await request.cluster.read('schedule.list', [after, request.pageRows], {
        ...request.options,
        queue,
      });
      return (value as ResultOf<'schedule.list'>).map((row) => toItem(queue, decodeSchedule(row)));
    }),
  async describe({ cluster, options }, id) {
    // A queue name cannot contain a tab.
    const [queue = ''] = id.split('\t');
    const schedule = (await cluster.queue(queue).schedules(options)).find(({ name }) => `${queue}\t${name}` === id);
    if (schedule === undefined) return null;
    return {
      fields: [
        ['state', schedule.state],
        ['problem', { text: schedule.problem ?? '', tone: 'bad' }],
        ['when', timingText(schedule)],
        ['next run', nextRunText(schedule)],
        ['start', schedule.start_at?.toISOString() ?? ''],
        ['end', schedule.end_at?.toISOString() ?? ''],
        ['missed', schedule.missed],
        ['overlap', schedule.overlap],
        ['skipped runs', String(schedule.skipped ?? '')],
        ['priority', String(schedule.priority)],
      ],
      blocks: [valueBlock('Body', schedule.body)],
    };
  },
};

function toItem(queue: string, schedule: Schedule): ListItem {
  const { name, problem = '', body, next_ms } = schedule;
  return {
    id: `${queue}\t${name}`,
    // Release 0.2.0 accepted an empty name, which as a cursor would restart the listing.
    cursor: name || '\0',
    cells: [
      queue,
      name,
      nextRunText(schedule),
      timingText(schedule),
      { text: problem, tone: 'bad' },
      cellText(valueText(body)),
    ],
    ranks: { urgency: -(next_ms ?? Number.MAX_SAFE_INTEGER) },
  };
}

function timingText({ cron, timezone, every_ms = 0 }: Schedule): string {
  return cron === undefined ? `every ${formatExactMs(every_ms)}` : `${cron} ${timezone}`;
}

function nextRunText({ state, next_ms }: Schedule): string {
  if (next_ms === null) return state === 'ended' ? 'never' : 'not set';
  return `in ${formatAge(next_ms)}`;
}
