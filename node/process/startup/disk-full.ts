/** Ends offline work on a full disk. The state store and the log wait for space, which only a running node can free. */
import type { Scheduler, Timer } from '../../../protocol/platform/env.js';
import { fileError } from '../../environment/callbacks.js';

const POLL_INTERVAL_MS = 100;

/** Awaits a write. If the disk is full, the caller must close the write's target. @throws FileError ENOSPC */
export async function failIfDiskFull(
  scheduler: Pick<Scheduler, 'after'>,
  isDiskFull: () => boolean,
  write: Promise<void>,
): Promise<void> {
  let timer: Timer | undefined;
  const failure = new Promise<never>((_, reject) => {
    const poll = () => {
      if (isDiskFull()) reject(fileError('ENOSPC', 'no space left on device'));
      else timer = scheduler.after(POLL_INTERVAL_MS, poll);
    };
    poll();
  });
  await Promise.race([write, failure]).finally(() => timer?.cancel());
}
