/** The error that all checks throw. */

/** A promise that the cluster broke. */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
}
