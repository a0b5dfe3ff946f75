/** Lists the schedules of a queue, one page at a time. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { ResponsePage } from '../../../engine/paging.js';
import type { Instant } from '../../../engine/service.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import { stateOfSchedule } from './schedule-timing.js';
import type { Schedules } from './schedules.js';

/** Returns the rows of `schedule.list` if `hasAllFields` is true, and otherwise those of `queue.schedules`. */
export function listSchedules(
  schedules: Schedules,
  queue: string,
  { after, most: limit }: FieldsOf<'queue.schedules'>,
  hasAllFields: boolean,
  now: Instant,
): unknown[] {
  const page = new ResponsePage(Math.min(limit, QUEUE_SERVICE.limits.messages_per_command_max.value));
  let bytes = 0;
  for (const [name, schedule, left_ms] of schedules.listForQueue(queue, after, now)) {
    const { body, priority, cron, timezone, every_ms, skipsMissed, wallPlan } = schedule;
    bytes += body.length;
    if (page.isFull || (page.rows.length > 0 && bytes > RESPONSE_BYTES_MAX)) break;
    const row: unknown[] = [name, body, priority, cron, timezone, every_ms, skipsMissed, left_ms];
    const problem = wallPlan?.problem ?? '';
    const { skipsOverlap, startAt, endAt, lastJobId, skippedCount } = schedule;
    if (hasAllFields)
      row.push(problem, stateOfSchedule(schedule, now), skipsOverlap, startAt, endAt, lastJobId, skippedCount);
    else if (problem !== '') row.push(problem);
    page.add(row);
  }
  return page.rows;
}
