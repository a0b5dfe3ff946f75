/** The permissions that queue operations declare. */
import { flag } from '../../../encoding/fields.js';
import { param } from '../../primitives/params.js';
import { type AccessRequirement, MONITOR_ACCESS, type NameLevel } from '../../primitives/permissions.js';
import { accessByName } from '../service.js';
import { QUEUE_NAMING, queueOrDefault } from './queue-model.js';

/** Returns access to a queue with `level`, or with any of `others`. An error names `level`. */
export function queueAccess(
  queue: string,
  level: NameLevel,
  ...others: readonly (NameLevel | 'monitor')[]
): Extract<AccessRequirement, { name: string }> {
  const access = { level, kind: 'queue', name: queueOrDefault(queue) } as const;
  if (others.length === 0) return access;
  return {
    ...access,
    or: others.flatMap((other) => (other === 'monitor' ? MONITOR_ACCESS : queueAccess(queue, other))),
  };
}

/** Returns access to one job, which `consume` allows only if a worker has received that job. */
export const jobAccess = (queue: string, level: 'read' | 'write'): AccessRequirement => ({
  ...queueAccess(queue, 'consume', level),
  restrictedBelow: level,
});

/** The parameter of each operation that needs `jobAccess`. Job IDs can be guessed, so the shard checks the job. */
export const RESTRICTED = param(
  'restricted',
  flag,
  'fail with `FORBIDDEN` unless a worker has received the job; the node sets it for a user with only `consume`',
  { default: false, since: 11 },
);

/** Declares that an operation needs `level` on the queue of its envelope, or any of `others`. */
export const onQueue = (level: NameLevel, ...others: readonly (NameLevel | 'monitor')[]) =>
  accessByName(QUEUE_NAMING, (name) => queueAccess(name, level, ...others));

export const PRODUCES_JOBS = onQueue('produce');
export const CONSUMES_JOBS = onQueue('consume');

/** Returns the access for acknowledging jobs of some queues and adding jobs to others, in the order of their names. */
export function handoverAccess(acked: readonly string[], added: readonly string[]): AccessRequirement[] {
  const [sources, targets] = [new Set(acked), new Set(added)];
  return [...sources.union(targets)].flatMap((queue) => [
    ...(sources.has(queue) ? [queueAccess(queue, 'consume')] : []),
    ...(targets.has(queue) ? [{ ...queueAccess(queue, 'produce'), ...(sources.has(queue) && { since: 11 }) }] : []),
  ]);
}
