/** The permissions that BullMQ's calls need, and the cache keys that the permissions on a queue cover. */
import type { AccessRequirement, NameLevel, ReceivedJob } from '../../primitives/permissions.js';
import { bullMQKeyOf, parseBullMQKey, parseBullMQQueue } from './bullmq-format.js';
import { jobAccess, queueAccess } from './queue-access.js';
import { queueOrDefault } from './queue-model.js';

interface Addition {
  readonly queue?: string | undefined;
  readonly parent?: readonly [queue: string, ...unknown[]] | undefined;
  readonly dedup?: string | undefined;
  readonly ttl_ms?: number | undefined;
  readonly history?: unknown;
  readonly record?: unknown;
}

/** Returns the access for a command that gives its queue BullMQ's settings, which only `write` may do to a native one. */
export const adoptingAccess = (...[queue, ...levels]: Parameters<typeof queueAccess>): AccessRequirement =>
  parseBullMQQueue(queue) === undefined ? queueAccess(queue, 'write') : queueAccess(queue, ...levels);

/** A worker can add children to its own job. An import needs `write`, because it sets states and results. */
export function accessToAdd(jobs: readonly Addition[], name: string): AccessRequirement[] {
  const level = jobs.some(({ history, record }) => (history ?? record) !== undefined) ? 'write' : 'produce';
  const isTargetByQueue = new Map([[queueOrDefault(name), true]]);
  const keys: AccessRequirement[] = [];
  for (const { queue = name, parent, dedup, ttl_ms } of jobs) {
    isTargetByQueue.set(queueOrDefault(queue), true);
    if (parent !== undefined) isTargetByQueue.getOrInsert(queueOrDefault(parent[0]), level === 'write');
    if (dedup !== undefined && ttl_ms)
      keys.push({
        level: 'write',
        kind: 'key',
        name: bullMQKeyOf(queue, 'deduplication', dedup),
        or: [queueAccess(queue, 'produce')],
      });
  }
  const queues = Array.from(isTargetByQueue, ([queue, isTarget]) =>
    isTarget ? adoptingAccess(queue, level) : adoptingAccess(queue, 'produce', 'consume'),
  );
  return [...queues, ...keys];
}

/** The changes that a worker makes to its own job. Its listeners can log after the attempt has ended. */
const WORKER_CHANGES: Readonly<Record<string, ReceivedJob['mustBe']>> = {
  progress: 'delivered',
  log: 'delivered',
  trim_log: 'delivered',
  data: 'in flight',
  priority: 'in flight',
  detach: 'in flight',
  free_dedup: 'in flight',
};

export function accessToChange(queue: string, job: ReceivedJob['id'], action: string): AccessRequirement | undefined {
  if (action === 'extend') return queueAccess(queue, 'consume');
  const mustBe = WORKER_CHANGES[action];
  // Without a job, `free_dedup` frees the id of any holder.
  return mustBe === undefined || job === '' ? undefined : jobAccess(queue, 'write', job, mustBe);
}

export function accessToManage(queue: string, action: string): AccessRequirement | undefined {
  if (action === 'stalled' || action === 'throttle') return adoptingAccess(queue, 'consume');
  return action === 'open' || action === 'record_events' ? adoptingAccess(queue, 'produce', 'consume') : undefined;
}

/** `producer` is the job whose worker adds the scheduler's next run, or undefined for a change of the scheduler. */
export function accessToSchedule(queue: string, id: string, producer: string | undefined): AccessRequirement[] {
  const key = { level: 'write', kind: 'key', name: bullMQKeyOf(queue, 'scheduler', id) } as const;
  if (producer === undefined) return [queueAccess(queue, 'write'), key];
  return [jobAccess(queue, 'write', producer, 'delivered'), { ...key, or: [queueAccess(queue, 'consume')] }];
}

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/**
 * Returns the permissions on a queue that also allow this access to a key. Only the exact forms of the backend's keys
 * are covered, because an application's keys can have similar names. The metadata holds an operator's rate limit, so it
 * can only be read.
 */
export function queueAccessToKey(key: string, level: NameLevel): readonly AccessRequirement[] {
  const { queue = '', kind, suffix = '' } = parseBullMQKey(key) ?? {};
  if ((kind === 'meta' && suffix === '' && level === 'read') || (kind === 'client' && UUID.test(suffix)))
    return [queueAccess(queue, 'produce'), queueAccess(queue, 'consume')];
  const isMetrics = kind === 'metrics' && (suffix === 'completed' || suffix === 'failed');
  return isMetrics || (kind === 'worker' && UUID.test(suffix)) ? [queueAccess(queue, 'consume')] : [];
}
