/** The steps of an import, and its report. */
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { ImportError } from './import-error.js';
import type { ImportOptions } from './options.js';
import type { Problems, QueuePlan } from './plan.js';
import { excludeBrokenFlows, planQueue, toImportedId } from './plan.js';
import type { RedisSource } from './redis-queues.js';
import { findQueues } from './redis-queues.js';
import { TargetQueue } from './target-queue.js';

export type ImportReport = Awaited<ReturnType<typeof importQueues>>;
type Progress = (step: string, queue: string) => (count: number, total: number) => void;

export async function importQueues(
  redis: RedisSource,
  connect: () => Promise<Cluster>,
  { prefix = 'bull', queue, dryRun = false }: ImportOptions,
  onProgress: (text: string) => void,
) {
  const progress: Progress = (step, name) => (count, total) => onProgress(`${step} ${name}: ${count} of ${total} jobs`);
  const { queues, otherPrefixes } = await findQueues(redis, prefix, queue);
  const notes = (await Promise.all(queues.map((source) => source.describeActivity()))).flatMap((text) => text ?? []);
  if (notes.length > 0 && !dryRun)
    throw new ImportError('WRONG_STATE', `nothing was copied: ${notes.join('; ')}`, 'Then repeat the import.');
  if (otherPrefixes) notes.push(`Redis has other prefixes, which each need an import with --prefix: ${otherPrefixes}`);
  const problems: Problems = new Map();
  const plans: QueuePlan[] = [];
  for (const source of queues) plans.push(await planQueue(source, problems, progress('reading', source.name)));
  await excludeBrokenFlows(plans, problems);
  const paused: string[] = [];
  if (!dryRun) {
    const cluster = await connect();
    const targets = plans.map((plan) => new TargetQueue(cluster, plan, problems));
    for (const target of targets) await target.load();
    await copyQueues(targets, problems, notes, progress).catch((error: unknown) => {
      if (error instanceof ConcordError)
        error.message += '; the Concord queues stay paused until you repeat the import';
      throw error;
    });
    for (const target of targets) if (problems.size > 0 || !(await target.resume())) paused.push(target.name);
  }
  return {
    dry_run: dryRun,
    queues: plans.map((plan) => summarize(plan, problems)),
    problems: Array.from(problems, ([key, reason]) => ({ key, reason })),
    paused,
    notes,
  };
}

async function copyQueues(
  targets: TargetQueue[],
  problems: Problems,
  notes: string[],
  progress: Progress,
): Promise<void> {
  for (const target of targets) await target.pause();
  for (const target of targets) {
    const { name, plan, copier } = target;
    const earlier = plan.jobs.length - target.jobs.length;
    if (earlier > 0) notes.push(`${name}: skipped the jobs that an earlier import has copied (${earlier})`);
    for (const id of await target.copySchedulers()) notes.push(`${name} keeps its own scheduler ${id}`);
    await copier.copy(target.jobs, progress('copying', plan.source.name));
    await target.copySettings();
    await copier.compare(target.jobs, progress('comparing', plan.source.name));
  }
  const jobs = new Map(targets.flatMap(({ plan }) => plan.jobs.map((job) => [job.key, job] as const)));
  const copied = new Set(targets.flatMap((target) => target.jobs.map(({ key }) => key)));
  for (const { plan, copier } of targets) {
    // A parent from an earlier import can have got further children on Redis.
    const parents = plan.jobs.flatMap((job) => {
      const children = job.children.filter(({ key }) => copied.has(job.key) || copied.has(key));
      return children.length > 0 ? [{ ...job, children }] : [];
    });
    await copier.attachChildren(parents, jobs);
  }
  for (const target of targets) await target.writeLedger(problems);
  for (const { plan } of targets) await findChanges(plan, problems);
}

/** A pause does not stop producers. */
async function findChanges({ source, ids }: QueuePlan, problems: Problems): Promise<void> {
  const activity = await source.describeActivity();
  if (activity !== undefined) problems.set(source.keyOf('meta'), activity);
  const gone = new Set(ids);
  for (const { id } of await source.listJobs())
    if (!gone.delete(id)) problems.set(source.keyOf(id), 'it was added during the import: stop the producers on Redis');
  for (const id of gone) problems.set(source.keyOf(id), 'it left its Redis queue during the import: remove its copy');
}

function summarize({ source, jobs, schedulers }: QueuePlan, problems: Problems) {
  const copied = jobs.filter(({ key }) => !problems.has(key));
  const counts: Record<string, number> = {};
  for (const { state } of copied) counts[state] = (counts[state] ?? 0) + 1;
  const changes = copied.map(({ id }) => [id, toImportedId(id)] as const).filter(([id, newId]) => id !== newId);
  return {
    name: source.name,
    target: source.toNativeName(),
    jobs: counts,
    schedulers: schedulers.length,
    changed_ids: Object.fromEntries(changes),
  };
}
