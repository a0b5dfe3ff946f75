/** Retries, cancels and reschedules jobs by their IDs. */
import { queueOrDefault } from '../../../../protocol/schema/services/queues/queue-model.js';
import { NULL_VALUE, writeInteger } from '../../../engine/fast-codec.js';
import {
  encodeResult,
  type Instant,
  type OutcomeOf,
  type Rejection,
  rejection,
  result,
} from '../../../engine/service.js';
import type { MessageVolume } from '../../messages/counts.js';
import { hasExpiry } from '../../messages/state-bits.js';
import { fireTimer } from '../consumers/settlement.js';
import { addVolumes, queueFullError, ZERO_VOLUME } from '../core/capacity.js';
import type { JobKey } from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import { dueTimeAfter, type MessageLifecycle, saturatingAdd } from '../lifecycle/message-lifecycle.js';
import type { QueueCommandContext } from './commands.js';
import { rejectChange, rejectMissingJob, rejectThrottledJob } from './job-errors.js';

export function retryJob(
  lifecycle: MessageLifecycle,
  id: number,
  context: QueueCommandContext,
): OutcomeOf<'queue.retry'> {
  const { queue, at } = context;
  return redriveJob(lifecycle, queue, id, at) ?? encodeResult(stateOfRetriedJob(lifecycle, id, context));
}

/** Retries a dead letter or a retained completed job. */
export function rerunJob(
  lifecycle: MessageLifecycle,
  id: number,
  context: QueueCommandContext,
): OutcomeOf<'queue.rerun'> {
  const { queue, at } = context;
  const retry = lifecycle.retention.isCompleted(queue, id) ? rerunCompleted : redriveJob;
  return retry(lifecycle, queue, id, at) ?? encodeResult([['state', stateOfRetriedJob(lifecycle, id, context)]]);
}

export function redriveJob(lifecycle: MessageLifecycle, queue: string, id: number, at: Instant): Rejection | undefined {
  const location = lifecycle.locate(queue, id);
  if (location === undefined || stateNameAt(location) !== 'dead')
    return rejectChange(lifecycle, 'retry', queue, id, at);
  if (lifecycle.redrive(queue, [id], at) > 0) return undefined;
  return queueFullError(queue, `cannot retry job ${id}: queue ${queue} is full; retry when it has fewer jobs`);
}

export function rerunCompleted(
  lifecycle: MessageLifecycle,
  queue: string,
  id: number,
  at: Instant,
): Rejection | undefined {
  const body = lifecycle.retention.completed.get(queue, id)?.body;
  if (!body) {
    const message = `cannot retry job ${id} of queue ${queue}: release 0.3.0 did not retain its body; produce a new job`;
    return rejection('WRONG_STATE', message, { queue, id, state: 'completed' });
  }
  const full = lifecycle.capacity.checkAdd(
    queue,
    { messages: 1, bytes: body.length + lifecycle.chunks.bodyBytesOf(queue, id) },
    at,
  );
  if (full === undefined) lifecycle.rerun(queue, id, at);
  return full;
}

/** Returns the state of a retried job before any delivery. */
function stateOfRetriedJob(lifecycle: MessageLifecycle, id: number, { queue }: QueueCommandContext) {
  // A feature can have changed or deleted the job in response to the redrive.
  const retried = lifecycle.locate(queue, id);
  return retried === undefined ? 'dead' : stateNameAt(retried);
}

/** Redrives those of the jobs that are dead letters, or none if a queue has no capacity for them. */
export function retryJobs(
  lifecycle: MessageLifecycle,
  jobs: readonly JobKey[],
  at: Instant,
): OutcomeOf<'queue.retry_many'> {
  const volumes = new Map<string, MessageVolume>();
  const dead = new Map<string, JobKey>();
  for (const [name, id] of jobs) {
    const queue = queueOrDefault(name);
    const location = lifecycle.locate(queue, id);
    if (location === undefined || stateNameAt(location) !== 'dead' || dead.has(`${id} ${queue}`)) continue;
    dead.set(`${id} ${queue}`, [queue, id]);
    const volume = { messages: 1, bytes: lifecycle.bodyBytesAt(queue, location) };
    volumes.set(queue, addVolumes(volumes.get(queue) ?? ZERO_VOLUME, volume));
  }
  const full = lifecycle.capacity.checkAddAll(volumes, at, 'redrive');
  if (full !== undefined) return full;
  for (const [queue, id] of dead.values()) lifecycle.redrive(queue, [id], at);
  return result(writeInteger(dead.size));
}

export function cancelJob(
  lifecycle: MessageLifecycle,
  id: number,
  { queue, at }: QueueCommandContext,
): OutcomeOf<'queue.discard'> {
  const state = lifecycle.remove(queue, id, at);
  if (state === undefined) return rejectMissingJob(lifecycle, 'remove', queue, id, at);
  return encodeResult(state);
}

export function cancelJobs(
  lifecycle: MessageLifecycle,
  jobs: readonly JobKey[],
  at: Instant,
): OutcomeOf<'queue.discard_many'> {
  let count = 0;
  for (const [name, id] of jobs) {
    const queue = queueOrDefault(name);
    if (lifecycle.remove(queue, id, at) !== undefined) count++;
  }
  return result(writeInteger(count));
}

/** Replaces the remaining delay of a delayed job. A delay of 0 promotes the job. */
export function rescheduleJob(
  lifecycle: MessageLifecycle,
  id: number,
  delay_ms: number,
  { queue, at }: Pick<QueueCommandContext, 'queue' | 'at'>,
): OutcomeOf<'queue.reschedule'> {
  const location = lifecycle.locate(queue, id);
  const verb = delay_ms === 0 ? 'promote' : 'reschedule';
  if (location === undefined || stateNameAt(location) !== 'delayed')
    return rejectChange(lifecycle, verb, queue, id, at);
  const throttled = rejectThrottledJob(lifecycle, verb, queue, id, delay_ms, at);
  if (throttled !== undefined) return throttled;
  const record = location.page.recordAt(location.slot);
  const isRecurring = record.holder > 0;
  if (isRecurring && delay_ms === 0) {
    const full = lifecycle.capacity.checkAdd(queue, { messages: 1, bytes: lifecycle.bodyBytesAt(queue, location) }, at);
    if (full !== undefined) return full;
    fireTimer(lifecycle, { queue, id, overdue_ms: 0 }, at);
  } else {
    const due = dueTimeAfter(at, delay_ms);
    // The expiry period starts when the delay ends. A recurring message stores the period itself.
    const movesExpiry = !isRecurring && hasExpiry(record.bits) && record.expiry > record.due;
    const expiry = movesExpiry ? saturatingAdd(due, record.expiry - record.due) : record.expiry;
    lifecycle.reschedule(queue, location, due, expiry);
    if (delay_ms === 0) lifecycle.requeue(queue, location, 'unstarted', 0, at);
  }
  return result(NULL_VALUE);
}
