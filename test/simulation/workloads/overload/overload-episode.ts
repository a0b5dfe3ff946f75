/** Offers more jobs than slow disks or links can store, lowers the load, and bounds the waste and the recovery. */
import type { Cluster, Lock } from '../../../../protocol/client/types.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { JobFlow } from './job-flow.js';
import { type OverloadConfig, REPLICATION_WINDOW_BYTES } from './overload-config.js';
import { type Counters, checkAtMost, readByNode, readCounters } from './readings.js';

const TICK_MS = 50;
const STEP_TIMEOUT_MS = 120_000;
/** Disks with equal sync times stay in the phase in which they began, which decides the measured capacity. */
const DISK_DRIFT = 1.07;
/** The overload lasts until the cluster has stored this much, or must store it for producers with long timeouts. */
const OVERLOAD_BYTES = 6_000_000;
/** More than a leader keeps in its log uncommitted, so that the closed loop keeps the bottleneck busy. */
const CLOSED_LOOP_BYTES = 4 * REPLICATION_WINDOW_BYTES;
const WARM_UP_BYTES = 4 * REPLICATION_WINDOW_BYTES;
/** The closed loop measures the capacity for long enough that the disks drift through all their phases. */
const MEASURED_BYTES = 10 * WARM_UP_BYTES;
/** The load after the overload, as a share of the capacity. */
const LIGHT_LOAD = 0.1;

const SENT_PER_STORED_BYTE_MAX = 1.3;
const DELIVERIES_PER_JOB_MAX = 1.05;
/** Congested links cause one election (see `node/raft/congestion.ts`), after which the leaders can be balanced once. */
const ELECTIONS_MAX = { disks: 0, links: 2 };
const COMPLETED_SHARE_MIN = 0.8;
const COMPLETION_GAP_MS_MAX = 5000;
/** The time to recover, in addition to the time that the accepted jobs take. */
const RECOVERY_MS_MAX = 10_000;
const LATENCY_RATIO_MAX = 2;
const LATENCY_MARGIN_MS = 100;
/** What a node may buffer for replication, and for each producer that it has slowed down. */
const BUFFERED_BYTES_MAX = { replication: 1 << 20, producer: 384 << 10 };
/** A connection can exceed the node's request budget by its guaranteed share and one job. */
const OVERDRAFT_BYTES_MAX = 96 << 10;

export class OverloadEpisode {
  readonly #cluster: SimulatedCluster;
  readonly #config: OverloadConfig;
  readonly #flow: JobFlow;
  #bufferedBytes_max = 0;
  #completionGap_ms_max = 0;
  #lastCompletion = { at: 0, completed: 0 };

  constructor(cluster: SimulatedCluster, config: OverloadConfig) {
    this.#cluster = cluster;
    this.#config = config;
    this.#flow = new JobFlow(cluster, config);
  }

  /** @throws InvariantViolation */
  async run(): Promise<void> {
    const cluster = this.#cluster;
    const flow = this.#flow;
    const { bottleneck, factor, job_bytes, hasLongTimeouts } = this.#config;
    await flow.connect();
    flow.startWorkers();
    const bystander = await cluster.result(cluster.client('bystander'));
    // A producer's keepalives and releases share their connection with its jobs.
    const locks = await cluster.result(Promise.all([bystander, ...flow.producers.slice(0, 1)].map(acquireOwnLock)));
    this.#slowDown();
    const idleLatency_ms = await this.#measureIdleLatency();
    const capacity = await this.#measureCapacity();

    cluster.note(`overload: ${JSON.stringify(this.#config)}, capacity ${(capacity * 1000).toFixed(1)} jobs/s`);
    cluster.count(`overloaded ${bottleneck}`);
    // The pending jobs of the closed loop have been uploaded already.
    const before = { ...readCounters(cluster), stored: flow.offered };
    this.#lastCompletion = before;
    const end = before.at + OVERLOAD_BYTES / job_bytes / (hasLongTimeouts ? factor * capacity : capacity);
    await this.#offerUntil(factor * capacity, () => cluster.time.now() >= end);
    const releases = Promise.all(locks.map((lock) => this.#release(lock)));

    const atFall = readCounters(cluster);
    const accepted = this.#countUnfinished();
    const recovery_ms_max = accepted / ((COMPLETED_SHARE_MIN - LIGHT_LOAD) * capacity) + RECOVERY_MS_MAX;
    cluster.note(`overload: the load falls, with ${accepted} jobs unfinished`);
    const isNormal = () =>
      flow.latency_ms <= LATENCY_RATIO_MAX * idleLatency_ms + LATENCY_MARGIN_MS &&
      this.#countUnfinished() <= Math.ceil(LIGHT_LOAD * capacity * LATENCY_RATIO_MAX * idleLatency_ms);
    const isLate = () => cluster.time.now() > atFall.at + recovery_ms_max;
    // The cluster stays saturated until the producers have no more calls pending than in the closed loop.
    await this.#offerUntil(LIGHT_LOAD * capacity, () => flow.pending * job_bytes <= CLOSED_LOOP_BYTES || isLate());
    const saturated = readCounters(cluster);
    await this.#offerUntil(LIGHT_LOAD * capacity, () => isNormal() || isLate());
    const after = readCounters(cluster);

    this.#checkWaste(before, after);
    checkAtMost(cluster, 'bytes buffered in a node', this.#bufferedBytes_max, bufferedBytesMax(this.#config));
    const completedShare = (saturated.completed - before.completed) / (saturated.at - before.at) / capacity;
    checkAtMost(cluster, 'share of the capacity that is lost', 1 - completedShare, 1 - COMPLETED_SHARE_MIN);
    checkAtMost(cluster, 'ms without a completed job', this.#completionGap_ms_max, COMPLETION_GAP_MS_MAX);
    checkAtMost(cluster, 'ms to recover', after.at - atFall.at, recovery_ms_max);
    await cluster.result(releases);
    this.#speedUp();
    await this.#waitUntilIdle();
    await flow.close();
    await cluster.result(bystander.close());
  }

  #slowDown(): void {
    const cluster = this.#cluster;
    const { bottleneck, bytes_per_ms } = this.#config;
    const sync_ms = REPLICATION_WINDOW_BYTES / bytes_per_ms / 2;
    for (const [i, id] of cluster.ids.entries())
      if (bottleneck === 'disks')
        cluster.disk(id).faults.slow({ operation: 'sync', ms: sync_ms * DISK_DRIFT ** (i - 1) });
      else for (const other of cluster.ids) cluster.network.throttle(id, other, bytes_per_ms);
  }

  #speedUp(): void {
    for (const id of this.#cluster.ids) this.#cluster.disk(id).faults.clearDelays();
    this.#cluster.heal();
  }

  /** Returns the jobs per ms that the cluster stores while the producers keep the bottleneck busy. */
  async #measureCapacity(): Promise<number> {
    const { time } = this.#cluster;
    const flow = this.#flow;
    const { job_bytes } = this.#config;
    const store = async (bytes: number) => {
      const [startedAt, settledBefore] = [time.now(), flow.offered - flow.pending];
      const countStored = () => flow.offered - flow.pending - settledBefore;
      const isDone = () => {
        while (flow.pending * job_bytes < CLOSED_LOOP_BYTES) flow.offer();
        return countStored() * job_bytes >= bytes;
      };
      await this.#cluster.until(isDone, STEP_TIMEOUT_MS, 'the closed loop stores its jobs');
      return countStored() / (time.now() - startedAt);
    };
    await store(WARM_UP_BYTES);
    return store(MEASURED_BYTES);
  }

  async #measureIdleLatency(): Promise<number> {
    this.#flow.offer();
    await this.#waitUntilIdle();
    return this.#flow.latency_ms;
  }

  #countUnfinished(): number {
    const { stored, completed } = readCounters(this.#cluster);
    return this.#flow.pending + stored - completed;
  }

  async #waitUntilIdle(): Promise<void> {
    const end = this.#cluster.time.now() + STEP_TIMEOUT_MS;
    while (this.#countUnfinished() > 0) {
      if (this.#cluster.time.now() > end) throw new InvariantViolation('Overload: the last jobs do not complete');
      await this.#cluster.advance(TICK_MS);
    }
  }

  /** Offers jobs at a fixed rate, whether or not earlier calls have settled. */
  async #offerUntil(jobs_per_ms: number, isDone: () => boolean): Promise<void> {
    let due = 0;
    do {
      for (due += jobs_per_ms * TICK_MS; due >= 1; due--) this.#flow.offer();
      await this.#cluster.advance(TICK_MS);
      this.#sample();
    } while (!isDone());
  }

  #sample(): void {
    const cluster = this.#cluster;
    const buffers = (['request_bytes', 'commands_parked_bytes', 'member_outgoing_bytes'] as const).map((name) =>
      readByNode(cluster, name),
    );
    for (const i of cluster.ids.keys()) {
      const bytes = buffers.reduce((sum, byNode) => sum + (byNode[i] ?? 0), 0);
      this.#bufferedBytes_max = Math.max(this.#bufferedBytes_max, bytes);
    }
    const counters = readCounters(cluster);
    this.#completionGap_ms_max = Math.max(this.#completionGap_ms_max, counters.at - this.#lastCompletion.at);
    if (counters.completed > this.#lastCompletion.completed || this.#countUnfinished() === 0)
      this.#lastCompletion = counters;
  }

  #checkWaste(before: Counters, after: Counters): void {
    const cluster = this.#cluster;
    const perJob = (name: keyof Counters) => (after[name] - before[name]) / (after.stored - before.stored);
    const { job_bytes, bottleneck } = this.#config;
    const followers = cluster.ids.length - 1;
    const elections = after.term - before.term;
    checkAtMost(cluster, 'elections', elections, ELECTIONS_MAX[bottleneck]);
    // A new leader must receive the commands that its predecessor had buffered.
    const resentShare = (elections * this.#bufferedBytes_max) / (after.stored - before.stored) / job_bytes;
    checkAtMost(
      cluster,
      'bytes uploaded per byte stored',
      perJob('uploadedBytes') / job_bytes,
      SENT_PER_STORED_BYTE_MAX + resentShare,
    );
    checkAtMost(
      cluster,
      'bytes sent between nodes per byte stored on a follower',
      perJob('replicatedBytes') / job_bytes / followers,
      SENT_PER_STORED_BYTE_MAX,
    );
    checkAtMost(cluster, 'deliveries per job', 1 + perJob('redeliveries'), DELIVERIES_PER_JOB_MAX);
  }

  async #release(lock: Lock): Promise<void> {
    const { time } = this.#cluster;
    const startedAt = time.now();
    try {
      await lock.release({ timeout_ms: COMPLETION_GAP_MS_MAX });
      this.#cluster.note(`overload: ${lock.name} is released in ${(time.now() - startedAt).toFixed(0)} ms`);
    } catch (error) {
      this.#cluster.fail(new InvariantViolation(`Overload: the release of ${lock.name} failed with ${error}`));
    }
  }
}

/** Does not depend on the offered load, which must wait in the producers. */
function bufferedBytesMax({ producers, request_bytes_max }: OverloadConfig): number {
  const { replication, producer } = BUFFERED_BYTES_MAX;
  return replication + Math.min(producers * producer, request_bytes_max + producers * OVERDRAFT_BYTES_MAX);
}

function acquireOwnLock(client: Cluster): Promise<Lock> {
  return client.lock(`lock-of-${client.clientId}`).acquire();
}
