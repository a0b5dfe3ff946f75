/** Recognizes options that an application has taken from elsewhere: from a result of this library, or from BullMQ. */

const SCHEDULE_SIGNATURE = ['body', 'missed', 'next_ms'];
const MESSAGE_SIGNATURE = ['body', 'deliveries', 'failures'];

/**
 * The keys that identify a result which is also valid as the options of a call, in this order: a file, a cache entry,
 * a cache write, the settings of a queue, a schedule, and a response.
 */
const RESULT_SIGNATURES = [
  ['version', 'size', 'sha256'],
  ['version', 'state', 'source'],
  ['version', 'state', 'durability'],
  ['max_deliver', 'dedup_window_ms', 'rate', 'paused'],
  SCHEDULE_SIGNATURE,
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
  return isHandle(options) || RESULT_SIGNATURES.some((keys) => hasKeys(options, keys));
}

/** True for an object such as a lock, a task or a `Request`, which an application can pass for its `fence` or its `signal`. */
export function isHandle(options: object): boolean {
  return 'signal' in options && [Symbol.asyncDispose, Symbol.toStringTag, 'receipt'].some((key) => key in options);
}

/** True for a listed message or a schedule whose body is a string. Applications copy its options to a new job. */
export function isStringJob(options: object): boolean {
  const isJob = hasKeys(options, MESSAGE_SIGNATURE) || hasKeys(options, SCHEDULE_SIGNATURE);
  return isJob && typeof Reflect.get(options, 'body') === 'string';
}

function hasKeys(object: object, keys: readonly string[]): boolean {
  return keys.every((key) => key in object);
}
