/** Replays `queue.completed`. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { ResponsePage } from '../../../engine/paging.js';
import { RULES_V5 } from '../../../engine/rules.js';
import { encodeResult, type Instant, type OutcomeOf } from '../../../engine/service.js';
import { endsWithOmittedBody, getJob, type JobRow, toCompletedJobRow } from '../commands/job-queries.js';
import { rejectNotRetained } from '../events/events.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { NEWEST, OLDEST } from '../retention/finished-lists.js';

const PAGE_JOBS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** One page of completed jobs reads at most this many events and value bytes, as most events can be of other kinds. */
const SCANNED_EVENTS_MAX = 2000;
const SCANNED_BYTES_MAX = 4 << 20;
/** Added to a job ID in a cursor, so that a cursor from before the rules switch is not taken for one. */
const ID_CURSOR_OFFSET = 2 ** 52;

export function listCompletedJobs(
  lifecycle: MessageLifecycle,
  queue: string,
  { before: afterId, cursor, most: limit }: FieldsOf<'queue.completed'>,
  now: Instant,
): OutcomeOf<'queue.completed'> {
  const { retention } = lifecycle;
  const { lists } = retention;
  if (!retention.isUsedBy(queue)) return rejectNotRetained(queue);
  const page = new ResponsePage<JobRow>(Math.min(Math.max(limit, 1), PAGE_JOBS_MAX));
  if (now.rulesVersion < RULES_V5) return listFromEvents(lifecycle, queue, afterId, cursor, page);
  const first = afterId === 0 ? lists.idAt(queue, 'completed', NEWEST) : lists.neighbourOf(queue, afterId, OLDEST);
  let id = cursor === 0 ? first : Math.max(0, cursor - ID_CURSOR_OFFSET);
  const canContinue = () => !page.isFull && !endsWithOmittedBody(page.rows);
  while (retention.isCompleted(queue, id) && canContinue() && page.add(getJob(lifecycle, queue, id, now) as JobRow))
    id = lists.neighbourOf(queue, id, OLDEST);
  return encodeResult([page.rows, retention.isCompleted(queue, id) ? ID_CURSOR_OFFSET + id : 0]);
}

function listFromEvents(
  lifecycle: MessageLifecycle,
  queue: string,
  afterId: number,
  cursor: number,
  page: ResponsePage<JobRow>,
): OutcomeOf<'queue.completed'> {
  const { events } = lifecycle;
  const { firstEventNumber, lastEventNumber } = events.eventRangeOf(queue);
  // Events expire in order, so if the job `afterId` is no longer retained, neither is any earlier job.
  const start = cursor || (afterId === 0 ? lastEventNumber : events.lastEventNumberOf(queue, afterId) - 1);
  let eventNumber = Math.min(start, lastEventNumber);
  for (let scanned = 0, bytes = 0; eventNumber >= firstEventNumber; eventNumber--) {
    if (page.isFull || scanned++ === SCANNED_EVENTS_MAX || bytes > SCANNED_BYTES_MAX) break;
    const event = events.eventAt(queue, eventNumber);
    bytes += event?.value?.length ?? 0;
    const job = events.completedJobOf(event);
    if (event && job && !page.add(toCompletedJobRow(lifecycle, queue, event.jobId, job))) break;
  }
  return encodeResult([page.rows, eventNumber >= firstEventNumber ? eventNumber : 0]);
}
