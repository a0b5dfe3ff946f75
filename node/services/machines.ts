/** Assembles the state machines of the coordination group `c` and of the shards from their services. */
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { ValueStore } from './cache/entries.js';
import { CacheLineCounts, type CacheLineLimits, CoherenceService } from './cache/lines.js';
import { ClusterMap } from './cluster/cluster-map.js';
import type { MemberLimits } from './cluster/members.js';
import { FencingTokens } from './fences.js';
import { type FileLimits, FileService, type OnVersionDeleted } from './files/files.js';
import { GroupMachine } from './group-machine.js';
import type { LaneLimits } from './lanes.js';
import { LastBackup } from './last-backup.js';
import { LockCounts } from './locks/counts.js';
import { LockService } from './locks/locks.js';
import type { LockLimits } from './locks/rows.js';
import { MessageStore } from './messages/messages.js';
import { QueueCounts } from './queues/counts.js';
import type { QueueLimits } from './queues/limits.js';
import { QueueService } from './queues/queues.js';
import { type SemaphoreLimits, SemaphoreService } from './semaphores/semaphores.js';
import { SessionService } from './sessions.js';
import { Tables } from './tables.js';
import { type OnUserChange, type UserLimits, UserService } from './users/users.js';

/** Overrides of the default limits, so that tests can set lower ones. */
export interface MachineLimits {
  readonly lanes?: LaneLimits;
  readonly queue?: QueueLimits;
  readonly sessions_max?: number;
  readonly fence_marks_max?: number;
  readonly locks?: LockLimits;
  readonly semaphores?: SemaphoreLimits;
  readonly members?: MemberLimits;
  readonly lines?: CacheLineLimits;
  readonly files?: FileLimits;
  readonly users?: UserLimits;
}

/** The services' counters for metrics, since the node started. Installing a snapshot does not reset them. */
export class ServiceCounts {
  readonly locks = new LockCounts();
  readonly lines = new CacheLineCounts();
  readonly queues = new QueueCounts();
}

export interface CoordinationMachine {
  readonly machine: GroupMachine;
  readonly sessions: SessionService;
  readonly locks: LockService;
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
  const sessions = new SessionService(tables, limits.sessions_max);
  const clientOf = (session: number) => sessions.find(session)?.client ?? '';
  const locks = new LockService(tables, clientOf, limits.locks, counts.locks);
  const semaphores = new SemaphoreService(tables, clientOf, limits.semaphores);
  semaphores.onPermitsRevoked = (session, owner, name, effects) =>
    locks.notifyPermitsRevoked(session, owner, name, effects);
  // The minimum token is read after `advance` has run for the entry, so locks that have expired are already gone.
  const fences = new FencingTokens(tables, limits.fence_marks_max, (index) => locks.lowestHeldToken(index - 1));
  const cluster = new ClusterMap(tables, limits.members);
  const files = new FileService(tables, () => cluster.members(), limits.files, onVersionDeleted, cluster);
  const users = new UserService(tables, sessions, limits.users, onUserChange);
  const services = [sessions, locks, semaphores, cluster, files, users, new LastBackup(tables)];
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
): GroupMachine {
  const fences = new FencingTokens(tables, limits.fence_marks_max);
  const queues = new QueueService(tables, messages, limits.queue, counts.queues);
  const lines = new CoherenceService(tables, values, limits.lines, counts.lines);
  return new GroupMachine(group, tables, [queues, lines], undefined, limits.lanes, fences);
}
