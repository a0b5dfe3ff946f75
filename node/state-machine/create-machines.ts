/** Assembles the state machines of the coordination group `c` and of the shards from their services. */

import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { FencingTokens } from '../engine/fences.js';
import type { LaneLimits } from '../engine/lanes.js';
import { Tables } from '../engine/tables/tables.js';
import { WORK_ROWS_MAX } from '../engine/tables/work-budget.js';
import { LastBackup } from '../services/backups/last-backup.js';
import { CacheLineCounts, CoherenceService } from '../services/cache/coherence-service.js';
import { EvictionService } from '../services/cache/eviction-service.js';
import { KeyBatchService } from '../services/cache/key-batch-service.js';
import { KeyService } from '../services/cache/key-service.js';
import { ValueStore } from '../services/cache/key-store.js';
import type { CacheLineLimits } from '../services/cache/limits.js';
import { LoadService } from '../services/cache/load-service.js';
import { WatchService } from '../services/cache/watch-service.js';
import { ClusterMap } from '../services/cluster/cluster-map.js';
import type { MemberLimits } from '../services/cluster/members.js';
import { type FileLimits, FileService, type OnVersionDeleted } from '../services/files/file-service.js';
import { LockCounts } from '../services/locks/counts.js';
import { ElectionService } from '../services/locks/elections.js';
import { HolderService } from '../services/locks/holders.js';
import { ClusterLockService } from '../services/locks/locks.js';
import { LOST_NAMES_MAX } from '../services/locks/lost-holds.js';
import type { LockLimits } from '../services/locks/model.js';
import { MessageStore } from '../services/messages/message-store.js';
import { BullMQService } from '../services/queues/bullmq/bullmq-service.js';
import { readBullMQFacts } from '../services/queues/bullmq/diagnosis-facts.js';
import { ShardQueueCounts } from '../services/queues/core/counts.js';
import type { QueueLimits } from '../services/queues/core/limits.js';
import { QueueDiagnosisService } from '../services/queues/diagnosis/diagnosis-service.js';
import { QueueBatchService } from '../services/queues/extensions/batches.js';
import { JobChunkService } from '../services/queues/extensions/chunk-service.js';
import { FlowService } from '../services/queues/extensions/flow-service.js';
import { JobAdminService } from '../services/queues/extensions/job-admin.js';
import { JobUpdateService } from '../services/queues/extensions/job-update-service.js';
import { JobService } from '../services/queues/extensions/jobs.js';
import { ScheduleService } from '../services/queues/extensions/schedule-service.js';
import { QueueThrottleService } from '../services/queues/extensions/throttle-service.js';
import { ShardQueueService } from '../services/queues/queues.js';
import { QueueRestoreService } from '../services/queues/restore/restore-service.js';
import { type SemaphoreLimits, SemaphoreService } from '../services/semaphores/semaphores.js';
import { SessionService } from '../services/sessions/sessions.js';
import { TransactionService } from '../services/transactions/transaction-service.js';
import { type OnUserChange, type UserLimits, UserService } from '../services/users/users.js';
import { GroupMachine } from './group-machine.js';
import { ScaledLimits, UNSCALED_SHARD_COUNT } from './scaled-limits.js';

/** Overrides of the default limits, so that tests can set lower ones. Overrides are not scaled. */
export interface MachineLimits {
  readonly lanes?: LaneLimits;
  readonly queue?: QueueLimits;
  readonly sessions_max?: number;
  readonly fence_marks_max?: number;
  readonly work_rows_max?: number;
  readonly locks?: LockLimits;
  readonly semaphores?: SemaphoreLimits;
  readonly members?: MemberLimits;
  readonly cacheLines?: CacheLineLimits;
  readonly files?: FileLimits;
  readonly users?: UserLimits;
}

/** The services' counters for metrics, since the node started. Installing a snapshot does not reset them. */
export class ServiceCounts {
  readonly locks = new LockCounts();
  readonly cacheLines = new CacheLineCounts();
  readonly queues = new ShardQueueCounts();
}

export interface CoordinationMachine {
  readonly machine: GroupMachine;
  readonly sessions: SessionService;
  readonly locks: ClusterLockService;
  readonly cluster: ClusterMap;
  readonly files: FileService;
  readonly users: UserService;
}

/** Creates the empty state machine of group `c`. `onVersionDeleted` is called for each deleted file version. */
export function createCoordinationMachine(
  tables = new Tables(),
  limits: MachineLimits = {},
  counts = new ServiceCounts(),
  onVersionDeleted?: OnVersionDeleted,
  onUserChange?: OnUserChange,
): CoordinationMachine {
  tables.work.rows_max = limits.work_rows_max ?? WORK_ROWS_MAX;
  const sessions = new SessionService(tables, limits.sessions_max);
  const clientOf = (session: number) => sessions.clientOf(session);
  const locks = new ClusterLockService(tables, clientOf, limits.locks, counts.locks);
  const semaphores = new SemaphoreService(tables, sessions, limits.semaphores);
  semaphores.onPermitsRevoked = (session, owner, name, { index }, effects) => {
    locks.notifyPermitsRevoked(session, owner, name, effects);
    const holds = { locks: [], semaphores: [name] };
    counts.locks.lostHolds.record({ index, session, client: clientOf(session), cause: 'permission', ...holds });
  };
  sessions.onSessionLost = (session, cause, { index }) => {
    // One more name than fits shows that the list is incomplete.
    const max = LOST_NAMES_MAX + 1;
    const holds = { locks: locks.locksOf(session, max), semaphores: semaphores.semaphoresOf(session, max) };
    counts.locks.lostHolds.record({ index, session, client: clientOf(session), cause, ...holds });
  };
  // The lowest held token is read after the entry has advanced time, so locks that have expired are already gone.
  const fences = new FencingTokens(tables, limits.fence_marks_max, (index) => locks.lowestHeldToken(index - 1));
  const cluster = new ClusterMap(tables, limits.members);
  const files = new FileService(tables, () => cluster.members(), limits.files, onVersionDeleted, cluster);
  const users = new UserService(tables, sessions, limits.users, onUserChange);
  files.isPermitted = (session, requirement) => users.isPermitted(session, requirement);
  const elections = new ElectionService(locks, clientOf);
  const holders = new HolderService(locks.queries, sessions);
  const services = [sessions, locks, holders, elections, semaphores, cluster, files, users, new LastBackup(tables)];
  const machine = new GroupMachine(COORDINATION_GROUP, tables, services, sessions, limits.lanes, fences);
  return { machine, sessions, locks, cluster, files, users };
}

/** Creates the empty state machine of a shard. The stores `messages` (queues) and `values` (keys) must be empty. */
export function createShardMachine(
  group: string,
  tables = new Tables(),
  limits: MachineLimits = {},
  messages = new MessageStore(),
  values = new ValueStore(),
  counts = new ServiceCounts(),
  shardCount = UNSCALED_SHARD_COUNT,
): GroupMachine {
  tables.work.rows_max = limits.work_rows_max ?? WORK_ROWS_MAX;
  const scaled = new ScaledLimits(shardCount);
  const fences = new FencingTokens(tables, limits.fence_marks_max);
  const queues = new ShardQueueService(tables, messages, limits.queue ?? scaled.queue, counts.queues);
  const jobs = new JobService(queues);
  const lines = new CoherenceService(tables, values, limits.cacheLines ?? scaled.cacheLines, counts.cacheLines);
  const updates = new JobUpdateService(queues);
  const watches = new WatchService(tables, lines.arbiter);
  const transactions = new TransactionService(tables, lines.arbiter, jobs);
  const bullmq = new BullMQService(tables, queues, updates, transactions);
  const machine = new GroupMachine(
    group,
    tables,
    [
      queues,
      jobs,
      new FlowService(queues),
      new JobAdminService(queues),
      new QueueBatchService(queues, jobs),
      new ScheduleService(queues),
      new QueueThrottleService(queues),
      updates,
      new QueueDiagnosisService(queues, (queue, id, now) => readBullMQFacts(bullmq.jobs, queue, id, now)),
      lines,
      new KeyService(lines.arbiter),
      new KeyBatchService(lines.arbiter),
      new EvictionService(lines.arbiter),
      new LoadService(lines.arbiter),
      watches,
      transactions,
      bullmq,
      new JobChunkService(queues.lifecycle),
      new QueueRestoreService(queues),
    ],
    undefined,
    limits.lanes,
    fences,
  );
  machine.rules.observe((version) => scaled.setRulesVersion(version));
  return machine;
}
