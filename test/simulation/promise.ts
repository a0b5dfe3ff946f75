/** The error that all checks throw. */

/** A promise that the cluster broke. */
export class BrokenPromise extends Error {
  override readonly name = 'InvariantViolation';
}
