/** Restores what happened to a BullMQ job before `concord import` copied it. */
import { clipText } from '../../../../protocol/encoding/fields.js';
import { isLargeResult } from '../../../../protocol/schema/job-results.js';
import type { BullMQJobFields } from '../../../../protocol/schema/services/queues/bullmq.js';
import { HISTORY, REFUSALS } from '../../../../protocol/schema/services/queues/bullmq.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { RULES_V7 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { JobKey } from '../core/job-feature.js';
import { LARGE_RESULT } from '../lifecycle/message-lifecycle.js';
import { priorityOfLevel } from '../order/job-positions.js';
import type { IncomingJob } from '../successors/new-jobs.js';
import type { StoredJobs } from './stored-jobs.js';

type History = NonNullable<BullMQJobFields['history']>;

function restoreRecords({ queues }: StoredJobs, queue: string, id: number, [state, log]: History, at: Instant): void {
  const change = queues.records.prepare(queue, id, { state, log }, true, at);
  if (!('form' in change)) queues.records.apply(queue, id, change);
}

/** Converts the Unix time at which a job finished to an `Instant.date`, so that `clean()` and retention see its age. */
const toFinishDate = (finished: number, { date, wall = 0 }: Instant) =>
  finished > 0 ? Math.max(0, date - Math.max(0, wall - finished)) : date;

/** Retains a job without queueing it, so that no listener sees it complete a second time. Returns its job id. */
export function restoreCompleted(jobs: StoredJobs, { queue, body, options, fields }: IncomingJob, at: Instant): string {
  const { ids, identities, retention, chunks } = jobs.lifecycle;
  const [history, result] = [fields.history as History, fields.result as Buffer];
  const { created, started, finished } = HISTORY.toFields(history);
  const id = ids.next(queue);
  if (!retention.willRetain(queue, id)) return options.key ?? String(id);
  identities.onAdded(queue, id, options);
  restoreRecords(jobs, queue, id, history, at);
  jobs.queues.records.onCompleted(queue, id, result, at, true);
  const job = {
    body,
    result: isLargeResult(result) ? LARGE_RESULT : result,
    priority: priorityOfLevel(fields.priority ?? 0),
    group: '',
    deliveries: 0,
    failures: 0,
    created,
    started,
    finished,
    progressEvent: 0,
  };
  chunks.hold(queue, id, 'body', body, 'completed');
  chunks.hold(queue, id, 'result', result, 'completed');
  retention.addCompleted(queue, id, job, toFinishDate(finished, at), at);
  return options.key ?? String(id);
}

export function restoreHistory(jobs: StoredJobs, { queue, fields }: IncomingJob, id: number, at: Instant): void {
  const { history, failure } = fields;
  if (history === undefined) return;
  const { lifecycle } = jobs;
  const { created, started, finished } = HISTORY.toFields(history);
  restoreRecords(jobs, queue, id, history, at);
  if (created > 0) lifecycle.events.restoreCreation(queue, id, created);
  if (started > 0) lifecycle.events.recordTime(queue, id, 'started', { ...at, wall: started });
  const location = lifecycle.locate(queue, id);
  if (failure === undefined || location === undefined) return;
  const reason = clipText(failure, QUEUE_SERVICE.limits.reason_length_max.value);
  lifecycle.uniqueJobs.freeKey(queue, id);
  lifecycle.deadLetter(queue, location, { reason, fullReason: failure, stack: '' }, at);
  if (finished === 0 || lifecycle.locate(queue, id) === undefined) return;
  lifecycle.events.recordTime(queue, id, 'finished', { ...at, wall: finished });
  const listed = at.rulesVersion >= RULES_V7 ? lifecycle.retention.remove(queue, id) : undefined;
  if (listed !== undefined) lifecycle.retention.addDead(queue, id, listed.priority, toFinishDate(finished, at));
}

/** Returns the child's job id, or the number of a refusal. The position keeps a repeated import from adding it twice. */
export function restoreChild(
  jobs: StoredJobs,
  { queue, body, options: { key = '' }, fields }: IncomingJob,
  id: number | undefined,
  parent: JobKey | undefined,
  at: Instant,
): string | number {
  if (parent === undefined || fields.record === undefined) return REFUSALS.missingParent;
  const { flows } = jobs.queues;
  const [position, standing, failsParent] = fields.record;
  if (position !== flows.childCountOf(...parent)) return REFUSALS.wrongState;
  const isFree = id !== undefined && !flows.links.get(queue, id) && flows.open.canAttach([queue, id], parent, at);
  const state = isFree ? jobs.stateOf(queue, id) : 'completed';
  const isPending = standing === 'unprocessed';
  if (isPending && state === 'completed') return REFUSALS.missingJob;
  const status = standing === 'processed' ? 'completed' : isPending && state !== 'failed' ? 'live' : 'dead';
  const isRetained = status === 'completed' && state === 'completed' && at.rulesVersion >= RULES_V7;
  const isLinked = isFree && (isPending || isRetained || (status === 'dead' && state === 'failed'));
  const result = standing === 'processed' || standing === 'ignored' ? body : null;
  jobs.openFlow(parent, at);
  flows.open.restore(
    parent,
    { queue, id: isLinked ? id : 0, key, status, standing, result, error: '' },
    isLinked ? (fields.parent?.[2] ?? 'wait') : undefined,
    failsParent && standing === 'failed',
  );
  if (fields.expected) flows.open.expect(parent, -1);
  flows.open.releaseIfDone(parent, at);
  return key;
}
