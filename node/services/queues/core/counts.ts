/** Queue metrics since this process started. The state machine's behaviour never depends on them. */

import { MessageLatencies } from './latencies.js';

/** Why a delivery failed: the worker reported a failure, the visibility timeout expired, or the session ended. */
export const FAILURE_CAUSES = ['nack', 'timeout', 'lost'] as const;
export type DeliveryFailureCause = (typeof FAILURE_CAUSES)[number];

export const HISTORY_KINDS = ['event', 'completed', 'log'] as const;
export type HistoryKind = (typeof HISTORY_KINDS)[number];

export class ShardQueueCounts {
  produced = 0;
  duplicates = 0;
  deliveries = 0;
  redeliveries = 0;
  acknowledged = 0;
  readonly failures: Record<DeliveryFailureCause, number> = { nack: 0, timeout: 0, lost: 0 };
  deadLettered = 0;
  /** Lines that job logs lost because their shard was at its limit of job data. */
  droppedLogLines = 0;
  /** Completed jobs that a limit of their shard dropped before their retention ended. */
  droppedCompletedJobs = 0;
  redriven = 0;
  expired = 0;
  /** What was dropped for lack of disk space. */
  readonly droppedHistory: Record<HistoryKind, number> = { event: 0, completed: 0, log: 0 };
  /** Uses of a receipt whose message had already been redelivered. */
  staleReceipts = 0;
  readonly latencies = new MessageLatencies();
}
