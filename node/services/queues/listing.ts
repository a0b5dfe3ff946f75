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
import type { Report } from './events.js';
import type { Schedules } from './schedules.js';
import { BASIC, SHOWN, shownState, stateAt } from './state-names.js';
import type { Stock } from './stock.js';

const ROWS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** Bytes of bodies in one answer, or read back for it, unless a single one is longer. */
export const ANSWER_BYTES_MAX = 500_000;
const ALL = MESSAGE_STATES.reduce((states, state) => states | SHOWN[state], 0);

/** [[id, state, body, deliveries, failures, ms until its state changes, reason, priority]...]. Without `allStates`, blocked messages are `delayed`. */
export function look(
  stock: Stock,
  queue: string,
  argument: ArgumentOf<'queue.peek'>,
  allStates: boolean,
  now: Instant,
): unknown[] {
  const [state, from, id, most] = argument;
  const states = state === '' ? ALL : (allStates ? SHOWN : BASIC)[state];
  const page = new ResponsePage(Math.min(most, ROWS_MAX));
  let bytes = 0;
  for (const [spot, priority] of stock.messages.find(queue)?.messagesAfter(from, id, states) ?? []) {
    const { page: chunk } = spot;
    // Bodies come back from the state store by the chunk, and that takes time from everybody.
    bytes += chunk.isEvicted && !isLogged(now) ? chunk.bytes : chunk.lengthAt(spot.slot);
    if (page.isFull || (page.rows.length > 0 && bytes > ANSWER_BYTES_MAX)) break;
    const body = spot.backlog.bodyOf(chunk, spot.slot);
    const { bits, due } = chunk.recordAt(spot.slot);
    const shown = allStates ? stateAt(spot) : shownState(bits);
    const left_ms =
      shown === 'ready' || due === BLOCKED_DUE_TIME ? 0 : Math.max(0, due - (shown === 'taken' ? now.time : now.date));
    const reason = stock.ends.reasonOf(queue, spot.id);
    const deliveries = stock.deliveries.of(queue, spot.id, bits);
    page.add([spot.id, shown, body, deliveries, failuresOf(bits), left_ms, reason, priority]);
  }
  return page.rows;
}

/** Whether a job is dead or gone, and its last retained event. */
export function jobStatus(stock: Stock, queue: string, id: number, now: Instant): [hasEnded: boolean, Report | null] {
  const spot = stock.messages.find(queue)?.find(id);
  const hasEnded = spot === undefined ? id <= stock.ids.last(queue) : stateAt(spot) === 'dead';
  const report = stock.events.find(queue, id, now.date);
  const [event] = report ?? [];
  // A redrive before the switch recorded no event.
  const isOutdated = now.rules >= RULES_V4 && event === 'dead' && !hasEnded;
  return [hasEnded, isOutdated ? null : report];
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

export function view(stock: Stock, waiters: WaitQueues, name: string): QueueView {
  const [ready = 0, delayed = 0, taken = 0, dead = 0] = BASIC_STATES.map((state) => stock.count(name, BASIC[state]));
  const progress = stock.events.progress(name);
  const sessions = workersOf(stock, waiters, name);
  const blocked = stock.count(name, SHOWN.blocked);
  const counts = {
    name,
    ready,
    delayed,
    ...(blocked > 0 && { blocked }),
    taken,
    dead,
    came: stock.ids.last(name),
    sessions,
  };
  return progress.length === 0 ? counts : { ...counts, progress };
}

function workersOf(stock: Stock, waiters: WaitQueues, name: string): number[] {
  const workers = new Set<number>();
  stock.messages.find(name)?.forEachInFlight((session) => workers.add(session));
  for (const { session } of waiters.waitersFor(name)) workers.add(session);
  return [...workers];
}

/** [[name, ready, delayed, taken, dead, age of the oldest that is ready, workers, settings]...] by name. */
export function list(
  stock: Stock,
  waiters: WaitQueues,
  schedules: Schedules,
  argument: ArgumentOf<'queue.list'>,
  now: Instant,
  scope = ListingScope.ALL,
): unknown[] {
  const [glob, after, most] = argument;
  const names = new Set([...waiters.names(), ...stock.settings.names()]);
  for (const { name } of stock.messages.nonEmptyQueues()) names.add(name);
  if (now.rules >= RULES_V4)
    for (const name of [...schedules.queues(), ...stock.events.names(), ...stock.rates.names()]) names.add(name);
  const wanted = [...names]
    .filter((name) => name > after && scope.has(name) && (glob === '' || matchesGlob(name, glob)))
    .sort(compareStrings);
  const page = new ResponsePage(Math.min(most, ROWS_MAX));
  for (const name of wanted)
    if (page.isFull || !page.add([name, ...rowOf(stock, waiters, name, now), ...blockedIn(stock, name, now)])) break;
  return page.rows;
}

/** `queue.stacks`. Clients match stacks to ids by position, so a partial response would mislead them. */
export function stacks(stock: Stock, queue: string, [ids]: ArgumentOf<'queue.stacks'>): Outcome {
  const found = ids.map((id) => stock.ends.stackOf(queue, id));
  return listAllOrReject(found, ids.length, 'request fewer stack traces at a time');
}

/** [ready, delayed, taken, dead, age of the oldest that is ready, workers, settings] of one queue. */
export function rowOf(stock: Stock, waiters: WaitQueues, name: string, now: Instant): unknown[] {
  const counts = BASIC_STATES.map((state) => stock.count(name, BASIC[state]));
  const age = isLogged(now) ? 0 : (stock.messages.find(name)?.readyAge(now.time) ?? 0);
  return [...counts, age, workersOf(stock, waiters, name).length, toPositional(stock.settings.of(name))];
}

/** The last field of `queue.list` and `queue.find`. A fenced read stores its response, so it begins at the switch. */
export function blockedIn(stock: Stock, name: string, { rules }: Instant): number[] {
  return rules >= RULES_V4 ? [stock.count(name, SHOWN.blocked)] : [];
}

/** [[name, body, priority, cron, time zone, every_ms, skips, ms until it comes next or null]...] by name, as many as an answer can hold. */
export function schedulesIn(
  schedules: Schedules,
  queue: string,
  [after, most]: ArgumentOf<'queue.schedules'>,
  now: Instant,
): unknown[] {
  const page = new ResponsePage(Math.min(most, ROWS_MAX));
  let size = 0;
  for (const [name, { body, priority, cron, timezone, every_ms, skips, byWall }, left_ms] of schedules.of(
    queue,
    after,
    now,
  )) {
    size += body.length;
    if (page.isFull || (page.rows.length > 0 && size > ANSWER_BYTES_MAX)) break;
    page.add([
      name,
      body,
      priority,
      cron,
      timezone,
      every_ms,
      skips,
      left_ms,
      ...(byWall?.problem ? [byWall.problem] : []),
    ]);
  }
  return page.rows;
}

/**
 * True for a fenced read, which runs as a log entry. Its response is stored in a row, so it must not depend on what
 * only this replica knows: which bodies are in memory, and since when.
 */
function isLogged(now: Instant): boolean {
  return 'index' in now;
}
