/** Rebuilds the flows of a queue that is being restored, one child at a time, without applying any policy again. */
import type {
  RestoredChildFields,
  RestoredParentFields,
} from '../../../../protocol/schema/services/queues/queue-restore.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import { queueFullError } from '../core/capacity.js';
import type { JobKey } from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ChildRecord } from './child-records.js';
import type { Flows } from './flows.js';

/** Appends a child to a parent. The child is linked to the parent if it has a `policy`, and still exists. */
export function restoreChild(
  lifecycle: MessageLifecycle,
  flows: Flows,
  parent: JobKey,
  child: JobKey,
  status: ChildRecord['status'],
  { result, error = '', policy, is_awaited = false, open }: RestoredChildFields,
  at: Instant,
): Rejection | undefined {
  const [queue, id] = child;
  const { flow_children_max, flow_result_bytes_max, flow_jobs_max, parent_result_bytes_max } = lifecycle.limits;
  const { childCount = 0, pendingCount = 0, resultBytes = 0 } = flows.parents.get(...parent) ?? {};
  const openParent = flows.open.get(...parent);
  const isOpen = openParent !== undefined;
  const [key = '', standing, failsParent = false] = open ?? [];
  const isLinked =
    policy !== undefined &&
    lifecycle.hasJob(...child) &&
    !flows.links.get(...child) &&
    flows.open.canAttach(child, parent, at);
  const isPending = isOpen
    ? standing === 'unprocessed'
    : status === 'live' ||
      (status === 'dead' ? policy !== undefined && policy !== 'ignore' : status === 'removed' && is_awaited);
  const size = result?.length ?? 0;
  const isValid =
    isOpen === (open !== undefined) &&
    !openParent?.isWaiting &&
    (isOpen || (childCount < flow_jobs_max && resultBytes + size <= parent_result_bytes_max)) &&
    (isOpen || size === 0 || status === 'completed') &&
    // The parent reads the state of each child that can still run.
    (!(status === 'live' || (isPending && (isOpen || status === 'dead'))) || (isLinked && lifecycle.locate(...child)));
  if (!isValid)
    return rejection('INVALID', `cannot restore job ${id} of queue ${queue} as a child of job ${parent[1]}`, {
      queue,
      id,
    });
  if (
    flows.children.size >= flow_children_max ||
    (!isOpen && size > 0 && flows.children.resultBytes > flow_result_bytes_max)
  )
    return queueFullError(
      parent[0],
      `the shard of queue ${parent[0]} has reached its limit of flows: process or remove parent jobs first`,
    );
  const record = { queue, id, status, result: result ?? null, error };
  if (standing !== undefined) {
    flows.open.restore(parent, { ...record, key, standing }, isLinked ? policy : undefined, failsParent);
    return undefined;
  }
  if (isLinked) flows.links.put(queue, id, { parent, position: childCount, onDead: policy }, true);
  flows.children.put(parent, childCount, record, true);
  flows.parents.put(...parent, {
    childCount: childCount + 1,
    pendingCount: pendingCount + Number(isPending),
    resultBytes: resultBytes + size,
  });
  const location = isPending && pendingCount === 0 ? lifecycle.locate(...parent) : undefined;
  if (location !== undefined && stateNameAt(location) !== 'dead') lifecycle.block(parent[0], location);
  return undefined;
}

/** Call after the parent's last child. */
export function restoreParent(
  lifecycle: MessageLifecycle,
  flows: Flows,
  parent: JobKey,
  { expected = 0, waits_ms, failed_by, must_examine }: RestoredParentFields,
): void {
  const { open } = flows;
  if (flows.parents.get(...parent) === undefined) return;
  if (failed_by !== undefined) flows.awaitedChildren.put(...parent, failed_by);
  if (must_examine) flows.failures.postpone(parent);
  open.expect(parent, expected);
  const row = open.get(...parent);
  const location = lifecycle.locate(...parent);
  if (waits_ms === undefined || row === undefined || location === undefined || stateNameAt(location) === 'dead') return;
  if (row.expectedCount + open.countOf(parent, 'unprocessed') > 0 || flows.childCountOf(...parent) === 0)
    open.wait(parent, waits_ms);
}
