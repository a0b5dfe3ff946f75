/** Checks that the `parent` options of a command's jobs describe valid flows. */
import { describeTagMismatch, findForbiddenOption } from '../../../../protocol/schema/flow-rules.js';
import { type Rejection, rejection } from '../../../engine/service.js';
import { queueFullError } from '../core/capacity.js';
import type { NewJob } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';

/** `storedChildren` is the number of child records that the shard already has. */
export function checkFlow(jobs: readonly NewJob[], storedChildren: number, limits: QueueLimits): Rejection | undefined {
  const firstChild = jobs.find(({ options }) => options.parent !== undefined);
  if (firstChild === undefined) return undefined;
  if (jobs.length > limits.flow_jobs_max)
    return rejection('INVALID', `a flow can have up to ${limits.flow_jobs_max} jobs`);
  const parentIndexes = jobs.map(({ options }) => options.parent?.[0]);
  const parents = new Set(parentIndexes);
  const levels: number[] = [];
  for (const [index, { queue, options }] of jobs.entries()) {
    const parentIndex = parentIndexes[index];
    if (parentIndex !== undefined && parentIndex >= index)
      return rejection('INVALID', `the parent of job ${index} of a flow must be an earlier job, got ${parentIndex}`);
    const level = parentIndex === undefined ? 1 : (levels[parentIndex] as number) + 1;
    if (level > limits.flow_depth_max)
      return rejection('INVALID', `a flow can have up to ${limits.flow_depth_max} levels`);
    levels.push(level);
    const problem =
      findForbiddenOption(Object.keys(options), parents.has(index)) ??
      describeTagMismatch(jobs[parentIndex ?? index]?.queue ?? queue, queue);
    if (problem !== undefined) return rejection('INVALID', problem);
  }
  if (storedChildren + parentIndexes.filter((index) => index !== undefined).length <= limits.flow_children_max)
    return undefined;
  return queueFullError(
    firstChild.queue,
    `the shard of queue ${firstChild.queue} has reached its limit of children of flows (${limits.flow_children_max}): process or remove parent jobs first`,
  );
}
