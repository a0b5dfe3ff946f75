/**
 * Purges and redrives, which can need several commands. Other commands run in between, so a cursor limits each
 * operation to the jobs that existed when it began.
 */
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V5 } from '../../../engine/rules.js';
import { encodeResult, type OutcomeOf, type Rejection } from '../../../engine/service.js';
import { queueFullError } from '../core/capacity.js';
import { STATE_MASKS } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { QueueCommandContext } from './commands.js';
import { purgeSelection } from './purge.js';

/** The states that a purge removes by default: all except in-flight messages. */
export const DEFAULT_PURGE_MASK = STATE_MASKS.ready | STATE_MASKS.delayed | STATE_MASKS.blocked | STATE_MASKS.dead;

type RedriveCursor = ArgumentOf<'queue.redrive_page'>[1];

/** Purges one page of the jobs that have an ID below `belowId` (0: all) and a state in `stateMask`. */
export function purgePage(
  lifecycle: MessageLifecycle,
  stateMask: number,
  belowId: number,
  context: QueueCommandContext,
): OutcomeOf<'queue.clear'> {
  lifecycle.restores.onPurged(context.queue, context.at);
  return encodeResult(purgeBelow(lifecycle, stateMask, belowId || lifecycle.ids.last(context.queue) + 1, context));
}

function purgeBelow(
  lifecycle: MessageLifecycle,
  stateMask: number,
  end: number,
  { queue, at }: QueueCommandContext,
): readonly [count: number, next: number] {
  // A job that waits for a purged job must not reach a worker before a later page. If the purge covers blocked jobs,
  // they therefore go first. Otherwise the highest IDs go first, so that later pages skip the unblocked jobs.
  const otherStates = stateMask & ~STATE_MASKS.blocked;
  const blockedGoFirst = at.rulesVersion >= RULES_V5 && otherStates !== 0 && otherStates !== stateMask;
  const stateMasks = blockedGoFirst ? [STATE_MASKS.blocked, otherStates] : [stateMask];
  const [count, next] = purgeSelection(lifecycle, queue, { end, stateMasks }, at);
  return [count, next !== 0 && blockedGoFirst ? end : next];
}

/** Purges one page of all jobs. The completed jobs go last, and are not counted, because they were not in the queue. */
export function emptyPage(
  lifecycle: MessageLifecycle,
  belowId: number,
  context: QueueCommandContext,
): OutcomeOf<'queue.empty'> {
  const { queue, at } = context;
  const end = belowId || lifecycle.ids.last(queue) + 1;
  const [count, next] = purgeBelow(lifecycle, DEFAULT_PURGE_MASK | STATE_MASKS.taken, end, context);
  // Released entries deliver first, so they also purge a job that a waiting `queue.dequeue` completes.
  context.serveWaiters(queue);
  const hasMore = next === 0 && lifecycle.retention.purgeCompleted(queue, Number.MAX_SAFE_INTEGER, at).hasMore;
  lifecycle.restores.onEmptied(queue, next === 0 && !hasMore);
  return encodeResult([count, hasMore ? end : next]);
}

/** Redrives up to `limit` (0: a full page) of the dead letters that follow `cursor`. Returns an error if none fits. */
export function redrivePage(
  lifecycle: MessageLifecycle,
  limit: number,
  cursor: RedriveCursor,
  { queue, at }: QueueCommandContext,
): { readonly count: number; readonly next: RedriveCursor } | Rejection {
  const start = cursor ?? [PRIORITY.highest, 0, lifecycle.ids.last(queue)];
  // Each job changes a row, so the work budget ends before this many jobs.
  const beyondBudget = (at.work?.rows_max ?? Number.POSITIVE_INFINITY) + 1;
  const page_max = Math.min(limit || Number.POSITIVE_INFINITY, lifecycle.limits.moves_per_command_max, beyondBudget);
  const page = deadLettersAfter(lifecycle, queue, start, page_max);
  const ids = page.map(([, id]) => id);
  const count = ids.length === 0 ? 0 : lifecycle.redrive(queue, ids, at);
  if (count === 0 && ids.length > 0)
    return queueFullError(
      queue,
      `cannot redrive dead letters: queue ${queue} is full; redrive again when workers have processed its jobs, or raise its max_messages or max_bytes`,
    );
  const last = page[count - 1];
  const isComplete = last === undefined || (count === page.length && count < page_max);
  return { count, next: isComplete ? null : [...last, start[2]] };
}

function deadLettersAfter(
  { messages }: MessageLifecycle,
  queue: string,
  [firstPriority, afterId, lastId]: NonNullable<RedriveCursor>,
  limit: number,
): [priority: number, id: number][] {
  const messageQueue = messages.find(queue);
  const page: [number, number][] = [];
  if (messageQueue === undefined || messageQueue.countInStates(STATE_MASKS.dead) === 0) return page;
  for (let priority = Math.min(firstPriority, PRIORITY.highest); priority >= PRIORITY.lowest; priority--)
    for (const { id } of messageQueue.messagesWithPriority(
      priority,
      priority === firstPriority ? afterId : 0,
      STATE_MASKS.dead,
    )) {
      if (id > lastId) break;
      if (page.push([priority, id]) === limit) return page;
    }
  return page;
}
