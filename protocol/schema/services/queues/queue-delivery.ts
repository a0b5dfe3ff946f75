/** Declares the operations that deliver messages, and those with which a worker settles a delivery. */

import { flag, list, orNull, tuple, u32, u53 } from '../../../encoding/fields.js';
import { clamped } from '../../primitives/bounds.js';
import { nil } from '../../primitives/nil.js';
import { param, params } from '../../primitives/params.js';
import { formatExactMs, formatMsFlag, formatMsgpack } from '../command-format.js';
import { command, read } from '../service.js';
import { CONSUMES_JOBS, handoverAccess } from './queue-access.js';
import {
  BODY,
  batchLimit,
  DELAY,
  DELIVERIES,
  delay_ms,
  delivery,
  id,
  JOB_DELIVERIES,
  JOB_RESULT,
  legacyState,
  MESSAGE_ID,
  MESSAGE_PRIORITY,
  maxCount,
  RECEIPT,
  RETURN_RESULT,
  reason,
  stackTrace,
  TARGET_QUEUE,
  visibility_ms,
  wait_ms,
} from './queue-fields.js';
import { QUEUE_NAMING, queuePrefix } from './queue-model.js';

/**
 * A delivery that its worker has not confirmed within this time is requeued, because a worker that blocks its event
 * loop cannot receive the message.
 */
export const CONFIRMATION_MS_MAX = 30_000;

const WAIT = param('wait_ms', wait_ms, 'the longest time to wait if no message is ready; 0 does not wait');
export const VISIBILITY = param(
  'visibility_ms',
  visibility_ms,
  "the time until an unacknowledged message is redelivered (default: 0, the queue's setting)",
  { default: 0 },
);
const RETRY_DELAY = param(
  'delay_ms',
  orNull(delay_ms),
  'the delay before the retry (default: the backoff of the retry policy, or none for a release)',
  { default: null },
);
const REASON = param('reason', reason, 'why the message has failed');
const RECEIPTS = param('receipts', list(tuple(id, delivery), batchLimit.value), 'the deliveries');

export const WORK_ACK = params(...RECEIPT, JOB_RESULT);
export const FOLLOW_UP = params(TARGET_QUEUE, BODY, DELAY, MESSAGE_PRIORITY);
export const NACK_PARAMS = params(
  ...RECEIPT,
  RETRY_DELAY,
  param('release', flag, 'requeue the message without counting a failure', { default: false }),
);
export const FAIL_PARAMS = params(...RECEIPT, RETRY_DELAY, REASON, param('stack', stackTrace, 'the stack trace'));
export const EXTEND_PARAMS = params(
  ...RECEIPT,
  VISIBILITY,
  param('sessionless', flag, 'make the delivery belong to its receipt instead of a session', {
    default: false,
    since: 7,
  }),
);
export const REJECT_PARAMS = params(...RECEIPT, REASON);

export const TAKEN_MESSAGE = params(MESSAGE_ID, BODY);

export const DELIVERY_OPERATIONS = {
  'queue.dequeue': command(17, {
    needsKeepalive: true,
    lasting: ['wait'],
    since: 1,
    supersededBy: 'queue.take',
    isStillServed: true,
    ...CONSUMES_JOBS,
    argument: params(WAIT),
    result: orNull(TAKEN_MESSAGE),
    description:
      'Removes the first message of a queue and returns it. The message is gone even if the reply is lost, so prefer `queue.take`. Result: `[id, body]`, or nil if no message arrived in time. If the command has to wait, the leader responds with `pending` and sends the result later.',
    text: formatDequeue,
  }),
  'queue.take': command(19, {
    reservesMessages: true,
    needsKeepalive: true,
    lasting: ['wait'],
    since: 2,
    ...CONSUMES_JOBS,
    argument: params(WAIT),
    result: orNull(TAKEN_MESSAGE),
    description:
      'Returns the first message of a queue, and removes it only when the client confirms that it has received the result. Result: `[id, body]`, or nil if there is no message. If the client cancels the command or its session ends before it confirms, the message is requeued. Cancelling with `lane.void` returns `VOID`, even if a message was delivered.',
    text: formatDequeue,
  }),
  'queue.consume': command(21, {
    handlesJobs: true,
    reservesMessages: true,
    needsKeepalive: true,
    lasting: ['wait', 'hold'],
    since: 2,
    ...CONSUMES_JOBS,
    argument: params(
      param('most', clamped('most', u32, batchLimit.value, 1), 'the maximum number of messages'),
      WAIT,
      VISIBILITY,
      param('auto_ack', flag, 'remove the messages when the worker confirms the result, as `queue.take` does'),
    ),
    result: DELIVERIES,
    description:
      'Delivers ready messages to a worker, which must then acknowledge them. Result: `[id, body, delivery number, failure count]` for up to `most` messages, as many as fit one response. If no message is ready and `wait_ms` is above 0, the leader responds with `pending` and sends the result later: `[]` if `wait_ms` passes first. The worker must confirm that it has received the result, which starts the visibility timeout. A message that is not acknowledged within that timeout counts as failed and becomes ready again. The messages are requeued without a failure if the worker cancels the command, or does not confirm it before the session ends or within `visibility_ms` (at most 30 s).',
    text: ({ most, wait_ms, visibility_ms, auto_ack }, queue) =>
      `${queuePrefix(queue)}consume${most === 1 ? '' : ` --n ${most}`}${formatMsFlag('wait', wait_ms)}${formatMsFlag('visibility', visibility_ms)}${auto_ack ? ' --auto-ack' : ''}`,
  }),
  'queue.work': command(185, {
    handlesJobs: true,
    reservesMessages: true,
    isWorkLoop: true,
    needsKeepalive: true,
    lasting: ['wait', 'hold'],
    since: 4,
    ...CONSUMES_JOBS,
    argument: params(
      param('acks', list(WORK_ACK, batchLimit.value), 'the finished jobs'),
      param('most', maxCount, 'the maximum number of jobs to deliver, which can be 0'),
      WAIT,
      VISIBILITY,
      param('prefetch', flag, 'leave the messages unconfirmed when the worker confirms the result'),
      param('sessionless', flag, 'prefetch for a worker that has no session of its own', { default: false, since: 7 }),
    ),
    result: JOB_DELIVERIES,
    description:
      "Acknowledges a worker's finished jobs with their results, and then delivers its next jobs as `queue.consume` does. Result: that of `queue.consume`, except that a job with properties has a fifth value, `[[name, value]...]`. The property `headers` is the job's option `headers`, encoded as bytes. The property `needs_result` marks the child of a flow, whose result the worker must send even if the queue retains no events. The property `has_parent` marks a child whose parent waits for that result: if the result cannot be stored, the worker must fail the job instead of acknowledging it. A client must ignore properties that it does not know. If any of the finished jobs is no longer in flight with that delivery number, the command fails with `STALE_RECEIPT` and has no effect: send `queue.ack` or `queue.finish` to get the status of each job. A result or a `pending` response means that all the finished jobs are acknowledged, even if the wait later fails or is cancelled. With `prefetch`, the worker must send `queue.start` for each message within `visibility_ms` (at most 30 s), or the message is requeued without a failure. With `sessionless`, the messages are prefetched and the quarantine treats the worker as idle and isolates no session; confirm each message with a sessionless `queue.extend`.",
    text: ({ acks, most, wait_ms, prefetch }, queue) => {
      const ack = `ack ${formatReceipts(acks)}`;
      const consume = `${prefetch ? 'prefetch' : 'consume'}${most === 1 ? '' : ` --n ${most}`}${formatMsFlag('wait', wait_ms)}`;
      return `${queuePrefix(queue)}${acks.length === 0 ? consume : most === 0 ? ack : `${ack}, ${consume}`}`;
    },
  }),
  'queue.start': command(186, {
    handlesJobs: true,
    isHousekeeping: true,
    since: 4,
    unsequenced: true,
    ...CONSUMES_JOBS,
    argument: params(RECEIPTS, VISIBILITY),
    result: nil,
    description:
      'Confirms that a worker is starting the handlers of messages that `queue.work` has prefetched, which starts their visibility timeout. Result: nil. Messages that are already confirmed, redelivered or gone are ignored. It can be sent as an unsequenced command.',
    text: ({ receipts }, queue) => `${queuePrefix(queue)}start ${formatReceipts(receipts)}`,
    summary: ({ receipts }, queue) => `${queuePrefix(queue)}worker starts ${formatReceipts(receipts)} (prefetched)`,
  }),
  'queue.ack': command(22, {
    handlesJobs: true,
    releasesHold: true,
    since: 2,
    needs: ({ follow_ups }, name) =>
      handoverAccess(
        [name],
        follow_ups.map(([queue]) => queue),
      ),
    grows: hasFollowUps,
    nameRule: QUEUE_NAMING,
    argument: params(RECEIPTS, param('follow_ups', list(FOLLOW_UP, batchLimit.value), 'the messages to add')),
    result: list(tuple(u32, delivery), batchLimit.value),
    description:
      'Acknowledges delivered messages, and can add follow-up messages in the same atomic step. Result: `[status, current delivery number]` for each receipt. Status 0: acknowledged. Status 1: acknowledged late (the message was requeued but not yet redelivered, or is already gone). Status 2: stale (the message was redelivered, and stays in the queue). Status 3: unknown delivery. If there are follow-ups, the whole command fails with `STALE_RECEIPT` for status 2, and with `NOT_FOUND` for status 3 or a message that is gone. It also fails if the queue of a follow-up is full, or is in another shard (`INVALID`).',
    text: ({ receipts, follow_ups }, queue) => {
      const followUpFlags = follow_ups.map(([to, value]) => ` --produce ${to} ${formatMsgpack(value)}`).join('');
      return `${queuePrefix(queue)}ack ${formatReceipts(receipts)}${followUpFlags}`;
    },
  }),
  'queue.finish': command(100, {
    handlesJobs: true,
    releasesHold: true,
    since: 3,
    ...CONSUMES_JOBS,
    argument: WORK_ACK,
    result: tuple(u32, delivery),
    description:
      'Acknowledges one message and stores the result of its job. Result: `[status, current delivery number]`, where the status is 0 for success and otherwise as in `queue.ack`.',
    text: ({ id, delivery }, queue) => `${queuePrefix(queue)}ack ${id}.${delivery}`,
  }),
  'queue.nack': command(23, {
    handlesJobs: true,
    returnsJob: true,
    releasesHold: true,
    since: 2,
    ...CONSUMES_JOBS,
    argument: NACK_PARAMS,
    result: RETURN_RESULT,
    description:
      'Reports that a worker failed to process a message, so that the message is retried after a delay. The retry policy consists of the job options or queue settings `max_deliver`, `backoff`, `backoff_ms`, `backoff_max_ms` and `jitter_percent`. After `max_deliver` failures, the message becomes a dead letter.',
    text: ({ id, delivery, delay_ms, release }, queue) =>
      `${queuePrefix(queue)}nack ${id}.${delivery}${delay_ms === null ? '' : ` --delay ${formatExactMs(delay_ms)}`}${release ? ' --release' : ''}`,
  }),
  'queue.return': command(206, {
    handlesJobs: true,
    returnsJob: true,
    releasesHold: true,
    since: 5,
    ...CONSUMES_JOBS,
    argument: params(RECEIPTS),
    result: nil,
    description:
      'Requeues delivered jobs that no handler has started. It counts no failure, and unlike after a release by `queue.nack`, the jobs can still expire. Result: nil. A delivery that is no longer in flight is ignored.',
    text: ({ receipts }, queue) => `${queuePrefix(queue)}return ${formatReceipts(receipts)}`,
    summary: ({ receipts }, queue) => `${queuePrefix(queue)}requeue ${formatReceipts(receipts)} (not started)`,
  }),
  'queue.fail': command(96, {
    handlesJobs: true,
    returnsJob: true,
    releasesHold: true,
    since: 3,
    ...CONSUMES_JOBS,
    argument: FAIL_PARAMS,
    result: RETURN_RESULT,
    description:
      'Reports that a worker failed to process a message, as `queue.nack` does, and adds a reason and a stack trace. Both are stored until the message fails again, is redriven or is deleted.',
    text: ({ id, delivery, delay_ms, reason }, queue) =>
      `${queuePrefix(queue)}nack ${id}.${delivery}${delay_ms === null ? '' : ` --delay ${formatExactMs(delay_ms)}`} ${JSON.stringify(reason)}`,
  }),
  'queue.extend': command(24, {
    handlesJobs: true,
    since: 2,
    ...CONSUMES_JOBS,
    argument: EXTEND_PARAMS,
    result: u53,
    description:
      'Gives a worker more time for a message by restarting its visibility timeout. Result: the new visibility timeout in ms. If the timeout has expired but the message was not redelivered, the worker gets the message back, unless the queue is at its concurrency limit. After `sessionless`, only a settlement or the visibility timeout ends the delivery, and a `visibility_ms` of 0 restarts the timeout that was chosen last. With `sessionless`, the command fails with `STALE_RECEIPT` if the worker has nacked or released the message.',
    text: ({ id, delivery, visibility_ms, sessionless }, queue) =>
      `${queuePrefix(queue)}extend ${id}.${delivery}${visibility_ms === 0 ? '' : ` ${formatExactMs(visibility_ms)}`}${sessionless ? ' (sessionless)' : ''}`,
  }),
  'queue.reject': command(25, {
    handlesJobs: true,
    returnsJob: true,
    releasesHold: true,
    since: 2,
    ...CONSUMES_JOBS,
    argument: REJECT_PARAMS,
    result: legacyState,
    description: 'Moves a delivered message to the dead-letter queue without a retry. Result: the new state, `dead`.',
    text: ({ id, delivery, reason }, queue) =>
      `${queuePrefix(queue)}reject ${id}.${delivery}${reason === '' ? '' : ` ${JSON.stringify(reason)}`}`,
  }),
  'queue.deliverable': read(69, {
    since: 7,
    // The read replaces a `queue.work`, so it fails for the same users.
    ...CONSUMES_JOBS,
    argument: params(),
    result: flag,
    description:
      'Checks whether a request for jobs could succeed, so that polling an idle queue writes no log entry. Result: false if the queue has no job to deliver, is paused, or is at its concurrency limit.',
    text: (_, queue) => `${queuePrefix(queue)}queue.deliverable`,
  }),
  'queue.missing': read(141, {
    since: 4,
    // This read needs a worker's permission, so that a worker that has lost it learns that its messages are lost too.
    ...CONSUMES_JOBS,
    argument: params(param('ids', list(id, batchLimit.value), 'the messages to check')),
    result: list(id, batchLimit.value),
    description:
      'Checks which of the given messages are no longer in a queue. Workers poll it to abort the handlers of removed jobs. Result: the IDs that are not in the queue.',
    text: (_, queue) => `${queuePrefix(queue)}queue.missing`,
  }),
} as const;

/** The last byte of a `queue.ack` argument that has no follow-up messages: an empty MessagePack array. */
const EMPTY_ARRAY_TAG = 0x90;

export function hasFollowUps(argument: Buffer): boolean {
  return argument[argument.length - 1] !== EMPTY_ARRAY_TAG;
}

function formatReceipts(receipts: readonly (readonly [id: number, delivery: number, ...unknown[]])[]): string {
  const [[messageId, deliveryNumber] = []] = receipts;
  return receipts.length === 1 ? `${messageId}.${deliveryNumber}` : `${receipts.length} messages`;
}

function formatDequeue({ wait_ms }: { readonly wait_ms: number }, queue: string): string {
  return `${queuePrefix(queue)}dequeue${formatMsFlag('wait', wait_ms)}`;
}
