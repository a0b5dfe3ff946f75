/** Reads what a source queue holds, and finds what cannot be copied. */
import { GENERATED_ID } from '../../../protocol/schema/services/bullmq.js';
import type { Job, OnProgress, Problems, Source, Target } from './queue-ends.js';
import { keyOf, listJobs, mapInBatches, toCount } from './queue-ends.js';

export type QueuePlan = Awaited<ReturnType<typeof planQueue>>;

export interface Findings {
  /** What the user must fix. The target queues stay paused until then. */
  readonly problems: Problems;
  /** What the target will lack, although the copy succeeds. */
  readonly leftBehind: Problems;
  readonly notes: string[];
}

export async function planQueue(
  source: Source,
  target: Pick<Target, 'checkJob' | 'system'>,
  { problems, leftBehind }: Findings,
  onProgress: OnProgress,
) {
  const { isPaused } = await source.readStatus();
  const listed = await listJobs(source);
  const schedulers = await source.readSchedulers(problems);
  const stored = await source.readJobs(listed, problems, onProgress);
  const dedupIds = await source.readDedupIds(stored, leftBehind);
  const heldIds = new Map(dedupIds.flatMap(({ id, jobId, expires }) => (expires ? [] : [[jobId, id] as const])));
  const check = (job: Job) => {
    if (problems.has(keyOf(source, `repeat:${job.hash['rjk']}`))) return 'its repeatable job is not copied';
    try {
      JSON.parse(job.hash['parent'] ?? 'null');
      return target.checkJob(job);
    } catch (error) {
      return `it is corrupt: ${(error as Error).message}`;
    }
  };
  const jobs = stored.flatMap((job): Job[] => {
    const verdict = check(job);
    if (typeof verdict === 'string') {
      (job.state === 'completed' ? leftBehind : problems).set(job.key, verdict);
      return [];
    }
    if (verdict) leftBehind.set(job.key, `the part of its ${verdict.shortened} that exceeds ${target.system}'s limit`);
    const isReady = job.state === 'waiting' || job.state === 'prioritized';
    const state = isReady ? (toCount(job.hash['priority']) ? 'prioritized' : 'waiting') : job.state;
    return [{ ...job, state, dedup: heldIds.get(job.id) }];
  });
  leftBehind.set(keyOf(source, 'events'), 'the past events of QueueEvents');
  if (await source.hasMetrics()) leftBehind.set(keyOf(source, 'metrics'), 'the counts of getMetrics()');
  return { source, isPaused, listed, jobs, dedupIds, schedulers };
}

/** The target has generated the ids up to `issuedId` itself, so another job can have such an id or have had it. */
export const toTargetId = (id: string, issuedId: number) =>
  GENERATED_ID.test(id) && Number(id) <= issuedId ? `redis-${id}` : id;

/** Gives a job and its links to other jobs their ids on the target. `renameKey` does that for the key of any job. */
export function renameJob(job: Job, issuedId: number, renameKey: (key: string) => string): Job {
  const renameLink = <T extends { id: string }>(link: T, queueKey: string): T => ({
    ...link,
    id: renameKey(`${queueKey}:${link.id}`).slice(queueKey.length + 1),
  });
  const { hash, opts } = job;
  const parent = JSON.parse(hash['parent'] ?? 'null');
  return {
    ...job,
    id: toTargetId(job.id, issuedId),
    opts: opts.parent ? { ...opts, parent: renameLink(opts.parent, opts.parent.queue) } : opts,
    hash: {
      ...hash,
      parent: parent ? JSON.stringify(renameLink(parent, parent.queueKey)) : undefined,
      parentKey: hash['parentKey'] && renameKey(hash['parentKey']),
      defa: hash['defa']?.replace(/(?<=^child ).*(?= failed$)/s, renameKey),
    },
    children: job.children.map((child) => ({ ...child, key: renameKey(child.key) })),
  };
}

/** A part of a flow would wait forever or run too early, so a flow is copied completely or not at all. */
export async function excludeBrokenFlows(plans: readonly QueuePlan[], problems: Problems): Promise<void> {
  const all = plans.flatMap((plan) => plan.jobs);
  const jobs = new Map(all.flatMap((job) => (job.state === 'completed' ? [] : [[job.key, job] as const])));
  const pendingOf = (job: Job) =>
    job.children.flatMap(({ key, standing }) => (standing === 'unprocessed' ? [key] : []));
  // In a dry run, a job of a running queue can be active, or can have completed while its flow was read.
  const running = plans.flatMap(({ source, isPaused }) => (isPaused ? [] : [keyOf(source, '')]));
  const isMissing = (key: string) =>
    !jobs.has(key) && (problems.has(key) || !running.some((start) => key.startsWith(start)));
  const causes = new Map<string, string>();
  for (const { source, jobs: own } of plans)
    await mapInBatches(own, async (job) => {
      if (!jobs.has(job.key)) return;
      const missing = pendingOf(job).find(isMissing);
      if (missing !== undefined) causes.set(job.key, missing);
      const { parentKey } = job.hash;
      if (parentKey !== undefined && isMissing(parentKey) && (await source.isUnfinished(parentKey)))
        causes.set(job.key, parentKey);
    });
  // The loop also visits the entries that it adds.
  for (const [key, cause] of causes) {
    problems.set(
      key,
      `its flow needs ${cause}, which is not copied: copy all queues of a flow together, within one prefix`,
    );
    const job = jobs.get(key) as Job;
    for (const other of [job.hash['parentKey'] ?? '', ...job.children.map((child) => child.key)])
      if (jobs.has(other) && !causes.has(other)) causes.set(other, cause);
  }
  for (const plan of plans) plan.jobs = plan.jobs.filter(({ key }) => !causes.has(key));
}
