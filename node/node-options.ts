/** The options of a node, and what it reports to the program that runs it. */
import type { CacheSettings } from './cache/node-cache.js';
import type { Budgets } from './checkpoints/checkpoints.js';
import type { FaultInjection } from './faults/injection.js';
import type { FileSettings } from './files/settings.js';
import type { RaftSettings } from './raft/types.js';
import type { MachineLimits } from './services/machines.js';
import type { Identity } from './storage/identity.js';

/** The options of a node. */
export interface NodeOptions {
  readonly id: string;
  readonly listen: string;
  /** Address at which others reach the node. Default, also for '': the `listen` address. */
  readonly advertise?: string;
  /** Most connections at a time. Default: `connections_max`. */
  readonly connections?: number;
  /** Absolute path of the data folder. */
  readonly data: string;
  /** The first members: the configuration of every group before its first entry. */
  readonly firstMembers: readonly string[];
  /** Number of shards in the cluster. */
  readonly shards: number;
  /** Replicas of each shard, if there are as many members. */
  readonly copies: number;
  /** The failure domain of this node. Default, also for '': none. */
  readonly zone?: string;
  /** Silence after which a member's replicas move to other members, ms. */
  readonly replace_ms: number;
  /** Interval between comparisons of each Raft group's replicas, ms. Default, also for 0: only on demand. */
  readonly compare_ms?: number;
  /** Addresses of members from the configuration. They take precedence over those that the cluster knows. */
  readonly members: ReadonlyMap<string, string>;
  /** The `join` setting: addresses at which the node also looks for members that it cannot reach. */
  readonly join?: readonly string[];
  readonly identity: Identity;
  readonly raft: RaftSettings;
  readonly version: string;
  readonly pid: number;
  readonly budgets: Budgets;
  /** Maximum number of queues that have metrics by name. Default: 100. */
  readonly queue_metrics?: number;
  /** If true, /metrics shows the metrics that have a queue's name. Default: false. */
  readonly public_queue_metrics?: boolean;
  /** Default: CACHE_SETTINGS. */
  readonly cache?: CacheSettings;
  /** Default: FILE_SETTINGS. */
  readonly files?: FileSettings;
  /** Lower limits for the state machines, for tests. All members must have the same limits. */
  readonly limits?: MachineLimits;
  /** Only for a node that accepts fault injection. */
  readonly faults?: FaultInjection;
}

/** What a node reports to the program that runs it. */
export interface NodeHandlers {
  /** An event worth a line in the log. */
  event(event: string, facts: Readonly<Record<string, unknown>>): void;
  /** Writes a changed identity to disk. The node goes on after `done`. */
  remember(identity: Identity, done: () => void): void;
  /** All checkpoints have been read. */
  loaded(): void;
  /** The node has stopped because of an error. */
  fatal(error: Error): void;
}
