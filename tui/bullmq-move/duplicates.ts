/** Resolves the different jobs that have got the same job id or deduplication id on the two sides. */
import { GENERATED_ID } from '../../protocol/schema/services/queues/bullmq.js';
import { type Contents, type Item, identityOf, isPending } from './contents.js';
import type { Pair } from './pairs.js';
import type { BySide, Problems, QueueEnd } from './queue-ends.js';

const isGenerated = (id: string) => GENERATED_ID.test(id.replace(/^(redis-|concord-)+/, ''));
export const isInFlow = ({ job }: Item) => job?.hash['parentKey'] !== undefined || Boolean(job?.children.length);
const hasStarted = (item: Item) => item.started > 0 || !isPending(item);

/** Returns the deduplication id that the job holds on its side. */
function heldIdOf({ id, job }: Item, { items }: Contents): string | undefined {
  const dedupId = job?.hash['deid'];
  return dedupId && items.get(identityOf({ kind: 'dedup' }, dedupId))?.dedup?.jobId === id ? dedupId : job?.dedup;
}

/** True if one queue would have kept `job` instead of `rival`. A job that has started, or is in a flow, must stay. */
function precedes(job: Item, rival: Item, replaces: boolean): boolean {
  if (hasStarted(rival) || isInFlow(rival)) return false;
  return hasStarted(job) || isInFlow(job) || (job.timestamp ?? 0) < (rival.timestamp ?? 0) !== replaces;
}

/** Two jobs with a generated id are unrelated, so one gets a new id. Of two others, only one stays, as in one queue. */
export function resolveDuplicates(
  pairs: readonly Pair[],
  contents: BySide<Contents>,
  ends: BySide<Pick<QueueEnd, 'system'>>,
  leftBehind: Problems,
): void {
  const [rivalById, rivalByDedupId] = [new Map<string, Pair>(), new Map<string | undefined, Pair>()];
  for (const pair of pairs)
    if (pair.target?.job && pair.winner !== 'source') {
      rivalById.set(pair.target.id, pair);
      if (!pair.source) rivalByDedupId.set(heldIdOf(pair.target, contents.target), pair);
    }
  rivalByDedupId.delete(undefined);
  const pairByDedupId = new Map(pairs.filter(({ source }) => source?.dedup).map((pair) => [pair.source?.id, pair]));
  const copied = pairs.filter(({ source, winner }) => source?.job && winner === 'source');
  // A job that the target already has keeps its id there.
  const ownerById = new Map(
    [...copied, ...copied.filter(({ target, targetId }) => target?.id === targetId)].map((pair) => [
      pair.targetId,
      pair,
    ]),
  );
  const isTaken = (id: string) => rivalById.has(id) || contents.target.busyIds.has(id);

  function keepOne(pair: Pair, rival: Pair | undefined, subject: string, replaces: boolean): void {
    const wins =
      rival?.winner !== undefined && !rival.source && precedes(pair.source as Item, rival.target as Item, replaces);
    const [loser, side] = wins ? [rival, 'target' as const] : [pair, 'source' as const];
    loser.winner = wins ? 'source' : 'target';
    const reason = `this job on ${ends[side].system} is a duplicate, because the other side has a job with its ${subject}`;
    leftBehind.set(loser[side]?.job?.key ?? '', reason);
  }

  for (const pair of copied) {
    const source = pair.source as Item;
    if (isGenerated(pair.targetId)) {
      while (isTaken(pair.targetId) || (ownerById.get(pair.targetId) ?? pair) !== pair)
        pair.targetId = `${ends.source.system.toLowerCase()}-${pair.targetId}`;
      ownerById.set(pair.targetId, pair);
    } else if (isTaken(pair.targetId)) {
      keepOne(pair, rivalById.get(pair.targetId), 'job id', false);
      continue;
    }
    const dedupId = heldIdOf(source, contents.source);
    const rival = pair.target ? undefined : rivalByDedupId.get(dedupId);
    const rivals = [source, rival?.target as Item];
    if (rival?.winner !== 'target' || rivals.some(isInFlow) || rivals.every(hasStarted)) continue;
    keepOne(pair, rival, 'deduplication id', source.job?.opts.deduplication?.replace === true);
    // The job that stays must keep the id, or the repeat of a killed step would not find the duplicate.
    const idPair = pairByDedupId.get(dedupId);
    if (idPair && pair.winner === 'target') idPair.winner = 'target';
  }
}
