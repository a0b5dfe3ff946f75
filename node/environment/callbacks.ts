/** Callback types and helpers. A node uses no promises, because its logic must not depend on when promises run. */
import { constants } from 'node:os';

/** Receives an error, or null and the result of an asynchronous call. Called exactly once, and never synchronously. */
export type Callback<T = void> = (error: FileError | null, value: T) => void;

/** An operating system error. `code` is its name, such as ENOENT, EEXIST, ENOSPC or EIO. */
export interface FileError extends Error {
  readonly code?: string | undefined;
  /** The negated error number, if the error comes from Node.js. */
  readonly errno?: number | undefined;
}

export function fileError(code: string, message: string): FileError {
  return Object.assign(new Error(message), { code });
}

export function isOutOfDescriptors({ code }: Pick<FileError, 'code'>): boolean {
  return code === 'EMFILE' || code === 'ENFILE';
}

/** Returns true if disk space or file descriptors are exhausted. Such an error is transient, so waiting is safe. */
export function isOutOfSpace(error: Pick<FileError, 'code' | 'errno'> | null): boolean {
  if (error === null) return false;
  // Node.js has no name for EDQUOT: its code is 'UNKNOWN' or 'Unknown system error -122'.
  const isQuota = error.code === 'EDQUOT' || error.errno === -constants.errno.EDQUOT;
  return error.code === 'ENOSPC' || isQuota || isOutOfDescriptors(error);
}

/** Runs at most `limit` `work` calls concurrently, which can finish synchronously. Starts none after an error. */
export function forEachLimited<T, E>(
  items: readonly T[],
  limit: number,
  work: (item: T, finish: (error?: E | null) => void) => void,
  done: (error: E | null) => void,
): void {
  let next = 0;
  let inFlight = 0;
  let firstError: E | null = null;
  let isLooping = false;
  let isFinished = false;
  const finish = (error: E | null = null) => {
    inFlight--;
    firstError ??= error;
    startMore();
  };
  const startMore = () => {
    if (isLooping || isFinished) return;
    isLooping = true;
    while (inFlight < limit && next < items.length && firstError === null) {
      inFlight++;
      work(items[next++] as T, finish);
    }
    isLooping = false;
    if (inFlight > 0) return;
    isFinished = true;
    done(firstError);
  };
  startMore();
}

export type AsyncStep = (done: Callback) => void;

/** Runs the steps sequentially, and stops at the first error. */
export function runInSeries(steps: readonly AsyncStep[], done: Callback): void {
  forEachLimited(steps, 1, (step, finish) => step(finish), done);
}

/** Runs the steps concurrently. Calls `done` when all have finished, with the first error if there was one. */
export function runInParallel(steps: readonly AsyncStep[], done: Callback): void {
  forEachLimited(steps, steps.length, (step, finish) => step(finish), done);
}
