/** Finds the two ends of an import. */
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { checkCapacity } from './concord-capacity.js';
import { checkJob } from './concord-jobs.js';
import { describeServer, tagOf } from './concord-queue.js';
import { ConcordTarget } from './concord-target.js';
import type { CopyReport } from './copy-queues.js';
import {
  checkSources,
  copyQueues,
  createFindings,
  noteExcesses,
  summarize,
  toProgress,
  toReport,
} from './copy-queues.js';
import type { CopyOptions } from './options.js';
import type { Findings, QueuePlan } from './plan.js';
import { excludeBrokenFlows, planQueue } from './plan.js';
import type { Job, Source } from './queue-ends.js';
import type { RedisServer } from './redis-queues.js';
import { findRedisQueues } from './redis-queues.js';
import { TargetQueue } from './target-queue.js';

/** In a dry run, `connect` can be undefined or fail. */
export async function importQueues(
  redis: RedisServer,
  connect: (() => Promise<Cluster>) | undefined,
  options: CopyOptions,
  onProgress: (text: string) => void,
): Promise<CopyReport> {
  const { prefix = 'bull', dryRun = false, prepare = false } = options;
  const tag = tagOf(prefix, redis.db);
  const { queues: sources, otherPrefixes } = await findRedisQueues(redis, prefix, options.queue);
  const findings = createFindings();
  const { notes } = findings;
  await checkSources('import', sources, options, notes);
  if (otherPrefixes) notes.push(`Redis has other prefixes, which each need an import with --prefix: ${otherPrefixes}`);
  const cluster = await connect?.().catch((error: unknown) => {
    if (!dryRun || !(error instanceof ConcordError)) throw error;
    notes.push(`cannot connect to Concord: ${error.message}`);
    return undefined;
  });
  if (cluster === undefined) return await checkWithoutCluster(sources, tag, options, findings, onProgress);
  const server = await describeServer(cluster, tag, sources[0]?.name ?? '');
  const queues: TargetQueue[] = [];
  for (const source of sources)
    queues.push(await TargetQueue.load(source, new ConcordTarget(server, prefix, source.name), 'import', prepare));
  return await copyQueues('import', queues, options, findings, onProgress);
}

async function checkWithoutCluster(
  sources: readonly Source[],
  tag: string,
  options: CopyOptions,
  findings: Findings,
  onProgress: (text: string) => void,
): Promise<CopyReport> {
  findings.notes.push("only the default limits of a queue were checked: pass --connect to check your cluster's limits");
  const plans: QueuePlan[] = [];
  for (const source of sources) {
    const target = { system: 'Concord', checkJob: (job: Job) => checkJob(job, source.prefix) } as const;
    const plan = await planQueue(source, target, findings, toProgress(onProgress)('reading', source));
    noteExcesses(source, checkCapacity(tag + source.name, {}, plan.jobs, [], false), findings);
    plans.push(plan);
  }
  await excludeBrokenFlows(plans, findings.problems);
  return toReport(
    options,
    plans.map((plan) => summarize(plan, tag + plan.source.name, 0, findings)),
    findings,
    [],
  );
}
