/** Tracks the calls of `withLock()` and `election.run()` whose functions enclose the running code, and its handler. */
import { AsyncLocalStorage } from 'node:async_hooks';

export interface Guard {
  /** Must be set when the function has ended, because its timers and listeners stay in its scope. */
  hasEnded: boolean;
  /** True if the application can learn that the guard's locks are lost. */
  isObserved(): boolean;
  /** Called if the function will never end. Can be called repeatedly, and also after the function has ended. */
  abandon?(): void;
}

const HANDLER: Guard = { hasEnded: false, isObserved: () => false };
const guardScope = new AsyncLocalStorage<readonly Guard[]>({ defaultValue: [] });

/** Returns the guards around the caller, the innermost first. */
export function enclosingGuards(): readonly Guard[] {
  return (guardScope.getStore() as readonly Guard[]).filter(({ hasEnded }) => !hasEnded);
}

export function runInGuard<T>(guard: Guard, run: () => T): T {
  return guardScope.run([guard, ...enclosingGuards()], run);
}

/** Leaves all guards, because a worker can be started under a lock, whose function continues when a job sleeps. */
export function runInHandlerScope<T>(run: () => T): T {
  return guardScope.run([HANDLER], run);
}

export function isInHandler(): boolean {
  return enclosingGuards().includes(HANDLER);
}
