/** Callbacks for asynchronous calls of a node. It uses no promises, because nothing in a node may depend on when promises run. */
import { constants } from 'node:os';

/** Receives the result of an asynchronous call: an error, or null and the value. Called exactly once, and never within the call itself. */
export type Callback<T = void> = (error: FileError | null, value: T) => void;

/** An error of the operating system. `code` is its name: ENOENT, EEXIST, ENOSPC, EIO, ... */
export interface FileError extends Error {
  readonly code?: string | undefined;
  /** The negated error number, if the error comes from Node.js. */
  readonly errno?: number | undefined;
}

export function fileError(code: string, message: string): FileError {
  return Object.assign(new Error(message), { code });
}

/** Errors that pass: the disk or the user's quota is full, or the process or the machine has no descriptor left. */
const OUT_OF_SPACE_CODES: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT', 'EMFILE', 'ENFILE']);

/** True when the error says that there is no room for another file, or for more bytes in one: such an error passes, and nothing is lost by waiting. */
export function isOutOfSpace(error: Pick<FileError, 'code' | 'errno'> | null): boolean {
  // Node.js has no name for EDQUOT: its code is 'UNKNOWN' or 'Unknown system error -122'.
  return error !== null && (OUT_OF_SPACE_CODES.has(error.code) || error.errno === -constants.errno.EDQUOT);
}

/**
 * Calls `work` for each item, for at most `most` of them at a time. `work` may call `over` at once. `done` gets the first error; after an error no more work is
 * begun.
 */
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

/** A step of asynchronous work. */
export type AsyncStep = (done: Callback) => void;

/** Runs steps one after the other, until one fails. */
export function runInSeries(steps: readonly AsyncStep[], done: Callback): void {
  forEachLimited(steps, 1, (step, finish) => step(finish), done);
}

/** Runs steps at the same time. Calls `done` when all have ended, with the first error if there was one. */
export function runInParallel(steps: readonly AsyncStep[], done: Callback): void {
  forEachLimited(steps, steps.length, (step, finish) => step(finish), done);
}
