/** Tracks the calls of `withLock()` and `election.run()` whose functions enclose the running code. */
import { AsyncLocalStorage } from 'node:async_hooks';

export interface Guard {
  /** True if the application can learn that the guard's locks are lost. */
  isObserved(): boolean;
  /** Called if the function will never end. Can be called repeatedly, and also after the function has ended. */
  abandon?(): void;
}

const guardScope = new AsyncLocalStorage<readonly Guard[]>({ defaultValue: [] });

/** Returns the guards around the caller, the innermost first. */
export function enclosingGuards(): readonly Guard[] {
  return guardScope.getStore() as readonly Guard[];
}

export function runInGuard<T>(guard: Guard, run: () => T): T {
  return guardScope.run([guard, ...enclosingGuards()], run);
}

/** A worker can be started under a lock, whose function continues when a job sleeps. */
export function runOutsideGuards<T>(run: () => T): T {
  return guardScope.run([], run);
}
