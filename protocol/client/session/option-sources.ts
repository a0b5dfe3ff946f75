/** Recognizes the handles and results of this library, which an application can pass as the options of a call. */
import { QUEUE_DEFAULTS } from '../../schema/services/queues/queue-settings.js';

/** For each result: the keys that identify it, and the other keys that it can have. */
const RESULTS = Object.values({
  file: ['version size sha256', 'path on missing age_ms modified_at expires_at contentType metadata'],
  cacheEntry: ['version state source', 'value node'],
  cacheWrite: ['version state durability', ''],
  queueSettings: ['max_deliver dedup_window_ms rate paused', Object.keys(QUEUE_DEFAULTS).join(' ')],
  schedule: [
    'body missed next_ms',
    'name cron timezone every_ms overlap start_at end_at priority skipped lastJobId state problem',
  ],
  job: [
    'id body deliveries failures',
    'name key state priority group until_ms running_ms reason stack error progress result resultError position attributes created_at started_at finished_at',
  ],
  response: ['node group term index', 'value ms'],
} as const).map(([signature, others]) => ({
  signature: signature.split(' '),
  keys: new Set(`${signature} ${others}`.split(' ')),
}));

/** True if `options` is or includes a result that has `key`. Such a key is no attempt to name an option. */
export function isKeyOfResult(options: object, key: string): boolean {
  return RESULTS.some(({ signature, keys }) => keys.has(key) && signature.every((name) => name in options));
}

/** True for an object such as a lock or a message, which an application can pass for its `fence` or its `signal`. */
export function isHandle(options: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(options);
  if (prototype === Object.prototype || prototype === null) return false;
  if (options instanceof AbortController) return true;
  // A stream, such as an HTTP request, can have a signal and be disposable too.
  return 'receipt' in prototype || ('signal' in options && Symbol.asyncDispose in prototype && !('pipe' in prototype));
}
