/** Draws the bottleneck and the load of a seed of the `overload` workload. */
import type { Dice, SeedConfig } from '../seed-config.js';

const KIB = 1 << 10;
const MIB = 1 << 20;

export interface OverloadConfig {
  /** The resource that limits the cluster: the syncs of all disks, or the bandwidth between all nodes. */
  readonly bottleneck: 'disks' | 'links';
  /** The approximate rate at which the bottleneck stores jobs. */
  readonly bytes_per_ms: number;
  /** The offered load, as a multiple of the measured capacity. */
  readonly factor: number;
  /** The total size of the jobs that are offered during the overload. */
  readonly offered_bytes: number;
  readonly job_bytes: number;
  readonly producers: number;
  /** The producers either give up after the default timeout, or wait until all their jobs are stored. */
  readonly producerTimeout_ms: number;
  /** The bytes of new jobs per byte of a snapshot, while a follower receives it. 0 if no follower needs one. */
  readonly snapshotLoad: number;
}

/** A quarter of the default. The sizes of the workload shrink with it, which keeps a seed cheap. */
export const REPLICATION_WINDOW_BYTES = 128 * KIB;
/** With this budget, a follower needs a snapshot once it has missed a few MB of jobs. */
const SHORT_LOG_BYTES = MIB;
/** A node writes a snapshot in smaller transactions if its disk is small, which shows the peak of its space. */
const SHORT_LOG_DISK_BYTES = 64 * MIB;
/** The offered jobs exceed the leader's limit on uncommitted entries by this much. */
const EXCESS_BYTES = 5 * MIB;

/** Gives a seed three nodes on a fast network, so that only the bottleneck limits them, and draws the overload. */
export function addOverload(dice: Dice, config: SeedConfig): SeedConfig {
  const { zones: _, ...withoutZones } = config;
  const uncommitted_bytes_max = dice.pick([512 * KIB, 2 * MIB]);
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
    networkDelay_ms: { min: 0.1, spread: 3 },
    frameFaults: null,
    faults: ['kill -9', 'power cut', 'pause', 'isolation'],
    faultInterval_ms: 3000,
    overload: {
      bottleneck: dice.pick(['disks', 'links']),
      bytes_per_ms: dice.pick([125, 250, 500]),
      factor: dice.pick([2, 5, 5, 10]),
      offered_bytes: uncommitted_bytes_max + EXCESS_BYTES,
      job_bytes: dice.pick([8000, 16_000, 30_000]),
      producers: dice.pick([1, 4, 16]),
      producerTimeout_ms: dice.pick([5000, 300_000]),
      snapshotLoad: hasShortLog ? dice.pick([0.3, 0.6]) : 0,
    },
  };
}
