/** Serves `queue.jobs` and `queue.counts`. A request examines a bounded number of jobs, and returns a cursor. */

import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { JOB_ROW } from '../../../../protocol/schema/services/queues/job-admin.js';
import { MESSAGE_STATES, PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { ResultRow, ResultValue } from '../../../engine/encoded.js';
import { ResponsePage } from '../../../engine/paging.js';
import { RULES_V5, RULES_V6 } from '../../../engine/rules.js';
import { encodeResult, type Instant, type OutcomeOf, rejection } from '../../../engine/service.js';
import type { Backlog, MessageLocation } from '../../messages/backlog.js';
import { parseBacklogName } from '../../messages/message-queue.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import { STATE_MASKS } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { type FinishedJob, type FinishedState, NEWEST, OLDEST } from '../retention/finished-lists.js';
import { rejectNoCompletedJobs } from './job-errors.js';
import { endsWithOmittedBody, getJob, type JobRow } from './job-queries.js';
import { ALL_STATES_MASK, loadedBytesOf } from './queries.js';

type Selection = FieldsOf<'queue.jobs'>;

/** A job that a listing has examined. A listing that starts at `cursor` continues after this job. */
interface Candidate {
  readonly id: number;
  readonly isSelected: boolean;
  readonly cursor: number[];
  /** The cost of examining the job, in messages of a page index. */
  readonly cost: number;
  /** Absent for a completed job. */
  readonly location?: MessageLocation | undefined;
  /** Present in a listing by finish. */
  readonly sequence?: number;
}

const PAGE_JOBS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const EXAMINED_MESSAGES_MAX = 20_000;
/** Following a link can read the state store. */
const LINK_COST = 10;

export function listJobs(
  lifecycle: MessageLifecycle,
  queue: string,
  selection: Selection,
  now: Instant,
): OutcomeOf<'queue.jobs'> {
  const { state, by_finish = state === 'completed', most = PAGE_JOBS_MAX, brief } = selection;
  const finishedState = state === 'completed' || state === 'dead' ? state : undefined;
  if (by_finish ? finishedState === undefined : state === 'completed')
    return rejection(
      'INVALID',
      'only dead and completed jobs are ordered by their finish, and completed jobs always are',
    );
  // Until the switch, completed jobs are in their events.
  if (now.rulesVersion < RULES_V5) return rejection('UNKNOWN_COMMAND');
  const { retention } = lifecycle;
  // An empty list would hide that the queue retains nothing.
  if (state === 'completed' && !retention.isUsedBy(queue)) return rejectNoCompletedJobs(queue);
  const canSkip = now.rulesVersion >= RULES_V6;
  const listed = by_finish ? finishedState : undefined;
  const candidatesOf = (part: Selection) =>
    listed ? finishedCandidates(lifecycle, queue, listed, part) : queuedCandidates(lifecycle, queue, part, canSkip);
  const total = canSkip ? countSelected(lifecycle, queue, listed, selection) : undefined;
  const start = total === undefined ? selection : seekFromEnd(selection, total, candidatesOf);
  const page = new ResponsePage<JobRow>(Math.min(Math.max(most, 1), PAGE_JOBS_MAX));
  const rowOf = ({ id, sequence }: Candidate): JobRow => {
    const row = getJob(lifecycle, queue, id, now, brief) as JobRow;
    if (state !== 'completed') return row;
    const fields = JOB_ROW.toFields(row);
    return JOB_ROW.toTuple({ ...fields, attributes: [...fields.attributes, ['position', sequence]] });
  };
  let { offset = 0, cursor } = start;
  let [cost, bytes] = [0, 0];
  for (const candidate of candidatesOf(start)) {
    const isWanted = candidate.isSelected && offset === 0;
    if (isWanted && candidate.location) bytes += loadedBytesOf(candidate.location, now);
    const hasReadEnough = (page.rows.length > 0 && bytes > RESPONSE_BYTES_MAX) || endsWithOmittedBody(page.rows);
    const isLast = page.isFull || cost >= EXAMINED_MESSAGES_MAX || hasReadEnough;
    if (isLast || (isWanted && !page.add(rowOf(candidate))))
      return encodeResult(toPairs({ jobs: page.rows, cursor, offset }));
    if (candidate.isSelected && !isWanted) offset--;
    cost += candidate.cost;
    ({ cursor } = candidate);
  }
  return encodeResult([['jobs', page.rows]]);
}

/** Returns undefined if the number of selected jobs is unknown. */
function countSelected(
  lifecycle: MessageLifecycle,
  queue: string,
  listed: FinishedState | undefined,
  { state, priority, cursor }: Selection,
): number | undefined {
  // The list of dead letters does not count a later change of priority.
  if (cursor !== undefined || (listed === 'dead' && priority !== undefined)) return undefined;
  if (listed) return lifecycle.retention.lists.countOf(queue, listed, priority);
  return countInBacklogs(backlogsOf(lifecycle, queue, priority), maskOf(state));
}

/** Replaces an offset with a cursor, if the end of the listing is nearer than its start and within one request's reach. */
function seekFromEnd(
  selection: Selection,
  total: number,
  candidatesOf: (selection: Selection) => Iterable<Candidate>,
): Selection {
  const { offset = 0, reverse } = selection;
  let [following, cost] = [Math.max(0, total - offset), 0];
  if (following >= offset) return selection;
  for (const candidate of candidatesOf({ ...selection, reverse: !reverse })) {
    if (candidate.isSelected && following-- === 0) return { ...selection, offset: 0, cursor: candidate.cursor };
    cost += candidate.cost;
    if (cost + following * candidate.cost > EXAMINED_MESSAGES_MAX) break;
  }
  return selection;
}

function maskOf(state: Selection['state']): number {
  return state === undefined || state === 'completed' ? ALL_STATES_MASK : STATE_MASKS[state];
}

/** Yields the messages in delivery order or its reverse, with `canSkip` only selected ones. The cursor is [priority, ID]. */
function* queuedCandidates(
  lifecycle: MessageLifecycle,
  queue: string,
  selection: Selection,
  canSkip: boolean,
): Generator<Candidate> {
  const { state, reverse = false, cursor: [fromPriority, fromId = 0] = [] } = selection;
  const stateMask = maskOf(state);
  const examined = canSkip ? stateMask : ALL_STATES_MASK;
  const backlogs = backlogsOf(lifecycle, queue, selection.priority);
  for (const [priority, backlog] of reverse ? backlogs : backlogs.reverse()) {
    const isPassed = fromPriority !== undefined && (reverse ? priority < fromPriority : priority > fromPriority);
    if (isPassed || backlog.stateCounts.countInStates(stateMask) === 0) continue;
    const start = priority === fromPriority ? fromId : reverse ? Number.POSITIVE_INFINITY : 0;
    for (const location of reverse
      ? messagesBefore(backlog, start, examined)
      : backlog.messagesAfter(start, examined)) {
      const { id, page, slot } = location;
      const isSelected = ((stateMask >>> page.effectiveStateAt(slot)) & 1) === 1;
      yield { id, isSelected, cursor: [priority, id], cost: 1, location };
    }
  }
}

function* messagesBefore(backlog: Backlog, id: number, stateMask: number): Generator<MessageLocation> {
  for (const earlierId of backlog.idsBelow(id, stateMask)) yield backlog.find(earlierId) as MessageLocation;
}

/**
 * Yields finished jobs, newest first or in reverse. The cursor is [ID, its sequence number, the furthest sequence number
 * so far]. If that job has left the list, the listing starts again and passes over the jobs that it has covered.
 */
function* finishedCandidates(
  lifecycle: MessageLifecycle,
  queue: string,
  state: FinishedState,
  { reverse = false, priority, cursor: [lastId, lastSequence, covered] = [] }: Selection,
): Generator<Candidate> {
  const { lists } = lifecycle.retention;
  const [start, direction] = reverse ? ([OLDEST, NEWEST] as const) : ([NEWEST, OLDEST] as const);
  const last = lastId === undefined ? undefined : lists.get(queue, lastId);
  const canContinue = last?.state === state && (lastSequence ?? last.sequence) === last.sequence;
  // A cursor that is only an ID comes from the caller, and has no other position.
  if (!canContinue && lastId !== undefined && covered === undefined) return;
  let id = canContinue ? lists.neighbourOf(queue, lastId as number, direction) : lists.idAt(queue, state, start);
  for (; id !== 0; id = lists.neighbourOf(queue, id, direction)) {
    const job = lists.get(queue, id) as FinishedJob;
    const isNew = covered === undefined || (reverse ? job.sequence > covered : job.sequence < covered);
    const location = state === 'dead' ? lifecycle.locate(queue, id) : undefined;
    const jobPriority = location ? parseBacklogName(location.backlog.name).priority : job.priority;
    const isSelected = isNew && (priority ?? jobPriority) === jobPriority;
    const { sequence } = job;
    yield { id, isSelected, cursor: [id, sequence, isNew ? sequence : covered], cost: LINK_COST, location, sequence };
  }
}

/** Returns the number of jobs in each state, of one priority or of all. */
export function countJobs(
  lifecycle: MessageLifecycle,
  queue: string,
  { priority }: FieldsOf<'queue.counts'>,
): ResultValue<'queue.counts'> {
  const backlogs = backlogsOf(lifecycle, queue, priority);
  return [
    ...MESSAGE_STATES.map((state): ResultRow<'queue.counts'> => [state, countInBacklogs(backlogs, STATE_MASKS[state])]),
    ['completed', lifecycle.retention.lists.countOf(queue, 'completed', priority)],
  ];
}

function countInBacklogs(backlogs: ReturnType<typeof backlogsOf>, stateMask: number): number {
  return backlogs.reduce((sum, [, { stateCounts }]) => sum + stateCounts.countInStates(stateMask), 0);
}

/** Returns the queue's backlogs by ascending priority. */
function backlogsOf({ messages }: MessageLifecycle, queue: string, onlyPriority: number | undefined) {
  return (messages.find(queue)?.backlogs() ?? [])
    .map((backlog) => [parseBacklogName(backlog.name).priority, backlog] as const)
    .filter(([priority]) => priority <= PRIORITY.highest && (onlyPriority ?? priority) === priority);
}
