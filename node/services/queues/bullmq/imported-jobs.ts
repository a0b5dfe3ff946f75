/** Restores what happened to a BullMQ job before `concord import` copied it. */
import { clipText } from '../../../../protocol/encoding/fields.js';
import { REFUSALS } from '../../../../protocol/schema/services/bullmq.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues.js';
import type { Instant } from '../../../engine/service.js';
import type { JobKey } from '../core/job-feature.js';
import type { IncomingJob } from '../successors/new-jobs.js';
import type { StoredJobs } from './stored-jobs.js';

export function restoreHistory(jobs: StoredJobs, { queue, fields }: IncomingJob, id: number, at: Instant): void {
  const { history, failure } = fields;
  if (history === undefined) return;
  const { lifecycle, queues } = jobs;
  const [state, log, created, started, finished] = history;
  const change = queues.records.prepare(queue, id, { state, log }, true, at);
  if (!('form' in change)) queues.records.apply(queue, id, change);
  if (created > 0) lifecycle.events.restoreCreation(queue, id, created);
  if (started > 0) lifecycle.events.recordTime(queue, id, 'started', { ...at, wall: started });
  const location = lifecycle.locate(queue, id);
  if (failure === undefined || location === undefined) return;
  const reason = clipText(failure, QUEUE_SERVICE.limits.reason_length_max.value);
  lifecycle.uniqueJobs.freeKey(queue, id);
  lifecycle.deadLetter(queue, location, { reason, fullReason: failure, stack: '' }, false, at);
  if (finished > 0 && lifecycle.locate(queue, id))
    lifecycle.events.recordTime(queue, id, 'finished', { ...at, wall: finished });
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
  const isLinked = isFree && (isPending || (status === 'dead' && state === 'failed'));
  const result = standing === 'processed' || standing === 'ignored' ? Buffer.from(body) : null;
  jobs.openFlow(parent, at);
  flows.open.restore(
    parent,
    { queue, id: isLinked ? id : 0, key, status, standing, result, error: '' },
    fields.parent?.[2] ?? 'wait',
    failsParent && standing === 'failed',
  );
  if (fields.expected) flows.open.expect(parent, -1);
  flows.open.releaseIfDone(parent, at);
  return key;
}
