/** Queues and their messages for people who look: nothing changes. */

import type { ArgumentOf } from '../../../protocol/operations.js';
import { toPositional } from '../../../protocol/services/queue-settings.js';
import { BASIC_STATES, MESSAGE_STATES, QUEUE_SERVICE } from '../../../protocol/services/queues.js';
import { matchesGlob } from '../glob.js';
import { compareStrings } from '../keys.js';
import type { Instant, Outcome } from '../machine.js';
import { BLOCKED_DUE_TIME, failuresOf } from '../messages/states.js';
import { listAllOrReject, ResponsePage } from '../paging.js';
import { RULES_V4 } from '../rules.js';
import { ListingScope } from '../scope.js';
import type { WaitQueues } from '../waiters.js';
import type { LastJobEvent } from './events.js';
import type { Schedules } from './schedules.js';
import { BASIC_STATE_MASKS, basicStateName, STATE_MASKS, stateNameAt } from './state-names.js';
import type { MessageLifecycle } from './stock.js';

const ROWS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** Bytes of bodies in one answer, or read back for it, unless a single one is longer. */
export const RESPONSE_BYTES_MAX = 500_000;
const ALL_STATES_MASK = MESSAGE_STATES.reduce((stateMask, state) => stateMask | STATE_MASKS[state], 0);

/** [[id, state, body, deliveries, failures, ms until its state changes, reason, priority]...]. Without `allStates`, blocked messages are `delayed`. */
export function peekMessages(
  lifecycle: MessageLifecycle,
  queue: string,
  argument: ArgumentOf<'queue.peek'>,
  allStates: boolean,
  now: Instant,
): unknown[] {
  const [state, fromPriority, id, limit] = argument;
  const stateMask = state === '' ? ALL_STATES_MASK : (allStates ? STATE_MASKS : BASIC_STATE_MASKS)[state];
  const responsePage = new ResponsePage(Math.min(limit, ROWS_MAX));
  let bytes = 0;
  for (const [location, priority] of lifecycle.messages.find(queue)?.messagesAfter(fromPriority, id, stateMask) ?? []) {
    const { page } = location;
    // Bodies come back from the state store by the chunk, and that takes time from everybody.
    bytes += page.isEvicted && !isFencedRead(now) ? page.bytes : page.lengthAt(location.slot);
    if (responsePage.isFull || (responsePage.rows.length > 0 && bytes > RESPONSE_BYTES_MAX)) break;
    const body = location.backlog.bodyOf(page, location.slot);
    const { bits, due } = page.recordAt(location.slot);
    const stateName = allStates ? stateNameAt(location) : basicStateName(bits);
    const left_ms =
      stateName === 'ready' || due === BLOCKED_DUE_TIME
        ? 0
        : Math.max(0, due - (stateName === 'taken' ? now.time : now.date));
    const reason = lifecycle.deadLetterReasons.reasonOf(queue, location.id);
    const deliveries = lifecycle.deliveryNumbers.lastNumber(queue, location.id, bits);
    responsePage.add([location.id, stateName, body, deliveries, failuresOf(bits), left_ms, reason, priority]);
  }
  return responsePage.rows;
}

/** Whether a job is dead or gone, and its last retained event. */
export function getJobStatus(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  now: Instant,
): [hasEnded: boolean, LastJobEvent | null] {
  const location = lifecycle.messages.find(queue)?.find(id);
  const hasEnded = location === undefined ? id <= lifecycle.ids.last(queue) : stateNameAt(location) === 'dead';
  const lastEvent = lifecycle.events.lastEventOf(queue, id, now.date);
  const [event] = lastEvent ?? [];
  // A redrive before the switch recorded no event.
  const isOutdated = now.rules >= RULES_V4 && event === 'dead' && !hasEnded;
  return [hasEnded, isOutdated ? null : lastEvent];
}

/** A queue as it is now. */
export interface QueueView {
  readonly name: string;
  readonly ready: number;
  /** Includes the blocked messages. */
  readonly delayed: number;
  /** Messages that wait behind their message group. Left out if there are none. */
  readonly blocked?: number;
  readonly taken: number;
  readonly dead: number;
  /** Messages that ever came into it. */
  readonly came: number;
  /** How far jobs are that are under way. Left out where none says so. */
  readonly progress?: readonly number[];
  /** Those that have messages, or wait for some. */
  readonly sessions: readonly number[];
}

export function toQueueView(lifecycle: MessageLifecycle, waiters: WaitQueues, name: string): QueueView {
  const [ready = 0, delayed = 0, taken = 0, dead = 0] = BASIC_STATES.map((state) =>
    lifecycle.countInStates(name, BASIC_STATE_MASKS[state]),
  );
  const progress = lifecycle.events.recentProgress(name);
  const sessions = workerSessionsOf(lifecycle, waiters, name);
  const blocked = lifecycle.countInStates(name, STATE_MASKS.blocked);
  const counts = {
    name,
    ready,
    delayed,
    ...(blocked > 0 && { blocked }),
    taken,
    dead,
    came: lifecycle.ids.last(name),
    sessions,
  };
  return progress.length === 0 ? counts : { ...counts, progress };
}

function workerSessionsOf(lifecycle: MessageLifecycle, waiters: WaitQueues, name: string): number[] {
  const workers = new Set<number>();
  lifecycle.messages.find(name)?.forEachInFlight((session) => workers.add(session));
  for (const { session } of waiters.waitersFor(name)) workers.add(session);
  return [...workers];
}

/** [[name, ready, delayed, taken, dead, age of the oldest that is ready, workers, settings]...] by name. */
export function listQueues(
  lifecycle: MessageLifecycle,
  waiters: WaitQueues,
  schedules: Schedules,
  argument: ArgumentOf<'queue.list'>,
  now: Instant,
  scope = ListingScope.ALL,
): unknown[] {
  const [glob, after, limit] = argument;
  const names = new Set([...waiters.names(), ...lifecycle.settings.configuredQueues()]);
  for (const { name } of lifecycle.messages.nonEmptyQueues()) names.add(name);
  if (now.rules >= RULES_V4)
    for (const name of [
      ...schedules.queueNames(),
      ...lifecycle.events.retainingQueues(),
      ...lifecycle.rates.limitedQueues(),
    ])
      names.add(name);
  const matching = [...names]
    .filter((name) => name > after && scope.has(name) && (glob === '' || matchesGlob(name, glob)))
    .sort(compareStrings);
  const page = new ResponsePage(Math.min(limit, ROWS_MAX));
  for (const name of matching)
    if (
      page.isFull ||
      !page.add([name, ...queueStatsRow(lifecycle, waiters, name, now), ...blockedCountField(lifecycle, name, now)])
    )
      break;
  return page.rows;
}

/** `queue.stacks`. Clients match stacks to ids by position, so a partial response would mislead them. */
export function getStackTraces(lifecycle: MessageLifecycle, queue: string, [ids]: ArgumentOf<'queue.stacks'>): Outcome {
  const traces = ids.map((id) => lifecycle.deadLetterReasons.stackOf(queue, id));
  return listAllOrReject(traces, ids.length, 'request fewer stack traces at a time');
}

/** [ready, delayed, taken, dead, age of the oldest that is ready, workers, settings] of one queue. */
export function queueStatsRow(lifecycle: MessageLifecycle, waiters: WaitQueues, name: string, now: Instant): unknown[] {
  const counts = BASIC_STATES.map((state) => lifecycle.countInStates(name, BASIC_STATE_MASKS[state]));
  const age = isFencedRead(now) ? 0 : (lifecycle.messages.find(name)?.readyAge(now.time) ?? 0);
  return [
    ...counts,
    age,
    workerSessionsOf(lifecycle, waiters, name).length,
    toPositional(lifecycle.settings.get(name)),
  ];
}

/** The last field of `queue.list` and `queue.find`. A fenced read stores its response, so it begins at the switch. */
export function blockedCountField(lifecycle: MessageLifecycle, name: string, { rules }: Instant): number[] {
  return rules >= RULES_V4 ? [lifecycle.countInStates(name, STATE_MASKS.blocked)] : [];
}

/** [[name, body, priority, cron, time zone, every_ms, skips, ms until it comes next or null]...] by name, as many as an answer can hold. */
export function listSchedules(
  schedules: Schedules,
  queue: string,
  [after, limit]: ArgumentOf<'queue.schedules'>,
  now: Instant,
): unknown[] {
  const page = new ResponsePage(Math.min(limit, ROWS_MAX));
  let bytes = 0;
  for (const [
    name,
    { body, priority, cron, timezone, every_ms, skipsMissed, wallPlan },
    left_ms,
  ] of schedules.listForQueue(queue, after, now)) {
    bytes += body.length;
    if (page.isFull || (page.rows.length > 0 && bytes > RESPONSE_BYTES_MAX)) break;
    page.add([
      name,
      body,
      priority,
      cron,
      timezone,
      every_ms,
      skipsMissed,
      left_ms,
      ...(wallPlan?.problem ? [wallPlan.problem] : []),
    ]);
  }
  return page.rows;
}

/**
 * True for a fenced read, which runs as a log entry. Its response is stored in a row, so it must not depend on what
 * only this replica knows: which bodies are in memory, and since when.
 */
function isFencedRead(now: Instant): boolean {
  return 'index' in now;
}
