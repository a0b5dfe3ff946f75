/**
 * Runs one seed in three phases.
 * - Safety: clients work while faults are injected, and all invariants are checked after every event.
 * - Liveness: a random majority is healed, and must elect leaders, serve requests and converge.
 * - Recovery: all nodes are healed, the cluster is drained, and the client history must be linearizable.
 */

import { decodeEntry, encodeTickEntry } from '../../../node/engine/log-entries.js';
import { FILE_SETTINGS, fileLimitsFor } from '../../../node/files/settings.js';
import { toProposal } from '../../../node/replication/replicas/replica.js';
import type { MachineLimits } from '../../../node/state-machine/create-machines.js';
import { StorageError } from '../../../node/storage/errors.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import { DEFAULT_QUEUE, OPERATIONS } from '../../../protocol/schema/operations.js';
import { COORDINATION_GROUP, routeQueue } from '../../../protocol/schema/routing.js';
import { encodeEnvelope } from '../../../protocol/wire/envelope.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../protocol/wire/version-floor.js';
import { CheckpointChecker } from '../checkers/checkpoint-checker.js';
import { checkIdleTimers } from '../checkers/features/idle-check.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { checkTransferCount, findAvoidedLeader } from '../checkers/leadership-checks.js';
import { replayLog } from '../checkers/log-replay.js';
import { findPlacementProblem, hasQuorumInAllGroups } from '../checkers/placement-checks.js';
import { SEEDED_VERIFY_WAITS_MS, SimulatedCluster } from '../cluster/cluster.js';
import { Operator } from '../cluster/operator.js';
import { createStream, UNUSED_DRAWS } from '../environment/random-streams.js';
import type { FaultName } from '../faults/cluster-faults.js';
import { Nemesis } from '../faults/nemesis.js';
import { drawZones } from '../faults/zone-faults.js';
import { RawClient, waitForLeader } from '../scenarios/scenario-helpers.js';
import { CacheWorkload } from '../workloads/cache-workload.js';
import { BackupWorkload } from '../workloads/features/backup-workload.js';
import { BatchWorkload } from '../workloads/features/batch-workload.js';
import { BullMQWorkload } from '../workloads/features/bullmq-workload.js';
import { FeatureContext } from '../workloads/features/context.js';
import { ElectionWorkload } from '../workloads/features/election-workload.js';
import { drawFeatureConfig, isFeatureWorkload, pickFeatureWorkload } from '../workloads/features/feature-config.js';
import { FlowWorkload } from '../workloads/features/flow-workload.js';
import { GuardWorkload } from '../workloads/features/guard-workload.js';
import { JobFeatureWorkload } from '../workloads/features/job-workload.js';
import { KeyedJobWorkload } from '../workloads/features/keyed-workload.js';
import { LeaseWorkload } from '../workloads/features/lease-workload.js';
import { PartitionWorkload } from '../workloads/features/partition-workload.js';
import { RetryWorkload } from '../workloads/features/retry-workload.js';
import { ScheduleWorkload } from '../workloads/features/schedule-workload.js';
import { StepWorkload } from '../workloads/features/step-workload.js';
import { ThrottleWorkload } from '../workloads/features/throttle-workload.js';
import { TransactionWorkload } from '../workloads/features/transaction-workload.js';
import { UniqueJobWorkload } from '../workloads/features/unique-workload.js';
import { UserWorkload } from '../workloads/features/user-workload.js';
import { WatchWorkload } from '../workloads/features/watch-workload.js';
import { WatchedCacheWorkload } from '../workloads/features/watched-cache-workload.js';
import { addFileSafety } from '../workloads/file-safety/file-safety-config.js';
import { runFileSafety } from '../workloads/file-safety/file-safety-run.js';
import { FileWorkload } from '../workloads/file-workload.js';
import { LargeJobWorkload } from '../workloads/large-job-workload.js';
import { LockWorkload } from '../workloads/lock-workload.js';
import { addOverload } from '../workloads/overload/overload-config.js';
import { OverloadWorkload } from '../workloads/overload/overload-workload.js';
import { QueueWorkload } from '../workloads/queue-workload.js';
import { addSmallDisks, SmallDiskWorkload } from '../workloads/small-disk-workload.js';
import { addWebCache } from '../workloads/web-cache/web-cache-config.js';
import { WebCacheWorkload } from '../workloads/web-cache/web-cache-workload.js';
import { WorkerWorkload } from '../workloads/worker-workload.js';
import { type ClientWorkload, WorkloadRunner } from '../workloads/workload-runner.js';
import { drawMembershipConfig } from './membership-config.js';
import { addMinHolds } from './min-hold-config.js';
import { addPowerCuts, powerCutWorkloadOf } from './power-cut-config.js';
import {
  addCacheFaults,
  Dice,
  drawBaseConfig,
  drawCacheConfig,
  drawComparisonInterval,
  drawQueues,
  drawWallClocks,
  drawWorkload,
  type SeedConfig,
  type WorkloadName,
} from './seed-config.js';
import { addSlowNodes, drawSlowNodeWorkload } from './slow-node-config.js';

/**
 * The length of a run's fault phase. After `duration_ms_min`, the phase ends once the clients have attempted
 * `attempted_min` calls and `succeeded_min` have succeeded. If that takes more than `duration_ms_max`, the seed is
 * inconclusive.
 */
const FAULT_PHASES = {
  normal: { duration_ms_min: 30_000, duration_ms_max: 150_000, attempted_min: 1000, succeeded_min: 300 },
  short: { duration_ms_min: 6000, duration_ms_max: 30_000, attempted_min: 200, succeeded_min: 60 },
} as const;
type RunLength = keyof typeof FAULT_PHASES;
/**
 * The steps that let a seed catch up, in order. A step begins if the seed still has too few calls after `factor` times
 * the fault phase's `duration_ms_min`. A network can prevent progress without any other fault, if it loses many frames
 * or delays them for as long as the election timeout.
 */
const CATCH_UP_STEPS = [
  { factor: 2, faultInterval_ms_min: 1500, healsNetwork: false },
  { factor: 3, faultInterval_ms_min: 3000, healsNetwork: true },
  { factor: 4, faultInterval_ms_min: 6000, healsNetwork: true },
] as const;
/**
 * Timeout for each step of recovery (election, serving, convergence), in ms. It is long because a node that has missed
 * everything may catch up in small appends.
 */
const RECOVERY_MS_MAX = 120_000;
/**
 * Maximum time for shards to move and leaving members to be removed, in ms. Only two shards move at a time, and each
 * new replica must catch up first.
 */
const PLACEMENT_MS_MAX = 180_000;
/** Maximum time for an isolated leader to step down, in ms: twice the election timeout on the slowest clock. */
const STEP_DOWN_MS_MAX = 2500;
/** Period during which a healthy cluster must not start a new term, in ms. */
const STABLE_TERM_MS = 5000;
const OVERNIGHT_OUTAGE_MS = 8 * 3_600_000;
/** One-way delay of a healed network, in ms. It is short enough for the election timeout of any seed. */
const SHORT_NETWORK_DELAY = { min: 0.1, spread: 3 };
/** Interval between checks of whether clients have made enough calls, in ms. */
const POLL_INTERVAL_MS = 500;
/** Number of trailing trace lines that are reported with a failure. */
const REPORTED_TRACE_LINES = 40;
/** Salts that give each part of a seed's configuration its own random stream, independent of the order of events. */
const CONFIG_SALT = 0x5eed;
const QUEUES_SALT = 0x9ea5;
const MEMBERSHIP_SALT = 0xc4a9;
const CACHES_SALT = 0xcac4e;
const WORKLOAD_SALT = 0x3063;
const FILES_SALT = 0xf11e;
const CLOCKS_SALT = 0xda7e;
const COMPARISONS_SALT = 0xd19e57;
const ZONES_SALT = 0x20e5;
const OVERLOAD_SALT = 0x10ad;
const WEB_CACHE_SALT = 0x3eb;
const MIN_HOLD_SALT = 0x401d;
const FILE_SAFETY_SALT = 0x5afe;
const SLOW_NODES_SALT = 0x5104;
const POWER_CUTS_SALT = 0x90e4;
const FEATURE_SALT = 0xfea7;
const FEATURE_CONFIG_SALT = 0xfea75;

/** The class of each basic workload, by name. */
const WORKLOADS = {
  queue: QueueWorkload,
  locks: LockWorkload,
  caches: CacheWorkload,
  workers: WorkerWorkload,
  files: FileWorkload,
  'small-disks': SmallDiskWorkload,
  overload: OverloadWorkload,
  'web-cache': WebCacheWorkload,
};
const FEATURE_WORKLOADS = {
  jobs: JobFeatureWorkload,
  schedules: ScheduleWorkload,
  batches: BatchWorkload,
  users: UserWorkload,
  backups: BackupWorkload,
  flows: FlowWorkload,
  elections: ElectionWorkload,
  watches: WatchWorkload,
  'watched-caches': WatchedCacheWorkload,
  throttles: ThrottleWorkload,
  partitions: PartitionWorkload,
  bullmq: BullMQWorkload,
  leases: LeaseWorkload,
  'large-jobs': LargeJobWorkload,
  retries: RetryWorkload,
  unique: UniqueJobWorkload,
  transactions: TransactionWorkload,
  steps: StepWorkload,
  keys: KeyedJobWorkload,
  guards: GuardWorkload,
};

/** The result of a seed that violated no invariant. */
export interface SeedResult {
  readonly seed: number;
  /** True if clients made too few calls for the run to prove anything. */
  readonly isInconclusive: boolean;
  /** Number of commands and reads that the simulated clients sent. */
  readonly commands: number;
  readonly succeeded: number;
  readonly simulated_ms: number;
  readonly events: number;
  /** Number of occurrences of each fault. */
  readonly faults: ReadonlyMap<string, number>;
  readonly trace: readonly string[];
}

/** Thrown if a seed violates an invariant or hits an unexpected error. The message ends with the last trace lines. */
export class SeedFailure extends Error {
  override readonly name = 'SeedFailure';
  /** The first line of the message of the violated invariant. */
  readonly violation: string;
  readonly trace: readonly string[];

  constructor(seed: number, trace: readonly string[], options: { readonly cause: unknown }) {
    const { cause } = options;
    const description = cause instanceof Error ? cause.message : String(cause);
    super([`seed ${seed}: ${description}`, ...trace.slice(-REPORTED_TRACE_LINES)].join('\n'), options);
    this.violation = description.split('\n', 1)[0] ?? '';
    this.trace = trace;
  }
}

/** Generates the configuration of a seed. If `work` is given, it overrides the seed's own choice of workload. */
export function generateSeedConfig(seed: number, work?: WorkloadName): SeedConfig {
  const dice = (salt: number) => new Dice(createStream(seed ^ salt));
  if (work === 'slow-nodes') {
    const slowDice = dice(SLOW_NODES_SALT);
    return addSlowNodes(slowDice, generateSeedConfig(seed, drawSlowNodeWorkload(slowDice)));
  }
  if (work === 'power-cuts')
    return addPowerCuts(dice(POWER_CUTS_SALT), generateSeedConfig(seed, powerCutWorkloadOf(seed)));
  const drawn = drawBaseConfig(dice(CONFIG_SALT));
  const config = { ...drawn, queues: drawQueues(dice(QUEUES_SALT)), ...drawCacheConfig(dice(CACHES_SALT)) };
  const workload = work ?? pickFeatureWorkload(dice(FEATURE_SALT)) ?? drawWorkload(dice(WORKLOAD_SALT), drawn.workload);
  const cacheFaults =
    ['caches', 'watches', 'watched-caches', 'transactions', 'web-cache'].includes(workload) && addCacheFaults(drawn);
  // With a short retention period for unused chunks, garbage collection runs while other files are being uploaded.
  const files = workload === 'files' && { files: { keep_ms: dice(FILES_SALT).pick([5000, 20_000, 3_600_000]) } };
  const withMembership = drawMembershipConfig(dice(MEMBERSHIP_SALT), { ...config, workload, ...cacheFaults, ...files });
  const withClocks = drawWallClocks(dice(CLOCKS_SALT), {
    ...withMembership,
    compare_ms: drawComparisonInterval(dice(COMPARISONS_SALT)),
  });
  const withFeatures = isFeatureWorkload(workload)
    ? drawFeatureConfig(seed, dice(FEATURE_CONFIG_SALT), withClocks)
    : withClocks;
  const withZones = drawZones(dice(ZONES_SALT), withFeatures);
  if (workload === 'locks' || workload === 'leases') return addMinHolds(dice(MIN_HOLD_SALT), withZones);
  if (workload === 'overload') return addOverload(dice(OVERLOAD_SALT), withZones);
  if (workload === 'web-cache') return addWebCache(dice(WEB_CACHE_SALT), withZones);
  if (workload === 'file-safety') return addFileSafety(dice(FILE_SAFETY_SALT), withZones);
  return workload === 'small-disks' ? addSmallDisks(withZones) : withZones;
}

export interface SeedOptions {
  /** Faults to inject in order after the workload's scheduled faults. The seed's configuration must contain them. */
  readonly schedule?: readonly FaultName[];
  /** The length of the fault phase. Default: 'normal'. */
  readonly length?: RunLength;
  /** Replaces parts of the seed's configuration. No command line repeats such a run. */
  readonly overrides?: Partial<SeedConfig>;
  /** Receives the cluster before any node has started. */
  readonly onCreated?: (cluster: SimulatedCluster) => void;
}

/** Returns the shell command that repeats a run and prints its trace. */
export function formatSeedCommand(
  seed: number,
  work: WorkloadName | undefined,
  { length, schedule = [] }: SeedOptions,
): string {
  return [
    UNUSED_DRAWS > 0 && `SIMULATOR_UNUSED_DRAWS=${UNUSED_DRAWS}`,
    `npm run simulate -- --seed ${seed}`,
    work && `--work ${work}`,
    length === 'short' && '--short',
    schedule.length > 0 && `--schedule '${schedule.join("' '")}'`,
    '--trace',
  ]
    .filter(Boolean)
    .join(' ');
}

/** Runs a seed to its end. @throws SeedFailure */
export async function runSeed(
  seed: number,
  work?: WorkloadName,
  { length = 'normal', schedule = [], overrides, onCreated }: SeedOptions = {},
): Promise<SeedResult> {
  const drawn = { ...generateSeedConfig(seed, work), ...overrides };
  const config = { ...drawn, scheduledFaults: [...drawn.scheduledFaults, ...schedule] };
  const cluster = new SimulatedCluster(seed, { ...config, verifyWaits_ms: SEEDED_VERIFY_WAITS_MS });
  if (config.wrongClockError_ms !== undefined) cluster.machine(config.astray).clockError_ms = config.wrongClockError_ms;
  onCreated?.(cluster);
  const { stackTraceLimit } = Error;
  // Workers send the stack traces of failed jobs. Those depend on the caller and on file paths, which would make the
  // run nondeterministic.
  if (['jobs', 'workers', 'flows', 'transactions', 'large-jobs'].includes(config.workload)) Error.stackTraceLimit = 0;
  try {
    const result = await (config.workload === 'file-safety'
      ? runFileSafety(seed, cluster, config)
      : // The overload itself takes as long as a normal fault phase.
        new SeedRun(seed, cluster, config).run(config.workload === 'overload' || config.isShort ? 'short' : length));
    await cluster.untilBudgetsAreFree();
    return result;
  } catch (error) {
    throw new SeedFailure(seed, cluster.trace, { cause: error });
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

class SeedRun {
  readonly #seed: number;
  readonly #cluster: SimulatedCluster;
  readonly #config: SeedConfig;
  readonly #dice: Dice;
  readonly #workload: ClientWorkload;
  readonly #runner: WorkloadRunner;
  readonly #nemesis: Nemesis;
  readonly #limits: MachineLimits;

  constructor(seed: number, cluster: SimulatedCluster, config: SeedConfig) {
    this.#seed = seed;
    this.#cluster = cluster;
    this.#config = config;
    this.#dice = new Dice(cluster.streams.get('liveness'));
    const dice = new Dice(cluster.streams.get('workload'));
    const { workload } = config;
    if (workload === 'file-safety') throw new TypeError('file-safety has its own phases: use `runFileSafety`');
    if (workload === 'slow-nodes' || workload === 'power-cuts')
      throw new TypeError(`${workload} runs another workload: use \`generateSeedConfig\``);
    for (const id of config.olderNodes ?? []) cluster.machine(id).entriesVersion = OLDEST_PEER_ENTRY_VERSION;
    this.#workload = isFeatureWorkload(workload)
      ? new FEATURE_WORKLOADS[workload](new FeatureContext(cluster, config, dice), config)
      : new WORKLOADS[workload](cluster, config, dice);
    this.#runner = new WorkloadRunner(cluster, config, this.#workload);
    this.#limits = { ...fileLimitsFor(config.files ?? FILE_SETTINGS), ...config.limits };
    const entries = (...args: Parameters<typeof cluster.raftChecker.entries>) => cluster.raftChecker.entries(...args);
    const checkpoints = new CheckpointChecker(cluster.groups, entries, this.#limits);
    cluster.onCheckpointWritten = (id, metadata, state) => {
      cluster.count('checkpoint written');
      checkpoints.onCheckpointWritten(id, metadata, state);
    };
    this.#nemesis = new Nemesis({ cluster, config, clients: () => this.#runner.clients });
  }

  async run(length: RunLength): Promise<SeedResult> {
    const cluster = this.#cluster;
    cluster.network.delay_ms = SHORT_NETWORK_DELAY;
    cluster.start(...cluster.ids);
    await this.#checkConvergence(() => cluster.ids, 'are bootstrapped');
    await this.#runner.prepare(RECOVERY_MS_MAX);
    await this.#workload.runBeforeFaults?.();
    const isConclusive = await this.#runSafetyPhase(length);
    const { attempted: commands, succeeded } = this.#workload.calls;
    const { slowNodes, faults, scheduledFaults } = this.#config;
    if (slowNodes) checkTransferCount(cluster, [...faults, ...scheduledFaults]);
    await this.#runLivenessPhase();
    await this.#runRecoveryPhase(length);
    const { faultCounts, time, trace } = cluster;
    this.#checkLogReplay();
    this.#workload.calls.checkExpiriesCommitted();
    await this.#workload.check();
    cluster.note(`${succeeded} of ${commands} commands succeeded`);
    const simulated_ms = time.now();
    return {
      seed: this.#seed,
      isInconclusive: !isConclusive,
      commands,
      succeeded,
      simulated_ms,
      events: time.eventCount,
      faults: faultCounts,
      trace,
    };
  }

  /** Runs the workload under faults. Returns true if clients made enough calls for a conclusive result. */
  async #runSafetyPhase(length: RunLength): Promise<boolean> {
    const cluster = this.#cluster;
    const runner = this.#runner;
    const { network, time } = cluster;
    network.delay_ms = this.#config.networkDelay_ms;
    network.splitProbability = this.#config.writeSplitProbability;
    network.frameFaults = this.#config.frameFaults;
    const startedAt = time.now();
    const { calls } = this.#workload;
    const { duration_ms_min, duration_ms_max, attempted_min, succeeded_min } = FAULT_PHASES[length];
    const isConclusive = () => calls.attempted >= attempted_min && calls.succeeded >= succeeded_min;
    runner.start();
    this.#nemesis.start();
    const earliestEnd =
      startedAt + Math.max(duration_ms_min, this.#nemesis.schedule_ms, this.#config.faultPhase_ms ?? 0);
    let stepCount = 0;
    while (time.now() < earliestEnd || (!isConclusive() && time.now() < startedAt + duration_ms_max)) {
      const step = CATCH_UP_STEPS[stepCount];
      if (step !== undefined && time.now() >= Math.max(earliestEnd, startedAt + step.factor * duration_ms_min)) {
        cluster.note(`catch-up step ${++stepCount}: ${calls.succeeded} of ${calls.attempted} commands have succeeded`);
        cluster.count(`catch-up step ${stepCount}`);
        this.#catchUp(step);
      }
      await cluster.advance(POLL_INTERVAL_MS);
      // Reading `inFlightCount` throws any invariant violation that a client has detected.
      void runner.inFlightCount;
    }
    this.#nemesis.stop();
    return isConclusive();
  }

  #catchUp({ faultInterval_ms_min, healsNetwork }: (typeof CATCH_UP_STEPS)[number]): void {
    const { concurrency_max, catchUpConcurrency_max = concurrency_max } = this.#workload;
    this.#runner.setConcurrency(catchUpConcurrency_max);
    this.#nemesis.slowDown(faultInterval_ms_min);
    if (!healsNetwork) return;
    this.#cluster.network.frameFaults = null;
    this.#cluster.network.delay_ms = SHORT_NETWORK_DELAY;
  }

  // Heals a minimal quorum. The other nodes stay down or are isolated.
  async #runLivenessPhase(): Promise<void> {
    const cluster = this.#cluster;
    const quorum = this.#drawQuorum();
    cluster.note(`liveness: ${quorum.join()} are healed, the other nodes are isolated`);
    cluster.network.splitProbability = 0;
    cluster.network.frameFaults = null;
    cluster.network.delay_ms = SHORT_NETWORK_DELAY;
    cluster.heal();
    for (const id of quorum) this.#nemesis.heal(id);
    for (const id of cluster.ids) {
      if (quorum.includes(id)) continue;
      cluster.resume(id);
      if (cluster.isUp(id) && this.#dice.happens(0.5)) cluster.kill(id);
      for (const other of [...cluster.ids, ...this.#runner.clients]) {
        cluster.network.block(id, other);
        cluster.network.block(other, id);
      }
    }
    for (const name of this.#runner.clients) cluster.processOf(name).resume();
    await this.#waitForLeaders(quorum);
    await cluster.result(this.#runner.probe(RECOVERY_MS_MAX));
    this.#runner.stop();
    this.#runner.killStrandedClients(quorum);
    await cluster.until(() => this.#runner.inFlightCount === 0, RECOVERY_MS_MAX, 'all calls complete');
    await this.#checkConvergence(() => quorum, 'converge');
    await cluster.advance(STEP_DOWN_MS_MAX);
    const isolated = cluster.ids.filter((id) => !quorum.includes(id));
    for (const group of cluster.groups)
      for (const leader of cluster.leaders(group))
        if (isolated.includes(leader))
          throw new InvariantViolation(`${leader} still leads ${group} although it is isolated`);
    await this.#checkStableTerms(quorum);
  }

  // Checks that terms stop changing. With membership changes or several shards, this can take a while, because a leader
  // transfers its leadership if it leaves a Raft group or leads more than its share.
  async #checkStableTerms(nodes: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const { time } = cluster;
    const terms = () =>
      cluster.groups.map((group) => Math.max(...nodes.map((id) => cluster.replica(id, group)?.raft.term ?? 0))).join();
    const end = time.now() + (this.#config.newcomers > 0 || this.#config.shards > 1 ? RECOVERY_MS_MAX : 0);
    for (;;) {
      const before = terms();
      await cluster.advance(STABLE_TERM_MS);
      if (terms() === before) return;
      if (time.now() > end)
        throw new InvariantViolation(`terms increased from ${before} to ${terms()} in a healthy cluster`);
    }
  }

  async #runRecoveryPhase(length: RunLength): Promise<void> {
    const cluster = this.#cluster;
    cluster.heal();
    for (const id of cluster.ids) this.#nemesis.heal(id);
    await this.#removeLostMembers();
    // A node may detect disk corruption only now and be retired, so recompute this list on every use.
    const survivingNodes = () => cluster.ids.filter((id) => !cluster.isRetired(id));
    await this.#checkConvergence(survivingNodes, 'converge');
    await this.#waitForPlacement();
    const avoidedLeader = () => findAvoidedLeader(cluster);
    await cluster.until(() => avoidedLeader() === '', RECOVERY_MS_MAX, avoidedLeader);
    await this.#sendToWrongShards();
    await this.#checkOvernightOutage(survivingNodes);
    await cluster.result(this.#runner.drain(RECOVERY_MS_MAX));
    if (isFeatureWorkload(this.#config.workload)) {
      await this.#runner.killAllClients();
      // This check is the same in each workload, and takes longer than a short run's faults.
      if (length === 'normal' || this.#config.workload === 'jobs') await checkIdleTimers(cluster);
    }
    await this.#checkConvergence(survivingNodes, 'converge');
    // A node that was removed from the cluster is down, so it is not required to compact its log.
    const runningMachines = () =>
      survivingNodes()
        .filter((id) => cluster.isUp(id))
        .map((id) => cluster.machine(id));
    const isWithinBudget = () =>
      runningMachines().every((machine) => machine.segments().length <= this.#maxLogSegments());
    await cluster.until(isWithinBudget, RECOVERY_MS_MAX, 'logs are compacted to their budget');
    const hasNoOrphanedRows = () => runningMachines().every((machine) => machine.countOrphanedSpaces() === 0);
    await cluster.until(hasNoOrphanedRows, RECOVERY_MS_MAX, 'rows that belong to no checkpoint are dropped');
  }

  /**
   * Removes permanently lost nodes from the cluster, because a node under repair waits for each member to respond or be
   * removed.
   */
  async #removeLostMembers(): Promise<void> {
    const cluster = this.#cluster;
    const operator = new Operator(cluster);
    for (const id of cluster.ids)
      if (cluster.isRetired(id) && cluster.map?.member(id)?.state === 'member')
        await cluster.result(operator.request('member.leave', [id]));
  }

  /**
   * Cuts the power of all nodes for eight hours. All nodes then restart together, so a Raft group must know the length
   * of the outage if a majority of its voters have accurate clocks.
   */
  async #checkOvernightOutage(survivingNodes: () => readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const before = new Map(cluster.groups.map((group) => [group, cluster.raftChecker.committed(group)]));
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.skipWallTime(OVERNIGHT_OUTAGE_MS);
    cluster.start(...survivingNodes());
    for (const [group, last] of before) {
      const leader = await waitForLeader(cluster, group);
      const voters = cluster.replica(leader, group)?.raft.configuration.voters ?? [];
      const isKnown = 2 * voters.filter((id) => cluster.machine(id).clockError_ms === 0).length > voters.length;
      cluster.replica(leader, group)?.propose(toProposal(encodeTickEntry()), null);
      await cluster.until(
        () => cluster.raftChecker.entries(group, last).length > 1,
        RECOVERY_MS_MAX,
        `${group} commits new entries`,
      );
      for (const { entry } of cluster.raftChecker.entries(group, last)) {
        const decoded = decodeEntry(entry);
        if (isKnown && decoded?.kind === 'date' && (decoded.wall === 0 || decoded.isClockReset))
          throw new InvariantViolation(`${group} did not determine the length of the overnight outage`);
      }
    }
    await this.#checkConvergence(survivingNodes, 'converge');
  }

  /** Waits until shard placement and membership have reached their target state. */
  async #waitForPlacement(): Promise<void> {
    const { zones, copies } = this.#config;
    const replicas = () => (zones === undefined ? copies : (this.#cluster.map?.replicas ?? copies));
    const placementProblem = () => findPlacementProblem(this.#cluster, replicas());
    await this.#removeLostMembers();
    await this.#cluster.until(() => placementProblem() === '', PLACEMENT_MS_MAX, placementProblem);
  }

  /**
   * Sends an enqueue to every shard except the queue's own, like a client with a wrong hash. The log replay later
   * detects whether any shard accepted it.
   */
  async #sendToWrongShards(): Promise<void> {
    const cluster = this.#cluster;
    const right = routeQueue(DEFAULT_QUEUE, this.#config.shards).group;
    const wrong = cluster.groups.slice(1).filter((group) => group !== right);
    if (wrong.length === 0) return;
    const sendCommand = async (
      group: string,
      session: number,
      name: 'session.open' | 'queue.enqueue',
      argument: unknown,
    ) => {
      const rawClient = await new RawClient(cluster, await waitForLeader(cluster, group)).waitUntilConnected();
      return await rawClient.request({
        kind: 'command',
        correlation: 1,
        envelope: encodeFirstCommand(group, session, name, argument),
      });
    };
    const opened = await sendCommand(COORDINATION_GROUP, 0, 'session.open', ['careless', this.#config.ttl_ms]);
    const session = opened.kind === 'reply' ? Number(decode(opened.result)) : 0;
    for (const group of wrong) await sendCommand(group, session, 'queue.enqueue', [encode('lost')]);
  }

  /** Returns the number of log segments that fit the budget, plus the active segment and the preallocated one. */
  #maxLogSegments(): number {
    const { budgets, segment_bytes } = this.#config;
    return budgets.log_budget / segment_bytes + 2;
  }

  /** Returns a random minimal set of reliable nodes that contains a quorum of every Raft group. */
  #drawQuorum(): string[] {
    const cluster = this.#cluster;
    let remaining = cluster.ids.filter((id) => id !== this.#config.corruptibleNode && !cluster.isRetired(id));
    if (!hasQuorumInAllGroups(cluster, (id) => remaining.includes(id)))
      cluster.note(`liveness: the faults have left no quorum of every Raft group among ${remaining.join()}`);
    for (;;) {
      const smaller = remaining
        .map((id) => remaining.filter((other) => other !== id))
        .filter((ids) => hasQuorumInAllGroups(cluster, (id) => ids.includes(id)));
      if (smaller.length === 0) return remaining;
      remaining = smaller[this.#dice.below(smaller.length)] ?? remaining;
    }
  }

  /**
   * Waits until each Raft group has a leader among `nodes`, and those nodes have applied all entries committed so far.
   * Later entries are not required, because a slow node may never keep up with the clients.
   */
  async #waitForLeaders(nodes: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    for (const group of cluster.groups) {
      const members = () => cluster.groupMembers(group).filter((id) => nodes.includes(id));
      const goal = cluster.raftChecker.committed(group);
      const isReady = () => {
        const replicas = members().map((id) => cluster.replica(id, group));
        const hasAll = replicas.every(
          (candidate) => candidate !== undefined && !candidate.suspended && candidate.applied >= goal,
        );
        return hasAll && replicas.some((candidate) => candidate?.raft.isEstablishedLeader);
      };
      const description = () => `${members()} elect a leader and apply entry ${goal} in ${group}`;
      await cluster.until(isReady, RECOVERY_MS_MAX, description);
    }
  }

  /**
   * Waits until the nodes have a leader and equal applied indexes in each Raft group, and then compares their states.
   * @throws InvariantViolation
   */
  async #checkConvergence(nodes: () => readonly string[], description: string, wasRestarted = false): Promise<void> {
    const cluster = this.#cluster;
    for (const group of cluster.groups) {
      const members = () => cluster.groupMembers(group).filter((id) => nodes().includes(id));
      const hasConverged = () => {
        const replicas = members().map((id) => cluster.replica(id, group));
        const [first] = replicas;
        if (!replicas.some((replica) => replica?.raft.isEstablishedLeader)) return false;
        // A replica that is still being restored has no state to compare yet.
        return replicas.every(
          (replica) => replica !== undefined && !replica.suspended && replica.applied === first?.applied,
        );
      };
      await cluster.until(hasConverged, RECOVERY_MS_MAX, () => `${members().join()} ${description} in ${group}`);
      const fingerprints = new Map(members().map((id) => [id, this.#fingerprintOf(id, group)]));
      const corrupt = [...fingerprints.keys()].filter((id) => fingerprints.get(id) === null);
      if (corrupt.length > 0) {
        // The nodes in `corrupt` have a corrupt row that they have not read yet. A restart makes them detect it.
        for (const id of corrupt) cluster.kill(id);
        cluster.start(...corrupt);
        // Startup skips paged tables, whose rows only a comparison reads.
        if (wasRestarted) await this.#compareReplicas(group);
        await this.#checkConvergence(nodes, description, true);
        return;
      }
      if (new Set(fingerprints.values()).size !== 1)
        throw new InvariantViolation(
          `replicas of ${group} on ${[...fingerprints.keys()].join()} applied the same entries but have different states`,
        );
    }
  }

  /** Only the reads matter, so a comparison that fails is left to the caller's next attempt. */
  async #compareReplicas(group: string): Promise<void> {
    const cluster = this.#cluster;
    await cluster.advance(STABLE_TERM_MS);
    const rawClient = await new RawClient(cluster, await waitForLeader(cluster, group)).waitUntilConnected();
    await rawClient.request({
      kind: 'admin',
      correlation: 1,
      deadline_ms: 10_000,
      word: 'compare',
      argument: { group },
    });
  }

  /** Returns the state hash of a node's replica, or null if the replica has corrupt rows. */
  #fingerprintOf(id: string, group: string): string | null {
    try {
      return this.#cluster.replica(id, group)?.machine.fingerprint() ?? '';
    } catch (error) {
      if (id === this.#config.corruptibleNode && error instanceof StorageError) return null;
      throw error;
    }
  }

  #checkLogReplay(): void {
    const cluster = this.#cluster;
    for (const group of cluster.groups) {
      const [id = ''] = cluster.groupMembers(group).filter((candidate) => cluster.isUp(candidate));
      const replica = cluster.replica(id, group);
      const fingerprint = replayLog(
        group,
        cluster.raftChecker.entries(group).slice(0, replica?.applied),
        this.#config.shards,
        this.#limits,
      );
      if (fingerprint !== replica?.machine.fingerprint())
        throw new InvariantViolation(
          `${group}: replaying the committed log gives a different state than that of ${id}`,
        );
    }
  }
}

/** Encodes the envelope of a session's first command in a Raft group. */
function encodeFirstCommand(
  group: string,
  session: number,
  name: 'session.open' | 'queue.enqueue',
  argument: unknown,
): Buffer {
  const header = { group, session, lane: session === 0 ? 0 : 1, confirmed: 0, name: '', fence: '', principal: '' };
  return encodeEnvelope({ ...header, deadline_ms: 5000, operation: OPERATIONS[name].number, body: encode(argument) });
}
