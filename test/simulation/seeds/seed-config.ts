/** Generates the random configuration of a seed: its cluster, clocks, network, workload and mix of faults. */
import type { CacheSettings } from '../../../node/cache/node-cache.js';
import type { FileSettings } from '../../../node/files/settings.js';
import { DEFAULT_RAFT_SETTINGS, type RaftSettings } from '../../../node/raft/types.js';
import type { StorageBudgets } from '../../../node/replication/checkpoints/checkpoints.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import type { BufferLimits } from '../../../protocol/config/buffer-limits.js';
import type { Random } from '../../../protocol/platform/env.js';
import type { FrameFaults } from '../environment/network.js';
import type { ProcessClock } from '../environment/time.js';
import { CACHE_FAULTS } from '../faults/cache-faults.js';
import { WALL_CLOCK_FAULTS } from '../faults/clock-faults.js';
import {
  CORRUPTING_FAULTS,
  type FaultName,
  LATER_FAULT_NAMES,
  ORIGINAL_FAULT_NAMES,
} from '../faults/cluster-faults.js';
import { SHUTDOWN_FAULTS } from '../faults/shutdown-faults.js';
import type { OverloadConfig } from '../workloads/overload/overload-config.js';
import type { MembershipConfig } from './membership-config.js';

/** Maximum error of a clock's rate. The cluster's guarantees assume this bound. */
const CLOCK_DRIFT_MAX = 0.05;
/**
 * If the spread of network delays is at least this, in ms, a seed keeps the default Raft size limits, because small
 * appends would be too slow.
 */
const SLOW_NETWORK_SPREAD_MS = 100;
/** Minimum replication rate between two nodes, in entry batches per second. Below it, a backlog would never shrink. */
const ENTRY_BATCHES_PER_S_MIN = 150;
/** Maximum probability that a frame between members is lost, duplicated or reordered. */
const FRAME_FAULT_PROBABILITY_MAX = 0.3;

/** Names of the feature workloads, which are defined in `features/`. */
export const FEATURE_NAMES = [
  'jobs',
  'schedules',
  'batches',
  'users',
  'backups',
  'flows',
  'elections',
  'watches',
  'watched-caches',
  'throttles',
  'retries',
  'unique',
  'transactions',
  'steps',
  'keys',
  'partitions',
  'bullmq',
  'leases',
  'large-jobs',
  'guards',
] as const;
export type FeatureName = (typeof FEATURE_NAMES)[number];

/**
 * No seed draws `small-disks`, `overload`, `web-cache`, `file-safety`, `slow-nodes` or `power-cuts`. They run only with
 * `--work` or `--each-work`, so that no seed changes its workload.
 */
export const WORKLOAD_NAMES = [
  'queue',
  'locks',
  'caches',
  'workers',
  'files',
  ...FEATURE_NAMES,
  'small-disks',
  'overload',
  'web-cache',
  'file-safety',
  'slow-nodes',
  'power-cuts',
] as const;
export type WorkloadName = (typeof WORKLOAD_NAMES)[number];

/** The complete configuration of a seed, generated before the run starts. */
export interface SeedConfig extends MembershipConfig, WallClockConfig {
  readonly nodeIds: readonly string[];
  readonly raft: Partial<RaftSettings>;
  readonly segment_bytes: number;
  /** True if the clients of the `bullmq` workload also call the real backend. Default: false. */
  readonly usesBullMQBackend?: boolean;
  /** Approximate latency of a disk call, in ms. */
  readonly disk_ms: number;
  /** Returns the capacity of a node's disk, in bytes. Default: unlimited. */
  readonly diskBytesOf?: (id: string) => number | undefined;
  readonly clock: (random: Random) => ProcessClock;
  readonly networkDelay_ms: { readonly min: number; readonly spread: number };
  readonly writeSplitProbability: number;
  readonly frameFaults: FrameFaults | null;
  /**
   * The faults that this seed can inject. A name that is repeated is chosen more often. Empty for a seed without
   * faults.
   */
  readonly faults: readonly FaultName[];
  /** The faults with which the run begins, in order, in addition to the random ones. */
  readonly scheduledFaults: readonly FaultName[];
  /** Mean time between two faults, in ms. */
  readonly faultInterval_ms: number;
  /**
   * The only node whose disk can suffer bit rot, misdirect writes or lose files, or ''. Always '' with fewer than 3
   * nodes.
   */
  readonly corruptibleNode: string;
  readonly clients: number;
  /** TTL of the clients' sessions, in ms. */
  readonly ttl_ms: number;
  readonly actionsPerBurst: number;
  /** Maximum size of a message body, in bytes. */
  readonly body_bytes: number;
  readonly workload: WorkloadName;
  readonly locks: LockWorkloadConfig;
  readonly budgets: StorageBudgets;
  /** The sizes of the buffers that clients can fill. Default: those of a node with ample memory. */
  readonly buffers?: BufferLimits;
  /** The queues that clients use in the queue workload. */
  readonly queues: readonly [string, ...string[]];
  /** Settings of the nodes' caches. */
  readonly cache: CacheSettings;
  readonly caches: CacheWorkloadConfig;
  /** Settings for how long nodes retain chunks that belong to no file. */
  readonly files?: FileSettings;
  /** Interval between comparisons of each Raft group's replicas, in ms. 0 disables them. */
  readonly compare_ms?: number;
  /** Reduced resource limits for the state machines. */
  readonly limits?: MachineLimits;
  /**
   * Initial error of the wall clock on the node that `astray` names, in ms. Default: as small as on the other nodes.
   */
  readonly wrongClockError_ms?: number;
  /** Settings of the `overload` workload. */
  readonly overload?: OverloadConfig;
  /** The nodes that begin the workload with an older release. */
  readonly olderNodes?: readonly string[];
  /** The minority that the faults of `slow-nodes` impair. */
  readonly slowNodes?: readonly string[];
  /** Minimum duration of the fault phase, in ms. Default: that of the run's length. */
  readonly faultPhase_ms?: number;
  /** If true, every run of the seed has the length 'short'. Default: false. */
  readonly isShort?: boolean;
  /** If true, no write of a key has the option `durability`. Default: false. */
  readonly usesDefaultDurability?: boolean;
}

/** The wall-clock settings of a seed. */
export interface WallClockConfig {
  /** Returns a random error for a healthy machine's wall clock, in ms. */
  readonly wrong_ms: (random: Random) => number;
  /** The only node whose wall clock can be arbitrarily wrong, or '' for none. */
  readonly astray: string;
}

/** Settings of the cache workload. */
export interface CacheWorkloadConfig {
  readonly keys: readonly [string, ...string[]];
  readonly nearCacheLines_max: number;
  /** Share of the client actions that are writes. */
  readonly writeShare: number;
  /** If true, clients sometimes close the sessions of running caches. */
  readonly closesSessions: boolean;
}

/** Settings of the lock workload. */
export interface LockWorkloadConfig {
  /** The locks that clients use. The first one protects the fenced resources that clients read, modify and write. */
  readonly names: readonly [NamedLock, ...NamedLock[]];
  /** If true, locks are also revoked, or acquired with a time limit. */
  readonly hasRevocations: boolean;
  /** If true, clients sometimes use the fencing tokens of more locks than a shard can store. */
  readonly hasTokenFloods: boolean;
  /** If true, some locks and leases are acquired with a minimum hold. */
  readonly hasMinHolds?: boolean;
  /** Approximate duration of a hold, in ms. */
  readonly holdDuration_ms: number;
}

/** The name of a lock, and how the workload uses it. */
export interface NamedLock {
  readonly name: string;
  /**
   * 'plain': exclusive and not reentrant. 'nested': exclusive and reentrant. 'mixed': acquired in any mode, and
   * converted.
   */
  readonly kind: LockKind;
}

export type LockKind = 'plain' | 'nested' | 'mixed';

/** Helpers for making random choices from one seeded source. */
export class Dice {
  readonly random: Random;

  constructor(random: Random) {
    this.random = random;
  }

  /** Returns a random number from 0 to 1. */
  fraction(): number {
    return this.random.uint32() / 0x1_0000_0000;
  }

  /** Returns true with the given probability. */
  happens(probability: number): boolean {
    return this.fraction() < probability;
  }

  /** Returns a random integer from 0 to `limit` - 1. */
  below(limit: number): number {
    return this.random.uint32() % limit;
  }

  /** Returns a random number from `min` to `max`, biased towards `min`. */
  between(min: number, max: number): number {
    return min + this.fraction() ** 3 * (max - min);
  }

  pick<T>(items: readonly [T, ...T[]]): T {
    return items[this.below(items.length)] ?? items[0];
  }
}

/**
 * Generates the basic configuration of a seed. Each kind of random fault is absent from half of the seeds, because a
 * fault that is always present would hide bugs that appear only without it.
 */
export function drawBaseConfig(
  dice: Dice,
): Omit<SeedConfig, 'queues' | 'cache' | 'caches' | keyof MembershipConfig | keyof WallClockConfig> {
  const size = dice.pick([3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 4, 1]);
  const nodeIds = Array.from({ length: size }, (_, i) => `n${i + 1}`);
  const networkDelay_ms = dice.pick([
    { min: 0.1, spread: 0.4 },
    { min: 0.1, spread: 0.4 },
    { min: 0.1, spread: 3 },
    { min: 0.1, spread: 3 },
    { min: 2, spread: 20 },
    { min: 2, spread: 20 },
    { min: 1, spread: 150 },
  ]);
  const corruptibleNode = size >= 3 && dice.happens(0.3) ? `n${1 + dice.below(size)}` : '';
  const config = {
    nodeIds,
    raft: { ...drawRaftTimeouts(dice), ...(networkDelay_ms.spread < SLOW_NETWORK_SPREAD_MS && drawRaftLimits(dice)) },
    segment_bytes: dice.pick([16, 32, 64, 256]) << 10,
    disk_ms: dice.pick([0.2, 0.2, 2, 10]),
    clock: (random: Random) => drawProcessClock(new Dice(random)),
    networkDelay_ms,
    writeSplitProbability: dice.happens(0.5) ? 0 : dice.fraction() * 0.1,
    frameFaults: dice.happens(0.5) ? null : drawFrameFaults(dice),
    faults: drawBaseFaults(dice, corruptibleNode),
    scheduledFaults: ['kill -9', 'isolation'] as const,
    faultInterval_ms: dice.pick([300, 700, 1500, 3000]),
    corruptibleNode,
    clients: 2 + dice.below(3),
    ttl_ms: dice.pick([2000, 5000, 10_000]),
    actionsPerBurst: dice.pick([1, 2, 8]),
    body_bytes: networkDelay_ms.spread < SLOW_NETWORK_SPREAD_MS ? dice.pick([0, 0, 300, 3000]) : 0,
    // Generate newer settings last, so that adding a setting does not change the values that a seed gets for older
    // settings.
    workload: dice.happens(0.6) ? ('queue' as const) : ('locks' as const),
    locks: drawLockConfig(dice),
  };
  if (estimateBatchesPerSecond(config) < ENTRY_BATCHES_PER_S_MIN) delete config.raft.append_runs_max;
  // Simulated clients send few requests, so with the default `thrift_ms`, thrifty replication would almost never defer
  // entries.
  config.raft.thrift_ms = (config.raft.election_ms ?? DEFAULT_RAFT_SETTINGS.election_ms) / 10;
  const budgets = drawBudgets(dice, config.segment_bytes);
  return { ...config, budgets, faults: [...config.faults, ...drawAddedFaults(dice, config)] };
}

function drawProcessClock(dice: Dice): ProcessClock {
  return {
    // Half of the clocks drift by the maximum that is allowed.
    rate: 1 + dice.pick([-1, 1, 2 * dice.fraction() - 1, 2 * dice.fraction() - 1]) * CLOCK_DRIFT_MAX,
    offset: dice.below(1_000_000),
  };
}

// Most budgets are so small that checkpoints and snapshots are frequent, and message bodies are evicted from memory.
function drawBudgets(dice: Dice, segment_bytes: number): StorageBudgets {
  if (dice.happens(0.15)) return { memory_budget: 256 << 20, log_budget: 512 << 20 };
  return { memory_budget: (16 << 10) * dice.pick([1, 2, 4, 16]), log_budget: segment_bytes * dice.pick([4, 4, 8, 16]) };
}

/** Share of seeds that run the worker workload. The cache and file shares then apply in turn to the remaining seeds. */
const WORKER_SEED_SHARE = 0.15;
const CACHE_SEED_SHARE = 0.2;
const FILE_SEED_SHARE = 0.1;

/**
 * Minimum mean time between faults in the cache workload, in ms. A lost node's cache lines are blocked for seconds, so
 * with more faults clients would never reach any key.
 */
const CACHE_FAULT_INTERVAL_MS_MIN = 1500;
/**
 * For each cache-specific fault, the number of entries to add to a seed's fault list, relative to the list's length.
 */
const CACHE_FAULT_RATIO = 0.1;

/** Chooses a seed's workload at random: workers, caches, files, or else `fallback`, which is 'queue' or 'locks'. */
export function drawWorkload(dice: Dice, fallback: WorkloadName): WorkloadName {
  if (dice.happens(WORKER_SEED_SHARE)) return 'workers';
  if (dice.happens(CACHE_SEED_SHARE)) return 'caches';
  return dice.happens(FILE_SEED_SHARE) ? 'files' : fallback;
}

/** Chooses the queues that a seed's clients use. Half of the seeds have one queue, as all seeds originally did. */
export function drawQueues(dice: Dice): SeedConfig['queues'] {
  // Message IDs increase without gaps in each queue, because no two of these names share an ID counter.
  return ['default', ...['a', 'b', 'c'].slice(0, dice.pick([0, 0, 1, 3]))];
}

/** Generates a seed's random settings for the nodes' caches and for the cache workload. */
export function drawCacheConfig(dice: Dice): Pick<SeedConfig, 'cache' | 'caches'> {
  // Use few cache lines to force evictions, and few keys to force contention between clients.
  const lines_max = dice.pick([1, 2, 50_000]);
  const flush_ms = dice.pick([20, 300, 1000, 5000]);
  return {
    cache: { lines_max, bytes_max: 64 << 20, policy: dice.pick(['lru', 'sieve']), flush_ms },
    caches: {
      keys: ['a', ...['b', 'c', 'd'].slice(0, dice.below(4))],
      nearCacheLines_max: dice.pick([1, 100]),
      writeShare: dice.pick([0.1, 0.3, 0.6]),
      closesSessions: dice.happens(0.3),
    },
  };
}

/** Returns a seed's fault list and fault interval, adjusted for the cache workload. */
export function addCacheFaults({ faults, faultInterval_ms }: Pick<SeedConfig, 'faults' | 'faultInterval_ms'>) {
  const weight = Math.floor(faults.length * CACHE_FAULT_RATIO);
  const extraFaults = Object.keys({ ...CACHE_FAULTS, ...SHUTDOWN_FAULTS }).flatMap((name) =>
    Array.from({ length: weight }, () => name as FaultName),
  );
  return {
    faults: [...faults, ...extraFaults],
    faultInterval_ms: Math.max(CACHE_FAULT_INTERVAL_MS_MIN, faultInterval_ms),
  };
}

/**
 * Width of the range of errors of healthy wall clocks, in ms. The error is at most half of this in either direction.
 */
const HEALTHY_CLOCK_SPREAD_MS = 100;
/** Share of seeds with wall-clock faults and outages of several hours. */
const CLOCK_FAULT_SEED_SHARE = 0.25;
const CLOCK_FAULT_RATIO = 0.3;

/** Adds random wall-clock errors and wall-clock faults to a seed's configuration. */
export function drawWallClocks(dice: Dice, config: Omit<SeedConfig, keyof WallClockConfig>): SeedConfig {
  const { nodeIds, copies, faults } = config;
  // With two replicas, a Raft group could not determine which clock is wrong.
  const wrongClockNode =
    nodeIds.length >= 3 && copies >= 3 && dice.happens(0.5) ? `n${1 + dice.below(nodeIds.length)}` : '';
  const names = Object.keys(WALL_CLOCK_FAULTS) as [keyof typeof WALL_CLOCK_FAULTS];
  const extraFaults = Array.from({ length: Math.ceil(faults.length * CLOCK_FAULT_RATIO) }, () => dice.pick(names));
  return {
    ...config,
    astray: wrongClockNode,
    // Disable drift if one clock can be wrong. A node extrapolates an absent member's clock with its own, so a drift of
    // 5 % would soon make two clocks wrong.
    clock: wrongClockNode === '' ? config.clock : (random) => ({ ...config.clock(random), rate: 1 }),
    wrong_ms: (random) => (new Dice(random).fraction() - 0.5) * HEALTHY_CLOCK_SPREAD_MS,
    faults: new Set(faults).size < 2 || !dice.happens(CLOCK_FAULT_SEED_SHARE) ? faults : [...faults, ...extraFaults],
  };
}

/**
 * Share of seeds that compare replicas periodically. The rest do not, because the log entries of a comparison could
 * hide an idle leader's missed timer.
 */
const COMPARISON_SEED_SHARE = 0.6;

/** Chooses a random interval between replica comparisons, in ms. 0 disables the comparisons. */
export function drawComparisonInterval(dice: Dice): number {
  return dice.happens(COMPARISON_SEED_SHARE) ? dice.pick([2000, 5000, 10_000]) : 0;
}

function drawLockConfig(dice: Dice): LockWorkloadConfig {
  const guard: NamedLock = { name: 'guard', kind: dice.pick(['plain', 'nested']) };
  const others = ['a', 'b', 'c'].slice(0, 1 + dice.below(3));
  const kinds: [LockKind, ...LockKind[]] = ['plain', 'nested', 'mixed', 'mixed'];
  return {
    names: [guard, ...others.map((name): NamedLock => ({ name, kind: dice.pick(kinds) }))],
    hasRevocations: dice.happens(0.4),
    hasTokenFloods: dice.happens(0.3),
    holdDuration_ms: dice.pick([5, 50, 300]),
  };
}

/** A mutable subset of the Raft settings. */
type RaftOverrides = { -readonly [Name in keyof RaftSettings]?: RaftSettings[Name] };

function drawRaftTimeouts(dice: Dice): RaftOverrides {
  return dice.pick([
    {},
    {},
    { election_ms: 400, heartbeat_ms: 60 },
    // With such short timeouts, elections collide and messages of old terms arrive during new ones.
    { election_ms: 150, heartbeat_ms: 40 },
  ]);
}

// Chooses Raft size limits that are low enough for a simulation to reach.
function drawRaftLimits(dice: Dice): RaftOverrides {
  return {
    ...(dice.happens(0.3) && { appends_in_flight_max: 1 + dice.below(2) }),
    ...(dice.happens(0.3) && { append_runs_max: 1 + dice.below(3) }),
    ...(dice.happens(0.3) && { run_bytes_max: 200, append_bytes_max: 500 }),
    ...(dice.happens(0.3) && { log_cache_bytes_max: 4000 }),
    ...(dice.happens(0.2) && { uncommitted_bytes_max: 4000 }),
  };
}

// Estimates the replication rate in entry batches per second, if each append takes a round trip and a sync.
function estimateBatchesPerSecond({
  raft,
  networkDelay_ms,
  disk_ms,
}: Pick<SeedConfig, 'raft' | 'networkDelay_ms' | 'disk_ms'>): number {
  const { appends_in_flight_max, append_runs_max } = { ...DEFAULT_RAFT_SETTINGS, ...raft };
  const response_ms = 2 * networkDelay_ms.min + networkDelay_ms.spread + disk_ms;
  return (1000 * appends_in_flight_max * append_runs_max) / response_ms;
}

function drawFrameFaults(dice: Dice): FrameFaults {
  const share = () => (dice.happens(0.5) ? 0 : dice.fraction() ** 2 * FRAME_FAULT_PROBABILITY_MAX);
  return { lose: share(), duplicate: share(), reorder: share() };
}

function drawBaseFaults(dice: Dice, corruptibleNode: string): FaultName[] {
  // Some seeds have only one kind of fault. Almost every call then gets a response, so calls with unknown outcomes
  // cannot mask lost data.
  if (dice.happens(0.12))
    return [dice.pick(['kill -9', 'stop', 'pause', 'client stands still', 'client alone', 'client alone'])];
  return drawWeightedFaults(dice, ORIGINAL_FAULT_NAMES, corruptibleNode);
}

// Chooses faults from `LATER_FAULT_NAMES`. Returns none if the seed has fewer than two kinds of fault so far.
function drawAddedFaults(
  dice: Dice,
  { faults, corruptibleNode }: Pick<SeedConfig, 'faults' | 'corruptibleNode'>,
): FaultName[] {
  return new Set(faults).size < 2 ? [] : drawWeightedFaults(dice, [...LATER_FAULT_NAMES], corruptibleNode);
}

function drawWeightedFaults(dice: Dice, names: readonly FaultName[], corruptibleNode: string): FaultName[] {
  return names.flatMap((name) => {
    const weight = dice.happens(0.5) ? 0 : 1 + dice.below(4);
    return corruptibleNode === '' && CORRUPTING_FAULTS.has(name) ? [] : Array.from({ length: weight }, () => name);
  });
}
