/** Makes the call of a step, and converts its result to a value that does not depend on the time. */
import type { FlowJob, Job, JobsOptions, JobType } from 'bullmq';
import { largeText } from '../support/client/bullmq/large-values.js';
import { HOUR_MS, type ScenarioApp, TOKEN } from '../support/client/bullmq/scenario.js';
import type { Call, LabelledOptions } from './steps.js';

export interface Handles {
  readonly queue: ScenarioApp['queue'];
  readonly worker: ReturnType<ScenarioApp['worker']>;
  readonly flows: ReturnType<ScenarioApp['flows']>;
  readonly hasLargeValues: boolean;
  resolveParent(options: LabelledOptions): JobsOptions;
}

type Queue = Handles['queue'];

/** The label of a new job is known only after its event, so a result has job ids under the name `jobId`. */
const identify = (job: Job | undefined) => ({ jobId: job?.id });
const identifyNext = (next: unknown) => ({ jobId: (Array.isArray(next) && next[1]) || undefined });
const toHours = (ms: number) => (ms > 0 ? Math.round(ms / HOUR_MS) : ms);

/** In a run with large values, half of the labels get one. */
const dataOf = (name: string, hasLargeValues: boolean) => ({
  name,
  ...(hasLargeValues && /[0-4]$/.test(name) && { text: largeText(name) }),
});

const withData = <Node extends FlowJob>(job: Node, hasLargeValues: boolean): Node => ({
  ...job,
  data: dataOf(job.name, hasLargeValues),
  children: job.children?.map((child) => withData(child, hasLargeValues)),
});

/** A method without an entry is called directly, on the job or else on the queue. */
const WRAPPERS: Record<string, (context: Handles & { job: Job }, ...args: never[]) => Promise<unknown>> = {
  add: ({ queue, resolveParent, hasLargeValues }, name: string, options: LabelledOptions) =>
    queue.add(name, dataOf(name, hasLargeValues), resolveParent(options)).then(identify),
  addBulk: async ({ queue, resolveParent, hasLargeValues }, ...jobs: [string, LabelledOptions][]) =>
    (
      await queue.addBulk(
        jobs.map(([name, opts]) => ({ name, data: dataOf(name, hasLargeValues), opts: resolveParent(opts) })),
      )
    ).map(identify),
  addFlow: async ({ flows, hasLargeValues }, flow: FlowJob) =>
    identify((await flows.add(withData(flow, hasLargeValues))).job),
  updateData: ({ job, hasLargeValues }, { changed }: { changed: string }) =>
    job.updateData(dataOf(changed, hasLargeValues)),
  getNextJob({ worker }) {
    // After a rate limit, the worker would not ask its backend until its own timer has ended.
    Reflect.set(worker, 'limitUntil', 0);
    return worker.getNextJob(TOKEN, { block: false }).then((job) => ({ ...identify(job), data: job?.data }));
  },
  moveToCompleted({ job, hasLargeValues }, value: unknown, token: string, fetchNext: boolean) {
    const result = hasLargeValues && value ? largeText(job.name) : value === 'large' ? 'x'.repeat(70_000) : value;
    return job.moveToCompleted(result, token, fetchNext).then(identifyNext);
  },
  moveToFailed: ({ job }, reason: string, token: string, fetchNext: boolean) =>
    job.moveToFailed(new Error(reason), token, fetchNext).then(identifyNext),
  moveToDelayed: ({ job }, delay: number, token: string) => job.moveToDelayed(Date.now() + delay, token),
  moveToWait: ({ job }, token: string) => job.moveToWait(token).then(toHours),
  removeChildDependency: async ({ job }) => job.parentKey && (await job.removeChildDependency()),
  getJobLogs: ({ queue, job }) => queue.getJobLogs(String(job.id)),
  clean: async ({ queue }, limit: number, type: Parameters<Queue['clean']>[2]) =>
    (await queue.clean(0, limit, type)).length,
  getJobs: async ({ queue }, ...args: [JobType, number, number, boolean]) =>
    (await queue.getJobs(...args)).map(identify),
  getRateLimitTtl: ({ queue }, max?: number) => queue.getRateLimitTtl(max).then(toHours),
  upsertJobScheduler: ({ queue }, ...args: Parameters<Queue['upsertJobScheduler']>) =>
    queue.upsertJobScheduler(...args).then(identify),
};

export async function makeCall({ method, args }: Call, handles: Handles, job: Job | undefined): Promise<unknown> {
  const [wrapper, target, copies] = [WRAPPERS[method], job ?? handles.queue, structuredClone(args)];
  try {
    return await (wrapper
      ? Reflect.apply(wrapper, undefined, [{ ...handles, job }, ...copies])
      : Reflect.apply(Reflect.get(target, method), target, copies));
  } catch (error) {
    const { name, message, code } = error as NodeJS.ErrnoException;
    return `${name} ${code}: ${message.replaceAll(`${handles.queue.opts.prefix}:`, '').replace(/\b\d+\b/g, 'N')}`;
  }
}
