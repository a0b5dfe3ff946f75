/** Decides whether a move can be cancelled. That resumes the source as it is, so the target must have nothing newer. */
import { isPending } from './contents.js';
import { hasSameData } from './job-values.js';
import { itemOf, type Pair, schedulerOfRun } from './pairs.js';
import type { Copy } from './queue-writer.js';
import { checkOutdated, nameQueue, nameSome, type Refusal } from './refusals.js';
import { isUnchanged } from './versions.js';

function isNewerOnTarget(pair: Pair): boolean {
  const { entry, source, target, winner, isPartial } = pair;
  if (!itemOf(pair)?.job || schedulerOfRun(itemOf(pair)) !== undefined) return false;
  if (!isPending(source) && !isPending(target)) return false;
  if (winner === 'target') return !(source && entry?.isSettled && isUnchanged(entry, pair, 'target'));
  if (!isPartial || !source || !target) return false;
  // A killed step has recorded no fingerprint of its copy, and the copy can still lack its links.
  return (
    target.started > source.started || isPending(target) !== isPending(source) || !hasSameData(target.job, source.job)
  );
}

function describeNewerJobs(copy: Copy): string | undefined {
  const { busyIds, listed } = copy.contents.target;
  const activeIds = new Set(busyIds);
  for (const { id } of listed) activeIds.delete(id);
  const ids = [...activeIds, ...copy.pairs.filter(isNewerOnTarget).map(({ targetId }) => targetId)];
  if (ids.length === 0) return undefined;
  return `${nameQueue(copy, 'target')} has added, changed or removed jobs: ${nameSome(ids)}`;
}

/** After a killed copy, the ledger cannot distinguish a copy that has run and was removed from one that never arrived. */
export function describeLostCopies(copy: Copy): string | undefined {
  const { record, lastId } = copy.queue.states.target;
  if (record?.idGap === undefined) return undefined;
  const missing = copy.pairs.filter(
    ({ entry, source, target }) => entry?.isSettled === false && isPending(source) && !target,
  );
  const count = Math.min(missing.length, lastId - copy.contents.target.listed.length - record.idGap);
  if (count <= 0) return undefined;
  return `since the unfinished copy, up to ${count} of these jobs can have run on ${copy.queue.target.system} and been removed from queue ${copy.queue.target.label}: ${nameSome(missing.map(({ targetId }) => targetId))}`;
}

export function checkCancellation(copy: Copy): Refusal | undefined {
  const { last, states, source, target } = copy.queue;
  if (last === undefined || (!states.source.isPaused && states.target.isPaused)) return undefined;
  const hasRunningCopies = last.holder === 'target' && copy.ran.target && !states.target.isPaused;
  if (last.record.isCancelled && !hasRunningCopies) return undefined;
  const verb = source.system === 'Redis' ? 'export' : 'import';
  if (last.holder === 'source')
    return {
      reason: `the last move of queue ${source.name} was an ${verb}`,
      remedy: `Finish or cancel that ${verb}, or move the jobs to ${target.system}.`,
      nextSteps: [['--dry-run']],
    };
  const reason = copy.ran.target
    ? `${nameQueue(copy, 'target')} has been resumed, so jobs can have run there`
    : describeNewerJobs(copy);
  const lost = describeLostCopies(copy);
  const preparingSteps = checkOutdated(copy, {})?.nextSteps ?? [['--prepare']];
  if (reason === undefined && lost !== undefined)
    return {
      reason: lost,
      remedy: `Remove the jobs that have run from ${source.system}, or they run again. Then repeat --prepare, and finish or cancel the move.`,
      nextSteps: preparingSteps,
    };
  if (reason === undefined) return undefined;
  return {
    reason,
    remedy: `Finish the move, or bring the jobs back to ${source.system} with the steps of an ${verb}.`,
    nextSteps: copy.queue.record.isPreparing ? preparingSteps : [[]],
  };
}

/** Returns the report's notes on what an accepted cancellation leaves on the target, or cannot check. */
export function describeCancellation(copy: Copy): string[] {
  const { last, source } = copy.queue;
  if (last?.holder !== 'target') return [];
  const newer = describeNewerJobs(copy);
  const notes = newer === undefined ? [] : [`${newer}; ${source.system} does not have these changes`];
  if (last.record.isCopying)
    notes.push(
      `the copy to ${nameQueue(copy, 'target')} was unfinished: if a job was removed there since, even after it had run, it still runs on ${source.system}`,
    );
  return notes;
}
