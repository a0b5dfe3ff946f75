/** Keeps flows whole. A part of a flow would wait forever or run too early. */
import { isPending } from './contents.js';
import type { Pair } from './pairs.js';
import { jobsToCopy, type QueuePlan } from './plan.js';
import type { Job, Problems, Side, Source } from './queue-ends.js';
import { keyOf, listJobs, mapInBatches, SIDES, UNFINISHED_STATES } from './queue-ends.js';
import { isUnchanged } from './versions.js';

/** Why a flow is postponed. Without `lostKey`, the application has only changed the flow while it was read. */
interface FlowGap {
  readonly lostKey?: string | undefined;
}

export const pendingChildrenOf = (job: Job | undefined) =>
  job?.children.flatMap(({ key, standing }) => (standing === 'unprocessed' ? [key] : [])) ?? [];

const relativesOf = (job: Job | undefined) =>
  job ? [job.hash['parentKey'] ?? [], ...job.children.map(({ key }) => key)].flat() : [];

/** Returns the pairs by the key of their job on one side. */
export function indexPairs(plans: readonly QueuePlan[], side: Side): Map<string, Pair> {
  const index = new Map<string, Pair>();
  for (const { pairs } of plans) for (const pair of pairs) if (pair[side]?.job) index.set(pair[side].job.key, pair);
  return index;
}

/**
 * Removing a job cuts its links and can release its parent, so the other jobs of its flow are replaced with it, except
 * for the `kept` ones.
 */
export function replaceWholeFlows(plans: readonly QueuePlan[], kept: ReadonlySet<Pair>): void {
  const index = { source: indexPairs(plans, 'source'), target: indexPairs(plans, 'target') };
  const replaced = new Set(
    plans.flatMap(({ pairs }) => pairs.filter((pair) => pair.winner === 'source' && !(pair.isPartial && pair.target))),
  );
  // The loop also visits the pairs that it adds.
  for (const pair of replaced)
    for (const side of SIDES)
      for (const key of relativesOf(pair[side]?.job)) {
        const other = index[side].get(key);
        if (other?.winner === undefined || !other.source || !other.target || kept.has(other)) continue;
        const isWaitingParent =
          key === pair[side]?.job?.hash['parentKey'] &&
          isPending(other.target) &&
          other.target.started <= other.source.started;
        if (other.winner === 'source' || isWaitingParent || isUnchanged(other.entry, other, 'target'))
          replaced.add(Object.assign(other, { winner: 'source', isPartial: false }));
      }
}

/** Postpones the flows that lack a job. If the application has only changed one meanwhile, that is no problem yet. */
export async function excludeBrokenFlows(plans: readonly QueuePlan[], problems: Problems): Promise<void> {
  const pairByKey = indexPairs(plans, 'source');
  const isMissing = (key: string) => {
    const pair = pairByKey.get(key);
    return pair?.winner === undefined || pair.source?.job?.state === 'completed';
  };
  const busyKeys = new Set(
    plans.flatMap(({ source, contents }) => Array.from(contents.target.busyIds, (id) => keyOf(source, id))),
  );
  let current: Promise<Set<string>> | undefined;
  const hasAppeared = async (source: Source, key: string) => {
    current ??= listUnfinishedKeys(plans.map((plan) => plan.source));
    return !problems.has(key) && (await current).has(key) && (await source.isUnfinished(key));
  };
  /** Returns undefined for a whole flow. */
  async function findCause(source: Source, job: Job): Promise<FlowGap | undefined> {
    const missing = pendingChildrenOf(job).filter(isMissing);
    const lost: string[] = [];
    for (const key of missing) if (!(await hasAppeared(source, key))) lost.push(key);
    const [reread] = lost.length > 0 ? await source.readJobs([job], pendingChildrenOf, new Map(), () => {}) : [];
    const awaited = new Set(reread);
    if (missing.length > 0) return { lostKey: lost.find((key) => awaited.has(key)) };
    // A child that is active on the target cannot be linked to a new copy of its parent.
    if (pendingChildrenOf(pairByKey.get(job.key)?.target?.job).some((key) => busyKeys.has(key))) return {};
    const { parentKey } = job.hash;
    if (parentKey === undefined || !isMissing(parentKey)) return undefined;
    if (await hasAppeared(source, parentKey)) return {};
    return (await source.isUnfinished(parentKey)) ? { lostKey: parentKey } : undefined;
  }
  const causes = new Map<string, FlowGap>();
  for (const { source, pairs } of plans)
    await mapInBatches(jobsToCopy(pairs), async (job) => {
      const cause = job.state === 'completed' ? undefined : await findCause(source, job);
      if (cause !== undefined) causes.set(job.key, cause);
    });
  // The loop also visits the entries that it adds.
  for (const [key, cause] of causes) {
    const pair = pairByKey.get(key) as Pair;
    pair.winner = undefined;
    if (cause.lostKey !== undefined)
      problems.set(
        key,
        `its flow needs ${cause.lostKey}, which is missing or not copied: copy all queues of a flow together, within one prefix, or remove the flow`,
      );
    for (const other of relativesOf(pair.source?.job))
      if (pairByKey.get(other)?.winner === 'source' && !causes.has(other)) causes.set(other, cause);
  }
}

async function listUnfinishedKeys(sources: readonly Source[]): Promise<Set<string>> {
  const keys = new Set<string>();
  for (const source of sources) {
    // A job can start or end an attempt during the listing.
    const before = await source.listActiveIds();
    const listed = (await listJobs(source, UNFINISHED_STATES)).map(({ id }) => id);
    for (const id of [...before, ...listed, ...(await source.listActiveIds())]) keys.add(keyOf(source, id));
  }
  return keys;
}

/** Gives a job and its links to other jobs their ids on the target. `renameKey` does that for the key of any job. */
export function renameJob(job: Job, id: string, renameKey: (key: string) => string): Job {
  const renameLink = <T extends { id: string }>(link: T, queueKey: string): T => ({
    ...link,
    id: renameKey(`${queueKey}:${link.id}`).slice(queueKey.length + 1),
  });
  const { hash, opts } = job;
  const parent = JSON.parse(hash['parent'] || 'null');
  return {
    ...job,
    id,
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
