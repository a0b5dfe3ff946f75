/**
 * Declares work queues. A message is delivered to one worker at a time, and is removed when that worker acknowledges
 * it. The worker identifies the delivery by its *receipt*: (message ID, delivery number). See also `MessageState`.
 */

import { CORE_OPERATIONS } from './queue-core.js';
import { DELIVERY_OPERATIONS } from './queue-delivery.js';
import { EVENT_OPERATIONS } from './queue-events.js';
import { QUEUE_METRICS } from './queue-metrics.js';
import { QUEUE_LIMIT_DECLARATIONS } from './queue-model.js';
import { SUPERSEDED_OPERATIONS } from './queue-superseded.js';

export const QUEUE_SERVICE = {
  home: 'shard',
  limits: QUEUE_LIMIT_DECLARATIONS,
  metrics: QUEUE_METRICS,
  operations: { ...CORE_OPERATIONS, ...DELIVERY_OPERATIONS, ...EVENT_OPERATIONS, ...SUPERSEDED_OPERATIONS },
} as const;
