/** Handles `queue.clean`, which removes completed jobs, and other jobs by their age. */
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { JobState } from '../../../../protocol/schema/services/queues/job-admin.js';
import { withinBudget } from '../../../engine/entry-budget.js';
import { RULES_V11 } from '../../../engine/rules.js';
import { encodeResult, type OutcomeOf } from '../../../engine/service.js';
import { STATE_MASKS, stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { DEFAULT_PURGE_MASK } from './bulk-operations.js';
import type { QueueCommandContext } from './commands.js';
import { rejectChange, rejectMissingJob } from './job-errors.js';
import { purgeSelection } from './purge.js';

/**
 * The cursor is [the age limit as `Instant.date`, the same as Unix time, the ID below which the purge continues, or
 * the position in `ids`].
 */
export function cleanQueue(
  lifecycle: MessageLifecycle,
  { id, ids, state, older_than_ms = 0, cursor = [] }: FieldsOf<'queue.clean'>,
  context: QueueCommandContext,
): OutcomeOf<'queue.clean'> {
  const { queue, at } = context;
  if (id !== undefined) {
    const location = lifecycle.locate(queue, id);
    const isExpected = state === undefined || state === (location === undefined ? 'completed' : stateNameAt(location));
    return isExpected ? removeJob(lifecycle, id, context) : rejectChange(lifecycle, 'remove', queue, id, at);
  }
  const [date = Math.max(0, at.date - older_than_ms), wall = Math.max(0, (at.wall ?? 0) - older_than_ms)] = cursor;
  let undated: number | undefined;
  const isDue = (candidate: number) => {
    const isReached = isOld(lifecycle, queue, candidate, date, wall);
    if (isReached === undefined && at.rulesVersion >= RULES_V11) undated ??= candidate;
    return isReached === true;
  };
  if (ids !== undefined) {
    const from = cursor[2] ?? 0;
    const matches = (listed: number) => older_than_ms === 0 || isDue(listed);
    const [count, examined] = purgeListed(lifecycle, ids.slice(from), state, matches, context);
    const next = from + examined;
    return encodeResult(toPairs({ count, undated, cursor: next < ids.length ? [date, wall, next] : undefined }));
  }
  if (state === 'completed') {
    const { count, hasMore } = lifecycle.retention.purgeCompleted(queue, date, at);
    return encodeResult(toPairs({ count, cursor: hasMore ? [date, wall] : undefined }));
  }
  const end = cursor[2] ?? lifecycle.ids.last(queue) + 1;
  const stateMasks = [state ? STATE_MASKS[state] : DEFAULT_PURGE_MASK];
  const [count, next] = purgeSelection(lifecycle, queue, { end, stateMasks, matches: isDue }, at);
  return encodeResult(toPairs({ count, undated, cursor: next === 0 ? undefined : [date, wall, next] }));
}

/** Removes those of the jobs that are in `state` and match, as far as the work budget allows. */
function purgeListed(
  lifecycle: MessageLifecycle,
  ids: readonly number[],
  state: JobState | undefined,
  matches: (id: number) => boolean,
  { queue, at }: QueueCommandContext,
): readonly [count: number, examined: number] {
  const { retention } = lifecycle;
  const mask = state === undefined ? DEFAULT_PURGE_MASK : state === 'completed' ? 0 : STATE_MASKS[state];
  const removed: number[] = [];
  let examined = 0;
  for (const id of withinBudget(at, ids)) {
    at.work?.spend(1);
    examined++;
    const location = lifecycle.locate(queue, id);
    const isInState = location
      ? (STATE_MASKS[stateNameAt(location)] & mask) !== 0
      : state === 'completed' && retention.isCompleted(queue, id);
    if (!isInState || !matches(id)) continue;
    if (location) lifecycle.cancel(queue, location, at);
    else retention.dropCompleted(queue, id, at);
    removed.push(id);
  }
  if (state !== 'completed') lifecycle.events.recordMany(queue, removed, 'purged', at);
  return [removed.length, examined];
}

/** Returns undefined if the job's age was not recorded. */
function isOld(
  { retention, events }: MessageLifecycle,
  queue: string,
  id: number,
  date: number,
  wall: number,
): boolean | undefined {
  const finished = retention.lists.get(queue, id);
  if (finished !== undefined) return finished.finishedAt <= date;
  const { created } = events.timelineOf(queue, id);
  return created > 0 ? created <= wall : undefined;
}

function removeJob(
  lifecycle: MessageLifecycle,
  id: number,
  { queue, at }: QueueCommandContext,
): OutcomeOf<'queue.clean'> {
  const isCompleted = lifecycle.retention.isCompleted(queue, id);
  if (isCompleted) lifecycle.retention.dropCompleted(queue, id, at);
  const state = isCompleted ? 'completed' : lifecycle.remove(queue, id, at);
  if (state === undefined) return rejectMissingJob(lifecycle, 'remove', queue, id, at);
  return encodeResult(toPairs({ count: 1, state }));
}
