/** Lists and counts the jobs of BullMQ's states, in the order in which they run or have finished. */
import type { BullMQJobState } from '../../../../protocol/schema/services/queues/bullmq.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { STATES } from '../../messages/state-bits.js';
import { STATE_MASKS } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { priorityOfLevel, startOfLevel } from '../order/job-positions.js';
import type { JobPosition } from '../order/position-index.js';
import { comparePositions, DELAYED_LEVEL, FIRST_POSITION, LAST_POSITION } from '../order/position-index.js';
import type { FinishedJob, FinishedState } from '../retention/finished-lists.js';
import { NEWEST, OLDEST } from '../retention/finished-lists.js';

/** Jobs that were delayed before their queue had positions are sorted in memory, up to this many. */
const SORTED_JOBS_MAX = 20_000;

export function countInState(
  { messages, positions, retention }: MessageLifecycle,
  queue: string,
  state: BullMQJobState,
): number {
  if (state === 'completed') return retention.lists.countOf(queue, state);
  if (state === 'waiting') return positions.countOf(queue, 0);
  const count = messages.find(queue)?.countInStates(MASKS[state]) ?? 0;
  return state === 'prioritized' ? count - positions.countOf(queue, 0) : count;
}

export const MASKS = {
  prioritized: STATE_MASKS.ready,
  delayed: STATE_MASKS.delayed,
  active: 1 << STATES.taken,
  'waiting-children': STATE_MASKS.blocked,
  failed: STATE_MASKS.dead,
};

/** The levels of a state's jobs are from the first number, and below the second. */
export const LEVELS = {
  waiting: [0, 1],
  prioritized: [1, DELAYED_LEVEL],
  delayed: [DELAYED_LEVEL, DELAYED_LEVEL + 1],
} as const;

/** Yields the positions after `after`, or with `isReverse` those before it. The queue must not change meanwhile. */
export function* listState(
  lifecycle: MessageLifecycle,
  queue: string,
  state: BullMQJobState,
  after: readonly number[],
  isReverse: boolean,
): Generator<JobPosition> {
  const given = after.length === 4 ? (after as JobPosition) : undefined;
  const start = given ?? (isReverse ? LAST_POSITION : FIRST_POSITION);
  if (state === 'completed' || state === 'failed')
    yield* listFinished(lifecycle, queue, state === 'failed' ? 'dead' : state, given, isReverse);
  else if (state === 'waiting' || state === 'prioritized')
    yield* listLevels(lifecycle, queue, LEVELS[state], start, isReverse);
  else if (state === 'delayed') yield* listDelayed(lifecycle, queue, start, isReverse);
  else yield* listPages(lifecycle, queue, MASKS[state], start, isReverse);
}

/** Counts the delayed jobs that are due before an `Instant.date`. */
export function countDueBefore({ positions }: MessageLifecycle, queue: string, date: number): number {
  return positions.index.count(queue, startOfLevel(DELAYED_LEVEL), [DELAYED_LEVEL, date, 0, 0]);
}

export function areDelayedIndexed(lifecycle: MessageLifecycle, queue: string): boolean {
  return lifecycle.positions.index.countDelayed(queue) === countInState(lifecycle, queue, 'delayed');
}

function listDelayed(
  lifecycle: MessageLifecycle,
  queue: string,
  start: JobPosition,
  isReverse: boolean,
): Iterable<JobPosition> {
  if (areDelayedIndexed(lifecycle, queue)) return listLevels(lifecycle, queue, LEVELS.delayed, start, isReverse);
  const count = countInState(lifecycle, queue, 'delayed');
  // A listing that began by ID must also end so.
  const isById = start[3] > 0 && start[0] < DELAYED_LEVEL;
  if (isById || count > SORTED_JOBS_MAX) return listPages(lifecycle, queue, MASKS.delayed, start, isReverse);
  const sign = isReverse ? -1 : 1;
  const all = lifecycle.messages.find(queue)?.messagesAfter(PRIORITY.highest, 0, MASKS.delayed) ?? [];
  return Array.from(all, ([{ id, page, slot }]): JobPosition => [DELAYED_LEVEL, page.dueAt(slot), 0, id])
    .filter((position) => sign * comparePositions(position, start) > 0)
    .sort((a, b) => sign * comparePositions(a, b));
}

/** Merges the ordinary and the indexed jobs whose levels are from `low`, and below `high`. */
function* listLevels(
  lifecycle: MessageLifecycle,
  queue: string,
  [low, high]: readonly [number, number],
  from: JobPosition,
  isReverse: boolean,
): Generator<JobPosition> {
  const start = from[0] < low ? startOfLevel(low) : from[0] >= high ? startOfLevel(high) : from;
  const ordinary = listPages(lifecycle, queue, undefined, start, isReverse);
  const indexed = lifecycle.positions.index.scan(queue, start, isReverse);
  for (let [a, b] = [ordinary.next(), indexed.next()]; !a.done || !b.done;) {
    const isOrdinary = b.done || (!a.done && comparePositions(a.value, b.value) < 0 !== isReverse);
    const position: JobPosition = isOrdinary ? a.value : b.value;
    if (position[0] < low || position[0] >= high) return;
    yield position;
    if (isOrdinary) a = ordinary.next();
    else b = indexed.next();
  }
}

/** Lists by priority and ID. Without a mask, lists the ready jobs that are not in the index. */
export function* listPages(
  { messages }: MessageLifecycle,
  queue: string,
  mask: number | undefined,
  start: JobPosition,
  isReverse: boolean,
): Generator<JobPosition> {
  const sign = isReverse ? -1 : 1;
  for (
    let level = isReverse ? Math.min(start[0], PRIORITY.highest) : start[0];
    level >= 0 && level <= PRIORITY.highest;
    level += sign
  ) {
    const from = level === start[0] ? start[1] : isReverse ? Number.MAX_SAFE_INTEGER : 0;
    for (const id of messages.find(queue)?.backlogOf(priorityOfLevel(level))?.idsFrom(from, sign, mask) ?? [])
      if (sign * comparePositions([level, id, 0, id], start) > 0) yield [level, id, 0, id];
  }
}

/** The anchor of a position is the job's sequence number. */
function* listFinished(
  { retention: { lists } }: MessageLifecycle,
  queue: string,
  state: FinishedState,
  after: JobPosition | undefined,
  isReverse: boolean,
): Generator<JobPosition> {
  const [end, direction] = isReverse ? ([NEWEST, OLDEST] as const) : ([OLDEST, NEWEST] as const);
  const last = after && lists.get(queue, after[3]);
  const canContinue = after !== undefined && last?.state === state && last.sequence === after[1];
  // If the job of the cursor has left the list, the listing starts again and passes over the jobs that it has covered.
  let id = canContinue ? lists.neighbourOf(queue, after[3], direction) : lists.idAt(queue, state, end);
  for (let skipped = 0; id !== 0 && skipped < SORTED_JOBS_MAX; id = lists.neighbourOf(queue, id, direction)) {
    const { sequence } = lists.get(queue, id) as FinishedJob;
    if (after === undefined || sequence > after[1] !== isReverse) yield [0, sequence, 0, id];
    else skipped++;
  }
}
