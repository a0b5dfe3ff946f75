/** Handles `queue.spawn`, with which a running job adds children and waits for them. */

import { encode } from '../../../../protocol/encoding/codec.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { NULL_VALUE } from '../../../engine/fast-codec.js';
import type { OutcomeOf } from '../../../engine/service.js';
import { rejection, result } from '../../../engine/service.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { QueueCommandContext } from '../commands/commands.js';
import { checkAckedJobsExist } from '../commands/commands.js';
import type { JobAdder } from '../commands/job-adder.js';
import { parseJobs } from '../commands/job-adder.js';
import { releaseJob } from '../consumers/settlement.js';
import type { JobKey, NewJob } from '../core/job-feature.js';
import { stateNameAt } from '../core/state-names.js';
import type { Flows } from '../flows/flows.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';
import type { ShardQueueService } from '../queues.js';

const NO_BODY = Buffer.alloc(0);

export function spawnChildren(
  { lifecycle, flows, records }: Pick<ShardQueueService, 'lifecycle' | 'flows' | 'records'>,
  adder: JobAdder,
  { id, delivery, calls, jobs: newJobs }: FieldsOf<'queue.spawn'>,
  { queue, at }: QueueCommandContext,
): OutcomeOf<'queue.spawn'> {
  const jobs = parseJobs(newJobs);
  if ('form' in jobs) return jobs;
  const missing = checkAckedJobsExist(lifecycle, [[queue, id, delivery]], at);
  if (missing !== undefined) return missing;
  const location = lifecycle.locate(queue, id) as MessageLocation;
  if (stateNameAt(location) !== 'taken')
    return rejection('STALE_RECEIPT', `stale receipt: message ${id} of queue ${queue} is no longer in flight`, {
      queue,
      id,
      delivery,
    });
  const problem = findProblem(lifecycle, flows, [queue, id], jobs);
  if (problem !== undefined) return rejection('INVALID', `job ${id} of queue ${queue} cannot add children: ${problem}`);
  // The first job stands for the parent, which needs no further capacity.
  const refused = adder.check(
    [{ queue, body: NO_BODY, options: {} }, ...jobs],
    at,
    undefined,
    new Map([[queue, { messages: -1, bytes: 0 }]]),
  );
  if (refused !== undefined) return refused;
  let end = flows.childCountOf(queue, id);
  const steps = calls.map(([name, count]): [string, Buffer] => {
    end += count;
    return [name, encode([end - count, end])];
  });
  const change = records.prepare(queue, id, { steps, sleeps: calls.map(([name]) => name) }, true, at);
  if ('form' in change) return change;
  records.apply(queue, id, change);
  lifecycle.spendReceipt(queue, location);
  releaseJob(lifecycle, queue, location, 0, at, { wasStarted: true });
  adder.add(jobs, at, [[queue, id]]);
  return result(NULL_VALUE);
}

function findProblem(
  lifecycle: MessageLifecycle,
  flows: Flows,
  parent: JobKey,
  jobs: readonly NewJob[],
): string | undefined {
  const { flow_jobs_max, flow_depth_max } = lifecycle.limits;
  if (lifecycle.groups.groupOf(...parent) !== '' || lifecycle.uniqueJobs.canBlockOthers(...parent))
    return 'a job with `group` or `unique` cannot be part of a flow';
  if (flows.open.get(...parent) !== undefined) return 'it is the parent of a BullMQ flow';
  if (jobs.some(({ options }) => options.parent === undefined)) return 'each new job needs a parent';
  if (flows.childCountOf(...parent) + jobs.length >= flow_jobs_max)
    return `a job can have up to ${flow_jobs_max - 1} children: give each child a batch of work`;
  let level = 1;
  for (let link = flows.links.get(...parent); link && level <= flow_depth_max; link = flows.links.get(...link.parent))
    level++;
  const levels = [level];
  for (const { options } of jobs) levels.push((levels[options.parent?.[0] ?? 0] ?? 0) + 1);
  return Math.max(...levels) > flow_depth_max ? `a flow can have up to ${flow_depth_max} levels` : undefined;
}
