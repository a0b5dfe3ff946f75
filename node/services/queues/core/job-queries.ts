/** Serves `queue.get` and `queue.completed`. */
import { encode } from '../../../../protocol/encoding/codec.js';
import type { ArgumentOf, ResultOf } from '../../../../protocol/schema/operations.js';
import { JOB_ADMIN_SERVICE } from '../../../../protocol/schema/services/job-admin.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues.js';
import { fillPage, ResponsePage } from '../../../engine/paging.js';
import { type Instant, type Outcome, result } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { failuresOf, hasExpiry } from '../../messages/state-bits.js';
import type { StoredEvent } from '../events/event-log.js';
import { rejectNotRetained } from '../events/events.js';
import type { JobTimeline } from '../events/job-times.js';
import type { MessageLifecycle } from './message-lifecycle.js';
import { RESPONSE_BYTES_MAX, timeUntilStateChange } from './queries.js';
import { stateNameAt } from './state-names.js';

type JobRow = NonNullable<ResultOf<'queue.get'>>;
type JobAttribute = [name: string, value: unknown];

const PAGE_JOBS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const ATTRIBUTES_MAX = JOB_ADMIN_SERVICE.limits.job_attributes_max.value;
/** Leaves room in a frame for a body of `RESPONSE_BYTES_MAX`, a progress value and an error. */
const ATTRIBUTES_BYTES_MAX = 300_000;
/** One page of completed jobs reads at most this many events and value bytes, as most events can be of other kinds. */
const SCANNED_EVENTS_MAX = 2000;
const SCANNED_BYTES_MAX = 4 << 20;

export function getJob(lifecycle: MessageLifecycle, queue: string, id: number, now: Instant): JobRow | null {
  const location = lifecycle.messages.find(queue)?.find(id);
  if (location !== undefined) return toQueuedJobRow(lifecycle, queue, location, now);
  const { events } = lifecycle;
  return toCompletedJobRow(lifecycle, queue, events.eventAt(queue, events.lastEventNumberOf(queue, id))) ?? null;
}

export function listCompletedJobs(
  lifecycle: MessageLifecycle,
  queue: string,
  [afterId, cursor, limit]: ArgumentOf<'queue.completed'>,
): Outcome {
  const { events } = lifecycle;
  if (events.retentionOf(queue) === 0) return rejectNotRetained(queue);
  const { firstEventNumber, lastEventNumber } = events.eventRangeOf(queue);
  // Events expire in order, so if the job `afterId` is no longer retained, neither is any earlier job.
  const start = cursor || (afterId === 0 ? lastEventNumber : events.lastEventNumberOf(queue, afterId) - 1);
  const page = new ResponsePage<JobRow>(Math.min(Math.max(limit, 1), PAGE_JOBS_MAX));
  let eventNumber = Math.min(start, lastEventNumber);
  for (let scanned = 0, bytes = 0; eventNumber >= firstEventNumber; eventNumber--) {
    if (page.isFull || scanned++ === SCANNED_EVENTS_MAX || bytes > SCANNED_BYTES_MAX) break;
    const event = events.eventAt(queue, eventNumber);
    bytes += event?.value?.length ?? 0;
    const row = toCompletedJobRow(lifecycle, queue, event);
    if (row !== undefined && !page.add(row)) break;
  }
  return result(encode([page.rows, eventNumber >= firstEventNumber ? eventNumber : 0]));
}

function toQueuedJobRow(lifecycle: MessageLifecycle, queue: string, location: MessageLocation, now: Instant): JobRow {
  const { id, page, slot, backlog } = location;
  const { bits, due } = page.recordAt(slot);
  const state = stateNameAt(location);
  const timeline = lifecycle.events.timelineOf(queue, id);
  const priority = lifecycle.messages.getOrCreate(queue).priorityOf(location);
  const deliveries = lifecycle.deliveryNumbers.lastNumber(queue, id, bits);
  return [
    id,
    state,
    page.lengthAt(slot) > RESPONSE_BYTES_MAX ? null : backlog.bodyOf(page, slot),
    [
      priority,
      lifecycle.groups.groupOf(queue, id),
      deliveries,
      failuresOf(bits),
      timeUntilStateChange(state, due, now),
    ],
    lastErrorOf(lifecycle, queue, id, now),
    progressOf(lifecycle, queue, timeline),
    null,
    // A job that was redriven still has the time at which it became a dead letter.
    toTimes(state === 'dead' ? timeline : { ...timeline, finished: 0 }),
    fillPage(attributesOf(lifecycle, queue, location, now), ATTRIBUTES_MAX, ATTRIBUTES_BYTES_MAX).rows,
  ];
}

/** Returns undefined unless `event` is a `completed` event that was recorded under `RULES_V4`. */
function toCompletedJobRow(
  lifecycle: MessageLifecycle,
  queue: string,
  event: StoredEvent | undefined,
): JobRow | undefined {
  if (event?.job === undefined) return undefined;
  const { jobId, job, value } = event;
  return [
    jobId,
    'completed',
    lifecycle.events.bodyOf(job),
    [job.priority, job.group, job.deliveries, job.failures, 0],
    null,
    progressOf(lifecycle, queue, job),
    value,
    toTimes(job),
    [],
  ];
}

function lastErrorOf(lifecycle: MessageLifecycle, queue: string, id: number, { date, wall }: Instant): JobRow[4] {
  const failure = lifecycle.deadLetterReasons.failureOf(queue, id);
  if (failure === undefined) return null;
  const { reason, stack, failedAt } = failure;
  // `failedAt` is on the Raft group's own timeline, so only its age can be converted to Unix time.
  return [reason, stack, wall && failedAt !== undefined ? Math.max(0, wall - (date - failedAt)) : null];
}

function progressOf({ events }: MessageLifecycle, queue: string, { progressEvent }: JobTimeline): Buffer | null {
  return events.eventAt(queue, progressEvent)?.value ?? null;
}

/** The cluster's estimate of Unix time can step back by a few ms, which must not reorder the times of one job. */
function toTimes({ created, started, finished }: JobTimeline): JobRow[7] {
  return [
    created || null,
    started === 0 ? null : Math.max(created, started),
    finished === 0 ? null : Math.max(created, started, finished),
  ];
}

function* attributesOf(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  now: Instant,
): IterableIterator<JobAttribute> {
  const { bits, holder, expiry } = location.page.recordAt(location.slot);
  const state = stateNameAt(location);
  if (state === 'delayed' && holder > 0) yield ['every_ms', holder];
  else if (state !== 'taken' && hasExpiry(bits)) yield ['expires_in_ms', Math.max(0, expiry - now.date)];
  if (state === 'delayed') {
    const group = lifecycle.groups.groupOf(queue, location.id);
    const { paused_ms, rate_limited_ms } = lifecycle.groupThrottles.remaining(queue, group, now.date);
    if (paused_ms > 0) yield ['group_paused_ms', paused_ms];
    if (rate_limited_ms > 0) yield ['group_rate_limited_ms', rate_limited_ms];
  }
  if (lifecycle.quarantine.has(queue, location.id)) yield ['quarantined', true];
  for (const [name, value] of lifecycle.features.describe(queue, location.id)) yield [name, value];
}
