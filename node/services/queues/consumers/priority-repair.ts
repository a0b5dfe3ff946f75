/** Repairs messages that release 0.2.0 stored with an invalid priority. */
import { PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V4 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

/** Maximum number of messages, and of body bytes, that one call of `repairPriorities` moves. */
const PRIORITY_REPAIR_MESSAGES_MAX = 1000;
const PRIORITY_REPAIR_BYTES_MAX = 4 << 20;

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
