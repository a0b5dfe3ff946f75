/**
 * Controls which `AsyncLocalStorage` context code runs in. Node.js passes the current context on to every timer, socket
 * and promise, so work that a client shares between calls would otherwise run in, and retain, that of its first caller.
 */
import { AsyncResource } from 'node:async_hooks';
import type { Env } from './env.js';

const RESOURCE_TYPE = 'Concord';
/** Node.js has no API for an empty context, so this is the context in which the library was loaded. */
const detachedScope = new AsyncResource(RESOURCE_TYPE);

/** Returns a function that calls `callback` in the context that is current now. */
export function bindContext<A extends unknown[], R>(callback: (...args: A) => R, self?: unknown): (...args: A) => R {
  const scope = new AsyncResource(RESOURCE_TYPE);
  // Each call gets its own scope, because `enterWith()` changes the current scope and would affect later calls.
  return (...args) =>
    scope.runInAsyncScope(() => new AsyncResource(RESOURCE_TYPE).runInAsyncScope(callback, self, ...args));
}

/** Starts work that can outlive the call, outside the caller's context. `start` must not run application code. */
export function runDetached<T>(start: () => T): T {
  return detachedScope.runInAsyncScope(start);
}

/** Returns an `Env` whose timers and outgoing connections belong to no caller's context. */
export function detachEnv<E extends Env>(env: E): E {
  const { scheduler, network } = env;
  return {
    ...env,
    scheduler: {
      now: scheduler.now,
      after: (delay_ms, task) => runDetached(() => scheduler.after(delay_ms, task)),
      defer: (task) => runDetached(() => scheduler.defer(task)),
    },
    network: {
      ...(network.identity && { identity: network.identity }),
      connect: (...args) => runDetached(() => network.connect(...args)),
      listen: (...args) => network.listen(...args),
    } satisfies Env['network'],
  } satisfies Env;
}
