/** Changes messages without a receipt: redrives, purges, removals and the repair of invalid priorities. */
import { type MessageState, PRIORITY } from '../../../../protocol/schema/services/queues.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import { NEW_RECORD } from '../../messages/message-page.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import { BLOCKED_DUE_TIME, resetFailures, STATES, withState } from '../../messages/state-bits.js';
import type { MessageLifecycle } from './message-lifecycle.js';
import { STATE_MASKS, stateNameAt } from './state-names.js';

/** Maximum number of messages, and of body bytes, that one call of `repairPriorities` moves. */
const PRIORITY_REPAIR_MESSAGES_MAX = 1000;
const PRIORITY_REPAIR_BYTES_MAX = 4 << 20;

/** Requeues up to `limit` dead letters with a failure count of 0, while the queue has capacity. Returns the count. */
export function redriveDeadLetters(lifecycle: MessageLifecycle, queue: string, limit: number, at: Instant): number {
  const messageQueue = lifecycle.messages.find(queue);
  if (messageQueue === undefined || messageQueue.countInState(STATES.dead) === 0) return 0;
  return redriveMessages(lifecycle, messageQueue, firstMessageIds(messageQueue, STATE_MASKS.dead, limit), at);
}

/** Requeues the given dead letters in order, while the queue has capacity. Returns the count. */
export function redriveMessages(
  lifecycle: MessageLifecycle,
  messageQueue: MessageQueue,
  deadIds: readonly number[],
  at: Instant,
): number {
  const queue = messageQueue.name;
  const ids: number[] = [];
  for (const id of deadIds) {
    const location = messageQueue.find(id);
    if (location === undefined) continue;
    const volume = { messages: 1, bytes: location.page.lengthAt(location.slot) };
    if (at.hasTimestamp && lifecycle.capacity.checkAdd(queue, volume, at) !== undefined) break;
    ids.push(id);
    const { bits } = location.page.recordAt(location.slot);
    lifecycle.deadLetterReasons.remove(queue, id);
    const group = lifecycle.groups.groupOf(queue, id);
    const isBlocked = group !== '' && lifecycle.groups.hasActiveMessage(queue, group);
    if (group !== '') lifecycle.groups.join(queue, group, id, false);
    const state = isBlocked ? STATES.delayed : STATES.ready;
    messageQueue.setState(location, {
      ...NEW_RECORD,
      bits: withState(resetFailures(bits), state),
      due: isBlocked ? BLOCKED_DUE_TIME : 0,
    });
    lifecycle.counts.latencies.startTiming(queue, id, lifecycle.messages.time);
    lifecycle.groupThrottles.holdBack(queue, id, at.date);
    lifecycle.features.onRedriven(queue, id, at);
  }
  lifecycle.events.recordMany(queue, ids, 'redriven', at);
  lifecycle.counts.redriven += ids.length;
  return ids.length;
}

export function purgeMessages(lifecycle: MessageLifecycle, queue: string, ids: readonly number[], at: Instant): void {
  // A flow's parent has a lower ID than its children. It goes first, or the removal of a child would fail it.
  for (const id of at.rulesVersion >= RULES_V4 ? [...ids].sort((a, b) => a - b) : ids) {
    const location = lifecycle.messages.find(queue)?.find(id);
    if (location !== undefined) lifecycle.cancel(queue, location, at);
  }
  lifecycle.events.recordMany(queue, ids, 'purged', at);
}

/** Removes a message and returns its state, or undefined if it is missing or `reserved` (about to be deleted). */
export function removeMessage(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  at: Instant,
): MessageState | undefined {
  const location = lifecycle.messages.find(queue)?.find(id);
  if (location === undefined || location.page.stateAt(location.slot) === STATES.reserved) return undefined;
  const state = stateNameAt(location);
  lifecycle.events.recordSinceV4(queue, id, 'removed', at);
  lifecycle.cancel(queue, location, at);
  return state;
}

/**
 * Repairs a bounded batch of messages that a schedule produced before `RULES_V4` with a priority above the maximum.
 * They get the highest priority and new IDs, which is safe because no client has seen the old IDs.
 */
export function repairPriorities(
  lifecycle: MessageLifecycle,
  queue: MessageQueue | undefined,
  { rulesVersion }: Instant,
): void {
  if (queue?.hasInvalidPriorities !== true || rulesVersion < RULES_V4) return;
  for (let count = 0, bytes = 0; count < PRIORITY_REPAIR_MESSAGES_MAX && bytes < PRIORITY_REPAIR_BYTES_MAX; count++) {
    const body = queue.shiftInvalidPriority();
    if (body === undefined) return;
    queue.append(lifecycle.ids.next(queue.name), body, PRIORITY.highest);
    bytes += body.length;
  }
}

/** Returns the IDs of the first `limit` messages that match `stateMask`, in delivery order. */
export function firstMessageIds(queue: MessageQueue | undefined, stateMask: number, limit: number): number[] {
  const ids: number[] = [];
  for (const [{ id }] of queue?.messagesAfter(Number.POSITIVE_INFINITY, 0, stateMask) ?? []) {
    if (ids.length >= limit) break;
    ids.push(id);
  }
  return ids;
}
