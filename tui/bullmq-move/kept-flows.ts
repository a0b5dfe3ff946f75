/**
 * Finds the parents that a copy must not replace, because only the target has their current version. Replacing a child
 * would release such a parent for good, so the jobs that it waits for stay too, at every depth.
 */

import { type Item, isPending } from './contents.js';
import { FlowMerge, toRecord } from './flow-merge.js';
import { indexPairs, pendingChildrenOf } from './flows.js';
import { hasSameData } from './job-values.js';
import type { Pair } from './pairs.js';
import { keyOf, mapInBatches, type Problems } from './queue-ends.js';
import type { Copy } from './queue-writer.js';
import { isUnchanged } from './versions.js';

/** The ledger saves a parent's outcomes in one line, which must fit into a cache value. */
const SAVED_OUTCOMES_BYTES_MAX = 128 << 10;

const hasSameContent = ({ job: a }: Item, { job: b }: Item) =>
  hasSameData(a, b) && (a?.hash['progress'] || '0') === (b?.hash['progress'] || '0');

const hasSameTurn = ({ job: a }: Item, { job: b }: Item) =>
  a?.state === b?.state && a?.due === b?.due && Number(a?.hash['priority'] ?? 0) === Number(b?.hash['priority'] ?? 0);

/** True for a waiting parent whose data or progress the target has changed. */
const isUpdatedOnTarget = ({ source, target, winner }: Pair) =>
  winner === 'target' && source && target?.job?.state === 'waiting-children' && !hasSameContent(source, target);

/** Returns the parents on the target that wait, at any depth, for a job that the source has changed or detached. */
function findParentsOfChanges(index: ReadonlyMap<string, Pair>): Set<Pair> {
  const parents = new Set<Pair>();
  for (const parent of index.values()) {
    const awaited = new Set(pendingChildrenOf(parent.source?.job));
    const isChanged = (child: Pair | undefined) => {
      if (child?.winner === undefined || child.isPartial) return false;
      const { entry, source, target, winner } = child;
      if (!source?.job || !target) return winner === 'source';
      if (parent.source && entry && isPending(source) && !awaited.has(source.job.key)) return true;
      if (winner === 'target' || isUnchanged(entry, child, 'source')) return false;
      // A parent that has only got late children can take them in place.
      return source.job.state !== 'waiting-children' || !hasSameTurn(source, target) || !hasSameContent(source, target);
    };
    if (pendingChildrenOf(parent.target?.job).some((key) => isChanged(index.get(key)))) parents.add(parent);
  }
  // The loop also visits the pairs that it adds.
  for (const { target } of parents) {
    const parent = index.get(target?.job?.hash['parentKey'] ?? '');
    if (parent) parents.add(parent);
  }
  return parents;
}

function isIrreplaceable(pair: Pair, merge: FlowMerge): boolean {
  const { source, target, winner, isPartial } = pair;
  if (!target?.job?.children.length || !isPending(target) || winner === undefined) return false;
  if (winner === 'source' && isPartial) return false;
  if (!source) return winner === 'target';
  if (winner === 'target' && target.started > source.started) return true;
  const outcomes = merge.findUniqueOutcomes(pair);
  return (
    outcomes.some(({ omitted }) => omitted) || Buffer.byteLength(JSON.stringify(outcomes)) > SAVED_OUTCOMES_BYTES_MAX
  );
}

/**
 * Returns the jobs whose flow on the target reaches into a queue that is not copied, as after `obliterate()` on the
 * source. If the source has the link too, `excludeBrokenFlows` reports it.
 */
async function findOutwardLinks(copies: readonly Copy[]): Promise<Pair[]> {
  const starts = copies.map(({ source }) => keyOf(source, ''));
  const isOutside = (key: string) => !starts.some((start) => key.startsWith(start));
  const found: Pair[] = [];
  for (const { queue, pairs } of copies)
    await mapInBatches(pairs, async (pair) => {
      const job = pair.target?.job;
      if (!job || !pair.source || pair.winner === undefined || job.state === 'completed') return;
      const parentKey = toRecord(job)?.standing === 'unprocessed' ? job.hash['parentKey'] : undefined;
      for (const key of pendingChildrenOf(job)
        .concat(parentKey ?? [])
        .filter(isOutside))
        if (!(await queue.source.isUnfinished(key)) && (await queue.target.isUnfinished(key))) {
          found.push(pair);
          return;
        }
    });
  return found;
}

/** Returns the pairs whose job stays on the target. Sets `conflict` if that would undo a run on the source. */
export async function keepIrreplaceableFlows(copies: readonly Copy[], leftBehind: Problems): Promise<Set<Pair>> {
  const [index, merge] = [indexPairs(copies, 'target'), new FlowMerge(copies)];
  const kept = new Set([...index.values()].filter((pair) => isIrreplaceable(pair, merge)));
  for (const pair of await findOutwardLinks(copies)) kept.add(pair);
  // An update of a parent alone does not justify losing the source's changes of its descendants.
  const [updated, outdated] = [[...index.values()].filter(isUpdatedOnTarget), findParentsOfChanges(index)];
  for (const pair of updated) if (!outdated.has(pair)) kept.add(pair);
  // The loop also visits the pairs that it adds.
  for (const pair of kept) {
    const { source, target } = pair;
    if (pair.winner === 'source' && !pair.isPartial && source?.job && target) {
      if (source.started > target.started || isPending(source) !== isPending(target))
        pair.conflict = 'has other attempts on the source, but its flow needs the version on the target';
      else if (!hasSameContent(source, target) || (!hasSameTurn(source, target) && !source.job.children.length))
        leftBehind.set(
          source.job.key,
          'the changes of its data, progress, delay and priority, because the target keeps its flow',
        );
      Object.assign(pair, { winner: 'target', targetId: target.id });
    }
    if (target?.job?.state !== 'waiting-children') continue;
    for (const key of pendingChildrenOf(target.job)) {
      const child = index.get(key);
      const job = child?.winner && child[child.winner]?.job;
      // A child that has ended on the source must release its parent.
      if (child && job && toRecord(job)?.standing === 'unprocessed') kept.add(child);
    }
  }
  for (const pair of updated)
    if (!kept.has(pair) && pair.source?.job)
      leftBehind.set(
        pair.source.job.key,
        "the target's changes of its data and progress, because its flow is copied again",
      );
  return kept;
}
