/** The permissions that BullMQ's calls need, and the cache keys that the permissions on a queue cover. */
import type { AccessRequirement, NameLevel } from '../../primitives/permissions.js';
import { bullMQKeyOf, parseBullMQKey, parseBullMQQueue, SCHEDULER_JOB_ID } from './bullmq-format.js';
import { jobAccess, queueAccess } from './queue-access.js';
import { queueOrDefault } from './queue-model.js';

interface Addition {
  readonly id: string;
  readonly queue?: string | undefined;
  readonly parent?: readonly [queue: string, ...unknown[]] | undefined;
  readonly dedup?: string | undefined;
  readonly ttl_ms?: number | undefined;
  readonly history?: unknown;
  readonly record?: unknown;
}

/**
 * Returns the access for a command that gives its queue BullMQ's settings, which only `write` may do to a native one.
 */
export const adoptingAccess = (...[queue, ...levels]: Parameters<typeof queueAccess>) =>
  parseBullMQQueue(queue) === undefined ? queueAccess(queue, 'write') : queueAccess(queue, ...levels);

/**
 * A worker can add children to a job of its queue. An import needs `write`, because it sets states and results. So does
 * making an existing job a child, because the parent could then read its result and remove it, and so does
 * the id of a scheduler's job, which would take the place of the next run and end the schedule.
 */
export function accessToAdd(jobs: readonly Addition[], name: string): AccessRequirement[] {
  const level = jobs.some(({ id, history, record }) => (history ?? record) !== undefined || SCHEDULER_JOB_ID.test(id))
    ? 'write'
    : 'produce';
  const canAttach = jobs.some(({ id, parent }) => id !== '' && parent !== undefined);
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
    isTarget
      ? { ...adoptingAccess(queue, level), ...(canAttach && { restrictedBelow: 'write' as const }) }
      : adoptingAccess(queue, 'produce', 'consume'),
  );
  return [...queues, ...keys];
}

/** The changes that a worker makes to its own job. */
const WORKER_CHANGES: ReadonlySet<string> = new Set([
  'progress',
  'log',
  'trim_log',
  'data',
  'priority',
  'detach',
  'free_dedup',
]);

export function accessToChange(queue: string, job: number | string, action: string): AccessRequirement | undefined {
  if (action === 'extend') return queueAccess(queue, 'consume');
  // Without a job, `free_dedup` frees the id of any holder.
  return WORKER_CHANGES.has(action) && job !== '' ? jobAccess(queue, 'write') : undefined;
}

export function accessToManage(queue: string, action: string): AccessRequirement | undefined {
  if (action === 'stalled' || action === 'throttle') return adoptingAccess(queue, 'consume');
  return action === 'open' || action === 'record_events' ? adoptingAccess(queue, 'produce', 'consume') : undefined;
}

export function accessToSchedule(queue: string, id: string, action: string): AccessRequirement[] {
  const key = { level: 'write', kind: 'key', name: bullMQKeyOf(queue, 'scheduler', id) } as const;
  if (action !== 'advance') return [queueAccess(queue, 'write'), key];
  return [jobAccess(queue, 'write'), { ...key, or: [queueAccess(queue, 'consume')] }];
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
