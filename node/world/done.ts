/** Callbacks for asynchronous calls of a node. It uses no promises, because nothing in a node may depend on when promises run. */
import { constants } from 'node:os';

/** Receives the result of an asynchronous call: an error, or null and the value. Called exactly once, and never within the call itself. */
export type Done<T = void> = (error: FileError | null, value: T) => void;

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
const FULL: ReadonlySet<string | undefined> = new Set(['ENOSPC', 'EDQUOT', 'EMFILE', 'ENFILE']);

/** True when the error says that there is no room for another file, or for more bytes in one: such an error passes, and nothing is lost by waiting. */
export function isFull(error: Pick<FileError, 'code' | 'errno'> | null): boolean {
  // Node.js has no name for EDQUOT: its code is 'UNKNOWN' or 'Unknown system error -122'.
  return error !== null && (FULL.has(error.code) || error.errno === -constants.errno.EDQUOT);
}

/**
 * Calls `work` for each item, for at most `most` of them at a time. `work` may call `over` at once. `done` gets the first error; after an error no more work is
 * begun.
 */
export function someAtATime<T, E>(
  items: readonly T[],
  most: number,
  work: (item: T, over: (error?: E | null) => void) => void,
  done: (error: E | null) => void,
): void {
  let next = 0;
  let busy = 0;
  let failed: E | null = null;
  let isLooping = false;
  let isOver = false;
  const over = (error: E | null = null) => {
    busy--;
    failed ??= error;
    go();
  };
  const go = () => {
    if (isLooping || isOver) return;
    isLooping = true;
    while (busy < most && next < items.length && failed === null) {
      busy++;
      work(items[next++] as T, over);
    }
    isLooping = false;
    if (busy > 0) return;
    isOver = true;
    done(failed);
  };
  go();
}

/** A step of asynchronous work. */
export type Step = (done: Done) => void;

/** Runs steps one after the other, until one fails. */
export function inOrder(steps: readonly Step[], done: Done): void {
  someAtATime(steps, 1, (step, over) => step(over), done);
}

/** Runs steps at the same time. Calls `done` when all have ended, with the first error if there was one. */
export function atOnce(steps: readonly Step[], done: Done): void {
  someAtATime(steps, steps.length, (step, over) => step(over), done);
}
