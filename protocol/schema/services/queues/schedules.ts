/** Declares the operations that set, list and remove schedules. */

import { flag, list, named, oneOf, text, u53 } from '../../../encoding/fields.js';
import { LIMITS } from '../../../limits.js';
import { ranged } from '../../primitives/bounds.js';
import { param, params } from '../../primitives/params.js';
import { command, read } from '../service.js';
import { name, SCHEDULE, SCHEDULE_ROW } from './queue-fields.js';
import { queuePrefix, READS_QUEUE, WRITES_QUEUE } from './queue-model.js';
import { QUEUE_SERVICE } from './queues.js';

/** The latest start or end time of a schedule: the end of the year 9999, in ms since 1970. */
export const SCHEDULE_TIME_MAX = 253_402_300_799_999;

export const SCHEDULE_STATES = ['pending', 'active', 'ended'] as const;
export type ScheduleState = (typeof SCHEDULE_STATES)[number];

const { 'queue.schedule': basicCommand, 'queue.schedules': basicListing } = QUEUE_SERVICE.operations;
const formatTimeFlag = (name: string, time: number) =>
  time === 0 ? '' : ` --${name} ${new Date(Math.min(time, SCHEDULE_TIME_MAX)).toISOString()}`;

export const LISTED_SCHEDULE = params(
  ...SCHEDULE_ROW,
  param('problem', text(LIMITS.message_length_max), 'why the schedule cannot run as intended, or `""`'),
  param('state', named('state', oneOf(...SCHEDULE_STATES)), 'the state of the schedule'),
  param('skips_overlap', flag, 'true if a run is skipped while the previous job is unfinished'),
  param('start_at', u53, 'the Unix time of the start, or 0'),
  param('end_at', u53, 'the Unix time of the end, or 0'),
  param('previous', u53, 'the ID of the previous job, or 0'),
  param('skipped', u53, 'the number of skipped runs'),
);

export const SCHEDULE_SERVICE = {
  home: 'shard',
  limits: {},
  metrics: {},
  operations: {
    'schedule.set': command(220, {
      since: 4,
      ...WRITES_QUEUE,
      grows: true,
      argument: params(
        param('schedule', SCHEDULE, 'the name, the message and the timing of the schedule'),
        param(
          'skips_overlap',
          flag,
          "skip a run while the schedule's previous job is in the queue and is not a dead letter",
        ),
        param('start_at', ranged('start_at', u53, 0, SCHEDULE_TIME_MAX), 'the earliest run in ms since 1970, or 0'),
        param('end_at', ranged('end_at', u53, 0, SCHEDULE_TIME_MAX), 'the latest run in ms since 1970, or 0'),
      ),
      result: flag,
      description:
        'Creates or updates a schedule, which adds a message to a queue at recurring times. Result: true. An interval schedule with `start_at` runs at that time plus multiples of its interval. Fails with `INVALID` if `end_at` is before `start_at`.',
      text: ({ schedule, skips_overlap, start_at, end_at }, queue) =>
        `${basicCommand.explain(schedule, queue, 0)}${skips_overlap ? ' --overlap skip' : ''}${formatTimeFlag('start', start_at)}${formatTimeFlag('end', end_at)}`,
    }),
    'queue.unschedule': command(105, {
      audit: 'always',
      since: 3,
      ...WRITES_QUEUE,
      argument: params(param('name', name, 'the name of the schedule')),
      result: flag,
      description: 'Removes a schedule from a queue. Result: whether the schedule existed.',
      text: ({ name }, queue) => `${queuePrefix(queue)}unschedule ${name}`,
    }),
    'schedule.list': read(221, {
      since: 4,
      ...READS_QUEUE,
      argument: basicListing.argument,
      result: list(LISTED_SCHEDULE, QUEUE_SERVICE.limits.messages_per_command_max.value),
      description:
        'Lists the schedules of a queue in name order, one page at a time. Result: one row per schedule, whose first seven values are the `schedule` of `schedule.set`. The ninth is the reason why the schedule cannot run or may run at unintended times, or is empty. The state is `pending` before `start_at`, `ended` if no further run will happen, and otherwise `active`. The last two values are 0 unless the schedule skips overlapping runs. A page can be short, so continue until a page is empty.',
      text: (_, queue) => `${queuePrefix(queue)}schedules`,
    }),
  },
} as const;
