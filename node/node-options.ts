/** The options of a node, and what it reports to the program that runs it. */
import type { CacheSettings } from './cache/node-cache.js';
import type { StorageBudgets } from './checkpoints/checkpoints.js';
import type { FaultInjection } from './faults/injection.js';
import type { FileSettings } from './files/settings.js';
import type { NetworkOptions } from './network/network.js';
import type { PlacementSettings } from './placement/map-keeper.js';
import type { RaftSettings } from './raft/types.js';
import type { MachineLimits } from './services/machines.js';
import type { Identity } from './storage/identity.js';

/** The options of a node. */
export interface NodeOptions extends NetworkOptions, PlacementSettings {
  /** Absolute path of the data folder. */
  readonly data: string;
  /** The failure domain of this node. Default, also for '': none. */
  readonly zone?: string;
  /** Interval between comparisons of each Raft group's replicas, ms. Default, also for 0: only on demand. */
  readonly compare_ms?: number;
  readonly raft: RaftSettings;
  readonly version: string;
  readonly pid: number;
  readonly budgets: StorageBudgets;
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
  event(event: string, fields: Readonly<Record<string, unknown>>): void;
  /** Writes a changed identity to disk. The node goes on after `done`. */
  saveIdentity(identity: Identity, done: () => void): void;
  /** All checkpoints have been read. */
  onStateLoaded(): void;
  /** The node has stopped because of an error. */
  fatal(error: Error): void;
}
