/** The stored form of a schedule. A row has only the trailing fields that it needs, so 0.2.0 can read a basic one. */

import { bytes, flag, orNull, text, tuple, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { PagedRowCodec } from '../../../engine/tables/paged-table.js';
import type { TupleKey } from '../../../engine/tables/table-keys.js';
import type { ScheduleCursor, ScheduleTimes } from './schedule-timing.js';

export type ScheduleKey = TupleKey<readonly ['string', 'string']>;

export interface StoredSchedule extends ScheduleTimes, ScheduleCursor {
  readonly body: Buffer;
  readonly priority: number;
  /** If true, missed runs are skipped. Otherwise one message is produced for all of them. */
  readonly skipsMissed: boolean;
  /** If true, a run is skipped while the job `lastJobId` is unfinished. */
  readonly skipsOverlap: boolean;
  /** The ID of the schedule's previous job. 0 if there is none, or `skipsOverlap` is false. */
  readonly lastJobId: number;
  /** The number of runs that were skipped because of `skipsOverlap`. */
  readonly skippedCount: number;
}

const NAME_FIELD = text(LIMITS.name_length_max);
const BASE_FIELDS = [bytes(LIMITS.body_bytes_max), u32, NAME_FIELD, NAME_FIELD, u53, flag, u53, u53, u53] as const;
/** The last two fields, the wall-clock plan and the options of `schedule.set`, are written only under `RULES_V4`. */
const ALL_FIELDS = tuple(
  ...BASE_FIELDS,
  orNull(tuple(u53, text(LIMITS.message_length_max))),
  orNull(tuple(flag, u53, u53, u53, u53)),
);
const FIELD_COUNT = BASE_FIELDS.length + 2;
const NO_OPTIONS = [false, 0, 0, 0, 0] as const;

export const SCHEDULE_ROW: PagedRowCodec<ScheduleKey, StoredSchedule> = {
  since: 4,
  bytesOf: ([queue, name], { body, cron }) => 250 + queue.length + name.length + cron.length + body.length,
  pack(schedule) {
    const { body, priority, cron, timezone, every_ms, skipsMissed, changedAtIndex, due, nextRunWallTime } = schedule;
    const { wallPlan, skipsOverlap, startAt, endAt, lastJobId, skippedCount } = schedule;
    const base = [body, priority, cron, timezone, every_ms, skipsMissed, changedAtIndex, due, nextRunWallTime];
    const plan = wallPlan === undefined ? null : [wallPlan.lastRunAt, wallPlan.problem];
    if (skipsOverlap || startAt > 0 || endAt > 0)
      return [...base, plan, [skipsOverlap, startAt, endAt, lastJobId, skippedCount]];
    return plan === null ? base : [...base, plan];
  },
  unpack(packed) {
    const isShort = Array.isArray(packed) && packed.length < FIELD_COUNT;
    const [body, priority, cron, timezone, every_ms, skipsMissed, changedAtIndex, due, nextRunWallTime, plan, options] =
      ALL_FIELDS.check(isShort ? [...packed, null, null].slice(0, FIELD_COUNT) : packed);
    const [skipsOverlap, startAt, endAt, lastJobId, skippedCount] = options ?? NO_OPTIONS;
    const [lastRunAt = 0, problem = ''] = plan ?? [];
    const wallPlan = plan === null ? undefined : { lastRunAt, problem };
    return {
      ...{ body, priority, cron, timezone, every_ms, skipsMissed, changedAtIndex, due, nextRunWallTime, wallPlan },
      ...{ skipsOverlap, startAt, endAt, lastJobId, skippedCount },
    };
  },
};
