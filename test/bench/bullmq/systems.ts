/** The systems that the benchmark compares. */

/** The column title of each system, by its name in `--systems`. */
export const SYSTEM_TITLES = {
  concord: 'Concord, 3 nodes',
  'concord-single': 'Concord, 1 node',
  'bullmq-concord': 'BullMQ on Concord',
  'bullmq-postgres': 'BullMQ on PostgreSQL',
  'bullmq-redis': 'BullMQ on Redis, synced',
  'bullmq-redis-majority': 'BullMQ on Redis, majority',
  'bullmq-redis-replicated': 'BullMQ on Redis, asynchronous',
  'bullmq-redis-memory': 'BullMQ on Redis, no persistence',
} as const;

export type SystemId = keyof typeof SYSTEM_TITLES;
export const SYSTEM_IDS = Object.keys(SYSTEM_TITLES) as readonly SystemId[];
