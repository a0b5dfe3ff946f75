/** Selects the job whose diagnosis explains a whole queue. */
import { QUEUE_DIAGNOSIS_SERVICE } from '../../../../protocol/schema/services/queues/queue-diagnosis.js';
import { type MessageState, PRIORITY } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { STATE_MASKS, stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

const EXAMINED_JOBS_MAX = QUEUE_DIAGNOSIS_SERVICE.limits.diagnosed_jobs_max.value;

/** Jobs that should be running come first. A delayed job or a dead letter matters only in an otherwise idle queue. */
export function findRepresentativeId(
  lifecycle: MessageLifecycle,
  queue: string,
  isStalled: (id: number) => boolean,
): number | undefined {
  const { partitions, quarantine } = lifecycle;
  const firstId = (state: MessageState) => firstJobs(lifecycle, queue, state, 1)[0]?.id;
  const readyId = firstId('ready');
  // A partition's limit explains the queue only if no other partition can deliver.
  if (readyId !== undefined)
    return partitions.canDeliver(queue, readyId) ? readyId : (partitions.nextReady(queue)?.id ?? readyId);
  return (
    quarantine.firstWaitingId(queue) ??
    findStalledId(lifecycle, queue, isStalled) ??
    preferDelayedPredecessor(lifecycle, queue, firstId('blocked')) ??
    firstId('taken') ??
    firstJobs(lifecycle, queue, 'delayed', EXAMINED_JOBS_MAX).sort((a, b) => dueOf(a) - dueOf(b))[0]?.id ??
    firstId('dead')
  );
}

/** Returns the ID of the job of the same message group or unique key that blocks a job. */
export function predecessorIdOf(lifecycle: MessageLifecycle, queue: string, id: number): number | undefined {
  const { features, groups, uniqueJobs } = lifecycle;
  const reason = features.blockReasonOf(queue, id);
  if (reason === 'group') return groups.activeIdOf(queue, groups.groupOf(queue, id));
  return reason === 'unique' ? uniqueJobs.previousIdOf(queue, id) : undefined;
}

/** The retry or throttle of a message group's first job explains more than the jobs that wait behind it. */
function preferDelayedPredecessor(lifecycle: MessageLifecycle, queue: string, id: number | undefined) {
  const predecessorId = id && predecessorIdOf(lifecycle, queue, id);
  const predecessor = predecessorId && lifecycle.locate(queue, predecessorId);
  return predecessor && stateNameAt(predecessor) === 'delayed' ? predecessorId : id;
}

/** Each node status runs this search, so it skips queues without `reposition`, which every BullMQ worker sets. */
function findStalledId(
  lifecycle: MessageLifecycle,
  queue: string,
  isStalled: (id: number) => boolean,
): number | undefined {
  if (!lifecycle.settings.get(queue).reposition) return undefined;
  return firstJobs(lifecycle, queue, 'taken', EXAMINED_JOBS_MAX).find(({ id }) => isStalled(id))?.id;
}

function firstJobs(lifecycle: MessageLifecycle, queue: string, state: MessageState, limit: number): MessageLocation[] {
  const jobs: MessageLocation[] = [];
  const count = Math.min(limit, lifecycle.countInStates(queue, STATE_MASKS[state]));
  if (count === 0) return jobs;
  for (const [location] of lifecycle.messages.find(queue)?.messagesAfter(PRIORITY.highest, 0, STATE_MASKS[state]) ?? [])
    if (jobs.push(location) === count) break;
  return jobs;
}

function dueOf({ page, slot }: MessageLocation): number {
  return page.dueAt(slot);
}
