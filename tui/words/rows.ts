/** All words, in the order of `help`. */
import { BACKUP_WORDS } from './backup.js';
import { CACHE_WORDS } from './cache.js';
import { CLUSTER_WORDS } from './cluster.js';
import { FAULT_WORDS } from './faults.js';
import { FILE_CARE_WORDS } from './file-care.js';
import { FILE_WORDS } from './files.js';
import { INTEGRITY_WORDS } from './integrity.js';
import { KEY_WORDS } from './keys.js';
import { LOCK_WORDS } from './locks.js';
import { NODE_WORDS } from './nodes.js';
import { QUEUE_WORDS } from './queues.js';
import { REPLICAS_WORDS } from './replicas.js';
import { SCHEDULE_WORDS } from './schedules.js';
import { SEMAPHORE_WORDS } from './semaphores.js';
import { TERMINAL_WORDS } from './terminal.js';
import { TRACE_WORDS } from './trace.js';
import { USER_WORDS } from './users.js';

export type { AnyRow } from './row.js';

export const WORDS = {
  ...QUEUE_WORDS,
  ...SCHEDULE_WORDS,
  ...LOCK_WORDS,
  ...SEMAPHORE_WORDS,
  ...CACHE_WORDS,
  ...KEY_WORDS,
  ...FILE_WORDS,
  ...FILE_CARE_WORDS,
  ...CLUSTER_WORDS,
  ...REPLICAS_WORDS,
  ...INTEGRITY_WORDS,
  ...TRACE_WORDS,
  ...USER_WORDS,
  ...BACKUP_WORDS,
  ...NODE_WORDS,
  ...FAULT_WORDS,
  ...TERMINAL_WORDS,
} as const;
