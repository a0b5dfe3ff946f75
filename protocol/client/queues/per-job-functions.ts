/** Evaluates the options of `produceMany()`, each of which can be a function of a job's body and index. */

/**
 * Release 0.2.0 passed only the body, so applications pass existing functions whose second parameter is optional and
 * is no index. A parameter with a default value is not counted in `length`. Without one, only a failure reveals the
 * mismatch, as in `path.basename`.
 */
export function resolvePerJob(option: unknown, body: unknown, index: number): unknown {
  if (typeof option !== 'function') return option;
  if (option.length === 1) return option(body);
  try {
    return option(body, index);
  } catch (error) {
    // Any other error is the function's own verdict on this job, which a call without the index could miss.
    if ((error as Error | undefined)?.name !== 'TypeError') throw error;
    return option(body);
  }
}
