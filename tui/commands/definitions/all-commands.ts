/** The table of all CLI commands. */

import { BACKUP_COMMANDS } from './backup/backup.js';
import { RESTORE_COMMANDS } from './backup/restore.js';
import { BATCH_COMMANDS } from './batches.js';
import { CACHE_COMMANDS } from './cache/cache.js';
import { COUNTER_COMMANDS } from './cache/counters.js';
import { KEY_COMMANDS } from './cache/keys.js';
import { TRANSACTION_COMMANDS } from './cache/transactions.js';
import { WATCH_COMMANDS } from './cache/watches.js';
import { ADVANCE_COMMANDS } from './cluster/advance.js';
import { CLUSTER_COMMANDS } from './cluster/cluster.js';
import { COMPACT_COMMANDS } from './cluster/compact.js';
import { DRAIN_COMMANDS } from './cluster/drain.js';
import { FAULT_COMMANDS } from './cluster/faults.js';
import { INTEGRITY_COMMANDS } from './cluster/integrity.js';
import { NODE_COMMANDS } from './cluster/nodes.js';
import { REPLICAS_COMMANDS } from './cluster/replicas.js';
import { TAIL_COMMANDS } from './cluster/tail.js';
import { TIMEOUT_COMMANDS } from './cluster/timeout.js';
import { TRACE_COMMANDS } from './cluster/trace.js';
import { USER_COMMANDS } from './cluster/users.js';
import { FILE_REPAIR_COMMANDS } from './files/file-repair.js';
import { FILE_COMMANDS } from './files/files.js';
import { LOST_FILE_COMMANDS } from './files/lost-files.js';
import { INTERACTIVE_COMMANDS } from './interactive.js';
import { ELECTION_COMMANDS } from './locks/elections.js';
import { LOCK_COMMANDS } from './locks/locks.js';
import { SEMAPHORE_COMMANDS } from './locks/semaphores.js';
import { FLOW_COMMANDS } from './queues/flows.js';
import { JOB_EVENT_COMMANDS } from './queues/job-events.js';
import { JOB_UPDATE_COMMANDS } from './queues/job-updates.js';
import { JOB_COMMANDS } from './queues/jobs.js';
import { QUEUE_COMMANDS } from './queues/queues.js';
import { SCHEDULE_COMMANDS } from './queues/schedules.js';
import { THROTTLE_COMMANDS } from './queues/throttles.js';
import { WHY_COMMANDS } from './queues/why.js';
import { SCREEN_COMMANDS } from './screen.js';

export type { AnyCommandDefinition } from './define-command.js';

export const CLI_COMMANDS = {
  ...QUEUE_COMMANDS,
  ...JOB_COMMANDS,
  ...WHY_COMMANDS,
  ...JOB_UPDATE_COMMANDS,
  ...THROTTLE_COMMANDS,
  ...SCHEDULE_COMMANDS,
  ...FLOW_COMMANDS,
  ...JOB_EVENT_COMMANDS,
  ...LOCK_COMMANDS,
  ...SEMAPHORE_COMMANDS,
  ...ELECTION_COMMANDS,
  ...CACHE_COMMANDS,
  ...KEY_COMMANDS,
  ...COUNTER_COMMANDS,
  ...WATCH_COMMANDS,
  ...TRANSACTION_COMMANDS,
  ...FILE_COMMANDS,
  ...FILE_REPAIR_COMMANDS,
  ...LOST_FILE_COMMANDS,
  ...CLUSTER_COMMANDS,
  ...DRAIN_COMMANDS,
  ...REPLICAS_COMMANDS,
  ...INTEGRITY_COMMANDS,
  ...TRACE_COMMANDS,
  ...USER_COMMANDS,
  ...BACKUP_COMMANDS,
  ...RESTORE_COMMANDS,
  ...COMPACT_COMMANDS,
  ...NODE_COMMANDS,
  ...TAIL_COMMANDS,
  ...FAULT_COMMANDS,
  ...TIMEOUT_COMMANDS,
  ...ADVANCE_COMMANDS,
  ...BATCH_COMMANDS,
  ...SCREEN_COMMANDS,
  ...INTERACTIVE_COMMANDS,
} as const;
