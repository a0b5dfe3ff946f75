/** Declares the operations that set, list and remove schedules. */

import { flag, list, named, oneOf, text, tuple, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { ranged } from '../primitives/bounds.js';
import { name, SCHEDULE_ARGUMENT, SCHEDULE_ROW } from './queue-fields.js';
import { QUEUE_NAMING, QUEUE_READ_ACCESS, QUEUE_WRITE_ACCESS, queuePrefix } from './queue-model.js';
import { QUEUE_SERVICE } from './queues.js';
import { command, read } from './service.js';

/** The latest start or end time of a schedule: the end of the year 9999, in ms since 1970. */
export const SCHEDULE_TIME_MAX = 253_402_300_799_999;

export const SCHEDULE_STATES = ['pending', 'active', 'ended'] as const;
export type ScheduleState = (typeof SCHEDULE_STATES)[number];

const { 'queue.schedule': basicCommand, 'queue.schedules': basicListing } = QUEUE_SERVICE.operations;
const formatTimeFlag = (name: string, time: number) =>
  time === 0 ? '' : ` --${name} ${new Date(Math.min(time, SCHEDULE_TIME_MAX)).toISOString()}`;

export const SCHEDULE_SERVICE = {
  home: 'shard',
  limits: {},
  metrics: {},
  operations: {
    'schedule.set': command(220, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      grows: true,
      argument: tuple(
        tuple(...SCHEDULE_ARGUMENT),
        flag,
        ranged('start_at', u53, 0, SCHEDULE_TIME_MAX),
        ranged('end_at', u53, 0, SCHEDULE_TIME_MAX),
      ),
      result: flag,
      description:
        "Creates or updates a schedule of a queue, as `queue.schedule` does, with further options. Argument: `[argument of queue.schedule, skips overlap, start_at, end_at]`. Result: true. If `skips overlap` is true, a run is skipped while the schedule's previous job is in the queue and is not a dead letter. The schedule has no runs before `start_at` or after `end_at`, both in ms since 1970 (0: no limit). An interval schedule with `start_at` runs at that time plus multiples of its interval. Fails with `INVALID` if `end_at` is before `start_at`. `queue.schedule` resets these options.",
      text: ([schedule, skipsOverlap, startAt, endAt], queue) =>
        `${basicCommand.explain(schedule, queue, 0)}${skipsOverlap ? ' --overlap skip' : ''}${formatTimeFlag('start', startAt)}${formatTimeFlag('end', endAt)}`,
    }),
    'queue.unschedule': command(105, {
      since: 3,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_WRITE_ACCESS,
      argument: tuple(name),
      result: flag,
      description:
        'Removes a schedule from a queue. Argument: `[schedule name]`. Result: whether the schedule existed.',
      text: ([scheduleName], queue) => `${queuePrefix(queue)}unschedule ${scheduleName}`,
    }),
    'schedule.list': read(221, {
      since: 4,
      nameRule: QUEUE_NAMING,
      needs: QUEUE_READ_ACCESS,
      argument: basicListing.argument,
      result: list(
        tuple(
          ...SCHEDULE_ROW,
          text(LIMITS.message_length_max),
          named('state', oneOf(...SCHEDULE_STATES)),
          flag,
          u53,
          u53,
          u53,
          u53,
        ),
        QUEUE_SERVICE.limits.messages_per_command_max.value,
      ),
      description:
        'Lists the schedules of a queue as `queue.schedules` does, with further values. Argument: `[name after which to start, page size]`. Result: one row per schedule, `[the first eight values of queue.schedules..., problem or "", state, skips overlap, start_at, end_at, previous job ID, skipped runs]`. The state is `pending` before `start_at`, `ended` if no further run will happen, and otherwise `active`. The last two values are 0 unless the schedule skips overlapping runs. A page can be short, so continue until a page is empty.',
      text: basicListing.explain,
    }),
  },
} as const;
