/** Finds the states in which a copy could lose or repeat jobs, and which only the user can resolve. */
import type { ErrorCode } from '../../protocol/errors.js';
import { type Item, isPending } from './contents.js';
import type { ImportError } from './import-error.js';
import type { CopyOptions } from './options.js';
import type { Pair } from './pairs.js';
import type { Side } from './queue-ends.js';
import { type Copy, removedItemOf } from './queue-writer.js';

export interface Refusal {
  readonly code?: ErrorCode;
  readonly reason: string;
  readonly remedy: string;
  readonly nextSteps?: ImportError['nextSteps'];
}

export const REPLACING_STEP = ['--prepare', '--replace', '--yes'];
const KEEPING_STEP = ['--prepare', '--keep'];
const NAMED_JOBS_MAX = 10;

export function nameSome(names: readonly string[]): string {
  const more = names.length - NAMED_JOBS_MAX;
  return names.slice(0, NAMED_JOBS_MAX).join(', ') + (more > 0 ? ` and ${more} more` : '');
}

const nameItems = (items: readonly (Item | undefined)[]) =>
  nameSome(items.map((item) => `${item?.scheduler ? 'scheduler ' : ''}${item?.id}`));

export const nameQueue = ({ queue }: Copy, side: Side) => `queue ${queue[side].label} on ${queue[side].system}`;

export function countItems(items: readonly Item[]): string {
  const jobCount = items.filter(({ job }) => job).length;
  return `jobs (${jobCount}) and schedulers (${items.length - jobCount})`;
}

/** Returns what the target still has from before the queue moved to the source and ran there. */
export const findOutdated = ({ pairs, ran }: Copy): Item[] =>
  pairs.flatMap((pair) => (ran.source && pair.entry?.origin === 'target' && removedItemOf(pair)) || []);

const pendingOnlyOn = (side: Side, pairs: readonly Pair[]) =>
  pairs.flatMap((pair) => (!pair.entry && !(pair.source && pair.target) && isPending(pair[side]) && pair[side]) || []);

export function findRefusal(copy: Copy, options: CopyOptions): Refusal | undefined {
  return checkInterruptedCopy(copy) ?? checkIdentity(copy, options) ?? checkDisputes(copy) ?? checkFlows(copy);
}

function checkInterruptedCopy(copy: Copy): Refusal | undefined {
  const { last, states } = copy.queue;
  if (!last?.record.isCopying || states[last.holder].isPaused) return undefined;
  return describeEarlyResume(copy, last.holder);
}

export function describeEarlyResume(copy: Copy, side: Side): Refusal {
  return {
    reason: `${nameQueue(copy, side)} was resumed during an unfinished copy, so a job that has run there and was removed would run again`,
    remedy: 'To accept that, pause the queue and repeat the command.',
  };
}

/** Checks that the two queues are those of the earlier moves. */
function checkIdentity(copy: Copy, { keep, replace, yes }: CopyOptions): Refusal | undefined {
  const { queue, pairs } = copy;
  const { source, target, last, states } = queue;
  const [arriving, own] = [pendingOnlyOn('source', pairs), pendingOnlyOn('target', pairs)];
  if (queue.hasMovedElsewhere('source') && last?.holder !== 'target' && arriving.length > 0 && !(replace && yes))
    return {
      reason: `${nameQueue(copy, 'source')} was moved before, but ${target.system} has no record of that, so these jobs may have run already: ${nameItems(arriving)}`,
      remedy: 'Check the URL and --connect. To copy the jobs again, repeat the command with --replace --yes.',
      nextSteps: [REPLACING_STEP],
    };
  if (keep || own.length === 0) return undefined;
  const remedy = `Check the URL and --connect. To keep these jobs and let them run, repeat the command with --keep. To delete them, obliterate the queue on ${target.system}.`;
  const isExport = target.system === 'Redis';
  // Earlier releases wrote no marker, and their killed copies left no ledger.
  const mayHaveUnrecordedCopies = last
    ? last.holder === 'target' && last.record.isCopying && last.record.rounds === undefined && !states.source.isPaused
    : isExport && states.target.isPaused;
  if (queue.hasMovedElsewhere('target') || mayHaveUnrecordedCopies)
    return {
      reason: `${nameQueue(copy, 'target')} is paused, and has jobs that ${source.system} has no record of and that may have run already: ${nameItems(own)}`,
      remedy,
      nextSteps: [KEEPING_STEP],
    };
  const moved = pairs.filter(({ entry }) => entry?.kind === 'job');
  const isUnrelated =
    isExport &&
    last?.holder === 'source' &&
    !last.record.isMarked &&
    moved.length > 0 &&
    moved.every((pair) => !pair.target);
  const side = queue.replacedSide ?? (isUnrelated ? 'target' : undefined);
  return (
    side && {
      reason: `${nameQueue(copy, side)} is not the queue that the last move came from, so it can be that of another server or database, and only ${target.system} has these jobs: ${nameItems(own)}`,
      remedy,
      nextSteps: [KEEPING_STEP],
    }
  );
}

function checkDisputes(copy: Copy): Refusal | undefined {
  const { queue, pairs, ran } = copy;
  const [source, target] = [queue.source.system, queue.target.system];
  const disputed = pairs.filter(({ isDisputed }) => isDisputed);
  if (disputed.length === 0) return undefined;
  const lists = (['target', 'source'] as const).flatMap((side) => {
    const items = disputed.map((pair) => pair[side]).filter(isPending);
    return items.length > 0 ? [`only ${queue[side].system} would still run ${nameItems(items)}`] : [];
  });
  const isReturn = disputed.some(({ entry }) => entry?.origin === 'target');
  let step = ran.source ? '' : `resume the queue on ${source}, and `;
  if (isReturn && !queue.states.target.isPaused) step = `pause the queue on ${target}, and `;
  return {
    reason: `both sides of queue ${queue.source.name} were used since its last copy: ${lists.join(', and ')}`,
    remedy: `If ${source} is right, ${step}repeat the command with --prepare --replace --yes. If ${target} is right, repeat it with --keep.`,
    nextSteps: [REPLACING_STEP, KEEPING_STEP],
  };
}

function checkFlows(copy: Copy): Refusal | undefined {
  const { source, target } = copy.queue;
  const conflicts = copy.pairs.flatMap((pair) => (pair.conflict ? `${pair.target?.job?.key} ${pair.conflict}` : []));
  if (conflicts.length === 0) return undefined;
  return {
    reason: `flows of ${nameQueue(copy, 'target')} cannot be merged with their changes on ${source.system}: ${nameSome(conflicts)}`,
    remedy: `Let each named flow finish on ${target.system}, which must be resumed for that, and then repeat the command. Removing a flow from either side discards it on both.`,
  };
}

export function checkOutdated(copy: Copy, { replace, yes }: CopyOptions): Refusal | undefined {
  const outdated = findOutdated(copy);
  if (outdated.length === 0 || (replace && yes)) return undefined;
  return {
    code: replace ? 'CONFIRM' : 'WRONG_STATE',
    reason: `${nameQueue(copy, 'target')} still has its earlier ${countItems(outdated)}, which --replace --yes deletes`,
    remedy: 'They would run again, so repeat the command with --replace --yes.',
    nextSteps: [REPLACING_STEP],
  };
}
