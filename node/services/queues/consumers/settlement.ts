/** Ends deliveries: by acknowledgement, failure, release or rejection, by the end of a session, or by a timer. */

import { encode } from '../../../../protocol/encoding/codec.js';
import { LOCK_MARGIN_MS } from '../../../../protocol/schema/services/queues/bullmq.js';
import { WORK_ACK } from '../../../../protocol/schema/services/queues/queue-delivery.js';
import { ACK_STATUS } from '../../../../protocol/schema/services/queues/queue-model.js';
import { RULES_V4, RULES_V5, RULES_V11 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { StateRecord } from '../../messages/message-page.js';
import type { MessageQueue } from '../../messages/message-queue.js';
import type { DueMessage } from '../../messages/message-store.js';
import { FAILURES_MAX, failuresOf, isUnconfirmed, STATES, stateOf } from '../../messages/state-bits.js';
import type { DeliveryFailureCause } from '../core/counts.js';
import type { FinishedJob } from '../core/job-feature.js';
import { backoffDelay, jitterDelay } from '../delivery/backoff.js';
import type { FailureDetails } from '../delivery/dead-letter-reasons.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import { dueTimeAfter, type MessageLifecycle } from '../lifecycle/message-lifecycle.js';

export interface ReceiptStatus {
  /** A value of `ACK_STATUS`. */
  readonly code: number;
  /** The number of the message's last delivery, or the receipt's number if the message is gone. */
  readonly delivery: number;
  /** The message's location. Absent if the message no longer exists, or if the receipt is stale or unknown. */
  readonly location?: MessageLocation;
}

/** The failure reasons that a job gets if its worker did not report one. */
const DEFAULT_REASONS: Readonly<Record<DeliveryFailureCause, FailureDetails>> = {
  nack: { reason: '', stack: '' },
  timeout: { reason: 'the visibility timeout expired before the worker acknowledged the message', stack: '' },
  lost: { reason: "the worker's session ended while this was its only message in flight", stack: '' },
};

/** The default failure reasons of release 0.2.0. They are replicated state, so they change only with `RULES_V4`. */
const DEFAULT_REASONS_V3: typeof DEFAULT_REASONS = {
  nack: DEFAULT_REASONS.nack,
  timeout: { reason: 'its worker did not say in time what became of it', stack: '' },
  lost: { reason: 'the session of its worker ended, which had nothing else', stack: '' },
};

export function checkReceipt(lifecycle: MessageLifecycle, queue: string, id: number, delivery: number): ReceiptStatus {
  // A queue that is being restored has delivered none of its jobs, so the receipt is that of a deleted job.
  const location = lifecycle.restores.isRestoring(queue) ? undefined : lifecycle.messages.find(queue)?.find(id);
  if (location === undefined) {
    const hasExisted = id > 0 && delivery > 0 && id <= lifecycle.ids.last(queue);
    return { code: hasExisted ? ACK_STATUS.late : ACK_STATUS.unknown, delivery };
  }
  const { bits } = location.page.recordAt(location.slot);
  const current = lifecycle.deliveryNumbers.lastNumber(queue, id, bits);
  if (delivery === 0 || delivery > current) return { code: ACK_STATUS.unknown, delivery: current };
  const isStale = delivery < current || delivery === lifecycle.completingDeliveries.get(queue, id);
  if (isStale || stateOf(bits) === STATES.reserved) return { code: ACK_STATUS.stale, delivery: current };
  return { code: stateOf(bits) === STATES.taken ? ACK_STATUS.done : ACK_STATUS.late, delivery, location };
}

/** Returns an error if one of the results cannot be stored. */
export function checkResults(lifecycle: MessageLifecycle, jobs: readonly FinishedJob[]): Rejection | undefined {
  for (const { queue, result } of jobs) {
    const missing = lifecycle.chunks.check(queue, result);
    if (missing !== undefined) return missing;
  }
  return lifecycle.features.checkResults(jobs);
}

/** Completes all the jobs. If one is not in flight with that delivery number, completes none and returns an error. */
export function completeJobs(
  lifecycle: MessageLifecycle,
  queue: string,
  acks: readonly (readonly [id: number, delivery: number, jobResult: Buffer | null])[],
  at: Instant,
): Rejection | undefined {
  for (const [id, delivery] of acks)
    if (checkReceipt(lifecycle, queue, id, delivery).code !== ACK_STATUS.done)
      return rejection('STALE_RECEIPT', `stale receipt: delivery ${delivery} of message ${id} is not in flight`, {
        queue,
        id,
        delivery,
      });
  const jobs = acks.map(WORK_ACK.toFields);
  const refusal = checkResults(
    lifecycle,
    jobs.flatMap(({ id, result }) => (result === null ? [] : { queue, id, result })),
  );
  if (refusal !== undefined) return refusal;
  for (const { id, result: jobResult } of jobs) {
    // Look the job up again, because each deletion can move other messages, and a job can be listed twice.
    const location = lifecycle.messages.find(queue)?.find(id);
    if (location !== undefined) lifecycle.complete(queue, location, jobResult, at);
  }
  return undefined;
}

/** Retries the message after `delay_ms` (null: its retry policy's backoff), or moves it to the dead-letter queue. */
export function failJob(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  cause: DeliveryFailureCause,
  delay_ms: number | null,
  at: Instant,
  details: FailureDetails = (at.rulesVersion >= RULES_V4 ? DEFAULT_REASONS : DEFAULT_REASONS_V3)[cause],
): void {
  lifecycle.counts.failures[cause]++;
  // A worker that reports a failure has survived the message, so it is not a poison message.
  if (cause === 'nack') lifecycle.quarantine.remove(queue, location.id);
  const policy = lifecycle.retryPolicies.policyOf(queue, location.id);
  const failures = Math.min(failuresOf(location.page.recordAt(location.slot).bits) + 1, FAILURES_MAX);
  // Before `RULES_V6`, the dead-letter queue can be full. The message is then retried instead.
  const canDeadLetter =
    !at.hasTimestamp || lifecycle.capacity.canDeadLetter(queue, location.page.lengthAt(location.slot), at);
  if (policy.max_deliver > 0 && failures >= policy.max_deliver && canDeadLetter) {
    lifecycle.deadLetter(queue, location, details, at, { hasFailed: true });
    return;
  }
  const hasEvents = lifecycle.events.retentionOf(queue) > 0;
  // BullMQ reports that a job is waiting before it reports the stall.
  const isReportedLast = hasEvents && lifecycle.settings.get(queue).reposition;
  if (hasEvents && !isReportedLast) lifecycle.events.record(queue, location.id, 'failed', encode(details.reason), at);
  lifecycle.deadLetterReasons.recordRetry(queue, location.id, details, at);
  lifecycle.requeue(queue, location, 'failed', delay_ms ?? backoffDelay(policy, queue, location.id, failures), at);
  if (isReportedLast) lifecycle.events.record(queue, location.id, 'failed', encode(details.reason), at);
}

/**
 * Lets a BullMQ job outlast its ended session, because its processor can still be running. Returns false if the job must
 * be recovered instead. The job's timer requeues it when its lock expires, even if no worker checks for stalled jobs.
 */
export function keepLock(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  wasClosed: boolean,
  at: Instant,
): boolean {
  const { bits, due, holder } = location.page.recordAt(location.slot);
  // Only the confirmation of a BullMQ job's arrival adds the margin, so neither a native nor an unstarted job has a lock.
  const lock_ms = due - LOCK_MARGIN_MS - at.time;
  if (lock_ms <= 0) return false;
  const delivery = lifecycle.deliveryNumbers.lastNumber(queue, location.id, bits);
  const isManual = lifecycle.sessionless.find(queue, location.id, delivery) !== undefined;
  if (!isManual) {
    // A restore raises session IDs above the floor. A worker of the old cluster cannot finish its job in this one.
    if (at.rulesVersion < RULES_V11 || wasClosed || holder < lifecycle.ids.floor.value) return false;
    lifecycle.sessionless.setVisibility(queue, location.id, delivery, lock_ms);
  }
  lifecycle.extendDelivery(queue, location, NO_SESSION, at.time + lock_ms, at);
  return true;
}

/**
 * Handles a message whose worker's session has ended. This counts as a failure only if the message had arrived and was
 * the worker's only one in flight (`wasAlone`), so that only poison messages become dead letters.
 */
export function recoverJob(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  wasAlone: boolean,
  at: Instant,
): void {
  const messageQueue = lifecycle.messages.getOrCreate(queue);
  const { bits } = location.page.recordAt(location.slot);
  const delivery = lifecycle.deliveryNumbers.lastNumber(queue, location.id, bits);
  if (!lifecycle.settings.get(queue).quarantine) {
    lifecycle.quarantine.remove(queue, location.id);
    if (isUnconfirmed(bits)) lifecycle.requeue(queue, location, 'unstarted', 0, at);
    else failJob(lifecycle, queue, location, 'lost', 0, at, { reason: "the worker's session ended", stack: '' });
    return;
  }
  if (isUnconfirmed(bits) && !lifecycle.quarantine.recordUnconfirmed(queue, location.id)) {
    lifecycle.requeue(queue, location, 'unstarted', 0, at);
    return;
  }
  lifecycle.quarantine.recordWorkerLoss(
    queue,
    { priority: messageQueue.priorityOf(location), id: location.id },
    wasAlone,
  );
  // Shards do not coordinate, so jitter keeps the messages of one worker from being redelivered together.
  const delay_ms = jitterDelay(queue, location.id, delivery);
  if (!wasAlone) lifecycle.events.recordSinceV4(queue, location.id, 'released', at);
  if (wasAlone) failJob(lifecycle, queue, location, 'lost', delay_ms, at);
  else lifecycle.requeue(queue, location, 'interrupted', delay_ms, at);
}

/** Requeues a message without counting a failure. A worker confirms a delivery before it starts the handler. */
export function releaseJob(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  delay_ms: number,
  at: Instant,
  { wasStarted = at.rulesVersion < RULES_V5 || !isUnconfirmed(location.page.recordAt(location.slot).bits) } = {},
): void {
  lifecycle.quarantine.remove(queue, location.id);
  lifecycle.sessionless.end(queue, location.id);
  lifecycle.events.recordSinceV4(queue, location.id, 'released', at);
  lifecycle.requeue(queue, location, wasStarted ? 'interrupted' : 'unstarted', delay_ms, at);
}

/** Moves a message to the dead-letter queue without retrying it. If it is already there, replaces its reason. */
export function rejectJob(
  lifecycle: MessageLifecycle,
  queue: string,
  location: MessageLocation,
  reason: string,
  at: Instant,
): void {
  const details = { reason, stack: '' };
  if (location.page.stateAt(location.slot) === STATES.dead)
    lifecycle.deadLetterReasons.record(queue, location.id, details, at);
  else lifecycle.deadLetter(queue, location, details, at);
}

/** Handles the end of a message's visibility timeout, delay or expiry period. */
export function fireTimer(lifecycle: MessageLifecycle, { queue, id, overdue_ms }: DueMessage, at: Instant): void {
  const messageQueue = lifecycle.messages.getOrCreate(queue);
  const location = messageQueue.find(id);
  if (location === undefined) return;
  const record = location.page.recordAt(location.slot);
  switch (stateOf(record.bits)) {
    case STATES.taken:
      if (isUnconfirmed(record.bits)) lifecycle.requeue(queue, location, 'unconfirmed', 0, at);
      else failJob(lifecycle, queue, location, 'timeout', 0, at);
      break;
    case STATES.delayed:
      if (record.holder > 0) produceRecurrence(lifecycle, messageQueue, location, record, overdue_ms, at);
      else lifecycle.requeue(queue, location, 'unstarted', lifecycle.quarantine.toggleIdleSessionWait(queue, id), at);
      break;
    default:
      lifecycle.expire(queue, location, at);
  }
}

/** Adds a copy of a recurring message, unless the queue or disk is full, and reschedules it. Missed runs are skipped. */
function produceRecurrence(
  lifecycle: MessageLifecycle,
  messageQueue: MessageQueue,
  location: MessageLocation,
  record: StateRecord,
  overdue_ms: number,
  at: Instant,
): void {
  const every_ms = record.holder;
  lifecycle.reschedule(messageQueue.name, location, dueTimeAfter(at, every_ms - (overdue_ms % every_ms)));
  if (lifecycle.pressure.isRefusing) return;
  const body = location.backlog.bodyOf(location.page, location.slot);
  if (lifecycle.capacity.checkAdd(messageQueue.name, { messages: 1, bytes: body.length }, at) !== undefined) return;
  lifecycle.add(messageQueue.name, body, { priority: messageQueue.priorityOf(location), expire_ms: record.expiry }, at);
}
