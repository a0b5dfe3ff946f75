/** The properties that a seed draws: its cluster, its clocks and its network, and how often what goes wrong. */
import type { CacheSettings } from '../../node/cache/node-cache.js';
import type { StorageBudgets } from '../../node/checkpoints/checkpoints.js';
import type { FileSettings } from '../../node/files/settings.js';
import { DEFAULT_RAFT_SETTINGS, type RaftSettings } from '../../node/raft/types.js';
import type { MachineLimits } from '../../node/services/machines.js';
import type { Random } from '../../protocol/env.js';
import type { Changes } from './changes.js';
import { DAMAGE, EARLY, LATER, type MischiefName } from './mischief.js';
import { CACHE_MISCHIEF } from './mischief-caches.js';
import { DATE_MISCHIEF } from './mischief-dates.js';
import { END_MISCHIEF } from './mischief-ends.js';
import type { FrameFaults } from './network.js';
import type { Clock } from './time.js';

/** Most that the rate of a clock may be wrong: the cluster relies on that. */
const CLOCK_DRIFT_MAX = 0.05;
/** When nodes are this far from each other, ms, small appends would transfer hardly anything if sent one at a time. */
const FAR_MS = 100;
/** With fewer runs a second between two nodes, a backlog of commands would never shrink, even without faults. */
const RUNS_PER_S_MIN = 150;
/** The greatest share of frames between members that are lost, doubled or overtaken. */
const FRAME_FAULT_MAX = 0.3;

/** The workloads in features/. */
export const FEATURE_NAMES = ['jobs', 'schedules', 'batches', 'users', 'backups'] as const;
export type FeatureName = (typeof FEATURE_NAMES)[number];

export const WORK_NAMES = ['queue', 'locks', 'caches', 'workers', 'files', ...FEATURE_NAMES] as const;
export type WorkName = (typeof WORK_NAMES)[number];

/** All properties of a seed, drawn before it begins. */
export interface Swarm extends Changes, DateSwarm {
  readonly ids: readonly string[];
  readonly raft: Partial<RaftSettings>;
  readonly segment_bytes: number;
  /** Rough duration of a call to a disk, ms. */
  readonly disk_ms: number;
  readonly clock: () => Clock;
  readonly delay_ms: { readonly min: number; readonly spread: number };
  /** How often a write arrives in two pieces. */
  readonly split: number;
  readonly frameFaults: FrameFaults | null;
  /** The faults of this seed. One that is named more often is drawn more often. Empty: a calm seed. */
  readonly mischief: readonly MischiefName[];
  /** Mean time between two faults, ms. */
  readonly mischief_ms: number;
  /** The only node whose disk may rot, misdirect writes or lose files; '' when there would be no majority without it. */
  readonly frail: string;
  readonly clients: number;
  /** TTL of the clients' sessions, ms. */
  readonly ttl_ms: number;
  /** Commands that a client sends at once. */
  readonly burst: number;
  /** Most bytes of a message. */
  readonly body_bytes: number;
  /** What clients do. */
  readonly workload: WorkName;
  readonly locks: LockSwarm;
  readonly budgets: StorageBudgets;
  /** The queues that clients use, if they use any. */
  readonly queues: readonly [string, ...string[]];
  /** Settings of the nodes' caches. */
  readonly cache: CacheSettings;
  readonly caches: CacheSwarm;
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
export interface DateSwarm {
  /** Returns the error of a machine's clock while all is well, ms. */
  readonly wrong_ms: () => number;
  /** The only node whose clock may be wrong by any time, or ''. */
  readonly astray: string;
}

/** Properties of a seed whose clients use caches. */
export interface CacheSwarm {
  readonly keys: readonly [string, ...string[]];
  /** Most lines that a client itself holds. */
  readonly near_lines: number;
  /** The share of writes among all actions. */
  readonly writes: number;
  /** True when sessions of living caches are ended. */
  readonly killed: boolean;
}

/** Properties of a seed whose clients use locks. */
export interface LockSwarm {
  /** The first lock protects what clients read, change and write back. */
  readonly names: readonly [NamedLock, ...NamedLock[]];
  /** True when locks are also taken from their holders: revoked, or held only for a limited time. */
  readonly taken: boolean;
  /** True when clients use the tokens of so many locks that a shard cannot remember all. */
  readonly piles: boolean;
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
  chance(): number {
    return this.random.uint32() / 0x1_0000_0000;
  }

  /** True with that probability. */
  happens(probability: number): boolean {
    return this.chance() < probability;
  }

  /** An integer from 0 to `below` - 1. */
  below(below: number): number {
    return this.random.uint32() % below;
  }

  /** A number from `min` to `max`; small ones are more frequent. */
  between(min: number, max: number): number {
    return min + this.chance() ** 3 * (max - min);
  }

  one<T>(of: readonly [T, ...T[]]): T {
    return of[this.below(of.length)] ?? of[0];
  }
}

/**
 * Draws the properties of a seed. Every kind of fault is absent from half of the seeds: a fault that always happens would hide bugs that show only without it.
 */
export function drawSwarm(dice: Dice): Omit<Swarm, 'queues' | 'cache' | 'caches' | keyof Changes | keyof DateSwarm> {
  const size = dice.one([3, 3, 3, 3, 3, 3, 3, 3, 3, 5, 5, 4, 1]);
  const ids = Array.from({ length: size }, (_, i) => `n${i + 1}`);
  const delay_ms = dice.one([
    { min: 0.1, spread: 0.4 },
    { min: 0.1, spread: 0.4 },
    { min: 0.1, spread: 3 },
    { min: 0.1, spread: 3 },
    { min: 2, spread: 20 },
    { min: 2, spread: 20 },
    { min: 1, spread: 150 },
  ]);
  const frail = size >= 3 && dice.happens(0.3) ? `n${1 + dice.below(size)}` : '';
  const swarm = {
    ids,
    raft: { ...drawTimes(dice), ...(delay_ms.spread < FAR_MS && drawSizes(dice)) },
    segment_bytes: dice.one([16, 32, 64, 256]) << 10,
    disk_ms: dice.one([0.2, 0.2, 2, 10]),
    clock: () => ({
      // Half of the clocks are as wrong as allowed.
      rate: 1 + dice.one([-1, 1, 2 * dice.chance() - 1, 2 * dice.chance() - 1]) * CLOCK_DRIFT_MAX,
      offset: dice.below(1_000_000),
    }),
    delay_ms,
    split: dice.happens(0.5) ? 0 : dice.chance() * 0.1,
    frameFaults: dice.happens(0.5) ? null : drawFrameFaults(dice),
    mischief: drawMischief(dice, frail),
    mischief_ms: dice.one([300, 700, 1500, 3000]),
    frail,
    clients: 2 + dice.below(3),
    ttl_ms: dice.one([2000, 5000, 10_000]),
    burst: dice.one([1, 2, 8]),
    body_bytes: delay_ms.spread < FAR_MS ? dice.one([0, 0, 300, 3000]) : 0,
    // Properties that were added later are drawn later, so that older ones do not depend on them.
    workload: dice.happens(0.6) ? ('queue' as const) : ('locks' as const),
    locks: drawLocks(dice),
  };
  if (runsPerSecond(swarm) < RUNS_PER_S_MIN) delete swarm.raft.append_runs_max;
  // Simulated clients ask seldom. With the default, hardly any member would ever be spared its entries.
  swarm.raft.thrift_ms = (swarm.raft.election_ms ?? DEFAULT_RAFT_SETTINGS.election_ms) / 10;
  const budgets = drawBudgets(dice, swarm.segment_bytes);
  return { ...swarm, budgets, mischief: [...swarm.mischief, ...drawLater(dice, swarm)] };
}

// Mostly so small that there are many checkpoints and snapshots, and that bodies leave memory.
function drawBudgets(dice: Dice, segment_bytes: number): StorageBudgets {
  if (dice.happens(0.15)) return { memory_budget: 256 << 20, log_budget: 512 << 20 };
  return { memory_budget: (16 << 10) * dice.one([1, 2, 4, 16]), log_budget: segment_bytes * dice.one([4, 4, 8, 16]) };
}

/** The share of seeds with work queues; of the others, the share with caches; and of the rest, the share with files. These replace what was drawn before. */
const WORKING = 0.15;
const CACHING = 0.2;
const FILING = 0.1;

/** The lines of a lost node are closed for some seconds. With more faults, clients would never reach any key. */
const CACHE_MISCHIEF_MS_MIN = 1500;
/** For each other fault, this much of each kind that only concerns caches. */
const CACHE_HARM = 0.1;

/** Draws what clients do, from a source of its own. `drawn`: the choice among the older workloads. */
export function drawWork(dice: Dice, drawn: WorkName): WorkName {
  if (dice.happens(WORKING)) return 'workers';
  if (dice.happens(CACHING)) return 'caches';
  return dice.happens(FILING) ? 'files' : drawn;
}

/** Draws the queues of a seed, from a source of their own. Half of the seeds have only one, and so are the same as before there were more. */
export function drawQueues(dice: Dice): Swarm['queues'] {
  // The ids of each queue rise without gaps, because no two of these names share a counter.
  return ['default', ...['a', 'b', 'c'].slice(0, dice.one([0, 0, 1, 3]))];
}

/** Draws the caches of a seed, from a source of their own. */
export function drawCaches(dice: Dice): Pick<Swarm, 'cache' | 'caches'> {
  // So few lines that some have to be evicted, and so few keys that all clients want the same ones.
  const lines_max = dice.one([1, 2, 50_000]);
  const flush_ms = dice.one([20, 300, 1000, 5000]);
  return {
    cache: { lines_max, bytes_max: 64 << 20, policy: dice.one(['lru', 'sieve']), flush_ms },
    caches: {
      keys: ['a', ...['b', 'c', 'd'].slice(0, dice.below(4))],
      near_lines: dice.one([1, 100]),
      writes: dice.one([0.1, 0.3, 0.6]),
      killed: dice.happens(0.3),
    },
  };
}

/** Adds faults for seeds whose clients use caches. */
export function harmToCaches({ mischief, mischief_ms }: Pick<Swarm, 'mischief' | 'mischief_ms'>) {
  const times = Math.floor(mischief.length * CACHE_HARM);
  const more = Object.keys({ ...CACHE_MISCHIEF, ...END_MISCHIEF }).flatMap((name) =>
    Array.from({ length: times }, () => name as MischiefName),
  );
  return { mischief: [...mischief, ...more], mischief_ms: Math.max(CACHE_MISCHIEF_MS_MIN, mischief_ms) };
}

/** Range of the errors of right clocks, ms: they are wrong by at most half of this. */
const TRUE_MS = 100;
/** The share of seeds in which clocks are set and all nodes are stopped for hours; and how many such faults there are for each other one. */
const DATING = 0.25;
const DATE_HARM = 0.3;

/** Draws the clocks of a seed, from a source of their own. */
export function drawDates(dice: Dice, swarm: Omit<Swarm, keyof DateSwarm>): Swarm {
  const { ids, copies, mischief } = swarm;
  // With two replicas nobody could tell which clock is wrong.
  const astray = ids.length >= 3 && copies >= 3 && dice.happens(0.5) ? `n${1 + dice.below(ids.length)}` : '';
  const names = Object.keys(DATE_MISCHIEF) as [keyof typeof DATE_MISCHIEF];
  const more = Array.from({ length: Math.ceil(mischief.length * DATE_HARM) }, () => dice.one(names));
  return {
    ...swarm,
    astray,
    // While a member is away, its clock goes on by the clock of the node that has read it. If that one were fast by 5 %, two clocks would soon be wrong.
    clock: astray === '' ? swarm.clock : () => ({ ...swarm.clock(), rate: 1 }),
    wrong_ms: () => (dice.chance() - 0.5) * TRUE_MS,
    mischief: new Set(mischief).size < 2 || !dice.happens(DATING) ? mischief : [...mischief, ...more],
  };
}

/** The share of seeds that compare replicas. In the others, no digest entry hides that an idle leader misses a timer. */
const COMPARING = 0.6;

/** Draws the interval between comparisons of replicas, ms, from a source of its own. */
export function drawComparisons(dice: Dice): number {
  return dice.happens(COMPARING) ? dice.one([2000, 5000, 10_000]) : 0;
}

function drawLocks(dice: Dice): LockSwarm {
  const guard: NamedLock = { name: 'guard', kind: dice.one(['plain', 'nested']) };
  const others = ['a', 'b', 'c'].slice(0, 1 + dice.below(3));
  const kinds: [LockKind, ...LockKind[]] = ['plain', 'nested', 'mixed', 'mixed'];
  return {
    names: [guard, ...others.map((name): NamedLock => ({ name, kind: dice.one(kinds) }))],
    taken: dice.happens(0.4),
    piles: dice.happens(0.1),
    held_ms: dice.one([5, 50, 300]),
  };
}

/** Settings that are being drawn. */
type Drawn = { -readonly [Name in keyof RaftSettings]?: RaftSettings[Name] };

function drawTimes(dice: Dice): Drawn {
  return dice.one([
    {},
    {},
    { election_ms: 400, heartbeat_ms: 60 },
    // Elections collide, and messages of old terms arrive in the middle of new ones.
    { election_ms: 150, heartbeat_ms: 40 },
  ]);
}

// Low limits, so that they are reached.
function drawSizes(dice: Dice): Drawn {
  return {
    ...(dice.happens(0.3) && { appends_in_flight_max: 1 + dice.below(2) }),
    ...(dice.happens(0.3) && { append_runs_max: 1 + dice.below(3) }),
    ...(dice.happens(0.3) && { run_bytes_max: 200, append_bytes_max: 500 }),
    ...(dice.happens(0.3) && { log_cache_bytes_max: 4000 }),
    ...(dice.happens(0.2) && { uncommitted_bytes_max: 4000 }),
  };
}

// Runs a second when each append waits for the answer to the last one: there and back, and a sync.
function runsPerSecond({ raft, delay_ms, disk_ms }: Pick<Swarm, 'raft' | 'delay_ms' | 'disk_ms'>): number {
  const { appends_in_flight_max, append_runs_max } = { ...DEFAULT_RAFT_SETTINGS, ...raft };
  const answer_ms = 2 * delay_ms.min + delay_ms.spread + disk_ms;
  return (1000 * appends_in_flight_max * append_runs_max) / answer_ms;
}

function drawFrameFaults(dice: Dice): FrameFaults {
  const share = () => (dice.happens(0.5) ? 0 : dice.chance() ** 2 * FRAME_FAULT_MAX);
  return { lose: share(), duplicate: share(), reorder: share() };
}

function drawMischief(dice: Dice, frail: string): MischiefName[] {
  // Some seeds have only one kind of fault. There, hardly any call is left without an answer, so no unknown call can explain away what is missing.
  if (dice.happens(0.12))
    return [dice.one(['kill -9', 'stop', 'pause', 'client stands still', 'client alone', 'client alone'])];
  return drawWeights(dice, EARLY, frail);
}

// Seeds with few faults, or with only one kind, get none of the later ones.
function drawLater(dice: Dice, { mischief, frail }: Pick<Swarm, 'mischief' | 'frail'>): MischiefName[] {
  return new Set(mischief).size < 2 ? [] : drawWeights(dice, [...LATER], frail);
}

function drawWeights(dice: Dice, names: readonly MischiefName[], frail: string): MischiefName[] {
  return names.flatMap((name) => {
    const weight = dice.happens(0.5) ? 0 : 1 + dice.below(4);
    return frail === '' && DAMAGE.has(name) ? [] : Array.from({ length: weight }, () => name);
  });
}
