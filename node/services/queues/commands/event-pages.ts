/** Handles `queue.follow`, `queue.emit` and `queue.erase_events`. */
import type { FieldValue } from '../../../../protocol/encoding/fields.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { EVENT_ROW } from '../../../../protocol/schema/services/queues/queue-events.js';
import { JOB_EVENTS } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { withinBudget } from '../../../engine/entry-budget.js';
import { ResponsePage } from '../../../engine/paging.js';
import { encodeResult, type Instant, type OutcomeOf, type Rejection, rejection } from '../../../engine/service.js';
import { coversJob, isLifecycleEvent, isRangeEvent } from '../events/event-log.js';
import { EVENT_BYTES_PER_PAGE_MAX } from '../events/events.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { QueueStores } from '../lifecycle/queue-stores.js';

const EVENTS_PER_PAGE_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

export function followEvents(
  stores: QueueStores,
  queue: string,
  { job, lifecycle, continues, after: given }: FieldsOf<'queue.follow'>,
  now: Instant,
): OutcomeOf<'queue.follow'> {
  const { events } = stores;
  const { firstEventNumber, lastEventNumber } = events.eventRangeOf(queue);
  const after = given ?? (job === undefined ? lastEventNumber : firstEventNumber - 1);
  const invalid =
    events.checkCursor(queue, after) ?? (lifecycle && !continues ? checkLifecycleEvents(stores, queue) : undefined);
  if (invalid !== undefined) return invalid;
  const start = Math.max(firstEventNumber, after + 1);
  const end = Math.min(lastEventNumber, start + EVENTS_PER_PAGE_MAX - 1);
  const page = new ResponsePage<FieldValue<typeof EVENT_ROW>>(EVENTS_PER_PAGE_MAX);
  let last = start - 1;
  for (let bytes = 0; last < end && bytes <= EVENT_BYTES_PER_PAGE_MAX; last++) {
    const event = events.storedEventAt(queue, last + 1);
    const kind = event && JOB_EVENTS[event.kind];
    bytes += event?.value?.length ?? 0;
    if (event === undefined || kind === undefined || (job !== undefined && !coversJob(event, job))) continue;
    if (!lifecycle && isLifecycleEvent(event)) continue;
    const { name = '', key = '' } = event.identity ?? {};
    const value = job !== undefined && isRangeEvent(event) ? null : event.value;
    if (!page.add([last + 1, job ?? event.jobId, kind, Math.max(0, now.date - event.timestamp), value, name, key]))
      break;
  }
  return encodeResult(toPairs({ last, missed: start - 1 - after, more: last < lastEventNumber, events: page.rows }));
}

export function emitEvent(
  stores: QueueStores,
  queue: string,
  { value }: FieldsOf<'queue.emit'>,
  at: Instant,
): OutcomeOf<'queue.emit'> {
  const { events } = stores;
  const invalid = checkLifecycleEvents(stores, queue);
  if (invalid !== undefined) return invalid;
  events.record(queue, 0, 'custom', value ?? null, at);
  return encodeResult([['number', events.eventRangeOf(queue).lastEventNumber]]);
}

export function eraseEvents(
  lifecycle: MessageLifecycle,
  queue: string,
  numbers: readonly number[],
  at: Instant,
): OutcomeOf<'queue.erase_events'> {
  const { events, retention } = lifecycle;
  let examined = 0;
  for (const eventNumber of withinBudget(at, numbers)) {
    const event = events.storedEventAt(queue, eventNumber);
    at.work?.spend(1, event?.value?.length);
    examined++;
    // Markers and range events hold no data of a job.
    if (event === undefined || JOB_EVENTS[event.kind] === undefined || isRangeEvent(event)) continue;
    if (lifecycle.locate(queue, event.jobId) === undefined && !retention.isCompleted(queue, event.jobId))
      events.erase(queue, eventNumber, event);
  }
  return encodeResult(examined);
}

function checkLifecycleEvents({ settings, events }: QueueStores, queue: string): Rejection | undefined {
  if (settings.get(queue).lifecycle_events && events.retentionOf(queue) > 0) return undefined;
  return rejection(
    'INVALID',
    `queue ${queue} does not record lifecycle events: set its lifecycle_events and keep_ms first`,
  );
}
