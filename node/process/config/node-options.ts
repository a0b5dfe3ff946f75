/** The options of a node, and its callbacks to the program that runs it. */
import type { CacheSettings } from '../../cache/node-cache.js';
import type { FaultInjection } from '../../faults/injection.js';
import type { FileSettings } from '../../files/settings.js';
import type { NetworkOptions } from '../../network/network.js';
import type { RaftSettings } from '../../raft/types.js';
import type { StorageBudgets } from '../../replication/checkpoints/checkpoints.js';
import type { PlacementSettings } from '../../replication/placement/placement-controller.js';
import type { SkippedTime } from '../../requests/time-skipper.js';
import type { MachineLimits } from '../../state-machine/create-machines.js';
import type { NodeEvent } from '../../stats/node-event.js';
import type { Identity } from '../../storage/identity.js';

export interface NodeOptions extends NetworkOptions, PlacementSettings {
  /** Absolute path of the data directory. */
  readonly data: string;
  /** The failure domain of this node. Undefined or '' means none. */
  readonly zone?: string;
  /** Interval between comparisons of each Raft group's replicas. Undefined or 0: compare only on demand. */
  readonly compare_ms?: number;
  /** If false, this node finds no member slow while it leads `c`, and clears such verdicts. Default: true. */
  readonly avoid_slow_nodes?: boolean;
  /** The address of the HTTP endpoints. Undefined or '' means none, and the node then runs no quorum probe. */
  readonly http?: string;
  readonly raft: RaftSettings;
  readonly version: string;
  readonly pid: number;
  readonly budgets: StorageBudgets;
  /** Maximum number of queues that get per-queue metrics. Default: 100. */
  readonly queue_metrics?: number;
  /** If true, /metrics includes the metrics that are labelled with a queue's name. Default: false. */
  readonly public_queue_metrics?: boolean;
  /** Size limits, eviction policy and flush delay of the node's cache. Default: `DEFAULT_CACHE_SETTINGS`. */
  readonly cache?: CacheSettings;
  /** The grace period for unreferenced file chunks. Default: `FILE_SETTINGS`. */
  readonly files?: FileSettings;
  /** The disk quota that an earlier boot in this process has found. */
  readonly quotaBytes?: number;
  /** Lower limits for the state machines, for tests. All members must have the same limits. */
  readonly limits?: MachineLimits;
  readonly faults?: FaultInjection;
  /** Set only in a temporary cluster, which can skip time. */
  readonly skippedTime?: SkippedTime | undefined;
}

export interface NodeHandlers {
  event(event: NodeEvent, fields: Readonly<Record<string, unknown>>): void;
  /** Persists the node's changed identity. The node waits for `done`. */
  saveIdentity(identity: Identity, done: () => void): void;
  onStateLoaded(): void;
  /** Called after the node has stopped because of an error. */
  fatal(error: Error): void;
}
