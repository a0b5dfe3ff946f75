/** Calls an application's listeners so that their errors become process warnings and do not end the process. */
import { types } from 'node:util';
import { ConcordError } from '../../errors.js';
import { attempt, describeThrown } from '../../util/thrown-value.js';

const { emitWarning } = process;

/** Calls `listener`, which can be async. If it throws, emits a warning with `name`, such as "queue jobs: onFailure". */
export function callListener<T>(name: string, listener: (argument: T) => unknown, argument: T): void {
  try {
    const result = listener(argument);
    if (typeof (result as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function')
      Promise.resolve(result).catch((error: unknown) => emitErrorWarning(`${name} threw`, error));
  } catch (error) {
    emitErrorWarning(`${name} threw`, error);
  }
}

export function emitErrorWarning(prefix: string, error: unknown): void {
  emitWarning(`${prefix}: ${describeError(error)}`, { type: 'ConcordWarning' });
}

/** Formats any thrown value, including an object that cannot be converted to a string. */
function describeError(error: unknown): string {
  return attempt(() => describeInstance(error)) ?? describeThrown(error);
}

function describeInstance(error: unknown): string | undefined {
  if (!(error instanceof ConcordError)) return types.isNativeError(error) ? String(error) : undefined;
  // Omit the generic hint for INVALID and TOO_BIG: the message states the limit, and the hint may name another.
  return error.code === 'INVALID' || error.code === 'TOO_BIG' ? error.message : `${error.message}. ${error.hint}`;
}
