/** Draws the bottleneck and the load of a seed of the `overload` workload. */
import { AMPLE_BUFFER_LIMITS } from '../../../../protocol/config/buffer-limits.js';
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';

const KIB = 1 << 10;
const MIB = 1 << 20;

export interface OverloadConfig {
  /** The resource that limits the cluster: the syncs of all disks, or the bandwidth between all nodes. */
  readonly bottleneck: 'disks' | 'links';
  /** The approximate rate at which the bottleneck stores jobs. */
  readonly bytes_per_ms: number;
  /** The offered load, as a multiple of the measured capacity. */
  readonly factor: number;
  /** The limit of a node on the requests in flight of all clients. */
  readonly request_bytes_max: number;
  readonly job_bytes: number;
  readonly producers: number;
  /** If true, the producers wait until all their jobs are stored. Otherwise they have the default timeout. */
  readonly hasLongTimeouts: boolean;
  /** The bytes of new jobs per byte of a snapshot, while a follower receives it. 0 if no follower needs one. */
  readonly snapshotLoad: number;
}

/** A quarter of the default. The sizes of the workload shrink with it, which keeps a seed cheap. */
export const REPLICATION_WINDOW_BYTES = 128 * KIB;
/** With this budget, a follower needs a snapshot once it has missed a few MB of jobs. */
const SHORT_LOG_BYTES = MIB;
/** A node writes a snapshot in smaller transactions if its disk is small, which shows the peak of its space. */
const SHORT_LOG_DISK_BYTES = 64 * MIB;

/** Gives a seed three nodes on a fast network, so that only the bottleneck limits them, and draws the overload. */
export function addOverload(dice: Dice, config: SeedConfig): SeedConfig {
  const { zones: _, ...withoutZones } = config;
  const uncommitted_bytes_max = dice.pick([MIB, 2 * MIB]);
  const request_bytes_max = dice.pick([MIB, AMPLE_BUFFER_LIMITS.request_bytes_max]);
  const hasShortLog = dice.happens(0.5);
  return {
    ...withoutZones,
    nodeIds: ['n1', 'n2', 'n3'],
    shards: 1,
    copies: 3,
    newcomers: 0,
    replace_ms: 300_000,
    corruptibleNode: '',
    astray: '',
    raft: {
      uncommitted_bytes_max,
      append_bytes_in_flight_max: REPLICATION_WINDOW_BYTES,
      append_bytes_max: REPLICATION_WINDOW_BYTES,
      run_bytes_max: REPLICATION_WINDOW_BYTES / 2,
    },
    diskBytesOf: () => (hasShortLog ? SHORT_LOG_DISK_BYTES : undefined),
    segment_bytes: hasShortLog ? SHORT_LOG_BYTES / 4 : MIB,
    budgets: { memory_budget: 256 * MIB, log_budget: hasShortLog ? SHORT_LOG_BYTES : 512 * MIB },
    buffers: { ...AMPLE_BUFFER_LIMITS, request_bytes_max, uncommitted_bytes_max },
    networkDelay_ms: { min: 0.1, spread: 3 },
    frameFaults: null,
    faults: ['kill -9', 'power cut', 'pause', 'isolation'],
    faultInterval_ms: 3000,
    overload: {
      bottleneck: dice.pick(['disks', 'links']),
      bytes_per_ms: dice.pick([125, 250, 500]),
      factor: dice.pick([2, 5, 5, 10]),
      request_bytes_max,
      job_bytes: dice.pick([8000, 16_000, 30_000]),
      producers: dice.pick([1, 4, 16]),
      hasLongTimeouts: dice.happens(0.5),
      snapshotLoad: hasShortLog ? dice.pick([0.3, 0.6]) : 0,
    },
  };
}
