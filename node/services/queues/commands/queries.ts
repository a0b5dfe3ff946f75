/** Read-only operations that inspect queues, messages and schedules. */

import { encode } from '../../../../protocol/encoding/codec.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { RESTORING_PAUSE_MS } from '../../../../protocol/schema/services/queues/queue-core.js';
import {
  isFinalEvent,
  LEGACY_STATES,
  type LegacyMessageState,
  MESSAGE_STATES,
  type MessageState,
} from '../../../../protocol/schema/services/queues/queue-model.js';
import { toPositional } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import type { ResultRow } from '../../../engine/encoded.js';
import { matchesGlob } from '../../../engine/glob.js';
import { PermittedNames } from '../../../engine/listing-scope.js';
import { isFencedRead, listInSteps } from '../../../engine/listing-steps.js';
import { listAllOrReject, ResponsePage } from '../../../engine/paging.js';
import { RULES_V4, RULES_V7, RULES_V10 } from '../../../engine/rules.js';
import { encodeResult, type Instant, type OutcomeOf } from '../../../engine/service.js';
import { compareStrings } from '../../../engine/tables/table-keys.js';
import type { WaitQueues } from '../../../engine/wait-queues.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { BLOCKED_DUE_TIME, failuresOf, STATES } from '../../messages/state-bits.js';
import { RESPONSE_BYTES_MAX } from '../core/limits.js';
import { LEGACY_STATE_MASKS, legacyStateName, STATE_MASKS, stateNameAt } from '../core/state-names.js';
import { type LastJobEvent, rejectNotRetained } from '../events/events.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { Schedules } from '../schedules/schedules.js';

const RESPONSE_ROWS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
const QUEUES_PER_STEP = 10_000;
export const ALL_STATES_MASK = MESSAGE_STATES.reduce((stateMask, state) => stateMask | STATE_MASKS[state], 0);

/** The states `S` that an operation distinguishes. */
interface StateNaming<S extends MessageState> {
  readonly masks: Readonly<Record<S, number>>;
  nameAt(location: MessageLocation, bits: number): S;
}

export const ALL_STATE_NAMING: StateNaming<MessageState> = { masks: STATE_MASKS, nameAt: stateNameAt };
/** Reports blocked messages as `delayed`. */
export const LEGACY_STATE_NAMING: StateNaming<LegacyMessageState> = {
  masks: LEGACY_STATE_MASKS,
  nameAt: (_, bits) => legacyStateName(bits),
};

type PeekedRow<S> = readonly [
  id: number,
  state: S,
  body: Buffer,
  deliveries: number,
  failures: number,
  left_ms: number,
  reason: string,
  priority: number,
];

export function peekMessages<S extends MessageState>(
  lifecycle: MessageLifecycle,
  queue: string,
  { state, priority: fromPriority, id, most: limit }: FieldsOf<'queue.peek'> & { readonly state: NoInfer<S> | '' },
  naming: StateNaming<S>,
  now: Instant,
): PeekedRow<S>[] {
  const stateMask = state === '' ? ALL_STATES_MASK : naming.masks[state];
  const responsePage = new ResponsePage<PeekedRow<S>>(Math.min(limit, RESPONSE_ROWS_MAX));
  let bytes = 0;
  for (const [location, priority] of lifecycle.messages.find(queue)?.messagesAfter(fromPriority, id, stateMask) ?? []) {
    const { page } = location;
    bytes += loadedBytesOf(location, now);
    if (responsePage.isFull || (responsePage.rows.length > 0 && bytes > RESPONSE_BYTES_MAX)) break;
    const body = location.backlog.bodyOf(page, location.slot);
    const { bits, due } = page.recordAt(location.slot);
    const stateName = naming.nameAt(location, bits);
    const left_ms = timeUntilStateChange(stateName, due, now);
    const reason = lifecycle.deadLetterReasons.reasonOf(queue, location.id);
    const deliveries = lifecycle.deliveryNumbers.countOf(queue, location.id, bits);
    responsePage.add([location.id, stateName, body, deliveries, failuresOf(bits), left_ms, reason, priority]);
  }
  return responsePage.rows;
}

/** An evicted body costs a read of its whole page from the state store, which delays all other requests. */
export function loadedBytesOf({ page, slot }: MessageLocation, now: Instant): number {
  return page.isEvicted && !isFencedRead(now) ? page.bytes : page.lengthAt(slot);
}

/** Returns the ms until a delay or a visibility timeout ends, or 0 if the message has neither. */
export function timeUntilStateChange(state: MessageState, due: number, now: Instant): number {
  if (state === 'ready' || due === BLOCKED_DUE_TIME) return 0;
  return Math.max(0, due - (state === 'taken' ? now.time : now.date));
}

/** Returns whether the job has ended (is a dead letter or is gone), and its last retained event. */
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
  // A redrive before `RULES_V4` recorded no event, so a `dead` event can be out of date.
  const isRedriven = now.rulesVersion >= RULES_V4 && event === 'dead' && !hasEnded;
  // A job from a backup has replaced the one that the event ended.
  const isRestored =
    now.rulesVersion >= RULES_V10 &&
    isFinalEvent(event) &&
    lifecycle.hasJob(queue, id) &&
    event !== (location === undefined ? 'completed' : stateNameAt(location));
  const isOutdated = isRedriven || isRestored;
  return [hasEnded, (isOutdated ? null : lastEvent) ?? retainedEventOf(lifecycle, queue, id, now)];
}

/** Returns the event with which a job has finished, for a job that is retained although its events are not. */
function retainedEventOf(lifecycle: MessageLifecycle, queue: string, id: number, now: Instant): LastJobEvent | null {
  const { retention, deadLetterReasons } = lifecycle;
  const finished = retention.lists.get(queue, id);
  if (finished === undefined || !retention.willRetain(queue, id)) return null;
  const ago_ms = Math.max(0, now.date - finished.finishedAt);
  return finished.state === 'dead'
    ? ['dead', ago_ms, encode(deadLetterReasons.reasonOf(queue, id))]
    : ['completed', ago_ms, retention.completed.get(queue, id)?.result ?? null];
}

/** Serves `queue.result`. A caller that was waiting when the queue was deleted learns that its job has ended. */
export function getJobResult(
  lifecycle: MessageLifecycle,
  queue: string,
  { id, waiting }: FieldsOf<'queue.result'>,
  now: Instant,
): OutcomeOf<'queue.result'> {
  const status = getJobStatus(lifecycle, queue, id, now);
  const [hasEnded] = status;
  if (lifecycle.retention.isEnabled(queue) || lifecycle.retention.willRetain(queue, id)) return encodeResult(status);
  if (!waiting || !hasEnded) return rejectNotRetained(queue);
  return encodeResult([true, lifecycle.events.lastStoredEventOf(queue, id, now.date)]);
}

export interface QueueView {
  readonly name: string;
  readonly ready: number;
  /** Number of delayed messages, including those that are blocked by their message group. */
  readonly delayed: number;
  /** Number of messages that are blocked by their message group. Omitted if 0. */
  readonly blocked?: number;
  readonly taken: number;
  readonly dead: number;
  /** The queue's last message ID, which approximates the number of messages ever produced. */
  readonly came: number;
  /** Latest progress percentages of running jobs. Omitted if no job has reported progress. */
  readonly progress?: readonly number[];
  /** Sessions that have in-flight messages from the queue, or are waiting for messages. */
  readonly sessions: readonly number[];
}

export function toQueueView(lifecycle: MessageLifecycle, waiters: WaitQueues, name: string): QueueView {
  const [ready = 0, delayed = 0, taken = 0, dead = 0] = LEGACY_STATES.map((state) =>
    lifecycle.countInStates(name, LEGACY_STATE_MASKS[state]),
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
  const holders = lifecycle.messages.find(name)?.inFlightBySession().keys() ?? [];
  const workers = new Set([...holders].sort((a, b) => a - b));
  for (const { session } of waiters.waitersFor(name)) workers.add(session);
  return [...workers];
}

/** Returns lists that together name each queue with stored data. Listings before `RULES_V4` were not complete. */
export function storedQueueNames(
  lifecycle: MessageLifecycle,
  schedules: Schedules,
  isComplete = true,
): Iterable<string>[] {
  const { settings, messages, events, retention, rates, queueThrottles } = lifecycle;
  const sources = [settings.configuredQueues(), Array.from(messages.nonEmptyQueues(), ({ name }) => name)];
  if (!isComplete) return sources;
  return [
    ...sources,
    schedules.queueNames(),
    events.retainingQueues(),
    Array.from(retention.lists.queuesWith('completed').scan(), ([name]) => name),
    rates.limitedQueues(),
    queueThrottles.queueNames(),
    messages.suspendedQueues,
  ];
}

/** Returns one row per queue, sorted by name: the name, the fields of `queueStatsRow`, and the blocked count. */
export function listQueues(
  lifecycle: MessageLifecycle,
  waiters: WaitQueues,
  schedules: Schedules,
  { glob, after, most: limit }: FieldsOf<'queue.list'>,
  now: Instant,
  scope = PermittedNames.ALL,
): OutcomeOf<'queue.list'> {
  const sources = [waiters.names(), ...storedQueueNames(lifecycle, schedules, now.rulesVersion >= RULES_V4)];
  // The names are copied, because a queue can move from one source to another between two steps.
  const candidates: string[] = [];
  for (const source of sources) for (const name of source) if (name > after) candidates.push(name);
  let matching: string[] = [];
  return listInSteps(now, QUEUES_PER_STEP, (names_max, at) => {
    matching = findFirstNames(
      [matching, candidates.splice(0, names_max)],
      (name) => scope.has(name) && (glob === '' || matchesGlob(name, glob)),
    );
    if (candidates.length > 0) return undefined;
    const page = new ResponsePage<ResultRow<'queue.list'>>(Math.min(limit, RESPONSE_ROWS_MAX));
    for (const name of matching) if (page.isFull || !page.add(toListedRow(lifecycle, waiters, name, at))) break;
    return encodeResult(page.rows);
  });
}

function toListedRow(
  lifecycle: MessageLifecycle,
  waiters: WaitQueues,
  name: string,
  now: Instant,
): ResultRow<'queue.list'> {
  const row = [name, ...queueStatsRow(lifecycle, waiters, name, now)] as const;
  const blocked = blockedCountField(lifecycle, name, now);
  return blocked.length === 0 ? row : [...row, ...blocked, ...rateLimitsField(lifecycle, name, now)];
}

/** Returns the lowest matching names in order, enough for one page. Sorting all names would block the event loop. */
function findFirstNames(sources: readonly Iterable<string>[], isMatch: (name: string) => boolean): string[] {
  let names: string[] = [];
  let highest: string | undefined;
  const trim = () => {
    names = [...new Set(names)].sort(compareStrings).slice(0, RESPONSE_ROWS_MAX);
    highest = names[RESPONSE_ROWS_MAX - 1];
  };
  for (const source of sources)
    for (const name of source) {
      if ((highest === undefined || compareStrings(name, highest) < 0) && isMatch(name)) names.push(name);
      if (names.length === 2 * RESPONSE_ROWS_MAX) trim();
    }
  trim();
  return names;
}

/** Returns all requested stack traces or an error, because clients match them to IDs by position. */
export function getStackTraces(
  lifecycle: MessageLifecycle,
  queue: string,
  { ids }: FieldsOf<'queue.stacks'>,
): OutcomeOf<'queue.stacks'> {
  const traces = ids.map((id) => lifecycle.deadLetterReasons.stackOf(queue, id));
  return listAllOrReject(traces, ids.length, 'request fewer stack traces at a time');
}

/** Returns [ready, delayed, taken, dead, age of the oldest ready message, workers, settings]. */
export function queueStatsRow(lifecycle: MessageLifecycle, waiters: WaitQueues, name: string, now: Instant) {
  const count = (state: LegacyMessageState) => lifecycle.countInStates(name, LEGACY_STATE_MASKS[state]);
  const counts = [count('ready'), count('delayed'), count('taken'), count('dead')] as const;
  const { oldest_ms, workers } = queueActivityOf(lifecycle, waiters, name, now);
  return [...counts, oldest_ms, workers, toPositional(lifecycle.settings.get(name))] as const;
}

export function queueActivityOf(lifecycle: MessageLifecycle, waiters: WaitQueues, name: string, now: Instant) {
  const oldest_ms = isFencedRead(now) ? 0 : (lifecycle.messages.find(name)?.readyAge(now.time) ?? 0);
  // Sessionless workers cannot be counted, but a queue with a job in flight must not look abandoned.
  const inFlight = now.rulesVersion < RULES_V7 ? 0 : (lifecycle.messages.find(name)?.countInState(STATES.taken) ?? 0);
  return { oldest_ms, workers: Math.max(Math.min(1, inFlight), workerSessionsOf(lifecycle, waiters, name).length) };
}

/** The blocked count of `queue.list` and `queue.find`. Omitted before `RULES_V4`, as responses can be replicated. */
export function blockedCountField(lifecycle: MessageLifecycle, name: string, { rulesVersion }: Instant): [] | [number] {
  return rulesVersion >= RULES_V4 ? [lifecycle.countInStates(name, STATE_MASKS.blocked)] : [];
}

/** The rate limits and the timed pause in a row of `queue.list`. Omitted if the queue has neither. */
function rateLimitsField(
  { settings, rates, queueThrottles, restores }: MessageLifecycle,
  name: string,
  now: Instant,
): [] | [[number, number, number, number, number]] {
  const { rate_period_ms, group_rate, group_rate_period_ms } = settings.get(name);
  const rate = rates.rateOf(name);
  const paused_ms = restores.isRestoring(name)
    ? RESTORING_PAUSE_MS
    : queueThrottles.remaining(name, now.date).paused_ms;
  if (rate + group_rate + paused_ms === 0) return [];
  return [[rate, rate_period_ms, group_rate, group_rate_period_ms, paused_ms]];
}
