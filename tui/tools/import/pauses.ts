/** Pauses and resumes the two sides of a move. */
import { setTimeout as sleep } from 'node:timers/promises';
import { withTimeout } from '../../platform/control-flow.js';
import { ImportError } from './import-error.js';
import { mapInBatches, type Source } from './queue-ends.js';
import { nameSome } from './refusals.js';
import type { TargetQueue } from './target-queue.js';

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

/** Resumes the source unless the user has paused the queue. The copies stay on the paused target. */
export async function cancelMove(queue: TargetQueue): Promise<void> {
  const resumes = queue.record.hasPausedSource || !queue.record.wasPaused;
  // The source comes first, because the target can be what has failed.
  if (resumes) await queue.source.setPaused(false);
  const marking = queue.mark({ isCancelled: true, ran: { ...queue.ran, source: queue.ran.source || resumes } });
  await withTimeout(marking, PATIENCE_MS, () => {});
}

/** Resumes the target, unless the user has paused the queue. */
export async function finishMove(queue: TargetQueue): Promise<void> {
  if (!queue.record.wasPaused) await queue.target.setPaused(false);
  await queue.mark({ isDone: true, isPreparing: false, hasPausedSource: false });
}

/** After a failure, resumes the side that was in use, if that is safe. The report shows what has stayed paused. */
export async function undoPauses(
  queues: readonly TargetQueue[],
  isPreparing: boolean,
  isWriting = false,
): Promise<void> {
  await Promise.allSettled(
    queues.map(async (queue) => {
      const { record, states, source } = queue;
      if (isPreparing && record.isPreparing) await cancelMove(queue);
      else if (
        !isWriting &&
        queue.ran.target &&
        !states.target.isPaused &&
        !record.isCopying &&
        (await source.readStatus()).isPaused
      )
        await finishMove(queue);
    }),
  );
}
