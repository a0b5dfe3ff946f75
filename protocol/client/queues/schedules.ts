/** Sets and lists a queue's named schedules. The cluster stores them and produces their jobs without any client. */
import { decodeBody } from '../../encoding/body-value.js';
import { encodeValue } from '../../encoding/user-value.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { checkDuration, checkName, checkOptions, describeValue, throwInvalid } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { responseValue } from '../session/results.js';
import type { CallOptions } from '../session/types.js';
import { checkPriority } from './arguments.js';
import type { Schedule, ScheduleOptions } from './types.js';

type SchedulePage = ResultOf<'queue.schedules'>;
type ScheduleConnection = Pick<ClusterConnection, 'runAt' | 'readAt'>;

const PAGE_SIZE = QUEUE_SERVICE.limits.messages_per_command_max.value;

/** Creates a schedule, or replaces the one with the same name. @throws ConcordError INVALID */
export async function setSchedule(
  connection: ScheduleConnection,
  target: RequestDestination,
  name: string,
  body: unknown,
  rawOptions: ScheduleOptions,
): Promise<void> {
  const { cron, timezone, every_ms, missed, priority, ...options } = checkOptions(rawOptions);
  const every = checkDuration('every_ms', every_ms);
  if (typeof (cron ?? '') !== 'string')
    throwInvalid(`\`cron\` must be a string such as '0 3 * * *', got ${describeValue(cron)}`);
  if (!cron === (every === 0)) throwInvalid('a schedule requires exactly one of `cron` and a positive `every_ms`');
  if (![undefined, null, 'once', 'skip'].includes(missed))
    throwInvalid(`\`missed\` must be "once" or "skip", got ${describeValue(missed)}`);
  const expression = cron ? checkName('`cron`', cron) : '';
  const zone = timezone ? checkName('`timezone`', timezone) : '';
  await connection.runAt(
    target,
    'queue.schedule',
    [
      checkName('the schedule name', name),
      encodeValue(body),
      checkPriority(priority),
      expression,
      zone,
      every,
      missed === 'skip',
    ],
    options,
    () => {},
  );
}

/** Returns all schedules of a queue, ordered by name. */
export async function listSchedules<Job>(
  connection: ScheduleConnection,
  target: RequestDestination,
  options: CallOptions | undefined,
): Promise<Schedule<Job>[]> {
  const schedules: Schedule<Job>[] = [];
  for (;;) {
    // Release 0.2.0 accepted a schedule with an empty name, and '' as a cursor would restart the listing.
    const after = schedules.length === 0 ? '' : schedules.at(-1)?.name || '\0';
    const page = await connection.readAt(
      target,
      'queue.schedules',
      [after, PAGE_SIZE],
      options,
      responseValue<SchedulePage>,
    );
    if (page.length === 0) return schedules;
    schedules.push(...page.map(decodeSchedule<Job>));
  }
}

function decodeSchedule<Job>([
  name,
  body,
  priority,
  cron,
  timezone,
  every_ms,
  skipsMissed,
  next_ms,
  problem,
]: SchedulePage[number]): Schedule<Job> {
  const timing = cron === '' ? { every_ms } : { cron, timezone: timezone || 'UTC' };
  return {
    name,
    body: decodeBody(body) as Job,
    priority,
    ...timing,
    missed: skipsMissed ? 'skip' : 'once',
    next_ms,
    ...(problem && { problem }),
  };
}
