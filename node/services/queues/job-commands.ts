/** Retries and reschedules one job by its ID, and explains why a job cannot be changed. */
import { encode } from '../../../protocol/encoding/codec.js';
import type { JobState } from '../../../protocol/schema/services/job-admin.js';
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { type Instant, type Outcome, rejection, result } from '../../engine/service.js';
import { hasExpiry } from '../messages/state-bits.js';
import { queueFullError } from './capacity.js';
import type { QueueCommandContext } from './commands.js';
import { redriveMessages } from './maintenance.js';
import { dueTimeAfter, type MessageLifecycle, saturatingAdd } from './message-lifecycle.js';
import { fireTimer } from './settlement.js';
import { stateNameAt } from './state-names.js';

const ADVICE_BY_STATE: Readonly<Record<JobState, string>> = {
  ready: 'it is ready, and the next free worker receives it; to stop it, use `cancel`',
  delayed: 'it is delayed; to run it now, use `promote`',
  blocked:
    'it is blocked until the jobs that it waits for have ended (earlier jobs of its message group, or its children); to remove it, use `cancel`',
  taken: 'it is taken by a worker; to abort it, use `cancel`',
  dead: 'it is dead; to run it again, use `retry`',
  completed: 'it has completed; to run it again, produce a new job',
};

export function retryJob(lifecycle: MessageLifecycle, id: number, context: QueueCommandContext): Outcome {
  const { queue, at, serveWaiters } = context;
  const location = lifecycle.messages.find(queue)?.find(id);
  if (location === undefined || stateNameAt(location) !== 'dead') return rejectChange(lifecycle, 'retry', queue, id, at);
  if (redriveMessages(lifecycle, queue, [id], at) === 0)
    return queueFullError(queue, `cannot retry job ${id}: queue ${queue} is full; retry when it has fewer jobs`);
  const state = stateNameAt(location);
  serveWaiters(queue);
  return result(encode(state));
}

/** Replaces the remaining delay of a delayed job. A delay of 0 promotes the job. */
export function rescheduleJob(
  lifecycle: MessageLifecycle,
  id: number,
  delay_ms: number,
  { queue, at, serveWaiters }: QueueCommandContext,
): Outcome {
  const messageQueue = lifecycle.messages.find(queue);
  const location = messageQueue?.find(id);
  if (messageQueue === undefined || location === undefined || stateNameAt(location) !== 'delayed')
    return rejectChange(lifecycle, delay_ms === 0 ? 'promote' : 'reschedule', queue, id, at);
  const record = location.page.recordAt(location.slot);
  const isRecurring = record.holder > 0;
  if (isRecurring && delay_ms === 0) {
    const full = lifecycle.capacity.checkAdd(queue, { messages: 1, bytes: location.page.lengthAt(location.slot) }, at);
    if (full !== undefined) return full;
    fireTimer(lifecycle, { queue, id, overdue_ms: 0 }, at);
  } else {
    const due = dueTimeAfter(at, delay_ms);
    // The expiry period starts when the delay ends. A recurring message stores the period itself.
    const movesExpiry = !isRecurring && hasExpiry(record.bits) && record.expiry > record.due;
    const expiry = movesExpiry ? saturatingAdd(due, record.expiry - record.due) : record.expiry;
    // A quarantined job could otherwise be delivered to an idle worker before its new due time.
    lifecycle.quarantine.cancelIdleSessionWait(queue, id);
    messageQueue.setState(location, { ...record, due, expiry });
    if (delay_ms === 0) lifecycle.requeue(messageQueue, location, record.bits, at);
  }
  serveWaiters(queue);
  return result(NULL_VALUE);
}

function rejectChange(lifecycle: MessageLifecycle, verb: string, queue: string, id: number, at: Instant): Outcome {
  const location = lifecycle.messages.find(queue)?.find(id);
  const [event] = lifecycle.events.lastEventOf(queue, id, at.date) ?? [];
  const state = location === undefined ? (event === 'completed' ? event : undefined) : stateNameAt(location);
  const prefix = `cannot ${verb} job ${id} of queue ${queue}`;
  return state === undefined
    ? rejection('NOT_FOUND', `${prefix}: ${explainMissingJob(lifecycle, queue, id, at)}`, { queue, id })
    : rejection('WRONG_STATE', `${prefix}: ${ADVICE_BY_STATE[state]}`, { queue, id, state });
}

/** Returns why a job is not in its queue, as far as the shard knows. */
export function explainMissingJob(lifecycle: MessageLifecycle, queue: string, id: number, { date }: Instant): string {
  if (lifecycle.messages.find(queue)?.find(id) !== undefined) return 'a consumer has just dequeued it';
  const [event] = lifecycle.events.lastEventOf(queue, id, date) ?? [];
  if (event === 'completed' || event === 'expired') return `it has ${event}`;
  if (event === 'removed' || event === 'purged') return `it was ${event}`;
  return id > lifecycle.ids.last(queue)
    ? 'no job with this ID was produced; check the queue name and the ID'
    : 'it has completed, expired or been removed, or the ID belongs to another queue';
}
