/** Error codes that faults can cause for any client call, even a valid one. */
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
