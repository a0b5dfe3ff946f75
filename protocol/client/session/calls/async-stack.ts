/** Adds the caller to an error's stack trace, which would otherwise show only the timer or socket that raised it. */
import { ConcordError } from '../../../errors.js';

/**
 * Returns a function that rejects the promise of `resolve`. It captures a `ConcordError`'s stack inside a promise
 * reaction, from which V8 can trace the async stack to the awaiting code. Successful calls have no overhead.
 */
export function createRejecter(resolve: (value: never) => void): (error: unknown) => void {
  return (error) => {
    const rejection = Promise.resolve()
      .then(noop)
      .then(() => {
        if (error instanceof ConcordError) Error.captureStackTrace(error);
        throw error;
      });
    resolve(rejection as never);
  };
}

function noop(): void {}

const MARKER_NAME = 'concord:awaiting';
const AWAIT_DEPTH_MAX = 200;

/**
 * True if a call of `asyncFunction` awaits the calling async function, directly or through other promises. The caller
 * must have resumed from an `await`, because only then does V8 list the awaiting functions in a stack trace. Unlike
 * `AsyncLocalStorage`, this does not slow down other promises. It cannot follow a chain that passes through a callback,
 * or through a promise with several consumers.
 */
export function isAwaitedBy(asyncFunction: (...args: never[]) => Promise<unknown>): boolean {
  const { name } = asyncFunction;
  const { prepareStackTrace, stackTraceLimit } = Error;
  // A stack frame reveals only a function's name, which all closures of that function share.
  Object.defineProperty(asyncFunction, 'name', { value: MARKER_NAME });
  // `Reflect.set` does not throw if the application has frozen `Error`.
  Reflect.set(Error, 'stackTraceLimit', AWAIT_DEPTH_MAX);
  Reflect.set(Error, 'prepareStackTrace', (_: Error, frames: NodeJS.CallSite[]) =>
    frames.map((frame) => frame.getFunctionName()).join(),
  );
  try {
    return String(new Error().stack).includes(MARKER_NAME);
  } finally {
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace);
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    Object.defineProperty(asyncFunction, 'name', { value: name });
  }
}
