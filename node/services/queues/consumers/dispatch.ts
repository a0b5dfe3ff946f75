/** Computes how many deliveries a queue's limits allow, and handles the confirmation or cancellation of a delivery. */

import { RATE_PERIOD_MS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { RULES_V10 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { isUnconfirmed, STATES, stateOf } from '../../messages/state-bits.js';
import type { MessageLifecycle, ReceivingWorker } from '../lifecycle/message-lifecycle.js';

/** True if the queue has a ready message to deliver, or quarantined messages that wait for an idle worker. */
export function hasDeliverable({ partitions, quarantine }: MessageLifecycle, queue: string): boolean {
  return partitions.hasNextReady(queue) || quarantine.waitingCountOf(queue) > 0;
}

/** Returns how many deliveries the queue's concurrency limit, rate limit and pauses, and the disks, currently allow. */
export function allowedDeliveries(lifecycle: MessageLifecycle, queue: string, at: Instant): number {
  const { settings, rates, queueThrottles } = lifecycle;
  if (queueThrottles.isClosed(queue)) return 0;
  return Math.min(
    availableConcurrency(lifecycle, queue),
    lifecycle.pressure.allowedDeliveries(queue),
    settings.get(queue).rate_period_ms === RATE_PERIOD_MS.default
      ? rates.allowedDeliveries(queue, lifecycle.rateLimiterTime(at))
      : queueThrottles.allowedDeliveries(queue, at.date),
  );
}

/** True if the concurrency limits allow a requeued message to be in flight again under its last delivery. */
export function canRegain(lifecycle: MessageLifecycle, queue: string, id: number): boolean {
  return availableConcurrency(lifecycle, queue) > 0 && lifecycle.partitions.canBeInFlight(queue, id);
}

export function availableConcurrency({ settings, messages, restores }: MessageLifecycle, queue: string): number {
  const { concurrency, paused } = settings.get(queue);
  return paused || restores.isRestoring(queue)
    ? 0
    : concurrency - (messages.find(queue)?.countInState(STATES.taken) ?? 0);
}

/** Completes a message that needs no acknowledgement, because its session has confirmed its arrival. */
export function completeOnArrival(lifecycle: MessageLifecycle, queue: string, id: number, at: Instant): void {
  const location = lifecycle.locate(queue, id);
  // The message can have been deleted, and then restored from a backup.
  if (
    location === undefined ||
    (at.rulesVersion >= RULES_V10 && location.page.stateAt(location.slot) !== STATES.reserved)
  )
    return;
  lifecycle.complete(queue, location, null, at, { isAcked: false });
}

/** True if the worker of `delivery` holds the message, or will hold it once it confirms the delivery. */
export function isCurrentDelivery(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  delivery: number,
): boolean {
  const { bits } = location.page.recordAt(location.slot);
  const isActive =
    stateOf(bits) === STATES.taken || (isUnconfirmed(bits) && lifecycle.partitions.canBeInFlight(queue, location.id));
  return isActive && lifecycle.deliveryNumbers.lastNumber(queue, location.id, bits) === delivery;
}

/** Starts the visibility timeout. If the message was requeued but not yet redelivered, the worker regains it. */
export function confirmDelivery(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  delivery: number,
  { session, visibility_ms }: ReceivingWorker,
  at: Instant,
): void {
  const location = lifecycle.locate(queue, id);
  if (location === undefined) return;
  const { bits } = location.page.recordAt(location.slot);
  if (!isUnconfirmed(bits) || lifecycle.deliveryNumbers.lastNumber(queue, id, bits) !== delivery) return;
  if (stateOf(bits) === STATES.taken || canRegain(lifecycle, queue, id))
    lifecycle.extendDelivery(queue, location, session, at.time + visibility_ms, at);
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
  const location = lifecycle.locate(queue, id);
  if (location === undefined) return;
  const { bits } = location.page.recordAt(location.slot);
  const isDelivered = stateOf(bits) === STATES.reserved || stateOf(bits) === STATES.taken;
  if (isDelivered && lifecycle.deliveryNumbers.lastNumber(queue, id, bits) === delivery)
    lifecycle.requeue(queue, location, 'unstarted', 0, at);
}
