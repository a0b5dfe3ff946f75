/** Lets a step that never settles release the locks of the `withLock()` calls around it, whose functions never end. */
import { AsyncLocalStorage } from 'node:async_hooks';

const enclosingGuards = new AsyncLocalStorage<readonly (() => void)[]>();

/** Runs the function of a `withLock()`. `abandon` can be called repeatedly, and also after the function has ended. */
export function runInGuard<T>(abandon: () => void, run: () => T): T {
  return enclosingGuards.run([abandon, ...(enclosingGuards.getStore() ?? [])], run);
}

/** A worker can be started under a lock, whose function continues when a job sleeps. */
export function runOutsideGuards<T>(run: () => T): T {
  return enclosingGuards.run([], run);
}

/** Returns a function that abandons the `withLock()` calls around the caller, the innermost first. */
export function captureGuards(): () => void {
  const guards = enclosingGuards.getStore() ?? [];
  return () => {
    for (const abandon of guards) abandon();
  };
}
