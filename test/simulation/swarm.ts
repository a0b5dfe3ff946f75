/** The properties that a seed draws: its cluster, its clocks and its network, and how often what goes wrong. */
import type { CacheSettings } from '../../node/cache/node-cache.js';
import type { StorageBudgets } from '../../node/checkpoints/checkpoints.js';
import type { FileSettings } from '../../node/files/settings.js';
import { DEFAULT_RAFT_SETTINGS, type RaftSettings } from '../../node/raft/types.js';
import type { MachineLimits } from '../../node/services/machines.js';
import type { Random } from '../../protocol/env.js';
import type { MembershipConfig } from './changes.js';
import { ADDED_FAULT_NAMES, BASE_FAULT_NAMES, CORRUPTING_FAULTS, type FaultName } from './mischief.js';
import { CACHE_FAULTS } from './mischief-caches.js';
import { WALL_CLOCK_FAULTS } from './mischief-dates.js';
import { SHUTDOWN_FAULTS } from './mischief-ends.js';
import type { FrameFaults } from './network.js';
import type { ProcessClock } from './time.js';

/** Most that the rate of a clock may be wrong: the cluster relies on that. */
const CLOCK_DRIFT_MAX = 0.05;
/** When nodes are this far from each other, ms, small appends would transfer hardly anything if sent one at a time. */
const SLOW_NETWORK_MS = 100;
/** With fewer runs a second between two nodes, a backlog of commands would never shrink, even without faults. */
const BATCHES_PER_S_MIN = 150;
/** The greatest share of frames between members that are lost, doubled or overtaken. */
const FRAME_FAULT_MAX = 0.3;

/** The workloads in features/. */
export const FEATURE_NAMES = ['jobs', 'schedules', 'batches', 'users', 'backups'] as const;
export type FeatureName = (typeof FEATURE_NAMES)[number];

export const WORKLOAD_NAMES = ['queue', 'locks', 'caches', 'workers', 'files', ...FEATURE_NAMES] as const;
export type WorkloadName = (typeof WORKLOAD_NAMES)[number];

/** All properties of a seed, drawn before it begins. */
export interface SeedConfig extends MembershipConfig, WallClockConfig {
  readonly ids: readonly string[];
  readonly raft: Partial<RaftSettings>;
  readonly segment_bytes: number;
  /** Rough duration of a call to a disk, ms. */
  readonly disk_ms: number;
  readonly clock: () => ProcessClock;
  readonly delay_ms: { readonly min: number; readonly spread: number };
  /** How often a write arrives in two pieces. */
  readonly splitProbability: number;
  readonly frameFaults: FrameFaults | null;
  /** The faults of this seed. One that is named more often is drawn more often. Empty: a calm seed. */
  readonly faults: readonly FaultName[];
  /** Mean time between two faults, ms. */
  readonly faultInterval_ms: number;
  /** The only node whose disk may rot, misdirect writes or lose files; '' when there would be no majority without it. */
  readonly corruptibleNode: string;
  readonly clients: number;
  /** TTL of the clients' sessions, ms. */
  readonly ttl_ms: number;
  /** Commands that a client sends at once. */
  readonly burst: number;
  /** Most bytes of a message. */
  readonly body_bytes: number;
  /** What clients do. */
  readonly workload: WorkloadName;
  readonly locks: LockWorkloadConfig;
  readonly budgets: StorageBudgets;
  /** The queues that clients use, if they use any. */
  readonly queues: readonly [string, ...string[]];
  /** Settings of the nodes' caches. */
  readonly cache: CacheSettings;
  readonly caches: CacheWorkloadConfig;
  /** How long nodes keep chunks that belong to no file. */
  readonly files?: FileSettings;
  /** Interval between comparisons of each Raft group's replicas, ms; 0: never. */
  readonly compare_ms?: number;
  /** Lower limits for the state machines. */
  readonly limits?: MachineLimits;
  /** The error with which the clock of `astray` begins, ms. Default: as for the other nodes. */
  readonly skew_ms?: number;
}

/** The clocks of a seed. */
export interface WallClockConfig {
  /** Returns the error of a machine's clock while all is well, ms. */
  readonly wrong_ms: () => number;
  /** The only node whose clock may be wrong by any time, or ''. */
  readonly astray: string;
}

/** Properties of a seed whose clients use caches. */
export interface CacheWorkloadConfig {
  readonly keys: readonly [string, ...string[]];
  /** Most lines that a client itself holds. */
  readonly near_lines: number;
  /** The share of writes among all actions. */
  readonly writeShare: number;
  /** True when sessions of living caches are ended. */
  readonly closesSessions: boolean;
}

/** Properties of a seed whose clients use locks. */
export interface LockWorkloadConfig {
  /** The first lock protects what clients read, change and write back. */
  readonly names: readonly [NamedLock, ...NamedLock[]];
  /** True when locks are also taken from their holders: revoked, or held only for a limited time. */
  readonly hasRevocations: boolean;
  /** True when clients use the tokens of so many locks that a shard cannot remember all. */
  readonly hasTokenFloods: boolean;
  /** Rough duration of a hold, ms. */
  readonly held_ms: number;
}

/** A lock and its use. */
export interface NamedLock {
  readonly name: string;
  /** plain: exclusive, and no owner acquires it twice. nested: exclusive, and may be acquired several times. mixed: in any mode, and converted. */
  readonly kind: LockKind;
}

export type LockKind = 'plain' | 'nested' | 'mixed';

/** Random choices, all drawn from one source. */
export class Dice {
  readonly random: Random;

  constructor(random: Random) {
    this.random = random;
  }

  /** From 0 to 1. */
  fraction(): number {
    return this.random.uint32() / 0x1_0000_0000;
  }

  /** True with that probability. */
  happens(probability: number): boolean {
    return this.fraction() < probability;
  }

  /** An integer from 0 to `below` - 1. */
  below(limit: number): number {
    return this.random.uint32() % limit;
  }

  /** A number from `min` to `max`; small ones are more frequent. */
  between(min: number, max: number): number {
    return min + this.fraction() ** 3 * (max - min);
  }

  pick<T>(items: readonly [T, ...T[]]): T {
    return items[this.below(items.length)] ?? items[0];
  }
}

/**
 * Draws the properties of a seed. Every kind of fault is absent from half of the seeds: a fault that always happens would hide bugs that show only without it.
 */
export function drawBaseConfig(
  dice: Dice,
): Omit<SeedConfig, 'queues' | 'cache' | 'caches' | keyof MembershipConfig | keyof WallClockConfig> {
  const size = dice.pick([3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 4, 1]);
  const ids = Array.from({ length: size }, (_, i) => `n${i + 1}`);
  const delay_ms = dice.pick([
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
    ids,
    raft: { ...drawRaftTimeouts(dice), ...(delay_ms.spread < SLOW_NETWORK_MS && drawRaftLimits(dice)) },
    segment_bytes: dice.pick([16, 32, 64, 256]) << 10,
    disk_ms: dice.pick([0.2, 0.2, 2, 10]),
    clock: () => ({
      // Half of the clocks are as wrong as allowed.
      rate: 1 + dice.pick([-1, 1, 2 * dice.fraction() - 1, 2 * dice.fraction() - 1]) * CLOCK_DRIFT_MAX,
      offset: dice.below(1_000_000),
    }),
    delay_ms,
    splitProbability: dice.happens(0.5) ? 0 : dice.fraction() * 0.1,
    frameFaults: dice.happens(0.5) ? null : drawFrameFaults(dice),
    faults: drawBaseFaults(dice, corruptibleNode),
    faultInterval_ms: dice.pick([300, 700, 1500, 3000]),
    corruptibleNode,
    clients: 2 + dice.below(3),
    ttl_ms: dice.pick([2000, 5000, 10_000]),
    burst: dice.pick([1, 2, 8]),
    body_bytes: delay_ms.spread < SLOW_NETWORK_MS ? dice.pick([0, 0, 300, 3000]) : 0,
    // Properties that were added later are drawn later, so that older ones do not depend on them.
    workload: dice.happens(0.6) ? ('queue' as const) : ('locks' as const),
    locks: drawLocks(dice),
  };
  if (estimateBatchesPerSecond(config) < BATCHES_PER_S_MIN) delete config.raft.append_runs_max;
  // Simulated clients ask seldom. With the default, hardly any member would ever be spared its entries.
  config.raft.thrift_ms = (config.raft.election_ms ?? DEFAULT_RAFT_SETTINGS.election_ms) / 10;
  const budgets = drawBudgets(dice, config.segment_bytes);
  return { ...config, budgets, faults: [...config.faults, ...drawAddedFaults(dice, config)] };
}

// Mostly so small that there are many checkpoints and snapshots, and that bodies leave memory.
function drawBudgets(dice: Dice, segment_bytes: number): StorageBudgets {
  if (dice.happens(0.15)) return { memory_budget: 256 << 20, log_budget: 512 << 20 };
  return { memory_budget: (16 << 10) * dice.pick([1, 2, 4, 16]), log_budget: segment_bytes * dice.pick([4, 4, 8, 16]) };
}

/** The share of seeds with work queues; of the others, the share with caches; and of the rest, the share with files. These replace what was drawn before. */
const WORKER_SEED_SHARE = 0.15;
const CACHE_SEED_SHARE = 0.2;
const FILE_SEED_SHARE = 0.1;

/** The lines of a lost node are closed for some seconds. With more faults, clients would never reach any key. */
const CACHE_FAULT_INTERVAL_MS_MIN = 1500;
/** For each other fault, this much of each kind that only concerns caches. */
const CACHE_FAULT_RATIO = 0.1;

/** Draws what clients do, from a source of its own. `drawn`: the choice among the older workloads. */
export function drawWorkload(dice: Dice, fallback: WorkloadName): WorkloadName {
  if (dice.happens(WORKER_SEED_SHARE)) return 'workers';
  if (dice.happens(CACHE_SEED_SHARE)) return 'caches';
  return dice.happens(FILE_SEED_SHARE) ? 'files' : fallback;
}

/** Draws the queues of a seed, from a source of their own. Half of the seeds have only one, and so are the same as before there were more. */
export function drawQueues(dice: Dice): SeedConfig['queues'] {
  // The ids of each queue rise without gaps, because no two of these names share a counter.
  return ['default', ...['a', 'b', 'c'].slice(0, dice.pick([0, 0, 1, 3]))];
}

/** Draws the caches of a seed, from a source of their own. */
export function drawCaches(dice: Dice): Pick<SeedConfig, 'cache' | 'caches'> {
  // So few lines that some have to be evicted, and so few keys that all clients want the same ones.
  const lines_max = dice.pick([1, 2, 50_000]);
  const flush_ms = dice.pick([20, 300, 1000, 5000]);
  return {
    cache: { lines_max, bytes_max: 64 << 20, policy: dice.pick(['lru', 'sieve']), flush_ms },
    caches: {
      keys: ['a', ...['b', 'c', 'd'].slice(0, dice.below(4))],
      near_lines: dice.pick([1, 100]),
      writeShare: dice.pick([0.1, 0.3, 0.6]),
      closesSessions: dice.happens(0.3),
    },
  };
}

/** Adds faults for seeds whose clients use caches. */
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

/** Range of the errors of right clocks, ms: they are wrong by at most half of this. */
const HEALTHY_CLOCK_RANGE_MS = 100;
/** The share of seeds in which clocks are set and all nodes are stopped for hours; and how many such faults there are for each other one. */
const CLOCK_FAULT_SEED_SHARE = 0.25;
const CLOCK_FAULT_RATIO = 0.3;

/** Draws the clocks of a seed, from a source of their own. */
export function drawWallClocks(dice: Dice, config: Omit<SeedConfig, keyof WallClockConfig>): SeedConfig {
  const { ids, copies, faults } = config;
  // With two replicas nobody could tell which clock is wrong.
  const wrongClockNode = ids.length >= 3 && copies >= 3 && dice.happens(0.5) ? `n${1 + dice.below(ids.length)}` : '';
  const names = Object.keys(WALL_CLOCK_FAULTS) as [keyof typeof WALL_CLOCK_FAULTS];
  const extraFaults = Array.from({ length: Math.ceil(faults.length * CLOCK_FAULT_RATIO) }, () => dice.pick(names));
  return {
    ...config,
    astray: wrongClockNode,
    // While a member is away, its clock goes on by the clock of the node that has read it. If that one were fast by 5 %, two clocks would soon be wrong.
    clock: wrongClockNode === '' ? config.clock : () => ({ ...config.clock(), rate: 1 }),
    wrong_ms: () => (dice.fraction() - 0.5) * HEALTHY_CLOCK_RANGE_MS,
    faults: new Set(faults).size < 2 || !dice.happens(CLOCK_FAULT_SEED_SHARE) ? faults : [...faults, ...extraFaults],
  };
}

/** The share of seeds that compare replicas. In the others, no digest entry hides that an idle leader misses a timer. */
const COMPARISON_SEED_SHARE = 0.6;

/** Draws the interval between comparisons of replicas, ms, from a source of its own. */
export function drawComparisonInterval(dice: Dice): number {
  return dice.happens(COMPARISON_SEED_SHARE) ? dice.pick([2000, 5000, 10_000]) : 0;
}

function drawLocks(dice: Dice): LockWorkloadConfig {
  const guard: NamedLock = { name: 'guard', kind: dice.pick(['plain', 'nested']) };
  const others = ['a', 'b', 'c'].slice(0, 1 + dice.below(3));
  const kinds: [LockKind, ...LockKind[]] = ['plain', 'nested', 'mixed', 'mixed'];
  return {
    names: [guard, ...others.map((name): NamedLock => ({ name, kind: dice.pick(kinds) }))],
    hasRevocations: dice.happens(0.4),
    hasTokenFloods: dice.happens(0.1),
    held_ms: dice.pick([5, 50, 300]),
  };
}

/** Settings that are being drawn. */
type RaftOverrides = { -readonly [Name in keyof RaftSettings]?: RaftSettings[Name] };

function drawRaftTimeouts(dice: Dice): RaftOverrides {
  return dice.pick([
    {},
    {},
    { election_ms: 400, heartbeat_ms: 60 },
    // Elections collide, and messages of old terms arrive in the middle of new ones.
    { election_ms: 150, heartbeat_ms: 40 },
  ]);
}

// Low limits, so that they are reached.
function drawRaftLimits(dice: Dice): RaftOverrides {
  return {
    ...(dice.happens(0.3) && { appends_in_flight_max: 1 + dice.below(2) }),
    ...(dice.happens(0.3) && { append_runs_max: 1 + dice.below(3) }),
    ...(dice.happens(0.3) && { run_bytes_max: 200, append_bytes_max: 500 }),
    ...(dice.happens(0.3) && { log_cache_bytes_max: 4000 }),
    ...(dice.happens(0.2) && { uncommitted_bytes_max: 4000 }),
  };
}

// Runs a second when each append waits for the answer to the last one: there and back, and a sync.
function estimateBatchesPerSecond({
  raft,
  delay_ms,
  disk_ms,
}: Pick<SeedConfig, 'raft' | 'delay_ms' | 'disk_ms'>): number {
  const { appends_in_flight_max, append_runs_max } = { ...DEFAULT_RAFT_SETTINGS, ...raft };
  const response_ms = 2 * delay_ms.min + delay_ms.spread + disk_ms;
  return (1000 * appends_in_flight_max * append_runs_max) / response_ms;
}

function drawFrameFaults(dice: Dice): FrameFaults {
  const share = () => (dice.happens(0.5) ? 0 : dice.fraction() ** 2 * FRAME_FAULT_MAX);
  return { lose: share(), duplicate: share(), reorder: share() };
}

function drawBaseFaults(dice: Dice, corruptibleNode: string): FaultName[] {
  // Some seeds have only one kind of fault. There, hardly any call is left without an answer, so no unknown call can explain away what is missing.
  if (dice.happens(0.12))
    return [dice.pick(['kill -9', 'stop', 'pause', 'client stands still', 'client alone', 'client alone'])];
  return drawWeightedFaults(dice, BASE_FAULT_NAMES, corruptibleNode);
}

// Seeds with few faults, or with only one kind, get none of the later ones.
function drawAddedFaults(
  dice: Dice,
  { faults, corruptibleNode }: Pick<SeedConfig, 'faults' | 'corruptibleNode'>,
): FaultName[] {
  return new Set(faults).size < 2 ? [] : drawWeightedFaults(dice, [...ADDED_FAULT_NAMES], corruptibleNode);
}

function drawWeightedFaults(dice: Dice, names: readonly FaultName[], corruptibleNode: string): FaultName[] {
  return names.flatMap((name) => {
    const weight = dice.happens(0.5) ? 0 : 1 + dice.below(4);
    return corruptibleNode === '' && CORRUPTING_FAULTS.has(name) ? [] : Array.from({ length: weight }, () => name);
  });
}
