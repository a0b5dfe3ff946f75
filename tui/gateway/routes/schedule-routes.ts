/** The routes of schedules. On a BullMQ queue, they also list and remove job schedulers, as the CLI does. */
import * as z from 'zod';
import { administerQueue, BullMQAdmin } from '../../../protocol/client/admin/bullmq-admin.js';
import { isBullMQQueue } from '../../../protocol/client/admin/bullmq-detection.js';
import { decodeSchedule } from '../../../protocol/client/queues/schedules.js';
import type { Schedule } from '../../../protocol/client/types.js';
import { SCHEDULE } from '../../../protocol/schema/services/queues/queue-fields.js';
import { SCHEDULE_STATES } from '../../../protocol/schema/services/queues/schedules.js';
import { SCHEDULER_ADVICE } from '../../commands/definitions/queues/bullmq-queues.js';
import { SCHEDULE_POLICIES } from '../../commands/definitions/queues/schedules.js';
import { fromJson } from '../bodies.js';
import { checkQueueName, NOTES, warnOfBullMQ } from '../bullmq-advice.js';
import { AFTER, type Listing, NEXT, PAGE_LENGTH_MAX, pageLength, readPage } from '../pages.js';
import { HttpError } from '../problems.js';
import { defineRoute, FENCE_HEADER, integer, type RouteCall, schemaOf, VALUE } from '../route.js';

/** A cursor is one of these prefixes and a position. Native schedules are listed first. */
const [NATIVE, BULLMQ] = ['s.', 'b.'];
const ONE_SCHEDULE = { path: '/queues/{name}/schedules/{schedule}', headers: FENCE_HEADER };

const { cron, timezone, every_ms, priority } = schemaOf(SCHEDULE.params);
const missed = toPolicySchema(SCHEDULE_POLICIES.missed);
const overlap = toPolicySchema(SCHEDULE_POLICIES.overlap);
const time = (description: string) => z.iso.datetime({ offset: true }).exactOptional().describe(description);

const LISTED_SCHEDULE = z.object({
  name: z.string(),
  body: VALUE,
  cron: z.string().nullable().describe('Null if the schedule has an interval.'),
  timezone: z.string().nullable(),
  every_ms: every_ms.nullable(),
  priority,
  missed,
  overlap,
  start_at: z.string().nullable().describe('The earliest run, in ISO 8601 format.'),
  end_at: z.string().nullable().describe('The latest run, in ISO 8601 format.'),
  state: z.enum(SCHEDULE_STATES).describe('`pending` before `start_at`, and `ended` if no further run will happen.'),
  next_ms: integer('The time until the next run. Null after the end, and briefly after a change or a run.').nullable(),
  skipped: integer('The number of runs that `overlap` has skipped.'),
  problem: z.string().nullable().describe('Why the schedule cannot run, or may run at unintended times.'),
});

function toPolicySchema<Choice extends string>({ help, choices }: { help: string; choices: Record<Choice, unknown> }) {
  return z.enum(Object.keys(choices) as Choice[]).describe(help);
}

function describeSchedule(schedule: Schedule): z.infer<typeof LISTED_SCHEDULE> {
  const { name, body = null, cron = null, timezone = null, every_ms = null, priority, missed, overlap } = schedule;
  const { state, next_ms, skipped = 0, problem = null } = schedule;
  return {
    ...{ name, body, cron, timezone, every_ms, priority, missed, overlap, state, next_ms, skipped, problem },
    start_at: schedule.start_at?.toISOString() ?? null,
    end_at: schedule.end_at?.toISOString() ?? null,
  };
}

/** The library's `schedules()` would load the bodies of all schedules for each page. */
async function* listSchedules(
  { cluster, name, query: { after }, options }: RouteCall<{ after: string }, unknown>,
  onNote: (note: string) => void,
): Listing<z.infer<typeof LISTED_SCHEDULE>> {
  const isPastNative = after.startsWith(BULLMQ);
  // Release 0.2.0 accepted a schedule with an empty name, and '' as a position would restart the listing.
  for (let cursor = after; !isPastNative;) {
    const position = cursor && (cursor.slice(NATIVE.length) || '\0');
    const { value: rows } = await cluster.read('schedule.list', [position, PAGE_LENGTH_MAX], {
      ...options,
      queue: name,
    });
    if (rows.length === 0) break;
    for (const row of rows) {
      const schedule = decodeSchedule(row);
      cursor = NATIVE + schedule.name;
      yield [cursor, describeSchedule(schedule)];
    }
  }
  if (!(await isBullMQQueue(cluster, name, options))) return;
  const position = isPastNative ? after.slice(BULLMQ.length) : '';
  for await (const [key, scheduler] of new BullMQAdmin(cluster, name, onNote).schedulersAfter(position, options))
    yield [BULLMQ + key, describeSchedule(scheduler)];
}

export const SCHEDULE_ROUTES = [
  defineRoute({
    id: 'listSchedules',
    method: 'GET',
    path: '/queues/{name}/schedules',
    summary: "List a queue's schedules",
    headers: FENCE_HEADER,
    query: {
      after: AFTER.regex(/^([sb]\.|$)/, 'it must be the `next` of the previous page').default(''),
      n: pageLength('schedules', 100),
    },
    result: z.object({ schedules: z.array(LISTED_SCHEDULE), next: NEXT, notes: NOTES }),
    async run(call) {
      const notes: string[] = [];
      const listing = listSchedules(call, (note) => notes.push(note));
      const [schedules, next] = await readPage(listing, call.query.n);
      return { schedules, next, notes };
    },
  }),
  defineRoute({
    ...ONE_SCHEDULE,
    id: 'putSchedule',
    method: 'PUT',
    summary: 'Create or replace a schedule, which needs either cron or every_ms',
    body: {
      body: VALUE,
      cron: cron.exactOptional(),
      timezone: timezone.exactOptional(),
      every_ms: every_ms.exactOptional(),
      priority: priority.exactOptional(),
      missed: missed.exactOptional(),
      overlap: overlap.exactOptional(),
      start_at: time('The earliest run, in ISO 8601 format with `Z` or an offset.'),
      end_at: time('The latest run, in ISO 8601 format with `Z` or an offset.'),
    },
    example: { body: { clean: true }, cron: '0 3 * * *', timezone: 'Europe/Berlin' },
    result: z.object({ scheduled: z.boolean().describe('Always true.'), notes: NOTES }),
    async run(call) {
      const { body, start_at, end_at, ...timing } = call.body;
      const notes = await warnOfBullMQ(call, SCHEDULER_ADVICE);
      await call.cluster.queue(call.name).schedule(call.schedule, fromJson(body), {
        ...call.options,
        ...timing,
        ...(start_at && { start_at: new Date(start_at) }),
        ...(end_at && { end_at: new Date(end_at) }),
      });
      return { scheduled: true, notes };
    },
  }),
  defineRoute({
    ...ONE_SCHEDULE,
    id: 'deleteSchedule',
    method: 'DELETE',
    summary: 'Remove a schedule, and keep the jobs that it has added',
    result: z.object({ deleted: z.boolean().describe('Always true.') }),
    async run(call) {
      const { cluster, name, schedule, options } = call;
      if (await (await administerQueue(cluster, name, options)).unschedule(schedule, options)) return { deleted: true };
      await checkQueueName(call);
      const hint = 'Check the name with GET /v1/queues/{name}/schedules.';
      throw new HttpError(404, 'NOT_FOUND', `queue ${name} has no schedule ${schedule}`, hint);
    },
  }),
];
