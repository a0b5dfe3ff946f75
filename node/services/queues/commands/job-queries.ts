/** Serves `queue.get` and `queue.lookup`. */
import type { FieldsOf, ResultOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { JOB_ADMIN_SERVICE } from '../../../../protocol/schema/services/queues/job-admin.js';
import { fillPage } from '../../../engine/paging.js';
import { RULES_V5 } from '../../../engine/rules.js';
import { encodeResult, type Instant, type OutcomeOf, rejection } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { failuresOf, hasExpiry } from '../../messages/state-bits.js';
import type { JobProperty } from '../core/job-feature.js';
import type { JobTimeline } from '../core/job-times.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { RetainedJob } from '../retention/retained-jobs.js';
import { timeUntilStateChange } from './queries.js';
import { checkReceived } from './received-jobs.js';

export type JobRow = NonNullable<ResultOf<'queue.get'>>;

const ATTRIBUTES_MAX = JOB_ADMIN_SERVICE.limits.job_attributes_max.value;
/** Leaves room in a frame for a body of `RESPONSE_BYTES_MAX`, a progress value, and an error or a result. */
const ATTRIBUTES_BYTES_MAX = 300_000;

/** With `isBrief`, a job in its queue has no stack trace and no progress, and only its name, key and running time as attributes. */
export function getJob(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  now: Instant,
  isBrief = false,
): JobRow | null {
  const location = lifecycle.messages.find(queue)?.find(id);
  if (location !== undefined) return toQueuedJobRow(lifecycle, queue, location, now, isBrief);
  const { events, retention } = lifecycle;
  const job =
    now.rulesVersion >= RULES_V5
      ? retention.completed.get(queue, id)
      : events.completedJobOf(events.eventAt(queue, events.lastEventNumberOf(queue, id)));
  return job === undefined ? null : toCompletedJobRow(lifecycle, queue, id, job);
}

export function lookUpJob(
  lifecycle: MessageLifecycle,
  queue: string,
  { key, unique, group = '', with_body, restricted, ...given }: FieldsOf<'queue.lookup'>,
  now: Instant,
): OutcomeOf<'queue.lookup'> {
  const { identities, uniqueJobs, retention, messages } = lifecycle;
  if ([given.id, key, unique].filter((value) => value !== undefined).length !== 1)
    return rejection('INVALID', 'select the job by exactly one of its ID, its key and its unique key');
  const id =
    given.id ??
    (unique === undefined ? identities.findId(queue, key) : uniqueJobs.findId(queue, group, unique, now.date));
  if (id === undefined || !lifecycle.hasJob(queue, id)) return encodeResult([]);
  const forbidden = restricted ? checkReceived(lifecycle, queue, id) : undefined;
  if (forbidden !== undefined) return forbidden;
  const body = with_body ? (messages.find(queue)?.findBody(id) ?? retention.completed.get(queue, id)?.body) : undefined;
  return encodeResult(toPairs({ id, body: body ?? undefined }));
}

function toQueuedJobRow(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  now: Instant,
  isBrief: boolean,
): JobRow {
  const { id, page, slot, backlog } = location;
  const { bits, due } = page.recordAt(slot);
  const state = stateNameAt(location);
  const timeline = lifecycle.events.timelineOf(queue, id);
  const priority = lifecycle.messages.getOrCreate(queue).priorityOf(location);
  const delivery = lifecycle.deliveryNumbers.lastNumber(queue, id, bits);
  const error = lastErrorOf(lifecycle, queue, id, now);
  const started = timeline.started || lifecycle.startTimeOf(queue, location, now);
  const running_ms = lifecycle.runningTimeOf(queue, location, now);
  const attributes = isBrief ? lifecycle.identities.describe(queue, id) : attributesOf(lifecycle, queue, location, now);
  return [
    id,
    state,
    page.lengthAt(slot) > RESPONSE_BYTES_MAX ? null : backlog.bodyOf(page, slot),
    [
      priority,
      lifecycle.groups.groupOf(queue, id),
      lifecycle.deliveryNumbers.countOf(queue, id, bits),
      failuresOf(bits),
      timeUntilStateChange(state, due, now),
    ],
    error && isBrief ? [error[0], '', error[2]] : error,
    isBrief
      ? null
      : (lifecycle.sessionless.find(queue, id, delivery)?.progress ?? progressOf(lifecycle, queue, timeline)),
    null,
    // A job that was redriven still has the time at which it became a dead letter.
    toTimes(state === 'dead' ? timeline : { ...timeline, started, finished: 0 }),
    fillPage(
      running_ms === undefined ? attributes : [['running_ms', running_ms] as const, ...attributes],
      ATTRIBUTES_MAX,
      ATTRIBUTES_BYTES_MAX,
    ).rows,
  ];
}

export function toCompletedJobRow(lifecycle: MessageLifecycle, queue: string, id: number, job: RetainedJob): JobRow {
  const { body } = job;
  return [
    id,
    'completed',
    body === null || body.length > RESPONSE_BYTES_MAX ? null : body,
    [job.priority, job.group, lifecycle.deliveryNumbers.split(job.deliveries).count, job.failures, 0],
    null,
    progressOf(lifecycle, queue, job),
    job.result,
    toTimes(job),
    fillPage(lifecycle.features.describe(queue, id), ATTRIBUTES_MAX, ATTRIBUTES_BYTES_MAX).rows,
  ];
}

/** True if a listing must end its page. A completed job is read with its body, even if that is too large for the row. */
export function endsWithOmittedBody(rows: readonly JobRow[]): boolean {
  const [, , body] = rows.at(-1) ?? [];
  return body === null;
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
): IterableIterator<JobProperty> {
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
  yield* lifecycle.features.describe(queue, location.id);
}
