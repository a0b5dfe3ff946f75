/** Delivers messages within a queue's limits, and tracks each delivery until its session confirms or cancels it. */

import { RATE_PERIOD_MS } from '../../../../protocol/schema/services/queue-settings.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { LocatedMessage, MessageLocation } from '../../messages/backlog.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import {
  failuresOf,
  isUnconfirmed,
  markDelivered,
  markUnconfirmed,
  STATES,
  stateOf,
  withState,
} from '../../messages/state-bits.js';
import type { MessageLifecycle } from '../core/message-lifecycle.js';

interface ReceivingWorker {
  readonly session: number;
  readonly visibility_ms: number;
}

/** Maximum time that a delivery stays unconfirmed. A worker that blocks its event loop cannot receive the message. */
const CONFIRMATION_TIMEOUT_MS = 30_000;

/** True if the queue has ready messages, or quarantined messages that wait for an idle worker. */
export function hasDeliverable({ messages, quarantine }: MessageLifecycle, queue: string): boolean {
  return (messages.find(queue)?.readyCount ?? 0) > 0 || quarantine.waitingCountOf(queue) > 0;
}

/** Returns how many deliveries the queue's concurrency limit, rate limit and pauses currently allow. */
export function allowedDeliveries(lifecycle: MessageLifecycle, queue: string, at: Instant): number {
  const { settings, rates, queueThrottles } = lifecycle;
  if (queueThrottles.isClosed(queue)) return 0;
  return Math.min(
    availableConcurrency(lifecycle, queue),
    settings.get(queue).rate_period_ms === RATE_PERIOD_MS.default
      ? rates.allowedDeliveries(queue, rateLimiterTime(lifecycle, at))
      : queueThrottles.allowedDeliveries(queue, at.date),
  );
}

/** Counts a delivery against the rate limits of its queue and message group. `time` is for the limit per second. */
function recordDelivery(lifecycle: MessageLifecycle, queue: string, id: number, time: number, at: Instant): void {
  const { rate_period_ms, group_rate } = lifecycle.settings.get(queue);
  if (rate_period_ms === RATE_PERIOD_MS.default) lifecycle.rates.recordDelivery(queue, time, at.rulesVersion);
  else lifecycle.queueThrottles.recordDelivery(queue, at.date);
  if (group_rate > 0) lifecycle.groupThrottles.recordDelivery(queue, id, at.date);
}

export function availableConcurrency({ settings, messages }: MessageLifecycle, queue: string): number {
  const { concurrency, paused } = settings.get(queue);
  return paused ? 0 : concurrency - (messages.find(queue)?.countInState(STATES.taken) ?? 0);
}

/**
 * The time that the rate limiter uses. Release 0.2.0 used the time of the last queue command or timer, which is not
 * stored. Entries before `RULES_V4` must do the same, or replaying them would deliver different messages.
 */
function rateLimiterTime({ messages }: MessageLifecycle, { rulesVersion, time }: Instant): number {
  return rulesVersion >= RULES_V4 ? time : messages.time;
}

export function deliverAndDelete(
  lifecycle: MessageLifecycle,
  queue: MessageQueue,
  message: LocatedMessage,
  at: Instant,
): void {
  const { counts } = lifecycle;
  recordDelivery(lifecycle, queue.name, message.id, rateLimiterTime(lifecycle, at), at);
  counts.deliveries++;
  counts.acknowledged++;
  counts.latencies.stopTiming(queue.name, message.id, lifecycle.messages.time, counts.latencies.waitTimes);
  lifecycle.events.recordTime(queue.name, message.id, 'started', at);
  lifecycle.retainCompleted(queue.name, message, null, at);
  lifecycle.deadLetterReasons.onJobDeleted(queue.name, message.id, message.page.recordAt(message.slot).bits);
  const unblockedId = lifecycle.clearDeliveryState(queue.name, message.id);
  queue.removeAt(message);
  lifecycle.unblock(queue.name, unblockedId);
  lifecycle.features.onCompleted(queue.name, message.id, null, at);
}

/** Marks a message as delivered. Without a `worker`, the message is deleted when the session confirms its arrival. */
export function deliver(
  lifecycle: MessageLifecycle,
  queue: MessageQueue,
  message: LocatedMessage,
  worker: ReceivingWorker | undefined,
  at: Instant,
): readonly [delivery: number, failures: number] {
  const { counts, deliveryNumbers } = lifecycle;
  const { name } = queue;
  const { id } = message;
  recordDelivery(lifecycle, name, id, at.time, at);
  const record = message.page.recordAt(message.slot);
  const previousBits = at.hasTimestamp ? deliveryNumbers.wrapCounterIfFull(name, id, record.bits) : record.bits;
  const bits = markDelivered(previousBits, worker === undefined ? STATES.reserved : STATES.taken);
  const { session = 0, visibility_ms = 0 } = worker ?? {};
  const mustConfirm = at.hasTimestamp && worker !== undefined;
  queue.setState(message, {
    bits: mustConfirm ? markUnconfirmed(bits) : bits,
    due:
      worker === undefined
        ? 0
        : at.time + (mustConfirm ? Math.min(visibility_ms, CONFIRMATION_TIMEOUT_MS) : visibility_ms),
    holder: session,
    expiry: record.expiry,
  });
  counts.deliveries++;
  lifecycle.events.recordTime(name, id, 'started', at);
  counts.latencies.stopTiming(name, id, at.time, counts.latencies.waitTimes);
  if (worker !== undefined) counts.latencies.startTiming(name, id, at.time);
  // A message that needs no acknowledgement unblocks its message group on delivery.
  else lifecycle.unblock(name, lifecycle.groups.leave(name, id, true));
  const delivery = deliveryNumbers.lastNumber(name, id, bits);
  if (delivery > 1) counts.redeliveries++;
  return [delivery, failuresOf(bits)];
}

/** Deletes a message that needs no acknowledgement, because its session has confirmed its arrival. */
export function confirmAndDelete(lifecycle: MessageLifecycle, queue: string, id: number, at: Instant): void {
  const messageQueue = lifecycle.messages.find(queue);
  const location = messageQueue?.find(id);
  if (messageQueue === undefined || location === undefined) return;
  lifecycle.retainCompleted(queue, location, null, at);
  lifecycle.deadLetterReasons.onJobDeleted(queue, id, location.page.recordAt(location.slot).bits);
  messageQueue.removeAt(location);
  lifecycle.unblock(queue, lifecycle.clearDeliveryState(queue, id));
  lifecycle.counts.acknowledged++;
  lifecycle.features.onCompleted(queue, id, null, at);
}

/** True if the worker of `delivery` holds the message, or will hold it once it confirms the delivery. */
export function isCurrentDelivery(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  delivery: number,
): boolean {
  const { bits } = location.page.recordAt(location.slot);
  const isActive = stateOf(bits) === STATES.taken || isUnconfirmed(bits);
  return isActive && lifecycle.deliveryNumbers.lastNumber(queue, location.id, bits) === delivery;
}

/** Starts the visibility timeout. If the message was requeued but not yet redelivered, the worker regains it. */
export function confirmDelivery(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  delivery: number,
  { session, visibility_ms }: ReceivingWorker,
  { time }: Instant,
): void {
  const messageQueue = lifecycle.messages.find(queue);
  const location = messageQueue?.find(id);
  if (messageQueue === undefined || location === undefined) return;
  const record = location.page.recordAt(location.slot);
  const { bits } = record;
  if (!isUnconfirmed(bits) || lifecycle.deliveryNumbers.lastNumber(queue, id, bits) !== delivery) return;
  const until = time + visibility_ms;
  if (stateOf(bits) === STATES.taken)
    messageQueue.setState(location, { ...record, bits: withState(bits, STATES.taken), due: until });
  else if (availableConcurrency(lifecycle, queue) > 0) extendDelivery(lifecycle, queue, location, session, until);
}

/** Requeues a message that its session never received, without counting a failure. */
export function cancelDelivery(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  delivery: number,
  at: Instant,
): void {
  lifecycle.endHoldOfRemovedJob(queue, id, delivery);
  const messageQueue = lifecycle.messages.find(queue);
  const location = messageQueue?.find(id);
  if (messageQueue === undefined || location === undefined) return;
  const { bits } = location.page.recordAt(location.slot);
  const isDelivered = stateOf(bits) === STATES.reserved || stateOf(bits) === STATES.taken;
  if (isDelivered && lifecycle.deliveryNumbers.lastNumber(queue, id, bits) === delivery)
    lifecycle.requeue(messageQueue, location, bits, at);
}

/** Keeps a message in flight until the cluster time `until`. `session` becomes its holder if it has none. */
export function extendDelivery(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  session: number,
  until: number,
): void {
  const { bits, holder, expiry } = location.page.recordAt(location.slot);
  lifecycle.quarantine.cancelIdleSessionWait(queue, location.id);
  const record = { bits: withState(bits, STATES.taken), due: until, holder: holder || session, expiry };
  lifecycle.messages.getOrCreate(queue).setState(location, record);
}
