/** Runs one of the `PUBLIC_CALLS` as a request of an application, and records how the library treats that request. */
import type { AsyncLocalStorage } from 'node:async_hooks';
import type { CallContext } from './public-calls.js';
import type { PublicMethod } from './public-methods.js';

export interface WatchedCallSpec extends Pick<CallContext, 'client' | 'name' | 'shared' | 'connect' | 'linger'> {
  readonly method: PublicMethod;
  readonly storage: AsyncLocalStorage<{ readonly name: string }>;
  /** Called just before the method under test. Returns further options, of which the method gets those that it has. */
  readonly beforeCall?: () => Record<string, unknown>;
}

export function watchCall({ method, storage, beforeCall, ...base }: WatchedCallSpec) {
  /** The properties of arguments that the library has read after the call had returned. */
  const lateReads = new Set<string>();
  const calledCallbacks = new Set<string>();
  /** The callbacks that have run in a context other than the request's. */
  const strayCallbacks = new Set<string>();

  function given<T extends object>(argument: T): T {
    let hasReturned = false;
    // This runs before every microtask of the call, whose arguments are evaluated first.
    queueMicrotask(() => {
      hasReturned = true;
      for (const part of [argument].flat()) if (Buffer.isBuffer(part)) part.fill(0);
    });
    const watch = (value: unknown, path: string): unknown => {
      if (!Array.isArray(value) && value?.constructor !== Object) return value;
      const record = (key: string | symbol) => hasReturned && lateReads.add(`${path}.${String(key)}`);
      return new Proxy(value as object, {
        get(target, key) {
          record(key);
          return watch(Reflect.get(target, key), `${path}.${String(key)}`);
        },
        ownKeys(target) {
          record('*');
          return Reflect.ownKeys(target);
        },
      });
    };
    return watch(argument, 'argument') as T;
  }

  const callback: CallContext['callback'] =
    (name, run) =>
    (...args) => {
      calledCallbacks.add(name);
      if (storage.getStore()?.name !== base.name) strayCallbacks.add(name);
      return run(...args);
    };

  function options<T extends object>(own?: T): T {
    const listeners = [...method.callbacks].filter((name) => name.startsWith('on'));
    const further = Object.entries(beforeCall?.() ?? {}).filter(([name]) => method.fields.has(name));
    return given({
      ...Object.fromEntries([...listeners.map((name) => [name, callback(name, () => {})]), ...further]),
      ...own,
    });
  }

  const context: CallContext = { ...base, given, callback, options };
  return { context, lateReads, calledCallbacks, strayCallbacks };
}
