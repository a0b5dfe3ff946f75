/** Schedules of a queue: what is to be produced at certain times, one for each name. The cluster keeps them and needs no program for them. */
import { decodeBody } from '../../body-value.js';

import type { Destination } from '../../groups.js';
import type { ResultOf } from '../../operations.js';
import { QUEUES } from '../../services/queues.js';
import { encodeValue } from '../../user-value.js';
import { invalid, nameOf, optionsOf, shown, spanOf } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { valueIn } from '../session/receipts.js';
import type { CallOptions } from '../session/types.js';
import { priorityOf } from './arguments.js';
import type { Schedule, ScheduleOptions } from './types.js';

type Listed = ResultOf<'queue.schedules'>;
type Connection = Pick<ClusterConnection, 'runAt' | 'askAt'>;

const PAGE = QUEUES.limits.messages_per_command_max.value;

/** Makes a schedule, or changes the one of that name. @throws ConcordError INVALID */
export async function schedule(
  connection: Connection,
  place: Destination,
  name: string,
  body: unknown,
  given: ScheduleOptions,
): Promise<void> {
  const { cron, timezone, every_ms, missed, priority, ...options } = optionsOf(given);
  const every = spanOf('every_ms', every_ms);
  if (typeof (cron ?? '') !== 'string') invalid(`\`cron\` must be a string such as '0 3 * * *', got ${shown(cron)}`);
  if (!cron === (every === 0)) invalid('a schedule requires exactly one of `cron` and a positive `every_ms`');
  if (![undefined, null, 'once', 'skip'].includes(missed))
    invalid(`\`missed\` must be "once" or "skip", got ${shown(missed)}`);
  const when = cron ? nameOf('`cron`', cron) : '';
  const zone = timezone ? nameOf('`timezone`', timezone) : '';
  await connection.runAt(
    place,
    'queue.schedule',
    [nameOf('the schedule name', name), encodeValue(body), priorityOf(priority), when, zone, every, missed === 'skip'],
    options,
    () => {},
  );
}

/** All schedules of a queue, by name. */
export async function schedulesOf<Job>(
  connection: Connection,
  place: Destination,
  options: CallOptions | undefined,
): Promise<Schedule<Job>[]> {
  const all: Schedule<Job>[] = [];
  for (;;) {
    // Release 0.2.0 accepted a schedule with an empty name, and '' as a cursor would restart the listing.
    const after = all.length === 0 ? '' : all.at(-1)?.name || '\0';
    const page = await connection.askAt(place, 'queue.schedules', [after, PAGE], options, valueIn<Listed>);
    if (page.length === 0) return all;
    all.push(...page.map(scheduleOf<Job>));
  }
}

function scheduleOf<Job>([
  name,
  body,
  priority,
  cron,
  timezone,
  every_ms,
  skips,
  next_ms,
  problem,
]: Listed[number]): Schedule<Job> {
  const times = cron === '' ? { every_ms } : { cron, timezone: timezone || 'UTC' };
  return {
    name,
    body: decodeBody(body) as Job,
    priority,
    ...times,
    missed: skips ? 'skip' : 'once',
    next_ms,
    ...(problem && { problem }),
  };
}
