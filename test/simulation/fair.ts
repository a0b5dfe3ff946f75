/** Errors that a client may get although it did nothing wrong. */
export const ALLOWED_ERRORS: ReadonlySet<string> = new Set([
  'NO_LEADER',
  'NOT_LEADER',
  'MOVED',
  'STOPPING',
  'OVERLOADED',
  'NO_SPACE',
  'RETRY',
  'DEADLINE',
  'TIMEOUT',
  'UNREACHABLE',
  'CANCELLED',
  'SESSION_EXPIRED',
]);
