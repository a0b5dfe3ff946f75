/** Removes the jobs of a purge, as far as the work budget of the log entry allows. */
import { hasBudget } from '../../../engine/entry-budget.js';
import { RULES_V4, RULES_V5 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { WorkBudget } from '../../../engine/tables/work-budget.js';
import { STATE_MASKS } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

/** The budget can divide a flow only after this many of its jobs, so that a small flow is removed atomically. */
const FLOW_JOBS_PER_STEP = 32;
/** If the purged state is rare, finding one ID costs the scan of a whole message page. */
const IDS_PER_SEARCH = 32;

export interface PurgeSelection {
  /** Only jobs with a lower ID are removed. */
  readonly end: number;
  /** All jobs in the states of one mask are removed before any job of the next mask. */
  readonly stateMasks: readonly number[];
  readonly matches?: (id: number) => boolean;
}

/** `next` is the ID below which the last mask's purge continues, or 0 if the purge is complete. */
type PurgeProgress = readonly [count: number, next: number];

/** Returns the ID at a position of a descending list, or undefined after its end. */
type IdAt = (position: number) => number | undefined;

/** Removes one page of jobs, highest IDs first. */
export function purgeSelection(
  lifecycle: MessageLifecycle,
  queue: string,
  selection: PurgeSelection,
  at: Instant,
): PurgeProgress {
  if (at.work !== undefined) return purgeWithinBudget(lifecycle, queue, selection, at, at.work);
  const { moves_per_command_max: page_max } = lifecycle.limits;
  const page: number[] = [];
  for (const mask of selection.stateMasks)
    page.push(...selectBelow(lifecycle, queue, selection.end, mask, page_max - page.length, at));
  const count = purgeMessages(lifecycle, queue, page.filter(selection.matches ?? (() => true)), at);
  return [count, page.length < page_max ? 0 : (page.at(-1) as number)];
}

function purgeWithinBudget(
  lifecycle: MessageLifecycle,
  queue: string,
  { end, stateMasks, matches = () => true }: PurgeSelection,
  at: Instant,
  work: WorkBudget,
): PurgeProgress {
  const page_max = Math.min(lifecycle.limits.moves_per_command_max, work.rows_max);
  const removed: number[] = [];
  const finish = (next: number): PurgeProgress => {
    lifecycle.events.recordMany(queue, removed, 'purged', at);
    return [removed.length, next];
  };
  let examined = 0;
  for (const mask of stateMasks) {
    const idAt = searchOnDemand(lifecycle, queue, end, mask);
    for (let from = 0, next = end; idAt(from) !== undefined;) {
      if (examined >= page_max || !hasBudget(at, examined)) return finish(next);
      const { flow, lowestId } = flowAt(lifecycle, queue, idAt, from);
      work.spend(flow.length);
      const due = flow.filter(matches).reverse();
      const count = cancelInOrder(lifecycle, queue, due, at);
      removed.push(...due.slice(0, count));
      if (count < due.length) return finish(next);
      [from, examined, next] = [from + flow.length, examined + flow.length, lowestId];
    }
  }
  return finish(0);
}

/** Lists the matching IDs below `end`, and searches only as far as the caller reads. */
function searchOnDemand(lifecycle: MessageLifecycle, queue: string, end: number, mask: number): IdAt {
  const ids: number[] = [];
  let hasMore = true;
  return (position) => {
    while (hasMore && position >= ids.length) {
      const found = idsBelow(lifecycle, queue, ids.at(-1) ?? end, mask, IDS_PER_SEARCH);
      ids.push(...found);
      hasMore = found.length === IDS_PER_SEARCH;
    }
    return ids[position];
  };
}

/** Returns the job at position `from` with the rest of its flow, and the flow's lowest ID. */
function flowAt(lifecycle: MessageLifecycle, queue: string, idAt: IdAt, from: number) {
  let lowestId = idAt(from) as number;
  // The order only matters to a blocked parent, and each link can cost a read of the state store.
  if (lifecycle.countInStates(queue, STATE_MASKS.blocked) === 0) return { flow: [lowestId], lowestId };
  const flow: number[] = [];
  // The search passes the flow before any of its jobs is removed, so it never finds a parent that the purge releases.
  for (let id = lowestId; id >= lowestId; id = idAt(from + flow.length) ?? -1) {
    flow.push(id);
    lowestId = Math.min(lowestId, lifecycle.features.lowestDependentId(queue, id));
  }
  return { flow, lowestId };
}

function idsBelow({ messages }: MessageLifecycle, queue: string, end: number, mask: number, limit: number): number[] {
  const messageQueue = messages.find(queue);
  return limit > 0 && messageQueue?.countInStates(mask) ? messageQueue.idsBelow(end, mask, limit) : [];
}

/** Returns the `limit` highest matching IDs below `end`, descending. `RULES_V5` adds the rest of the last job's flow. */
function selectBelow(
  lifecycle: MessageLifecycle,
  queue: string,
  end: number,
  stateMask: number,
  limit: number,
  { rulesVersion }: Instant,
): number[] {
  const { features, limits } = lifecycle;
  const ids = idsBelow(lifecycle, queue, end, stateMask, limit);
  if (ids.length < limit || rulesVersion < RULES_V5) return ids;
  // One command adds all jobs of a flow, so only the last flow of a page can continue below it.
  for (let checked = Math.max(0, ids.length - limits.flow_jobs_max); checked < ids.length;) {
    const last = ids.at(-1) as number;
    let lowest = last;
    while (checked < ids.length) lowest = Math.min(lowest, features.lowestDependentId(queue, ids[checked++] as number));
    ids.push(...idsBelow(lifecycle, queue, last, stateMask, last - lowest).filter((id) => id >= lowest));
  }
  return ids;
}

/** Removes these jobs as far as the budget allows, and returns their number. */
export function purgeMessages(lifecycle: MessageLifecycle, queue: string, ids: readonly number[], at: Instant): number {
  const ordered = at.rulesVersion >= RULES_V4 ? ids.toSorted((a, b) => a - b) : ids;
  const count = cancelInOrder(lifecycle, queue, ordered, at);
  lifecycle.events.recordMany(queue, ordered.slice(0, count), 'purged', at);
  return count;
}

/** A flow's parent has a lower ID than its children. It must go first, or the removal of a child would fail it. */
function cancelInOrder(lifecycle: MessageLifecycle, queue: string, ids: readonly number[], at: Instant): number {
  for (const [count, id] of ids.entries()) {
    if (count % FLOW_JOBS_PER_STEP === 0 && !hasBudget(at, count)) return count;
    const location = lifecycle.locate(queue, id);
    if (location !== undefined) lifecycle.cancel(queue, location, at);
  }
  return ids.length;
}
