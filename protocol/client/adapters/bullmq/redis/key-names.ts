/** Creates `queue.keys`. BullMQ itself never reads these names, so a reader is about to look for them in Redis. */

const KEY_TYPES = [
  ...['', 'active', 'wait', 'waiting-children', 'paused', 'id', 'delayed', 'prioritized', 'stalled-check', 'completed'],
  ...['failed', 'stalled', 'repeat', 'limiter', 'meta', 'events', 'pc', 'marker', 'de'],
];
const WARNING =
  'this process reads the name of a Redis key from `queue.keys`, but its queues are on Concord, so a Redis command on ' +
  "that key neither finds nor changes their jobs and schedulers. Use BullMQ's methods, such as getJobSchedulers() and " +
  'removeJobScheduler() in place of `queue.keys.repeat`. `node --trace-warnings` shows the caller.';

export function createKeyNames(toKey: (type: string) => string, warn: (text: string) => void): Record<string, string> {
  const keys = {};
  for (const type of KEY_TYPES)
    Object.defineProperty(keys, type, {
      enumerable: true,
      get() {
        warn(WARNING);
        return toKey(type);
      },
    });
  // A logger that serializes a queue must not cause the warning.
  return Object.defineProperty(keys, 'toJSON', { value: () => ({}) });
}
