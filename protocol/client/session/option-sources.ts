/** Recognizes options that an application has taken from elsewhere: from a result of this library, or from BullMQ. */

/**
 * The keys that identify a result which is also valid as the options of a call, in this order: a file, a cache entry,
 * a cache write, the settings of a queue, and a response.
 */
const RESULT_SIGNATURES = [
  ['version', 'size', 'sha256'],
  ['version', 'state', 'source'],
  ['version', 'state', 'durability'],
  ['max_deliver', 'dedup_window_ms', 'rate', 'paused'],
  ['node', 'group', 'term', 'index'],
];

/** The options with which BullMQ adds a job. */
export const BULLMQ_JOB_OPTIONS: ReadonlySet<string> = new Set([
  ...['attempts', 'backoff', 'debounce', 'deduplication', 'delay', 'jobId', 'keepLogs', 'lifo', 'parent', 'prevMillis'],
  ...['priority', 'removeOnComplete', 'removeOnFail', 'repeat', 'repeatJobKey', 'sizeLimit', 'stackTraceLimit'],
  ...['telemetry', 'timestamp', 'continueParentOnFailure', 'failParentOnFailure', 'ignoreDependencyOnFailure'],
  'removeDependencyOnFailure',
]);

/** True for a result or a handle of this library. Its keys are no attempts to name an option. */
export function isLibraryObject(options: object): boolean {
  return isHandle(options) || RESULT_SIGNATURES.some((keys) => keys.every((key) => key in options));
}

/** True for an object such as a lock or a task, which an application can pass for its `fence` or its `signal`. */
export function isHandle(options: object): boolean {
  return 'signal' in options && (Symbol.asyncDispose in options || 'receipt' in options);
}
