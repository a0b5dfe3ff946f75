/** Adds jobs and flows. */
import type { IQueueBackend, JobJson, JobsOptions } from 'bullmq';
import { encodeValue } from '../../../encoding/user-value.js';
import type { JobOptionEntry } from '../../../schema/services/job-options.js';
import type { AddressedJob } from '../../../schema/services/jobs.js';
import type { JobOptions } from '../../types.js';
import { addDeduplicated } from './deduplication.js';
import { unsupported } from './failures.js';
import { type ChildPolicy, toBody, toNativeOptions, toRetention } from './job-format.js';
import { mapInBatches, NativeQueue } from './native-queue.js';

type FlowEntry = Parameters<IQueueBackend['addFlow']>[0][number];

const WIRE_NAMES: Readonly<Record<string, string>> = { jobName: 'name', jobKey: 'key' };

export function createProducer(queue: NativeQueue): Pick<IQueueBackend, 'addJob' | 'addJobs' | 'addFlow'> {
  const prepare = (job: JobJson, jobId: string) => {
    if (job.parentKey) rejectLateChild();
    return toNativeOptions(queue.shared, job, jobId);
  };
  return {
    addJob: (job, jobId) => add(queue, job, prepare(job, jobId)),
    async addJobs(entries, onJobAdded) {
      // An unsupported option rejects all of the jobs, before any of them is added.
      const prepared = entries.map(({ job, jobId }) => [job, prepare(job, jobId)] as const);
      let previous: Promise<unknown> | undefined;
      return await mapInBatches(prepared, async ([job, options], index) => {
        // A deduplicated job takes several requests, which the following jobs must not overtake.
        const adding = previous ? previous.then(() => add(queue, job, options)) : add(queue, job, options);
        if (previous || job.opts.deduplication) previous = adding;
        const jobId = await adding;
        onJobAdded?.(index, jobId);
        return jobId;
      });
    },
    addFlow: async (entries) => (await addFlows(queue, entries)).map((jobId) => [null, jobId]),
  };
}

async function add(queue: NativeQueue, job: JobJson, options: JobOptions): Promise<string> {
  if (job.opts.deduplication) return await addDeduplicated(queue, job, options);
  // Spreading both objects into a new one would take a fifth of this call's time.
  const { id, duplicate } = await queue.handle.produce(toBody(job), Object.assign(options, queue.options));
  const jobId = options.jobKey ?? String(id);
  if (duplicate) await queue.announce({ event: 'duplicated', jobId });
  return jobId;
}

/** Adds all flows in one command. Each entry follows that of its parent. */
async function addFlows({ shared }: NativeQueue, entries: readonly FlowEntry[]): Promise<string[]> {
  const nodes = entries.map(({ jobData: job, jobId, prefix, queueName }) => ({
    job,
    jobId,
    queue: new NativeQueue(shared, prefix, queueName),
    options: toNativeOptions(shared, job, jobId),
    children: [] as [string, ChildPolicy][],
  }));
  // BullMQ allows deduplication only for a flow of one job.
  const members = nodes.filter(({ job }) => !job.opts.deduplication);
  const positions = new Map(members.map(({ queue, jobId }, i) => [`${queue.qualifiedName}:${jobId}`, i]));
  const entryLists = members.map(({ job, jobId, queue, options }) => {
    if (queue.prefix !== members[0]?.queue.prefix)
      unsupported('flows with several prefixes in one call', 'give all their queues the same prefix');
    const list = Object.entries(options).map(([name, value]) => [WIRE_NAMES[name] ?? name, value] as JobOptionEntry);
    if (!job.parentKey) return list;
    const position = positions.get(job.parentKey) ?? rejectLateChild();
    const parent = members[position];
    if (parent?.job.opts.delay) unsupported('the option delay for a parent job', 'add a child with that delay');
    const policy = policyOf(job.opts);
    parent?.children.push([jobId, policy]);
    return [...list, ['parent', [position, policy === 'remove' ? 'ignore' : policy]] as JobOptionEntry];
  });
  const jobs = members.map(({ job, queue, children }, i): AddressedJob => {
    const body = children.length === 0 ? toBody(job) : { ...toBody(job), children };
    return [queue.name, encodeValue(body), entryLists[i] ?? []];
  });
  const [, results = []] = (await members[0]?.queue.command('queue.commit', [[], jobs])) ?? [];
  await mapInBatches(members, async ({ job, jobId, queue, children }, i) => {
    if (results[i]?.[1] === 'duplicate') return job.parentKey ? 0 : queue.announce({ event: 'duplicated', jobId });
    return children.length === 0 ? 0 : queue.announce({ event: 'waiting-children', jobId });
  });
  const jobIds: string[] = [];
  for (const { job, jobId, queue, options } of nodes)
    jobIds.push(job.opts.deduplication ? await add(queue, job, options) : jobId);
  return jobIds;
}

function policyOf(opts: JobsOptions): ChildPolicy {
  if (opts.failParentOnFailure) return 'fail';
  if (opts.ignoreDependencyOnFailure) return 'ignore';
  // A parent does not wait for a child that is gone.
  return opts.removeDependencyOnFailure || toRetention(opts.removeOnFail)?.[0] === 0 ? 'remove' : 'wait';
}

function rejectLateChild(): never {
  return unsupported('the option parent', 'add a parent together with all its children, with a FlowProducer');
}
