/** Finds the two ends of an import. */
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import { bullMQTagOf } from '../../protocol/schema/services/queues/bullmq-format.js';
import { checkCapacity } from './concord-capacity.js';
import { checkJob } from './concord-jobs.js';
import { findConcordQueues } from './concord-source.js';
import { ConcordTarget } from './concord-target.js';
import type { Contents } from './contents.js';
import { noteExcesses } from './copy-plans.js';
import { copyQueues, toProgress } from './copy-queues.js';
import { excludeBrokenFlows } from './flows.js';
import type { CopyOptions } from './options.js';
import { createFindings, type Findings, jobsToCopy, planQueue, type QueuePlan, readSource } from './plan.js';
import type { Job, Source } from './queue-ends.js';
import { RedisKeyIndex } from './redis-keys.js';
import type { RedisServer } from './redis-queues.js';
import { RedisTarget } from './redis-target.js';
import { type CopyReport, readActiveQueues, summarize, toReport } from './report.js';

const NO_CONTENTS: Contents = { listed: [], items: new Map(), busyIds: new Set() };
const NO_HISTORY = {
  entries: [],
  ran: { source: false, target: false },
  issuedId: 0,
  lastOrigin: 'source',
  wasTargetRunning: false,
} as const;

/** In a dry run, `connect` can be undefined or fail. */
export async function importQueues(
  redis: RedisServer,
  connect: (() => Promise<Cluster>) | undefined,
  options: CopyOptions,
  onProgress: (text: string) => void,
): Promise<CopyReport> {
  const { prefix = 'bull', dryRun = false } = options;
  const tag = bullMQTagOf(prefix, redis.db);
  const keys = new RedisKeyIndex(redis, prefix);
  await keys.scan();
  const names = keys.selectQueues(options.queue);
  const sources = names.map((name) => new RedisTarget(redis, prefix, name, keys));
  const notes: string[] = [];
  if (keys.otherPrefixes)
    notes.push(`Redis has other prefixes, which each need an import with --prefix: ${keys.otherPrefixes}`);
  const cluster = await connect?.().catch((error: unknown) => {
    if (!dryRun || !(error instanceof ConcordError)) throw error;
    notes.push(`cannot connect to Concord: ${error.message}`);
    return undefined;
  });
  if (cluster === undefined) return await checkWithoutCluster(sources, tag, options, createFindings(notes), onProgress);
  const server = { cluster, tag };
  const others = options.queue
    ? []
    : (await findConcordQueues(cluster, tag)).found.filter((name) => !names.includes(name));
  if (others.length > 0) notes.push(`these queues exist only on Concord, and stay as they are: ${others.join(', ')}`);
  const ends = sources.map((source) => ({ source, target: new ConcordTarget(server, prefix, source.name) }));
  return await copyQueues({ verb: 'import', ends, options, notes, onProgress, redis, keys });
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
    const contents = await readSource(source, findings, toProgress(onProgress)('reading', source));
    const plan = await planQueue(
      { source, target },
      { source: contents, target: NO_CONTENTS },
      NO_HISTORY,
      options,
      findings,
    );
    noteExcesses(
      source,
      checkCapacity(tag + source.name, {}, jobsToCopy(plan.pairs), [], false),
      findings,
      options.place,
    );
    plans.push(plan);
  }
  await excludeBrokenFlows(plans, findings.problems);
  const active = await readActiveQueues(sources.map((source) => ({ source })));
  return toReport(
    options,
    plans.map((plan) => summarize(plan, tag + plan.source.name, findings)),
    findings,
    { paused: [], active },
  );
}
