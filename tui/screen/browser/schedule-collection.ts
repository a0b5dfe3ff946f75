/** The browser's list of the schedules of all queues, and the details of each. */

import { isBullMQQueue, unlessCode } from '../../../protocol/client/admin/bullmq-detection.js';
import { decodeSchedule } from '../../../protocol/client/queues/schedules.js';
import type { Schedule } from '../../../protocol/client/types.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { formatExactMs } from '../../../protocol/schema/services/command-format.js';
import { bullMQKeyOf } from '../../../protocol/schema/services/queues/bullmq-format.js';
import { formatAge } from '../../format/format.js';
import type { Collection, ListItem, ListRequest } from './collection.js';
import { listByQueue } from './queue-listing.js';
import { cellText, valueBlock, valueText } from './value-text.js';

/** The prefixes of cursors. A queue's native schedules come before its BullMQ job schedulers. */
const [NATIVE_CURSOR, BULLMQ_CURSOR] = ['0:', '1:'];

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
      if (after.startsWith(BULLMQ_CURSOR))
        return await readBullMQSchedulers(request, queue, after.slice(BULLMQ_CURSOR.length));
      const { value } = await request.cluster.read(
        'schedule.list',
        [after.slice(NATIVE_CURSOR.length), request.pageRows],
        {
          ...request.options,
          queue,
        },
      );
      const items = value.map((row) => toItem(queue, decodeSchedule(row)));
      return items.length > 0 ? items : await readBullMQSchedulers(request, queue, '');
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

/** A BullMQ job scheduler is a key. Only its details read the value, because that can take a log entry. */
async function readBullMQSchedulers(
  { cluster, options, pageRows }: ListRequest,
  queue: string,
  after: string,
): Promise<ListItem[]> {
  if (!(await isBullMQQueue(cluster, queue, options))) return [];
  const prefix = bullMQKeyOf(queue, 'scheduler');
  for (let cursor: string | undefined = after; cursor !== undefined;) {
    const read = cluster.read('line.keys', [prefix, cursor, pageRows], { ...options, group: cluster.groupOf(queue) });
    // The prefix is INVALID if it is longer than any key.
    const rows: ResultOf<'line.keys'> = (await unlessCode(read, 'FORBIDDEN', 'INVALID'))?.value ?? [];
    const keys = rows.flatMap(([key, hasValue]) => (hasValue === false ? [] : [key]));
    if (keys.length > 0)
      return keys.map((key) => ({
        id: key,
        cursor: BULLMQ_CURSOR + key,
        cells: [queue, key.slice(prefix.length), '', 'BullMQ scheduler', '', ''],
        ranks: { urgency: -Number.MAX_SAFE_INTEGER },
        link: { address: { collection: 'keys' }, id: key },
      }));
    [cursor] = rows.at(-1) ?? [];
  }
  return [];
}

function toItem(queue: string, schedule: Schedule): ListItem {
  const { name, problem = '', body, next_ms } = schedule;
  return {
    id: `${queue}\t${name}`,
    // Release 0.2.0 accepted an empty name, which as a cursor would restart the listing.
    cursor: NATIVE_CURSOR + (name || '\0'),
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
