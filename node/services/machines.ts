/** Builds the state machines from their services: the one of `c`, and the one of a shard. */
import { COORDINATION_GROUP } from '../../protocol/groups.js';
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

/** Limits. Tests may set lower ones. */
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

/** Counters of the services since the node was started, for metrics. They survive a snapshot. */
export class ServiceCounts {
  readonly locks = new LockCounts();
  readonly lines = new CacheLineCounts();
  readonly queues = new QueueCounts();
}

/** The machine of `c`, and those of its services that the node reads. */
export interface CoordinationMachine {
  readonly machine: GroupMachine;
  readonly sessions: SessionService;
  readonly locks: LockService;
  readonly cluster: ClusterMap;
  readonly files: FileService;
  readonly users: UserService;
}

/**
 * The state machine of `c` with empty tables. This group keeps sessions, locks, semaphores, the map of the cluster, the names of files, and users. `forgotten`
 * is called with each version of a file that is removed.
 */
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
  // The floor is asked for while an entry is applied, after `advance`: so holds that have ended by then are already gone.
  const fences = new FencingTokens(tables, limits.fence_marks_max, (index) => locks.lowestHeldToken(index - 1));
  const cluster = new ClusterMap(tables, limits.members);
  const files = new FileService(tables, () => cluster.members(), limits.files, onVersionDeleted, cluster);
  const users = new UserService(tables, sessions, limits.users, onUserChange);
  const services = [sessions, locks, semaphores, cluster, files, users, new LastBackup(tables)];
  const machine = new GroupMachine(COORDINATION_GROUP, tables, services, sessions, limits.lanes, fences);
  return { machine, sessions, locks, cluster, files, users };
}

/**
 * The state machine of a shard with empty tables. A shard keeps queues and lines of the cache. `messages` and `values` are empty stores, for messages of queues
 * and values of keys.
 */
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
