/** The errors for a job that cannot be changed. Each names the job's state, and the call that applies in that state. */
import type { JobState } from '../../../../protocol/schema/services/queues/job-admin.js';
import { RULES_V5, RULES_V10 } from '../../../engine/rules.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

const ADVICE_BY_STATE: Readonly<Record<JobState, string>> = {
  ready: 'it is ready, and the next free worker receives it; to stop it, use `cancel`',
  delayed: 'it is delayed; to run it now, use `promote`',
  blocked:
    'it is blocked until the jobs that it waits for have ended (earlier jobs of its message group or unique key, or its children); to remove it, use `cancel`',
  taken: 'it is taken by a worker; to abort it, use `cancel`',
  dead: 'it is dead; to run it again, use `retry`',
  completed: 'it has completed; to run it again, use `retry` with the option `completed`',
};

export function rejectChange(
  lifecycle: MessageLifecycle,
  verb: string,
  queue: string,
  id: number,
  at: Instant,
): Rejection {
  const location = lifecycle.messages.find(queue)?.find(id);
  const [event] = lifecycle.events.lastEventOf(queue, id, at.date) ?? [];
  const isCompleted = at.rulesVersion < RULES_V5 ? event === 'completed' : lifecycle.retention.isCompleted(queue, id);
  if (location === undefined && !isCompleted) return rejectMissingJob(lifecycle, verb, queue, id, at);
  const state = location === undefined ? 'completed' : stateNameAt(location);
  const message = `cannot ${verb} job ${id} of queue ${queue}: ${ADVICE_BY_STATE[state]}`;
  return rejection('WRONG_STATE', message, { queue, id, state });
}

/** Returns an error response if the job's message group holds the job back for longer than `delay_ms`. */
export function rejectThrottledJob(
  { groups, groupThrottles }: MessageLifecycle,
  verb: string,
  queue: string,
  id: number,
  delay_ms: number,
  { date }: Instant,
): Rejection | undefined {
  const group = groups.groupOf(queue, id);
  const { paused_ms, rate_limited_ms } = groupThrottles.remaining(queue, group, date);
  if (Math.max(paused_ms, rate_limited_ms) <= delay_ms) return undefined;
  const cause =
    paused_ms > delay_ms
      ? `is paused for another ${paused_ms} ms; \`resume\` that group first`
      : `is at its rate limit for another ${rate_limited_ms} ms; wait, or raise the queue's limit per group`;
  const message = `cannot ${verb} job ${id} of queue ${queue}: its message group ${group} ${cause}`;
  return rejection('WRONG_STATE', message, { queue, id, state: 'delayed' });
}

export function rejectNoCompletedJobs(queue: string): Rejection {
  return rejection('INVALID', `queue ${queue} does not retain completed jobs: set its keep_completed or keep_ms first`);
}

export function rejectMissingJob(
  lifecycle: MessageLifecycle,
  verb: string,
  queue: string,
  id: number,
  at: Instant,
): Rejection {
  const message = `cannot ${verb} job ${id} of queue ${queue}: ${explainMissingJob(lifecycle, queue, id, at)}`;
  // Details count towards the size of cached responses, so all replicas must add the state at the same index.
  const hasState = at.rulesVersion >= RULES_V10 && lifecycle.retention.isCompleted(queue, id);
  return rejection('NOT_FOUND', message, { queue, id, ...(hasState && { state: 'completed' }) });
}

function explainMissingJob(lifecycle: MessageLifecycle, queue: string, id: number, { date }: Instant): string {
  if (lifecycle.messages.find(queue)?.find(id) !== undefined) return 'a consumer has just dequeued it';
  if (lifecycle.retention.isCompleted(queue, id))
    return 'it has completed; to remove it anyway, set the option `completed`';
  const [event] = lifecycle.events.lastEventOf(queue, id, date) ?? [];
  if (event === 'completed' || event === 'expired') return `it has ${event}`;
  if (event === 'removed' || event === 'purged' || event === 'replaced') return `it was ${event}`;
  return id > lifecycle.ids.last(queue)
    ? 'no job with this ID was produced; check the queue name and the ID'
    : 'it has completed, expired or been removed, or the ID belongs to another queue';
}
