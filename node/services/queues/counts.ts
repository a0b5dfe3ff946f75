/** What the queues count while they work: plain numbers since this process began, for metrics. They decide nothing. */

import { MessageLatencies } from './times.js';

/** Why a message has failed: its worker said so, its time was up, or the worker's session ended. */
export const FAILURE_CAUSES = ['nack', 'timeout', 'lost'] as const;
export type FailureCause = (typeof FAILURE_CAUSES)[number];

/** Counters of queues. */
export class QueueCounts {
  /** Messages that came. */
  produced = 0;
  /** That were not produced, since they had been before. */
  duplicates = 0;
  /** Given to somebody, ... */
  deliveries = 0;
  /** ... and not for the first time. */
  redeliveries = 0;
  /** Done. */
  acknowledged = 0;
  readonly failures: Record<FailureCause, number> = { nack: 0, timeout: 0, lost: 0 };
  /** That came to be dead. */
  deadLettered = 0;
  redriven = 0;
  /** Gone by themselves before anybody had taken them. */
  expired = 0;
  /** Receipts of messages that were given to somebody else since. */
  staleReceipts = 0;
  readonly latencies = new MessageLatencies();
}
