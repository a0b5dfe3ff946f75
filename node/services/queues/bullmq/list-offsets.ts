/** Finds where a listing with a large offset can start, from the sizes of pages, blocks and segments. */
import type { BullMQJobState } from '../../../../protocol/schema/services/queues/bullmq.js';
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { type MessagePage, PAGE_MESSAGES_MAX } from '../../messages/message-page.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import { priorityOfLevel, startOfLevel } from '../order/job-positions.js';
import { BLOCK_POSITIONS_MAX, comparePositions, type JobPosition } from '../order/position-index.js';
import { type FinishedJob, NEWEST, OLDEST } from '../retention/finished-lists.js';
import { areDelayedIndexed, LEVELS, listPages, MASKS } from './state-lists.js';

/** A cursor for `listState`, and the number of jobs that it passes over. */
type ListStart = readonly [cursor: readonly number[], skipped: number];
/** The start of a message page or the end of an index block, and the number of listed jobs in that page or block. */
type Run = readonly [bound: JobPosition, size: number];

const FROM_THE_END: ListStart = [[], 0];
/** Listing this many jobs costs less than the search. */
const SEEK_OFFSET_MIN = 256;
/** The search adds up all pages and blocks of a queue in one request, which must not block the event loop. */
const SEEK_JOBS_MAX = 2_000_000;

/** Passes over at most `offset` jobs, and usually over all but a few hundred of them. */
export function seekOffset(
  lifecycle: MessageLifecycle,
  queue: string,
  state: BullMQJobState,
  offset: number,
  isReverse: boolean,
): ListStart {
  if (offset < SEEK_OFFSET_MIN || (state === 'delayed' && !areDelayedIndexed(lifecycle, queue))) return FROM_THE_END;
  if (state !== 'completed' && state !== 'failed') return seekUnfinished(lifecycle, queue, state, offset, isReverse);
  const { lists } = lifecycle.retention;
  const found = lists.seek(queue, state === 'failed' ? 'dead' : state, isReverse ? NEWEST : OLDEST, offset);
  if (found === undefined) return FROM_THE_END;
  const [id, skipped] = found;
  return [[0, (lists.get(queue, id) as FinishedJob).sequence, 0, id], skipped];
}

/** The jobs of pages and blocks interleave, so their sizes only estimate a bound. Its jobs are then counted exactly. */
function seekUnfinished(
  lifecycle: MessageLifecycle,
  queue: string,
  state: Exclude<BullMQJobState, 'completed' | 'failed'>,
  offset: number,
  isReverse: boolean,
): ListStart {
  if ((lifecycle.messages.find(queue)?.size ?? 0) > SEEK_JOBS_MAX) return FROM_THE_END;
  const { index } = lifecycle.positions;
  const mask = state === 'active' || state === 'waiting-children' ? MASKS[state] : undefined;
  const [low, high] = state === 'active' || state === 'waiting-children' ? [0, PRIORITY.highest + 1] : LEVELS[state];
  const pages = measurePages(lifecycle, queue, low, high, mask);
  const blocks = mask === undefined ? index.blockSizes(queue, startOfLevel(low), startOfLevel(high)) : [];
  const runs = [...pages, ...blocks].sort((a, b) => comparePositions(a[0], b[0]));
  // The margin is for the page and the block that a bound can divide, and for a block at the end of the levels.
  const margin = blocks.length === 0 ? 0 : 2 * BLOCK_POSITIONS_MAX + (pages.length === 0 ? 0 : PAGE_MESSAGES_MAX);
  const bound = findLastBound(isReverse ? runs.reverse() : runs, offset - margin);
  if (bound === undefined) return FROM_THE_END;

  const countBelow = (end: JobPosition) => {
    let count = mask === undefined ? index.count(queue, startOfLevel(low), end) : 0;
    const earlier = pages.filter(([start]) => comparePositions(start, end) <= 0);
    const last = earlier.pop();
    for (const [, size] of earlier) count += size;
    for (const position of last === undefined ? [] : listPages(lifecycle, queue, mask, last[0], false)) {
      if (comparePositions(position, end) >= 0) break;
      count++;
    }
    return count;
  };
  // A cursor excludes its own position.
  const skipped = isReverse
    ? countBelow(startOfLevel(high)) - countBelow(bound)
    : countBelow([bound[0], bound[1], bound[2], bound[3] + 1]);
  return skipped <= offset ? [bound, skipped] : FROM_THE_END;
}

/** Returns the bound of the last run up to which the sizes total at most `count_max`. */
function findLastBound(runs: readonly Run[], count_max: number): JobPosition | undefined {
  let count = 0;
  let found: JobPosition | undefined;
  for (const [bound, size] of runs) {
    count += size;
    if (count > count_max) break;
    found = bound;
  }
  return found;
}

function measurePages(
  { messages }: MessageLifecycle,
  queue: string,
  low: number,
  high: number,
  mask: number | undefined,
): Run[] {
  const runs: Run[] = [];
  for (let level = low; level < high && level <= PRIORITY.highest; level++)
    for (const page of messages.find(queue)?.backlogOf(priorityOfLevel(level))?.pages ?? []) {
      const size = mask === undefined ? page.inLineCount : countInStates(page, mask);
      if (size > 0) runs.push([[level, page.baseId, 0, 0], size]);
    }
  return runs;
}

function countInStates(page: MessagePage, mask: number): number {
  if (!page.hasStateIn(mask)) return 0;
  let count = 0;
  for (let slot = 0; slot < page.index.slotCount; slot++) count += (mask >>> page.effectiveStateAt(slot)) & 1;
  return count;
}
