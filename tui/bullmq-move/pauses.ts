/** Pauses and resumes the two sides of a move. */
import { setTimeout as sleep } from 'node:timers/promises';
import { withTimeout } from '../platform/control-flow.js';
import { checkCancellation } from './cancellation.js';
import { ImportError } from './import-error.js';
import { type ActiveQueues, mapInBatches, type Source } from './queue-ends.js';
import type { Copy } from './queue-writer.js';
import { nameSome } from './refusals.js';
import type { TargetQueue } from './target-queue.js';

/** How far a step has come, which decides what its failure can undo. */
export interface StepState {
  /** True while the step has changes that it has not undone. */
  hasEffect: boolean;
  /** True once the step can have changed jobs on the target. */
  hasCopied: boolean;
  /** Stays true after an interruption if a server has not responded. */
  isWriting: boolean;
}

const FINISHED = { isDone: true, isPreparing: false, hasPausedSource: false };
const ACTIVE_POLL_MS = 200;
/** How long a failed step waits for a side that may be down, if the result is not essential. */
export const PATIENCE_MS = 5000;

/** Returns why the source's jobs can still run, or undefined. */
export async function describeActivity(source: Source): Promise<string | undefined> {
  if (!(await source.readStatus()).isPaused) return `queue ${source.name} is not paused on ${source.system}`;
  const ids = await source.listActiveIds();
  return ids.length === 0 ? undefined : `queue ${source.name} has active jobs on ${source.system} (${nameSome(ids)})`;
}

/** @throws ConcordError WRONG_STATE if jobs are still active after `wait_ms` */
export async function pauseSources(
  queues: readonly TargetQueue[],
  wait_ms: number,
  onProgress: (text: string) => void,
): Promise<void> {
  await mapInBatches(queues, ({ source }) => source.setPaused(true));
  const deadline = performance.now() + wait_ms;
  for (;;) {
    const reasons = (await mapInBatches(queues, ({ source }) => describeActivity(source))).filter(Boolean).join('; ');
    if (reasons === '') return;
    if (performance.now() >= deadline)
      throw new ImportError(
        'WRONG_STATE',
        `nothing was copied: after ${wait_ms / 1000} s, ${reasons}`,
        'A job that awaits another job cannot end while the queues are paused: repeat the command when no such job runs. For long jobs, raise --wait.',
        { nextSteps: [['--prepare', '--wait', `${Math.ceil(wait_ms / 6000)}m`]] },
      );
    onProgress(`waiting: ${reasons}`);
    await sleep(ACTIVE_POLL_MS);
  }
}

const ownsSourcePause = ({ record }: TargetQueue) => record.hasPausedSource || !record.wasPaused;

/** True if `--cancel` would resume a queue, unless the application has changed jobs on the target. */
export function canCancel(queues: readonly TargetQueue[], active: ActiveQueues): boolean {
  const runs = ({ system, name }: Source) => active[system === 'Redis' ? 'redis' : 'concord']?.includes(name);
  return (
    !queues.some(({ ran, record, target }) => ran.target || (record.isCopying && runs(target))) &&
    queues.some((queue) => queue.isMoving && ownsSourcePause(queue) && !runs(queue.source))
  );
}

/** Resumes the source unless the user has paused the queue. The copies stay on the paused target. */
export async function cancelMove(queue: TargetQueue): Promise<void> {
  const resumes = ownsSourcePause(queue);
  // The source comes first, because the target can be what has failed.
  if (resumes) await queue.source.setPaused(false);
  const marking = queue.mark({ isCancelled: true, ran: { ...queue.ran, source: queue.ran.source || resumes } });
  await withTimeout(marking, PATIENCE_MS, () => {});
}

/** Resumes the target, unless the user has paused the queue. */
export async function finishMove(queue: TargetQueue): Promise<void> {
  if (!queue.record.wasPaused) await queue.target.setPaused(false);
  await queue.mark(FINISHED);
}

/**
 * After a failure, resumes the sides that were in use, where that is safe. `copies` has the plans from before the pause.
 * Returns true if the step has left no pause and no copy.
 */
export async function undoPauses(copies: readonly Copy[], isPreparing: boolean, state: StepState): Promise<boolean> {
  const isCancellable = !copies.some(checkCancellation);
  const results = await Promise.allSettled(
    copies.map(({ queue }) => {
      const { record, states } = queue;
      // The application can have moved since a killed step, so that step's pause ends only if --cancel would end it.
      const endsEarlierPause = record.isPreparing === true && record.hasPausedSource === true && isCancellable;
      return undoQueue(queue, isPreparing && (!states.source.isPaused || endsEarlierPause), { ...state });
    }),
  );
  return results.every((result) => result.status === 'fulfilled' && result.value);
}

async function undoQueue(queue: TargetQueue, resumesSource: boolean, state: StepState): Promise<boolean> {
  const { source, target, states, last } = queue;
  const { hasCopied, isWriting } = state;
  // A queue's record precedes its pause.
  if (!queue.isMoving) return true;
  if (resumesSource && (hasCopied || states.target.isPaused) && (await isKnownToRun(target))) return false;
  if (hasCopied || isWriting) {
    const canContinue = !isWriting && queue.ran.target && !states.target.isPaused && !queue.record.isCopying;
    if (resumesSource) await cancelMove(queue);
    else if (canContinue && !(await isKnownToRun(source))) await finishMove(queue);
    return false;
  }
  // Either side can be what has failed, and must not keep the other one paused.
  const resumes = await Promise.allSettled([
    resumesSource && cancelMove(queue),
    !states.target.isPaused && withTimeout(target.setPaused(false), PATIENCE_MS, failUndo),
  ]);
  if (resumes.some(({ status }) => status === 'rejected')) return false;
  if (last?.holder === 'target' && last.record.isDone) await queue.mark({ ...FINISHED, isCancelled: false });
  return true;
}

function failUndo(): never {
  throw new Error('the target did not respond');
}

function isKnownToRun(end: Source): Promise<boolean> {
  const reading = end.readStatus().then(({ isPaused }) => !isPaused);
  return withTimeout(reading, PATIENCE_MS, () => false).catch(() => false);
}
