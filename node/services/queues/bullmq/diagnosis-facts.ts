/** Collects the facts of `queue.why` that only BullMQ's rules create. A native queue has none of them. */
import type { QueueFacts } from '../../../../protocol/schema/services/queues/queue-diagnosis.js';
import { RULES_V11 } from '../../../engine/rules.js';
import type { Instant } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import { NO_SESSION } from '../delivery/sessionless-deliveries.js';
import { hasBullMQSettings } from '../retention/requested-retentions.js';
import type { StoredJobs } from './stored-jobs.js';

/** The job must exist. */
export function readBullMQFacts(jobs: StoredJobs, queue: string, id: number, now: Instant): QueueFacts {
  const state = jobs.stateOf(queue, id);
  if (state === 'active')
    return {
      lock_expired: !jobs.isLocked(queue, id, now) || undefined,
      kept_lock_ms: findKeptLock(jobs, queue, id, now),
    };
  if (state === 'failed')
    return { child_failed: jobs.queues.flows.open.countOf([queue, id], 'failed') > 0 || undefined };
  return {
    scheduled: jobs.isNextJobOfScheduler(queue, id, now) || undefined,
    limiter: findReachedLimiter(jobs, queue, now),
  };
}

function findKeptLock({ lifecycle }: StoredJobs, queue: string, id: number, now: Instant): number | undefined {
  if (now.rulesVersion < RULES_V11 || !hasBullMQSettings(lifecycle.settings.get(queue))) return undefined;
  const { page, slot } = lifecycle.locate(queue, id) as MessageLocation;
  const { holder, due } = page.recordAt(slot);
  return holder === NO_SESSION && due > now.time ? due - now.time : undefined;
}

function findReachedLimiter(jobs: StoredJobs, queue: string, now: Instant): QueueFacts['limiter'] {
  const { windows, consumers } = jobs.queues;
  const [count, left_ms] = windows.get(queue, now);
  if (left_ms === 0) return undefined;
  const [globalMax] = jobs.globalLimitOf(queue, now) ?? [];
  // A worker that still waits can have a higher limit, or none.
  if (globalMax === undefined && consumers.waiterCountOf(queue) > 0) return undefined;
  if (count === Number.MAX_SAFE_INTEGER) return ['manual', left_ms];
  const max = globalMax ?? (windows.workerMaxOf(queue) || Number.POSITIVE_INFINITY);
  return count >= max ? [globalMax === undefined ? 'worker' : 'global', left_ms] : undefined;
}
