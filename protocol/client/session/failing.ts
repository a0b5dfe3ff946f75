/** Errors whose stacks show the caller. An error is made when a timer rings or a frame arrives, so its own stack shows only timers and sockets. */
import { ConcordError } from '../../errors.js';

/**
 * Returns a function that rejects the promise of `resolve`. It takes the stack of a ConcordError in a reaction that the promise waits for: from there V8 can
 * follow the promise to the code that awaits it. Calls that succeed pay nothing for this.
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
