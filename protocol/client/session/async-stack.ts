/** Adds the caller to an error's stack trace, which would otherwise show only the timer or socket that raised it. */
import { ConcordError } from '../../errors.js';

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
