/** Test helper that captures the `ConcordError` thrown by a function. */
import { ConcordError } from '../../protocol/errors.js';

/** Runs `task` and returns the `ConcordError` that it throws. Any other outcome fails the test. */
export function failureOf(task: () => unknown): ConcordError {
  try {
    task();
  } catch (error) {
    if (error instanceof ConcordError) return error;
    throw error;
  }
  throw new Error('expected the task to throw');
}
