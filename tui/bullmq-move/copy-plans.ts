/** Plans the copy of all selected queues, and checks it against the target's limits. */

import { DEFAULT_PLACE } from '../syntax/advice.js';
import { describeLostCopies } from './cancellation.js';
import { identityOf, readContents } from './contents.js';
import { FlowMerge } from './flow-merge.js';
import { excludeBrokenFlows, replaceWholeFlows } from './flows.js';
import { keepIrreplaceableFlows } from './kept-flows.js';
import type { Entry } from './ledger.js';
import type { CopyOptions } from './options.js';
import { schedulerOfRun } from './pairs.js';
import { createFindings, type Findings, jobsToCopy, planQueue, readSource } from './plan.js';
import type { Excess, Job, Side, Source } from './queue-ends.js';
import { keyOf, otherSide } from './queue-ends.js';
import { type Copy, type Progress, removedItemOf } from './queue-writer.js';
import { countItems, findOutdated, nameQueue, nameSome } from './refusals.js';
import type { TargetQueue } from './target-queue.js';

export async function planCopies(
  queues: readonly TargetQueue[],
  options: CopyOptions,
  findings: Findings,
  progress: Progress,
): Promise<Copy[]> {
  const copies: Copy[] = [];
  for (const queue of queues) {
    const { ran, issuedId, lastOrigin, replacedSide } = queue;
    const [source, target] = await Promise.all([
      readSource(queue.source, findings, progress('reading', queue.source)),
      readContents(queue.target, createFindings(), progress('checking', queue.target)),
    ]);
    const contents = { source, target };
    const has = (side: Side, entry: Entry) => contents[side].items.has(identityOf(entry, entry.ids[side]));
    // A job that another queue lacks has not ended.
    const entries = queue.entries.filter(
      (entry) => !replacedSide || has(replacedSide, entry) || !has(otherSide(replacedSide), entry),
    );
    const history = { entries, ran, issuedId, lastOrigin, wasTargetRunning: !queue.states.target.isPaused };
    copies.push({ ...(await planQueue(queue, contents, history, options, findings)), queue });
  }
  replaceWholeFlows(copies, await keepIrreplaceableFlows(copies, findings.leftBehind));
  await excludeBrokenFlows(copies, findings.problems);
  const merge = new FlowMerge(copies);
  for (const { pairs } of copies) for (const pair of pairs) pair.conflict ??= merge.findConflict(pair);
  return copies;
}

/** Returns the limits that prevent the copy. */
export async function checkCapacities(
  copies: readonly Copy[],
  findings: Findings,
  place = DEFAULT_PLACE,
): Promise<string[]> {
  const reasons: string[] = [];
  let earlier: Job[] = [];
  for (const { queue, source, pairs } of copies) {
    const jobs = jobsToCopy(pairs.filter(({ target }) => target === undefined));
    const makesRoom = pairs.some((pair) => !pair.source && removedItemOf(pair));
    const excesses = await queue.target.checkCapacity(makesRoom ? jobsToCopy(pairs) : jobs, earlier, makesRoom);
    reasons.push(...noteExcesses(source, excesses, findings, place));
    earlier = earlier.concat(jobs);
  }
  return reasons;
}

export function noteExcesses(
  source: Source,
  excesses: readonly Excess[],
  { problems, leftBehind }: Findings,
  place = DEFAULT_PLACE,
): string[] {
  const fatal = excesses.flatMap(({ text, isFatal }) => (isFatal ? [place.render(text)] : []));
  if (fatal.length > 0) problems.set(keyOf(source, 'meta'), fatal.join('; '));
  for (const { text, isFatal } of excesses)
    if (!isFatal) leftBehind.set(keyOf(source, 'completed'), place.render(text));
  return fatal;
}

/** Returns the report's notes on what a plan does besides copying. */
export function describePlan(copy: Copy, isDone: boolean): string[] {
  const { queue, pairs } = copy;
  const { source, target, issuedId } = queue;
  const notes: string[] = [];
  const [deleted, kept, skipped] = isDone
    ? ['deleted', 'kept', 'skipped']
    : ['would delete', 'would keep', 'would skip'];
  const jobs = pairs.filter((pair) => (pair.source ?? pair.target)?.job && !schedulerOfRun(pair.source ?? pair.target));
  const note = (text: string, selected: typeof pairs) => {
    if (selected.length > 0)
      notes.push(`${target.label}: ${text}: ${nameSome(selected.map(({ targetId }) => targetId))}`);
  };
  const lost = describeLostCopies(copy);
  if (lost !== undefined) notes.push(`${lost}; such a job runs again unless you remove it`);
  const outdated = findOutdated(copy);
  if (outdated.length > 0 && isDone)
    notes.push(`deleted the earlier ${countItems(outdated)} of ${nameQueue(copy, 'target')}`);
  if (outdated.length === 0)
    note(
      `${deleted} the copies of jobs that ${source.system} no longer has`,
      jobs.filter((pair) => pair.entry && !pair.source && removedItemOf(pair)),
    );
  note(
    `${skipped} the jobs that were copied before, and have since left ${target.system}`,
    jobs.filter((pair) => pair.entry && pair.winner === 'target' && !pair.target),
  );
  if (queue.last?.holder !== 'target')
    note(
      `${kept} the jobs that only ${target.system} has`,
      jobs.filter((pair) => !pair.source && pair.winner === 'target'),
    );
  note(
    `${kept} its own schedulers`,
    pairs.filter((pair) => !pair.entry && pair.source && pair.position === 'target'),
  );
  if (
    issuedId > 0 ||
    jobs.some((pair) => pair.winner === 'source' && pair.source && pair.source.id !== pair.targetId)
  ) {
    notes.push(
      `${target.label} was in use before its ids were reserved, so an id that your application has stored can name another job`,
    );
  }
  return notes;
}
