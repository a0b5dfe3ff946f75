/** The error that all checks of the simulator throw. */

export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
}
