/**
 * Decides which side has the current version of an item, by comparing both with the ledger's entry. `ran` says which
 * sides have been resumed since the copy.
 */
import { type Item, isPending } from './contents.js';
import { isSameVersion, wasFinished, wasPending } from './fingerprints.js';
import type { Entry } from './ledger.js';
import { type BySide, otherSide, SIDES, type Side } from './queue-ends.js';

export type Versions = BySide<Item | undefined>;

const wasCopiedFinished = ({ fingerprints, origin }: Entry) => wasFinished(fingerprints[origin]);

export const isUnchanged = (entry: Entry | undefined, versions: Versions, side: Side) =>
  entry !== undefined && isSameVersion(entry.fingerprints[side], versions[side]?.fingerprint);

/** True if the job has finished on `side` since the copy, which proves that the queue was resumed there. */
export function hasFinishedSince(entry: Entry, versions: Versions, side: Side): boolean {
  // An intent has only the original's fingerprint, and the copy began in the same state.
  const recorded = entry.fingerprints[entry.isSettled ? side : entry.origin];
  return wasPending(recorded) && versions[side] !== undefined && !isPending(versions[side]);
}

/** If the result lacks the item, the item has ended or was removed. */
export function chooseSide(entry: Entry, versions: Versions, ran: BySide<boolean>): Side {
  if (!entry.isSettled) return chooseAfterInterruption(entry, versions, ran);
  const hasChanged = (side: Side) =>
    entry.fingerprints[side] === 'unrecorded' ? ran[side] : !isUnchanged(entry, versions, side);
  const { source, target } = versions;
  if (source === undefined || target === undefined) {
    const item = source ?? target;
    if (item === undefined) return 'target';
    const holder = source ? 'source' : 'target';
    const isRenewed = item.job ? wasCopiedFinished(entry) && isPending(item) : hasChanged(holder);
    if (isRenewed) return holder;
    if (ran.source && entry.origin === 'source' && !isPending(item)) return 'source';
    // Users clean up the side that they have left. That must not remove anything from a side that is in use.
    return ran[holder] ? holder : otherSide(holder);
  }
  if (hasChanged('source') !== hasChanged('target')) return hasChanged('source') ? 'source' : 'target';
  // `retry()` resets a job's start.
  if (wasCopiedFinished(entry) && isPending(source) !== isPending(target))
    return isPending(source) ? 'source' : 'target';
  if (hasChanged('source') && source.started !== target.started)
    return source.started > target.started ? 'source' : 'target';
  // Equal jobs are copied again from a side that has run, because their order can have changed.
  return ran.source ? 'source' : 'target';
}

/** The original counts, unless the user has put the incomplete copy to use. */
function chooseAfterInterruption(entry: Entry, versions: Versions, ran: BySide<boolean>): Side {
  const [from, to] = [entry.origin, otherSide(entry.origin)];
  const [original, copy] = [versions[from], versions[to]];
  if (isUnchanged(entry, versions, to)) return to;
  if (copy === undefined || !ran[to]) return from;
  return (original ? copy.started > original.started : entry.fingerprints[from] !== 'unmatched') ? to : from;
}

/** True if one side would run the item, and only the user knows whether the other side's end of it counts. */
export function isDisputed(entry: Entry, versions: Versions, ran: BySide<boolean>): boolean {
  const { source, target } = versions;
  const isForward = entry.origin === 'source';
  if (!entry.isSettled || wasCopiedFinished(entry) || isPending(source) === isPending(target)) return false;
  // A job that has finished on the target can have run in a rehearsal.
  if (SIDES.every((side) => ran[side])) return !source || !target || (isForward && isPending(source));
  const mayHaveRun = entry.fingerprints.source === 'unrecorded' && source?.job?.state === 'completed';
  return isForward && ran.target && (source === undefined || mayHaveRun);
}
