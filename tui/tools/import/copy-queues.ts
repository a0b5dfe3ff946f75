/** The steps of an import or export, and its report. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { ImportError } from './import-error.js';
import type { CopyOptions } from './options.js';
import type { Findings, QueuePlan } from './plan.js';
import { excludeBrokenFlows, planQueue, renameJob, toTargetId } from './plan.js';
import type { Excess, Job, OnProgress, Problems, Source, Verb } from './queue-ends.js';
import { COPIED_STATES, keyOf, listJobs } from './queue-ends.js';
import type { TargetQueue } from './target-queue.js';

export type CopyReport = ReturnType<typeof toReport>;
type Progress = (step: string, source: Source) => OnProgress;
type Copy = readonly [queue: TargetQueue, plan: QueuePlan];

const ACTIVE_POLL_MS = 200;

export const createFindings = (notes: string[] = []): Findings => ({
  problems: new Map(),
  leftBehind: new Map(),
  notes,
});

export const toProgress =
  (onProgress: (text: string) => void): Progress =>
  (step, { name }) =>
  (count, total) =>
    onProgress(`${step} ${name}: ${count} of ${total} jobs`);

/** Notes the queues whose jobs can still change. @throws ConcordError WRONG_STATE, unless the call copies nothing */
export async function checkSources(verb: Verb, sources: readonly Source[], options: CopyOptions, notes: string[]) {
  if (options.prepare && !options.dryRun) return;
  const reasons = (await Promise.all(sources.map(describeActivity))).flatMap((text) => text ?? []);
  if (reasons.length > 0 && !options.dryRun)
    throw new ImportError('WRONG_STATE', `nothing was copied: ${reasons.join('; ')}`, `Then repeat the ${verb}.`);
  notes.push(...reasons);
}

export async function copyQueues(
  verb: Verb,
  queues: readonly TargetQueue[],
  options: CopyOptions,
  findings: Findings,
  onProgress: (text: string) => void,
): Promise<CopyReport> {
  checkUnrelated(verb, queues, options, findings.notes);
  checkOutdated(verb, queues, options, findings.notes);
  if (!options.dryRun) for (const queue of queues) await queue.reserveIds();
  if (options.prepare && !options.dryRun) {
    await prepare(queues, onProgress);
    const paused = queues.flatMap(({ target, record }) => (record.wasPaused ? [target.label] : []));
    const summaries = queues.map(({ source, target }) =>
      summarize({ source, jobs: [], schedulers: [] }, target.label, 0, findings),
    );
    return toReport(options, summaries, findings, paused);
  }
  const progress = toProgress(onProgress);
  const copies: Copy[] = [];
  for (const queue of queues)
    copies.push([queue, await planQueue(queue.source, queue.target, findings, progress('reading', queue.source))]);
  await checkPlans(copies, findings);
  const paused: string[] = [];
  const tooLarge = await checkCapacity(copies, findings);
  if (!options.dryRun) {
    if (tooLarge.length > 0)
      throw new ImportError('QUEUE_FULL', `nothing was copied: ${tooLarge.join('; ')}`, `Then repeat the ${verb}.`);
    await copyPlans(verb, copies, findings, progress).catch((error: unknown) => {
      if (error instanceof ConcordError)
        error.message += `; the ${queues[0]?.target.system} queues stay paused until you repeat the ${verb}`;
      throw error;
    });
    for (const queue of queues)
      if (findings.problems.size > 0 || !(await queue.resume())) paused.push(queue.target.label);
  }
  const summaries = copies.map(([{ target, record }, plan]) =>
    summarize(plan, target.label, record.issuedId, findings),
  );
  return toReport(options, summaries, findings, paused);
}

async function describeActivity(source: Source): Promise<string | undefined> {
  const { isPaused, activeCount } = await source.readStatus();
  if (!isPaused)
    return `queue ${source.name} is not paused on ${source.system}: run the step --prepare before the copy, or select other queues with --queue`;
  return activeCount === 0
    ? undefined
    : `queue ${source.name} has active jobs on ${source.system} (${activeCount}): keep a worker running until they have ended`;
}

/** Only the first steps of an export check this, because afterwards the application adds its own jobs to the target. */
function checkUnrelated(verb: Verb, queues: readonly TargetQueue[], options: CopyOptions, notes: string[]): void {
  const names = queues.flatMap(({ target, outdated }) => (outdated.isUnrelated ? [target.label] : []));
  if (verb !== 'export' || names.length === 0) return;
  const reason = `Redis has jobs in ${names.join(', ')}, but none that the import has copied, so it can be another server or database`;
  if (options.dryRun) notes.push(reason);
  else if (options.prepare)
    throw new ImportError(
      'WRONG_STATE',
      `nothing was changed: ${reason}`,
      'Check the URL. If it is correct, pause those Redis queues and import their jobs first.',
    );
}

function checkOutdated(verb: Verb, queues: readonly TargetQueue[], options: CopyOptions, notes: string[]): void {
  const contents = queues
    .filter(({ hasOutdatedJobs }) => hasOutdatedJobs)
    .map(({ target, outdated: { jobIds, schedulerIds } }) => [
      `queue ${target.label} on ${target.system}`,
      `jobs (${jobIds.length}) and schedulers (${schedulerIds.length})`,
    ]);
  const reasons = contents.map(([queue, counts]) => `${queue} still has its earlier ${counts}`);
  if (options.dryRun) notes.push(...reasons.map((reason) => `${reason}, which --replace --yes deletes`));
  if (options.dryRun || reasons.length === 0) return;
  if (options.replace && options.yes) {
    notes.push(...contents.map(([queue, counts]) => `deleted the earlier ${counts} of ${queue}`));
    return;
  }
  throw new ImportError(
    options.replace ? 'CONFIRM' : 'WRONG_STATE',
    `nothing was changed: ${reasons.join('; ')}, which would run again`,
    `To delete them, repeat the ${verb} with --replace --yes.`,
  );
}

/** The records distinguish the user's pauses from these, so all of them precede the first pause of a source. */
async function prepare(queues: readonly TargetQueue[], onProgress: (text: string) => void): Promise<void> {
  for (const queue of queues) await queue.prepare();
  for (const { source } of queues) await source.setPaused(true);
  for (const { source } of queues)
    for (;;) {
      const { activeCount: count } = await source.readStatus();
      if (count === 0) break;
      onProgress(`waiting for the active jobs of ${source.name} (${count}), which need a worker on ${source.system}`);
      await sleep(ACTIVE_POLL_MS);
    }
}

async function checkPlans(copies: readonly Copy[], { problems, notes }: Findings): Promise<void> {
  for (const [{ record, target }, plan] of copies) {
    if (record.issuedId === 0) continue;
    const ids = new Set(plan.listed.map(({ id }) => id));
    plan.jobs = plan.jobs.filter(({ id, key }) => {
      const newId = toTargetId(id, record.issuedId);
      if (newId !== id && ids.has(newId)) problems.set(key, `another job has its new id ${newId}`);
      return !problems.has(key);
    });
    const cause =
      record.issuedId === Number.MAX_SAFE_INTEGER
        ? 'is on nodes before 0.6.0'
        : 'was in use before its ids were reserved';
    notes.push(`${target.label} ${cause}, so an id that your application has stored can name another job`);
  }
  await excludeBrokenFlows(
    copies.map(([, plan]) => plan),
    problems,
  );
}

/** Returns the limits that prevent the copy. */
async function checkCapacity(copies: readonly Copy[], findings: Findings): Promise<string[]> {
  const reasons: string[] = [];
  let earlier: Job[] = [];
  for (const [queue, plan] of copies) {
    const jobs = queue.selectJobs(plan);
    const isRepeat = queue.record.isCopying || queue.hasOutdatedJobs;
    reasons.push(...noteExcesses(plan.source, await queue.target.checkCapacity(jobs, earlier, isRepeat), findings));
    earlier = earlier.concat(jobs);
  }
  return reasons;
}

export function noteExcesses(
  source: Source,
  excesses: readonly Excess[],
  { problems, leftBehind }: Findings,
): string[] {
  const fatal = excesses.flatMap(({ text, isFatal }) => (isFatal ? [text] : []));
  if (fatal.length > 0) problems.set(keyOf(source, 'meta'), fatal.join('; '));
  for (const { text, isFatal } of excesses) if (!isFatal) leftBehind.set(keyOf(source, 'completed'), text);
  return fatal;
}

async function copyPlans(verb: Verb, copies: readonly Copy[], findings: Findings, progress: Progress): Promise<void> {
  const { problems, notes } = findings;
  const starts = copies.flatMap(([{ source, record }]) =>
    record.issuedId > 0 ? [[keyOf(source, ''), record.issuedId] as const] : [],
  );
  const renameKey = (key: string) => {
    const [start = '', issuedId = 0] = starts.find(([other]) => key.startsWith(other)) ?? [];
    return start + toTargetId(key.slice(start.length), issuedId);
  };
  const rename = ({ record }: TargetQueue, jobs: Job[]) =>
    starts.length === 0 ? jobs : jobs.map((job) => renameJob(job, record.issuedId, renameKey));
  for (const [queue] of copies) {
    await queue.prepare();
    await queue.mark({ isCopying: true });
  }
  const copied = new Set<string>();
  for (const [queue, plan] of copies) {
    const { source, target } = queue;
    const selected = queue.selectJobs(plan);
    const earlier = plan.jobs.length - selected.length;
    if (earlier > 0) notes.push(`${target.label}: skipped the jobs that an earlier ${verb} has copied (${earlier})`);
    const jobs = rename(queue, await queue.copySchedulers(plan, selected, notes));
    await target.addJobs(jobs, problems, progress('copying', source));
    await queue.copySettings(plan);
    for (const key of await queue.compare(jobs, findings, progress('comparing', source))) copied.add(key);
  }
  const jobs = new Map(copies.flatMap(([, plan]) => plan.jobs.map((job) => [renameKey(job.key), job] as const)));
  for (const [queue, plan] of copies) {
    // A parent from an earlier copy can have got further children on the source.
    const parents = plan.jobs.flatMap((job) => {
      const children = job.children.filter(({ key }) => copied.has(job.key) || copied.has(key));
      const isComplete = [job, ...children].every(({ key }) => !problems.has(key));
      const isPresent = job.state !== 'completed' || copied.has(job.key);
      return children.length > 0 && isComplete && isPresent ? [{ ...job, children }] : [];
    });
    await queue.target.attachChildren(rename(queue, parents), jobs, problems);
  }
  for (const [queue, plan] of copies) await queue.writeLedger(plan, findings);
  for (const [, plan] of copies) await findChanges(verb, plan, problems);
}

/** A pause does not stop producers. Retention can remove completed jobs at any time. */
async function findChanges(verb: Verb, { source, listed }: QueuePlan, problems: Problems): Promise<void> {
  const activity = await describeActivity(source);
  if (activity !== undefined) problems.set(keyOf(source, 'meta'), activity);
  const gone = new Set(listed.flatMap(({ id, state }) => (state === 'completed' ? [] : [id])));
  for (const { id } of await listJobs(
    source,
    COPIED_STATES.filter((state) => state !== 'completed'),
  ))
    if (!gone.delete(id))
      problems.set(keyOf(source, id), `it was added during the ${verb}: stop the producers on ${source.system}`);
  for (const id of gone)
    problems.set(keyOf(source, id), `it left its ${source.system} queue during the ${verb}: remove its copy`);
}

export function summarize(
  { source, jobs, schedulers }: Pick<QueuePlan, 'source' | 'jobs' | 'schedulers'>,
  target: string,
  issuedId: number,
  { problems }: Findings,
) {
  const copied = jobs.filter(({ key }) => !problems.has(key));
  const counts: Record<string, number> = {};
  for (const { state } of copied) counts[state] = (counts[state] ?? 0) + 1;
  const changes = copied.map(({ id }) => [id, toTargetId(id, issuedId)] as const).filter(([id, newId]) => id !== newId);
  return {
    name: source.label,
    target,
    jobs: counts,
    schedulers: schedulers.length,
    changed_ids: Object.fromEntries(changes),
  };
}

export function toReport(
  { dryRun = false, prepare = false }: CopyOptions,
  queues: ReturnType<typeof summarize>[],
  { problems, leftBehind, notes }: Findings,
  paused: string[],
) {
  const toList = (reasons: Problems) => Array.from(reasons, ([key, reason]) => ({ key, reason }));
  return {
    dry_run: dryRun,
    prepared: prepare && !dryRun,
    queues,
    problems: toList(problems),
    left_behind: toList(leftBehind),
    paused,
    notes,
  };
}
