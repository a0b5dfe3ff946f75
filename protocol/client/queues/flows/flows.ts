/** Creates flows, and reads the children of a job. */

import { parseReference } from '../../../schema/chunked-values.js';
import { describeTagMismatch, findForbiddenOption } from '../../../schema/flow-rules.js';
import { decodeResult } from '../../../schema/job-results.js';
import { type RequestDestination, routeQueue } from '../../../schema/routing.js';
import { DEAD_CHILD_POLICIES, FLOW_SERVICE } from '../../../schema/services/queues/flows.js';
import type { JobOptionEntry } from '../../../schema/services/queues/job-options.js';
import { ADD_RESULT, type AddressedJob, COMMIT_RESULT } from '../../../schema/services/queues/jobs.js';
import { checkName, describeValue, readNow, throwInvalid } from '../../session/arguments.js';
import { PRODUCER_POLICY } from '../../session/calls/call.js';
import { rereadIfGone } from '../../session/chunked/downloads.js';
import type { ClusterConnection } from '../../session/connection.js';
import { startOwnDeadline } from '../../session/deadlines.js';
import { createCallEncoder, type Encode } from '../../session/input-limits.js';
import type { CallOptions } from '../../session/types.js';
import { encodeJob } from '../job-options.js';
import { traceSend } from '../job-spans.js';
import { QUEUE_OPTION_NAMES } from '../options.js';
import type { FlowChild, FlowJob, FlowResult } from '../types.js';
import type { ChildJob } from './child-job.js';
import { type ChildRow, collectChildren, readChildPages } from './child-pages.js';

const { flow_jobs_max, flow_depth_max } = FLOW_SERVICE.limits;

export async function addFlow(
  connection: ClusterConnection,
  root: FlowJob,
  rawOptions?: CallOptions,
): Promise<FlowResult> {
  const options = QUEUE_OPTION_NAMES.flow.check(rawOptions);
  const { jobs, parentIndexes } = encodeFlow(root);
  const rootQueue = root.queue;
  const target = routeQueue(rootQueue, connection.links.shards);
  const committed = await traceSend(connection, jobs, options, (traced, callOptions) =>
    connection.request(target, 'queue.commit', [[], traced], callOptions, PRODUCER_POLICY),
  );
  const added = COMMIT_RESULT.toFields(committed).added.map(ADD_RESULT.toFields);
  const { id: rootId = 0, status } = added[0] ?? {};
  if (status === 'duplicate') return { queue: rootQueue, id: rootId, children: [], duplicate: true };
  const results = jobs.map(([queue], i) => ({ queue, id: added[i]?.id ?? 0, children: [] as FlowResult[] }));
  for (const [i, result] of results.entries()) results[parentIndexes[i] ?? -1]?.children.push(result);
  return results[0] as FlowResult;
}

/** Lists each job after its parent. @throws ConcordError INVALID */
export function encodeFlow(root: FlowJob) {
  const jobs: AddressedJob[] = [];
  const parentIndexes: (number | undefined)[] = [];
  const encode = createCallEncoder();
  const visit = (job: FlowChild, parentIndex: number | undefined, level: number) => {
    if (level > flow_depth_max.value) throwInvalid(`a flow can have up to ${flow_depth_max.value} levels`);
    checkFlowSize(jobs.length + 1);
    const index = jobs.push(encodeFlowJob(job, parentIndex, jobs, encode)) - 1;
    parentIndexes.push(parentIndex);
    for (const child of job.children ?? []) visit(child, index, level + 1);
  };
  visit(root, undefined, 1);
  return { jobs, parentIndexes };
}

/** The children of one `runChildren()` call. */
export interface EncodedChildren {
  /** The number of direct children. */
  readonly count: number;
  /** Returns the children and their descendants. The running job has position 0. @throws ConcordError INVALID */
  readonly jobs: () => AddressedJob[];
}

/** Encodes children now, although they are sent only when the handler waits for nothing else. */
export function encodeChildren(queue: string, children: readonly FlowChild[]): EncodedChildren {
  return { count: children.length, jobs: readNow(() => encodeFlow({ queue, body: null, children }).jobs.slice(1)) };
}

/** Lists the jobs of several calls as the descendants of one root. @throws ConcordError INVALID */
export function joinChildren(calls: Iterable<EncodedChildren>): AddressedJob[] {
  const joined: AddressedJob[] = [];
  for (const { jobs } of calls) {
    const offset = joined.length;
    const shift = (entry: JobOptionEntry): JobOptionEntry => {
      if (entry[0] !== 'parent') return entry;
      const [position, policy] = entry[1];
      return ['parent', [position === 0 ? 0 : position + offset, policy]];
    };
    for (const [queue, body, entries] of jobs()) joined.push([queue, body, entries.map(shift)]);
    checkFlowSize(joined.length + 1);
  }
  return joined;
}

function checkFlowSize(jobCount: number): void {
  if (jobCount > flow_jobs_max.value)
    throwInvalid(`a flow can have up to ${flow_jobs_max.value} jobs: give each child a batch of work`);
}

/** `parentIndex` is a position in `earlierJobs`, or undefined for the root. @throws ConcordError INVALID */
function encodeFlowJob(
  job: FlowChild,
  parentIndex: number | undefined,
  earlierJobs: readonly AddressedJob[],
  encode: Encode,
): AddressedJob {
  if (typeof job !== 'object' || job === null || Array.isArray(job))
    throwInvalid(`a job of a flow must be an object such as { queue, body, children }, got ${describeValue(job)}`);
  const { queue, body, children, onDead } = QUEUE_OPTION_NAMES.flowJob.checkExact(job);
  checkName('`queue` of a job of a flow', queue);
  if (body === undefined) throwInvalid(`the flow's job in queue ${queue} needs a \`body\`: use null for none`);
  if (!Array.isArray(children ?? [])) throwInvalid(`\`children\` must be an array, got ${describeValue(children)}`);
  const policy = onDead ?? 'fail';
  if (!DEAD_CHILD_POLICIES.includes(policy))
    throwInvalid(`\`onDead\` must be 'fail', 'ignore' or 'wait', got ${describeValue(onDead)}`);
  if (parentIndex === undefined && policy === onDead)
    throwInvalid('the root of a flow has no parent: set `onDead` on each of its children');
  const [encoded, entries] = encodeJob(body, job, encode);
  const [parentQueue] = earlierJobs[parentIndex ?? -1] ?? [queue];
  const names = entries.map(([name]) => name);
  const problem = findForbiddenOption(names, (children?.length ?? 0) > 0) ?? describeTagMismatch(parentQueue, queue);
  if (problem !== undefined) throwInvalid(problem);
  if (parentIndex !== undefined) entries.push(['parent', [parentIndex, policy]]);
  return [queue, encoded, entries];
}

/** @throws ConcordError NOT_FOUND */
export async function listChildren<Result>(
  connection: ClusterConnection,
  target: RequestDestination,
  id: number,
  options?: CallOptions,
): Promise<ChildJob<Result>[]> {
  const remaining = startOwnDeadline(connection, QUEUE_OPTION_NAMES.children.check(options));
  return await rereadIfGone(async () => {
    const pages = readChildPages(connection, target, id, remaining());
    const children: ChildJob<Result>[] = [];
    for (const [queue, childId, state, stored, error] of await collectChildren(target.name, id, pages)) {
      const result =
        stored && parseReference(stored) ? await connection.downloads.load(target, stored, remaining()) : stored;
      children.push(decodeChild([queue, childId, state, result, error]));
    }
    return children;
  });
}

function decodeChild<Result>([queue, id, state, result, error]: ChildRow): ChildJob<Result> {
  if (state === 'dead') return { queue, id, state, reason: error };
  const { value, resultError = error } = decodeResult(result);
  if (resultError !== '') return { queue, id, state, resultError };
  return result === null ? { queue, id, state } : { queue, id, state, value: value as Result };
}
