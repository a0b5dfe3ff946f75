/** Lists the schedules of a queue, one page at a time. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { ResultRow } from '../../../engine/encoded.js';
import { ResponsePage } from '../../../engine/paging.js';
import type { Instant } from '../../../engine/service.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import type { StoredSchedule } from './schedule-row.js';
import { stateOfSchedule } from './schedule-timing.js';
import type { Schedules } from './schedules.js';

type ListedSchedule = readonly [name: string, StoredSchedule, left_ms: number | null];

export function listSchedules<Row>(
  schedules: Schedules,
  queue: string,
  { after, most: limit }: FieldsOf<'queue.schedules'>,
  toRow: (listed: ListedSchedule, now: Instant) => Row,
  now: Instant,
): Row[] {
  const page = new ResponsePage<Row>(Math.min(limit, QUEUE_SERVICE.limits.messages_per_command_max.value));
  let bytes = 0;
  for (const listed of schedules.listForQueue(queue, after, now)) {
    const [, { body }] = listed;
    bytes += body.length;
    if (page.isFull || (page.rows.length > 0 && bytes > RESPONSE_BYTES_MAX)) break;
    page.add(toRow(listed, now));
  }
  return page.rows;
}

export function toScheduleRow(listed: ListedSchedule, now: Instant): ResultRow<'schedule.list'> {
  const [, schedule] = listed;
  const { wallPlan, skipsOverlap, startAt, endAt, lastJobId, skippedCount } = schedule;
  const state = stateOfSchedule(schedule, now);
  return [
    ...commonFieldsOf(listed),
    wallPlan?.problem ?? '',
    state,
    skipsOverlap,
    startAt,
    endAt,
    lastJobId,
    skippedCount,
  ];
}

export function toLegacyScheduleRow(listed: ListedSchedule): ResultRow<'queue.schedules'> {
  const [, { wallPlan }] = listed;
  return wallPlan?.problem ? [...commonFieldsOf(listed), wallPlan.problem] : commonFieldsOf(listed);
}

function commonFieldsOf([name, { body, priority, cron, timezone, every_ms, skipsMissed }, left_ms]: ListedSchedule) {
  return [name, body, priority, cron, timezone, every_ms, skipsMissed, left_ms] as const;
}
