/** Reads both sides of a queue, and plans the changes of the target. Planning changes nothing. */
import { tryOr } from '../platform/control-flow.js';
import { type Contents, readContents } from './contents.js';
import { resolveDuplicates } from './duplicates.js';
import type { CopyOptions } from './options.js';
import { type History, type Pair, pairItems } from './pairs.js';
import type { BySide, Job, OnProgress, Reasons, Source, Target } from './queue-ends.js';
import { keyOf } from './queue-ends.js';
import { alignSchedulers } from './scheduler-pairs.js';

export interface Findings extends Reasons {
  readonly notes: string[];
}

export interface QueuePlan {
  readonly source: Source;
  readonly contents: BySide<Contents>;
  readonly pairs: readonly Pair[];
  readonly ran: BySide<boolean>;
}

const JSON_FIELDS = ['parent', 'progress', 'stacktrace'];

export const createFindings = (notes: readonly string[] = []): Findings => ({
  problems: new Map(),
  leftBehind: new Map(),
  notes: [...notes],
});

export const jobsToCopy = (pairs: readonly Pair[]): Job[] =>
  pairs.flatMap(({ source, winner }) => (winner === 'source' && source?.job) || []);

export async function readSource(source: Source, findings: Findings, onProgress: OnProgress): Promise<Contents> {
  const contents = await readContents(source, findings, onProgress);
  for (const { id, state } of contents.listed) if (state === 'completed') leaveBehind(keyOf(source, id), findings);
  return contents;
}

/** A completed job does not run again, so its problem does not hold up the copy. */
export function leaveBehind(key: string, { problems, leftBehind }: Findings): void {
  const reason = problems.get(key);
  if (reason !== undefined) leftBehind.set(key, reason);
  problems.delete(key);
}

export async function planQueue(
  ends: { readonly source: Source; readonly target: Pick<Target, 'checkJob' | 'system'> },
  contents: BySide<Contents>,
  history: History & { readonly wasTargetRunning: boolean },
  { keep, replace, yes }: CopyOptions,
  findings: Findings,
): Promise<QueuePlan> {
  const { source, target } = ends;
  const { problems, leftBehind } = findings;
  const { pairs, ran } = pairItems(contents, history);
  for (const pair of pairs) {
    // An absence deletes a pending job only if the source is evidently the side in use, and was not just cleaned up.
    const canReplace = pair.entry?.origin === 'source' ? pair.source || ran.source : !history.wasTargetRunning;
    if (!pair.isDisputed || !(keep || (replace && yes && canReplace))) continue;
    pair.winner = keep ? 'target' : 'source';
    pair.isDisputed = false;
  }
  alignSchedulers(pairs, { ...history, ran }, Date.now());
  const check = (job: Job) => {
    if (problems.has(keyOf(source, `repeat:${job.hash['rjk']}`))) return 'its repeatable job is not copied';
    const corrupt = JSON_FIELDS.find(
      (field) => tryOr(() => JSON.parse(job.hash[field] || '0'), undefined) === undefined,
    );
    if (corrupt !== undefined) return `its field ${corrupt} is not JSON: correct that field, or remove the job`;
    try {
      return target.checkJob(job);
    } catch (error) {
      return `it has an invalid value (${(error as Error).message}): remove it`;
    }
  };
  for (const pair of pairs) {
    const job = pair.winner === 'source' ? pair.source?.job : undefined;
    const verdict = job && check(job);
    if (job === undefined || verdict === undefined) continue;
    if (typeof verdict !== 'string')
      leftBehind.set(job.key, `the part of its ${verdict.shortened} that exceeds ${target.system}'s limit`);
    else if (job.state === 'completed') {
      leftBehind.set(job.key, verdict);
      // An earlier copy of the job must still be deleted.
      Object.assign(pair, { source: undefined, isPartial: false });
    } else {
      problems.set(job.key, verdict);
      pair.winner = undefined;
    }
  }
  resolveDuplicates(pairs, contents, ends, leftBehind);
  leftBehind.set(keyOf(source, 'events'), 'the past events of QueueEvents');
  if (await source.hasMetrics()) leftBehind.set(keyOf(source, 'metrics'), 'the counts of getMetrics()');
  return { source, contents, pairs, ran };
}
