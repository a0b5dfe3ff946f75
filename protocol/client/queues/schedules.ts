/** Sets and lists a queue's named schedules. The cluster stores them and produces their jobs without any client. */
import { types } from 'node:util';
import { decodeBody } from '../../encoding/body-value.js';
import { encodeValue } from '../../encoding/user-value.js';
import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues/queues.js';
import { SCHEDULE_TIME_MAX } from '../../schema/services/queues/schedules.js';
import { checkDuration, checkName, checkOptions, describeValue, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { checkPriority } from './arguments.js';
import type { Schedule, ScheduleOptions } from './types.js';

type SchedulePage = ResultOf<'schedule.list'>;

const PAGE_SIZE = QUEUE_SERVICE.limits.messages_per_command_max.value;
const PARALLEL_DELETIONS_MAX = 500;
/** An earlier start or end time is probably a duration, or a timestamp in seconds. */
const SCHEDULE_TIME_MIN = Date.UTC(2000, 0);

/** Creates a schedule, or replaces the one with the same name. @throws ConcordError INVALID */
export async function setSchedule(
  connection: ClusterConnection,
  target: RequestDestination,
  name: string,
  body: unknown,
  rawOptions: ScheduleOptions,
): Promise<void> {
  const { cron, timezone, every_ms, missed, overlap, start_at, end_at, priority, ...options } =
    checkOptions(rawOptions);
  const every = checkDuration('every_ms', every_ms);
  if (typeof (cron ?? '') !== 'string')
    throwInvalid(`\`cron\` must be a string such as '0 3 * * *', got ${describeValue(cron)}`);
  if (!cron === (every === 0)) throwInvalid('a schedule requires exactly one of `cron` and a positive `every_ms`');
  if (![undefined, null, 'once', 'skip'].includes(missed))
    throwInvalid(`\`missed\` must be "once" or "skip", got ${describeValue(missed)}`);
  const expression = cron ? checkName('`cron`', cron) : '';
  const zone = timezone ? checkName('`timezone`', timezone) : '';
  if (![undefined, null, 'allow', 'skip'].includes(overlap))
    throwInvalid(`\`overlap\` must be "allow" or "skip", got ${describeValue(overlap)}`);
  const [startAt, endAt] = [checkTime('start_at', start_at), checkTime('end_at', end_at)];
  const encoded = encodeValue(body);
  if (encoded.length > LIMITS.body_bytes_max)
    throw new ConcordError(
      'TOO_BIG',
      `the schedule's body has ${encoded.length} bytes, and the limit is ${LIMITS.body_bytes_max}`,
    );
  const schedule: ArgumentOf<'schedule.set'>[0] = [
    checkName('the schedule name', name),
    encoded,
    checkPriority(priority),
    expression,
    zone,
    every,
    missed === 'skip',
  ];
  await connection.request(target, 'schedule.set', [schedule, overlap === 'skip', startAt, endAt], options);
}

/** Returns a time in ms since 1970, or 0 if it is omitted. @throws ConcordError INVALID */
function checkTime(name: string, value: unknown): number {
  if (value === undefined || value === null) return 0;
  const time = types.isDate(value) ? value.getTime() : value;
  if (typeof time === 'number' && time >= SCHEDULE_TIME_MIN && time <= SCHEDULE_TIME_MAX) return Math.floor(time);
  return throwInvalid(
    `\`${name}\` must be a Date or milliseconds since 1970, in the years 2000 to 9999, got ${describeValue(time)}`,
  );
}

/** Returns all schedules of a queue, ordered by name. */
export async function listSchedules<Job>(
  connection: ClusterConnection,
  target: RequestDestination,
  options: CallOptions | undefined,
): Promise<Schedule<Job>[]> {
  const schedules: Schedule<Job>[] = [];
  for (;;) {
    // Release 0.2.0 accepted a schedule with an empty name, and '' as a cursor would restart the listing.
    const after = schedules.length === 0 ? '' : schedules.at(-1)?.name || '\0';
    const page = await connection.request(target, 'schedule.list', [after, PAGE_SIZE], options);
    if (page.length === 0) return schedules;
    schedules.push(...page.map(decodeSchedule<Job>));
  }
}

/** Deletes all schedules of a queue, and returns their number. */
export async function deleteSchedules(
  connection: ClusterConnection,
  target: RequestDestination,
  options: CallOptions | undefined,
): Promise<number> {
  const schedules = await listSchedules(connection, target, options);
  let count = 0;
  while (schedules.length > 0) {
    const deletions = schedules
      .splice(0, PARALLEL_DELETIONS_MAX)
      .map(({ name }) => connection.request(target, 'queue.unschedule', [name], options));
    count += (await Promise.all(deletions)).filter(Boolean).length;
  }
  return count;
}

export function decodeSchedule<Job>([
  name,
  body,
  priority,
  cron,
  timezone,
  every_ms,
  skipsMissed,
  next_ms,
  problem,
  state,
  skipsOverlap,
  startAt,
  endAt,
  lastJobId,
  skipped,
]: SchedulePage[number]): Schedule<Job> {
  const timing = cron === '' ? { every_ms } : { cron, timezone: timezone || 'UTC' };
  return {
    name,
    body: decodeBody(body) as Job,
    priority,
    ...timing,
    missed: skipsMissed ? 'skip' : 'once',
    overlap: skipsOverlap ? 'skip' : 'allow',
    ...(skipsOverlap && { skipped }),
    ...(lastJobId > 0 && { lastJobId }),
    ...(startAt > 0 && { start_at: new Date(startAt) }),
    ...(endAt > 0 && { end_at: new Date(endAt) }),
    state,
    next_ms,
    ...(problem && { problem }),
  };
}
