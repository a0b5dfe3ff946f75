/** Matches consumers with messages: delivers to a command or lets it wait, and tracks each delivery until it arrives. */

import { u53 } from '../../../../protocol/encoding/fields.js';
import { LOCK_MARGIN_MS } from '../../../../protocol/schema/services/queues/bullmq.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { DeferredWaiters } from '../../../engine/deferred-waiters.js';
import { encodeTyped } from '../../../engine/encoded.js';
import { hasBudget, TIMERS_PER_ENTRY_MAX, withinBudget } from '../../../engine/entry-budget.js';
import { type DeliveryTuple, NULL_VALUE, writeDeliveries, writeMessage } from '../../../engine/fast-codec.js';
import { RESPONSE_FORGOTTEN } from '../../../engine/lanes.js';
import type { RecentNames } from '../../../engine/recent-names.js';
import { RULES_V10 } from '../../../engine/rules.js';
import {
  type Command,
  type CommandId,
  type Effects,
  type OutcomeOf,
  PENDING,
  type Position,
  type Rejection,
  type Reservations,
  rejection,
  result,
  TOO_MANY_PENDING,
  TOO_MANY_UNCONFIRMED,
} from '../../../engine/service.js';
import { recordRow } from '../../../engine/tables/stored-table.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { type Waiter, type WaiterCodec, WaitQueues, waiterKeyFields } from '../../../engine/wait-queues.js';
import type { MessageStore } from '../../messages/message-store.js';
import { failuresOf } from '../../messages/state-bits.js';
import { TIMER_CLOCKS } from '../../messages/store-context.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import { type QueueLimits, RESPONSE_BYTES_MAX } from '../core/limits.js';
import type { DeliveryChoice, DeliveryRank } from '../delivery/poison-quarantine.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import {
  CONSUME_MODES,
  type ConsumeRequest,
  includesProperties,
  isPrefetch,
  needsAck,
  toReceipts,
  UnconfirmedDeliveries,
  type UnconfirmedDelivery,
} from '../delivery/unconfirmed-deliveries.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import {
  allowedDeliveries,
  availableConcurrency,
  cancelDelivery,
  completeOnArrival,
  confirmDelivery,
  hasDeliverable,
  isCurrentDelivery,
} from './dispatch.js';
import { EndedSessions } from './ended-sessions.js';
import { NotifiedWorkers } from './notified-workers.js';
import { repairPriorities } from './priority-repair.js';
import { fireTimer } from './settlement.js';

type ConsumeOperation = 'queue.dequeue' | 'queue.take' | 'queue.consume' | 'queue.work';
type Modes = typeof CONSUME_MODES;

/** The outcome of a request in the mode `M`. The mode is stored with a waiter, so the code chooses at run time. */
type ConsumeOutcome<M extends number = Modes[keyof Modes]> = OutcomeOf<
  M extends Modes['dequeue' | 'take']
    ? 'queue.take'
    : M extends Modes['takeAll' | 'consume']
      ? 'queue.consume'
      : 'queue.work'
>;

const { limits: declaredLimits } = QUEUE_SERVICE;
export const SINGLE_MESSAGE_REQUESTS = {
  dequeue: { mode: CONSUME_MODES.dequeue, messages_max: 1, visibility_ms: 0 },
  take: { mode: CONSUME_MODES.take, messages_max: 1, visibility_ms: 0 },
} satisfies Record<string, ConsumeRequest>;

export const ENCODED_NO_MESSAGES = encodeTyped([]);

/** Maximum number of waiters that are examined to find a recipient while messages are quarantined. */
const SCANNED_WAITERS_MAX = 1000;
/** The work budget can divide the completion of the messages of one response only after this many of them. */
const ARRIVALS_PER_STEP = 32;

const WAITER_ROW: WaiterCodec<Waiter> = recordRow({ session: u53, lane: u53, deadline: u53 }, waiterKeyFields);

export function openQueueWaiters(tables: Tables): WaitQueues {
  return new WaitQueues(tables, 'queues.waiters', WAITER_ROW);
}

export class Consumers implements JobFeature, Reservations {
  readonly endedSessions: EndedSessions;
  /** The waiters that this leader has woken before a job's commit, and its log index. No entry may depend on it. */
  readonly wokenEarly = new WeakMap<Waiter, number>();
  readonly #lifecycle: MessageLifecycle;
  readonly #messages: MessageStore;
  /** Commands that wait for messages. None waits while it can receive a message, unless its queue is deferred. */
  readonly #waiters: WaitQueues;
  /**
   * The queues whose waiters the work budget has left unserved. Only `advance` serves them: replicas can differ in calls
   * of `serveWaiters` that follow no change, so such a call must have no effect.
   */
  readonly #deferredQueues: DeferredWaiters;
  readonly #unconfirmed: UnconfirmedDeliveries;
  readonly #notified: NotifiedWorkers;
  readonly #limits: QueueLimits;
  readonly #recentQueues: RecentNames;
  /** During `deliverAfter`: the queues whose waiters must be served at its end. */
  #unservedQueues: Set<string> | undefined;

  constructor(
    tables: Tables,
    lifecycle: MessageLifecycle,
    waiters: WaitQueues,
    limits: QueueLimits,
    recentQueues: RecentNames,
  ) {
    this.#lifecycle = lifecycle;
    this.#messages = lifecycle.messages;
    this.#waiters = waiters;
    this.#unconfirmed = new UnconfirmedDeliveries(tables);
    this.endedSessions = new EndedSessions(tables, lifecycle, this.#unconfirmed);
    this.#deferredQueues = new DeferredWaiters(tables, 'queues.deferred');
    this.#notified = new NotifiedWorkers(tables);
    this.#limits = limits;
    this.#recentQueues = recentQueues;
  }

  /** Runs several commands and serves waiters only then, so that a waiter gets all their messages in one response. */
  deliverAfter<T>(runCommands: () => T, at: Position, effects: Effects): T {
    const queues = new Set<string>();
    this.#unservedQueues = queues;
    const outcomes = runCommands();
    this.#unservedQueues = undefined;
    for (const queue of queues) this.serveWaiters(queue, at, effects);
    this.serveUnblockedSessions(at, effects);
    return outcomes;
  }

  /** The jobs that a command has just received. */
  receiptsOf({ session, lane }: CommandId): Iterable<readonly [id: number, delivery: number]> {
    return toReceipts(this.#unconfirmed.get(session, lane)?.messages ?? []);
  }

  waiterCountOf(queue: string): number {
    return this.#waiters.lengthOf(queue);
  }

  /** Returns the queue's first waiter that no unapplied job has woken, if a further job will only notify it. */
  findNextNotified(queue: string, applied: number): Waiter | undefined {
    let scansLeft = Math.min(availableConcurrency(this.#lifecycle, queue), SCANNED_WAITERS_MAX);
    for (const waiter of this.#waiters.waitersFor(queue)) {
      if (scansLeft-- <= 0 || this.#requestOf(waiter).mode !== CONSUME_MODES.notify) break;
      if ((this.wokenEarly.get(waiter) ?? 0) <= applied) return waiter;
    }
    return undefined;
  }

  /** True if workers wait, but quarantines would keep all of them from receiving `job` even if it were ready. */
  areWaitersReserved(queue: string, job: DeliveryRank): boolean {
    const { quarantine, partitions } = this.#lifecycle;
    if (quarantine.isEmpty) return false;
    const canDeliver = (id: number) => id !== job.id && partitions.canDeliver(queue, id);
    // Once the job is ready, its own quarantine holds back no worker.
    const ownCount = Number(quarantine.phaseOf(queue, job.id) === 'waiting');
    let reserved = 0;
    for (const waiter of this.#waiters.waitersFor(queue)) {
      const session = quarantineSessionOf(waiter.session, this.#requestOf(waiter));
      const inFlight = this.#messages.inFlight.countOf(session);
      const choice = quarantine.chooseDelivery(queue, session, inFlight, ownCount + reserved, () => job, canDeliver);
      if (choice !== 'later' || !needsAck(this.#requestOf(waiter))) return false;
      if (++reserved >= SCANNED_WAITERS_MAX) break;
    }
    return reserved > 0;
  }

  cancelWaits(commands: readonly CommandId[]): void {
    for (const { session, lane } of commands) {
      // A command of an ended session can have a delivery, which `endedSessions` undoes.
      if (this.#unconfirmed.get(session, lane)?.messages.length) continue;
      this.#waiters.cancel(session, lane);
      this.#unconfirmed.delete(session, lane);
      this.#lifecycle.events.cancelListener(session, lane);
    }
  }

  /** Removes the waiters of all ending sessions first, so that none of them receives a message that another frees. */
  onSessionsEnded(sessions: readonly number[], at: Position, effects: Effects): void {
    const lifecycle = this.#lifecycle;
    for (const session of sessions) {
      this.#waiters.removeSession(session);
      lifecycle.events.endSession(session);
    }
    this.endedSessions.add(sessions, at, (queue) => this.serveWaiters(queue, at, effects));
    this.serveUnblockedSessions(at, effects);
  }

  /** Runs deferred work, and fires due message timers and wait timeouts in chronological order. */
  advance(at: Position, effects: Effects, serveWaiters: ServeWaiters): void {
    const { arrivals } = this.#unconfirmed;
    for (const [[session, lane], delivery] of withinBudget(at, arrivals.scan())) {
      arrivals.delete([session, lane]);
      this.#confirmArrival(session, lane, delivery, at);
    }
    this.#deferredQueues.resume(at, serveWaiters);
    this.#notified.advance(at, serveWaiters);
    for (let fired = 0; fired < TIMERS_PER_ENTRY_MAX && hasBudget(at, fired); fired++) {
      const due = this.#messages.firstDue(at);
      if (due !== undefined && due.overdue_ms >= at.time - this.#waiters.deadline()) {
        fireTimer(this.#lifecycle, due, at);
        serveWaiters(due.queue);
        continue;
      }
      const waiter = this.#waiters.shiftExpired(at.time);
      if (waiter === undefined) break;
      const request = this.#requestOf(waiter);
      this.#unconfirmed.delete(waiter.session, waiter.lane);
      effects.settle<ConsumeOperation>(waiter.session, waiter.lane, emptyResponse(request));
    }
  }

  deadline(): number {
    if (this.#deferredQueues.size > 0 || this.#unconfirmed.arrivals.size > 0) return 0;
    return Math.min(
      this.#waiters.deadline(),
      this.#notified.deadline(),
      this.#messages.nextTimerTime(TIMER_CLOCKS.cluster),
    );
  }

  dateDeadline(): number {
    return this.#messages.nextTimerTime(TIMER_CLOCKS.wall);
  }

  reservedResult(session: number, lane: number): ConsumeOutcome | undefined {
    const pending = this.#unconfirmed.get(session, lane);
    if (pending === undefined || (pending.messages.length === 0 && pending.didCommandWait)) return undefined;
    const { queue, request, messages } = pending;
    const deliveries: DeliveryTuple[] = [];
    let bytes = 0;
    for (const [id, delivery] of toReceipts(messages)) {
      const location = this.#messages.find(queue)?.find(id);
      // When a response is rebuilt for a retry, omit the messages that this worker no longer holds and cannot regain.
      if (
        location === undefined ||
        (needsAck(request) && !isCurrentDelivery(this.#lifecycle, queue, location, delivery))
      )
        continue;
      const { bits } = location.page.recordAt(location.slot);
      const body = location.backlog.bodyOf(location.page, location.slot);
      const properties = this.#propertiesOf(queue, id, request);
      bytes += body.length + (properties?.length ?? 0);
      // Only updates with the receipts of a response that never arrived can make its jobs outgrow a frame.
      if (deliveries.length > 0 && bytes > 2 * RESPONSE_BYTES_MAX) break;
      deliveries.push([id, body, delivery, failuresOf(bits), properties]);
    }
    const isForgotten = messages.length === 0 || (deliveries.length === 0 && request.mode === CONSUME_MODES.take);
    return isForgotten ? RESPONSE_FORGOTTEN : deliveryResponse(request, deliveries);
  }

  confirmUpTo(session: number, lane: number, at: Position): void {
    for (const [sequence, pending] of this.#unconfirmed.removeUpTo(session, lane))
      this.#confirmOrDefer(session, sequence, pending, at);
  }

  confirm(session: number, lane: number, at: Position): boolean {
    const pending = this.#unconfirmed.get(session, lane);
    if (pending === undefined || pending.messages.length === 0) return false;
    this.#confirmOrDefer(session, lane, pending, at);
    if (!pending.didCommandWait) this.#unconfirmed.markConfirmed(session, lane);
    else this.#unconfirmed.delete(session, lane);
    return pending.didCommandWait;
  }

  cancel(session: number, lane: number, at: Position, effects: Effects): void {
    const pending = this.#unconfirmed.get(session, lane);
    if (pending === undefined || pending.messages.length === 0) return;
    const { queue, messages } = pending;
    this.#unconfirmed.delete(session, lane);
    for (const [id, delivery] of toReceipts(messages)) cancelDelivery(this.#lifecycle, queue, id, delivery, at);
    this.serveWaiters(queue, at, effects);
    this.serveUnblockedSessions(at, effects);
  }

  /** Applies the limit on messages per command and the queue's default visibility timeout, and runs the request. */
  consume<M extends number>(
    queue: string,
    requested: ConsumeRequest<M>,
    wait_ms: number,
    command: Command,
    at: Position,
    effects: Effects,
    canYield = false,
  ): ConsumeOutcome<M> {
    const request = {
      mode: requested.mode,
      messages_max: Math.min(requested.messages_max, declaredLimits.messages_per_command_max.value),
      visibility_ms: requested.visibility_ms || this.#lifecycle.settings.get(queue).visibility_ms,
    };
    const outcome = this.deliverOrWait(queue, command, request, wait_ms, at, effects, canYield);
    const notifiedCount = this.#notified.countOf(queue);
    if (notifiedCount === 0) return outcome;
    // If the command took the jobs of other notified workers, the next job must not count on those workers.
    const surplus = at.rulesVersion < RULES_V10 ? 0 : notifiedCount - this.#readyCountOf(queue);
    const released = Math.max(surplus, wait_ms === 0 ? 1 : 0);
    if (released > 0) {
      this.#notified.add(queue, -released, at);
      this.serveWaiters(queue, at, effects);
    }
    return outcome;
  }

  /**
   * Delivers the ready jobs, but leaves one for each other notified worker. If it delivers none, the command waits for
   * a notification, so that a worker whose job is gone needs no further log entry.
   */
  fetchOrAwaitNotification(
    queue: string,
    request: ConsumeRequest,
    wait_ms: number,
    command: Command,
    at: Position,
    effects: Effects,
  ): OutcomeOf<'queue.work'> {
    const share = Math.max(1, this.#readyCountOf(queue) - this.#notified.countOf(queue) + 1);
    const fetch = { ...request, mode: CONSUME_MODES.work, messages_max: Math.min(request.messages_max, share) };
    const outcome = this.consume(queue, fetch, 0, command, at, effects);
    if (outcome.form !== 'result' || outcome.isReserved) return outcome;
    return this.deliverOrWait(queue, command, { ...request, mode: CONSUME_MODES.notify }, wait_ms, at, effects);
  }

  /**
   * Delivers messages to the command. If none is available, it waits for up to `wait_ms`, or responds if that is 0.
   * With `canYield`, it also waits if it would overtake other waiters for jobs that notified workers will fetch.
   */
  deliverOrWait<M extends number>(
    queue: string,
    command: Command,
    request: ConsumeRequest<M>,
    wait_ms: number,
    at: Position,
    effects: Effects,
    canYield?: boolean,
  ): ConsumeOutcome<M>;
  deliverOrWait(
    queue: string,
    command: Command,
    request: ConsumeRequest,
    wait_ms: number,
    at: Position,
    effects: Effects,
    canYield = false,
  ): ConsumeOutcome {
    const waiterCount = this.#waiters.lengthOf(queue);
    const isUnneeded = canYield && waiterCount > 0 && this.#areEnoughNotified(queue);
    const choice =
      this.#lifecycle.expireFirstReady(queue, at) && !isUnneeded
        ? this.#chooseDelivery(queue, command.session, request, waiterCount)
        : 'later';
    const outcome = this.#deliverMessages(queue, command, request, choice, false, at);
    if (outcome !== undefined) {
      // Other workers were held back until the quarantined message was delivered.
      if (choice !== 'next') this.serveWaiters(queue, at, effects);
      return outcome;
    }
    if (wait_ms === 0) return emptyResponse(request);
    const { session, lane } = command;
    if (!effects.canWait(session)) return TOO_MANY_PENDING;
    const { waiters_max, full_queues_max } = this.#limits;
    if (waiterCount >= waiters_max || this.#waiters.size >= full_queues_max * waiters_max)
      return rejection('WAIT_LIMIT', 'too many consumers are waiting for messages');
    if (waiterCount === 0 && (this.#messages.find(queue)?.size ?? 0) === 0) {
      const rejection = this.#lifecycle.capacity.checkNewQueue();
      if (rejection !== undefined) return rejection;
    }
    this.#waiters.add({ name: queue, logIndex: at.index, session, lane, deadline: at.time + wait_ms });
    if (request.mode !== CONSUME_MODES.dequeue)
      this.#unconfirmed.put(session, lane, { queue, request, messages: [], didCommandWait: true });
    return PENDING;
  }

  /** Chooses what a consumer can receive. Only workers are affected by the poison message quarantine. */
  #chooseDelivery(queue: string, requester: number, request: ConsumeRequest, waitersAhead: number): DeliveryChoice {
    const { quarantine, partitions } = this.#lifecycle;
    if (quarantine.isEmpty || !needsAck(request)) return 'next';
    const session = quarantineSessionOf(requester, request);
    return quarantine.chooseDelivery(
      queue,
      session,
      this.#messages.inFlight.countOf(session),
      waitersAhead,
      () => {
        const first = partitions.nextReady(queue);
        return first && { priority: this.#messages.find(queue)?.priorityOf(first) ?? 0, id: first.id };
      },
      (id) => partitions.canDeliver(queue, id),
    );
  }

  /** Delivers the chosen message, or as many ready ones as the limits allow. Returns undefined if there are none. */
  #deliverMessages(
    name: string,
    { session, lane }: CommandId,
    request: ConsumeRequest,
    choice: DeliveryChoice,
    didCommandWait: boolean,
    at: Position,
  ): ConsumeOutcome | undefined {
    const queue = this.#messages.find(name);
    repairPriorities(this.#lifecycle, queue, at);
    const { partitions, chunks } = this.#lifecycle;
    let next =
      choice === 'next'
        ? partitions.nextReady(name, queue)
        : choice === 'later'
          ? undefined
          : queue?.findMessage(choice);
    if (queue === undefined || next === undefined) return undefined;
    const limit = Math.min(choice === 'next' ? request.messages_max : 1, allowedDeliveries(this.#lifecycle, name, at));
    if (limit <= 0) return undefined;
    if (!chunks.canReceive(session, next.body, needsAck(request))) {
      this.#unconfirmed.delete(session, lane);
      if (chunks.canReceive(session, next.body)) return rejectChunkedJob(name, next.id, 'unacknowledged');
      chunks.refused.record(name, next.id, at.time);
      // BullMQ would conclude that the settlements before the wait have failed. Its next command gets the error.
      const isSettled = didCommandWait && request.visibility_ms > LOCK_MARGIN_MS;
      return isSettled ? emptyResponse(request) : rejectChunkedJob(name, next.id, 'outdated');
    }
    if (request.mode === CONSUME_MODES.notify) {
      this.#notified.add(name, 1, at);
      this.#unconfirmed.delete(session, lane);
      return emptyResponse(request);
    }
    if (request.mode === CONSUME_MODES.dequeue) {
      at.work?.spend(0, next.body.length);
      this.#lifecycle.deliverAndComplete(name, next, at);
      return result(writeMessage(next.id, next.body));
    }
    if (choice !== 'next')
      this.#lifecycle.quarantine.startIsolation(name, next.id, quarantineSessionOf(session, request), at.time);
    const worker = needsAck(request) ? { session, visibility_ms: request.visibility_ms } : undefined;
    const deliveries: DeliveryTuple[] = [];
    const messages: number[] = [];
    for (let bytes = 0; next !== undefined && chunks.canReceive(session, next.body, worker !== undefined);) {
      const properties = this.#propertiesOf(name, next.id, request);
      bytes += next.body.length + (properties?.length ?? 0);
      if (deliveries.length > 0 && bytes > RESPONSE_BYTES_MAX) break;
      const { id, body } = next;
      at.work?.spend(0, body.length + (properties?.length ?? 0));
      const [delivery, failures] = this.#lifecycle.deliver(queue, next, worker, at);
      deliveries.push([id, body, delivery, failures, properties]);
      messages.push(id, delivery);
      next =
        this.#lifecycle.expireFirstReady(name, at) && deliveries.length < limit
          ? partitions.nextReady(name, queue)
          : undefined;
    }
    this.#unconfirmed.put(session, lane, { queue: name, request, messages, didCommandWait });
    return deliveryResponse(request, deliveries);
  }

  #propertiesOf(queue: string, id: number, request: ConsumeRequest): Buffer | undefined {
    return includesProperties(request)
      ? this.#lifecycle.features.encodeDeliveryProperties(queue, id, request.visibility_ms > LOCK_MARGIN_MS)
      : undefined;
  }

  #confirmOrDefer(session: number, lane: number, delivery: UnconfirmedDelivery, at: Position): void {
    // Deferring a single message would cost as much as confirming it.
    if (at.work?.isSpent && delivery.messages.length > 2) this.#unconfirmed.arrivals.put([session, lane], delivery);
    else this.#confirmArrival(session, lane, delivery, at);
  }

  #confirmArrival(session: number, lane: number, delivery: UnconfirmedDelivery, at: Position): void {
    const { queue, request, messages } = delivery;
    const { mode, visibility_ms } = request;
    if (isPrefetch(mode)) return;
    const worker = needsAck(request) ? { session, visibility_ms } : undefined;
    // Runs for every delivered message, so it avoids the generator `toReceipts`.
    for (let i = 0; i < messages.length; i += 2) {
      if (worker === undefined && i % (2 * ARRIVALS_PER_STEP) === 0 && !hasBudget(at, i)) {
        this.#unconfirmed.arrivals.put([session, lane], { ...delivery, messages: messages.slice(i) });
        return;
      }
      const id = messages[i] as number;
      if (worker === undefined) completeOnArrival(this.#lifecycle, queue, id, at);
      else if (at.hasTimestamp) confirmDelivery(this.#lifecycle, queue, id, messages[i + 1] as number, worker, at);
    }
  }

  /** Delivers messages to waiting consumers. */
  serveWaiters(queue: string, at: Position, effects: Effects): void {
    if (this.#unservedQueues?.add(queue)) return;
    if (this.#deferredQueues.has(queue)) return;
    while (
      this.#waiters.lengthOf(queue) > 0 &&
      this.#lifecycle.expireFirstReady(queue, at) &&
      hasDeliverable(this.#lifecycle, queue) &&
      allowedDeliveries(this.#lifecycle, queue, at) > 0
    ) {
      const next = this.#takeEligibleWaiter(queue, at, effects);
      if (next === undefined) return;
      const [waiter, choice] = next;
      const outcome = this.#deliverMessages(queue, waiter, this.#requestOf(waiter), choice, true, at);
      if (outcome !== undefined) effects.settle<ConsumeOperation>(waiter.session, waiter.lane, outcome);
    }
  }

  /** Dequeues the first eligible waiter. Rejects waiters whose session cannot hold another unconfirmed response. */
  #takeEligibleWaiter(queue: string, at: Position, effects: Effects): readonly [Waiter, DeliveryChoice] | undefined {
    for (;;) {
      const next = this.#findEligibleWaiter(queue);
      if (next === undefined) return undefined;
      const [waiter] = next;
      if (!this.#deferredQueues.admit(queue, waiter, at, effects)) return undefined;
      this.#waiters.remove(waiter);
      if (effects.hasCapacity(waiter.session)) return next;
      this.#unconfirmed.delete(waiter.session, waiter.lane);
      effects.settle(waiter.session, waiter.lane, TOO_MANY_UNCONFIRMED);
    }
  }

  #findEligibleWaiter(queue: string): readonly [Waiter, DeliveryChoice] | undefined {
    const hasReadyMessages = this.#lifecycle.partitions.hasNextReady(queue);
    let waitersAhead = 0;
    let scanned = 0;
    const areEnoughNotified = this.#areEnoughNotified(queue);
    for (const waiter of this.#waiters.waitersFor(queue)) {
      const request = this.#requestOf(waiter);
      const isNeeded = !areEnoughNotified || request.mode !== CONSUME_MODES.notify;
      const choice = this.#chooseDelivery(queue, waiter.session, request, waitersAhead);
      if (choice === 'later') waitersAhead++;
      else if (isNeeded && (choice !== 'next' || hasReadyMessages)) return [waiter, choice];
      if (++scanned >= SCANNED_WAITERS_MAX) return undefined;
    }
    return undefined;
  }

  #areEnoughNotified(queue: string): boolean {
    const count = this.#notified.countOf(queue);
    return count > 0 && count >= Math.min(this.#readyCountOf(queue), availableConcurrency(this.#lifecycle, queue));
  }

  #readyCountOf(queue: string): number {
    return this.#messages.find(queue)?.readyCount ?? 0;
  }

  /** Notifies job event listeners, and serves woken queues and the workers that a quarantine had held back. */
  serveUnblockedSessions(at: Position, effects: Effects): void {
    if (this.#unservedQueues !== undefined) return;
    const { wokenQueues } = this.#lifecycle;
    while (wokenQueues.size > 0) {
      const [queue = ''] = wokenQueues.first() ?? [];
      wokenQueues.delete(queue);
      this.#recentQueues.touch(queue);
      this.serveWaiters(queue, at, effects);
    }
    this.#lifecycle.events.notifyListeners(at, effects);
    const { decreasedSessions } = this.#messages.inFlight;
    const { isolationEndedSessions, isEmpty } = this.#lifecycle.quarantine;
    if (isEmpty && isolationEndedSessions.size === 0) {
      decreasedSessions.clear();
      return;
    }
    const sessions = isEmpty
      ? [...isolationEndedSessions]
      : [...new Set([...isolationEndedSessions, ...decreasedSessions])];
    isolationEndedSessions.clear();
    decreasedSessions.clear();
    for (const session of sessions)
      for (const { name } of [...this.#waiters.ofSession(session)]) this.serveWaiters(name, at, effects);
  }

  #requestOf({ session, lane }: CommandId): ConsumeRequest {
    return this.#unconfirmed.get(session, lane)?.request ?? SINGLE_MESSAGE_REQUESTS.dequeue;
  }
}

/** A sessionless worker counts as idle and is never isolated, because its session also serves other workers. */
function quarantineSessionOf(session: number, { mode }: ConsumeRequest): number {
  return mode === CONSUME_MODES.sessionless ? NO_SESSION : session;
}

/** A worker of a released client reports this code and retries, so it continues once another worker has taken the job. */
function rejectChunkedJob(queue: string, id: number, cause: 'outdated' | 'unacknowledged'): Rejection {
  const [subject, remedy] =
    cause === 'outdated'
      ? ['this client', 'upgrade the client to Concord 0.8.0 or later']
      : ['a delivery without acknowledgement', 'consume and acknowledge the job'];
  return rejection(
    'WRONG_STATE',
    `job ${id} of queue ${queue} is too large for ${subject}, and stays first in the queue: ${remedy}`,
    { queue, id, state: 'ready', chunked: true },
  );
}

function emptyResponse(request: ConsumeRequest): ConsumeOutcome {
  return result(request.mode === CONSUME_MODES.takeAll || needsAck(request) ? ENCODED_NO_MESSAGES : NULL_VALUE);
}

/** Builds a response whose messages belong to the session only once it confirms the command. */
function deliveryResponse({ mode }: ConsumeRequest, deliveries: readonly DeliveryTuple[]): ConsumeOutcome {
  const [first] = deliveries;
  if (mode !== CONSUME_MODES.take || first === undefined)
    return { form: 'result', bytes: writeDeliveries(deliveries), isReserved: true };
  const [id, body] = first;
  return { form: 'result', bytes: writeMessage(id, body), isReserved: true };
}
