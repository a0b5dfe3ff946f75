/** The list of all services. The registries and the generated reference tables include any service added here. */

import { BACKUP_SERVICE } from './backups.js';
import { CACHE_SERVICE } from './cache.js';
import { CLUSTER_SERVICE } from './cluster.js';
import { ELECTION_SERVICE } from './elections.js';
import { EVICTION_SERVICE } from './evictions.js';
import { FILE_SERVICE } from './files.js';
import { HOLDER_SERVICE } from './holders.js';
import { KEY_BATCH_SERVICE } from './key-batches.js';
import { KEY_SERVICE } from './key-operations.js';
import { LANE_SERVICE } from './lanes.js';
import { LOAD_SERVICE } from './loads.js';
import { LOCK_SERVICE } from './locks.js';
import { BULLMQ_SERVICE } from './queues/bullmq.js';
import { FLOW_SERVICE } from './queues/flows.js';
import { JOB_ADMIN_SERVICE } from './queues/job-admin.js';
import { JOB_CHUNK_SERVICE } from './queues/job-chunks.js';
import { JOB_UPDATE_SERVICE } from './queues/job-updates.js';
import { JOB_SERVICE } from './queues/jobs.js';
import { QUEUE_BATCH_SERVICE } from './queues/queue-batches.js';
import { QUEUE_DIAGNOSIS_SERVICE } from './queues/queue-diagnosis.js';
import { QUEUE_RESTORE_SERVICE } from './queues/queue-restore.js';
import { QUEUE_THROTTLE_SERVICE } from './queues/queue-throttles.js';
import { QUEUE_SERVICE } from './queues/queues.js';
import { SCHEDULE_SERVICE } from './queues/schedules.js';
import { SEMAPHORE_SERVICE } from './semaphores.js';
import { SESSION_SERVICE } from './sessions.js';
import { TRANSACTION_SERVICE } from './transactions.js';
import { USER_SERVICE } from './users.js';
import { WATCH_SERVICE } from './watches.js';

export const SERVICES = [
  SESSION_SERVICE,
  LANE_SERVICE,
  QUEUE_SERVICE,
  QUEUE_BATCH_SERVICE,
  QUEUE_THROTTLE_SERVICE,
  QUEUE_DIAGNOSIS_SERVICE,
  JOB_SERVICE,
  FLOW_SERVICE,
  SCHEDULE_SERVICE,
  JOB_ADMIN_SERVICE,
  JOB_UPDATE_SERVICE,
  JOB_CHUNK_SERVICE,
  BULLMQ_SERVICE,
  QUEUE_RESTORE_SERVICE,
  LOCK_SERVICE,
  HOLDER_SERVICE,
  ELECTION_SERVICE,
  SEMAPHORE_SERVICE,
  CLUSTER_SERVICE,
  CACHE_SERVICE,
  KEY_SERVICE,
  KEY_BATCH_SERVICE,
  EVICTION_SERVICE,
  LOAD_SERVICE,
  WATCH_SERVICE,
  TRANSACTION_SERVICE,
  FILE_SERVICE,
  USER_SERVICE,
  BACKUP_SERVICE,
] as const;

type DeclaredService = (typeof SERVICES)[number];
type UnionToIntersection<T> = (T extends unknown ? (member: T) => void : never) extends (intersection: infer A) => void
  ? A
  : never;

/** Merges the operations, metrics or limits of all services into one object, keyed by name. */
export function mergeDeclarations<K extends 'operations' | 'metrics' | 'limits'>(
  kind: K,
): UnionToIntersection<DeclaredService[K]> {
  return Object.assign({}, ...SERVICES.map((service) => service[kind]));
}
