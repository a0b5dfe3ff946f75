/** Changes messages without a receipt: redrives, purges and removals. */
import type { MessageState } from '../../../../protocol/schema/services/queue-model.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import { STATES } from '../../messages/state-bits.js';
import type { MessageLifecycle } from './message-lifecycle.js';
import { STATE_MASKS, stateNameAt } from './state-names.js';

/** Requeues up to `limit` dead letters with a failure count of 0, while the queue has capacity. Returns the count. */
export function redriveDeadLetters(lifecycle: MessageLifecycle, queue: string, limit: number, at: Instant): number {
  const messageQueue = lifecycle.messages.find(queue);
  if (messageQueue === undefined || messageQueue.countInState(STATES.dead) === 0) return 0;
  return lifecycle.redrive(queue, firstMessageIds(messageQueue, STATE_MASKS.dead, limit), at);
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

/** Returns the IDs of the first `limit` messages that match `stateMask`, in delivery order. */
export function firstMessageIds(queue: MessageQueue | undefined, stateMask: number, limit: number): number[] {
  const ids: number[] = [];
  for (const [{ id }] of queue?.messagesAfter(Number.POSITIVE_INFINITY, 0, stateMask) ?? []) {
    if (ids.length >= limit) break;
    ids.push(id);
  }
  return ids;
}
