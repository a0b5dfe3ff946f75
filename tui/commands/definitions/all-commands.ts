/** The table of all CLI commands. */
import { BACKUP_COMMANDS } from './backup.js';
import { BATCH_COMMANDS } from './batches.js';
import { CACHE_COMMANDS } from './cache.js';
import { CLUSTER_COMMANDS } from './cluster.js';
import { COMPACT_COMMANDS } from './compact.js';
import { COUNTER_COMMANDS } from './counters.js';
import { ELECTION_COMMANDS } from './elections.js';
import { FAULT_COMMANDS } from './faults.js';
import { FILE_REPAIR_COMMANDS } from './file-repair.js';
import { FILE_COMMANDS } from './files.js';
import { FLOW_COMMANDS } from './flows.js';
import { INTEGRITY_COMMANDS } from './integrity.js';
import { INTERACTIVE_COMMANDS } from './interactive.js';
import { JOB_EVENT_COMMANDS } from './job-events.js';
import { JOB_UPDATE_COMMANDS } from './job-updates.js';
import { JOB_COMMANDS } from './jobs.js';
import { KEY_COMMANDS } from './keys.js';
import { LOCK_COMMANDS } from './locks.js';
import { NODE_COMMANDS } from './nodes.js';
import { QUEUE_COMMANDS } from './queues.js';
import { REPLICAS_COMMANDS } from './replicas.js';
import { SCHEDULE_COMMANDS } from './schedules.js';
import { SCREEN_COMMANDS } from './screen.js';
import { SEMAPHORE_COMMANDS } from './semaphores.js';
import { TAIL_COMMANDS } from './tail.js';
import { THROTTLE_COMMANDS } from './throttles.js';
import { TRACE_COMMANDS } from './trace.js';
import { TRANSACTION_COMMANDS } from './transactions.js';
import { USER_COMMANDS } from './users.js';
import { WATCH_COMMANDS } from './watches.js';
import { WHY_COMMANDS } from './why.js';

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
  ...CLUSTER_COMMANDS,
  ...REPLICAS_COMMANDS,
  ...INTEGRITY_COMMANDS,
  ...TRACE_COMMANDS,
  ...USER_COMMANDS,
  ...BACKUP_COMMANDS,
  ...COMPACT_COMMANDS,
  ...NODE_COMMANDS,
  ...TAIL_COMMANDS,
  ...FAULT_COMMANDS,
  ...BATCH_COMMANDS,
  ...SCREEN_COMMANDS,
  ...INTERACTIVE_COMMANDS,
} as const;
