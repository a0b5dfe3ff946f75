/** Services that the feature workloads share: checked calls, simulated sleeps, and access to the committed log. */
import type { MachineLimits } from '../../../../node/state-machine/create-machines.js';
import type { Cluster, QueueSettings } from '../../../../protocol/client/types.js';
import { routeQueue } from '../../../../protocol/schema/routing.js';
import { CallChecker } from '../../checkers/call-checker.js';
import { type CompletedCommand, type ReplayVisitor, replayCommands } from '../../checkers/features/command-replay.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { Dice, SeedConfig } from '../../seeds/seed-config.js';
import { DurabilityMix } from '../durability-mix.js';

/** Timeout of a call that must outlast every fault, ms. */
export const LONG_TIMEOUT_MS = 400_000;

export interface FeatureCallOutcome<T> {
  /** 'ok', or the error code. */
  readonly code: string;
  /** True if the call failed with a definite error, so that it must have had no effect. */
  readonly isRejected: boolean;
  readonly value: T | undefined;
}

/** The time limits and allowed errors of a checked client call. */
export interface FeatureCallLimits {
  /** The call's timeout, in ms. Default: random. */
  readonly timeout_ms?: number | undefined;
  /** How long the call can take beyond its timeout, ms. Default: 0. */
  readonly wait_ms?: number;
  /** Error codes that the call may return, in addition to those that any fault can cause. */
  readonly allowed?: readonly string[];
}

export class FeatureContext {
  readonly cluster: SimulatedCluster;
  readonly dice: Dice;
  readonly calls: CallChecker;
  readonly durabilities: DurabilityMix;
  readonly hasMinHolds: boolean;
  readonly #limits: MachineLimits;

  constructor(cluster: SimulatedCluster, config: SeedConfig, dice: Dice) {
    const { limits = {}, locks } = config;
    this.cluster = cluster;
    this.dice = dice;
    this.calls = new CallChecker(cluster);
    this.durabilities = new DurabilityMix(cluster, config);
    this.hasMinHolds = locks.hasMinHolds ?? false;
    this.#limits = limits;
  }

  /** Makes a call, and checks its error code and its duration. @throws InvariantViolation */
  async call<T>(
    client: Cluster,
    description: string,
    run: (options: { readonly timeout_ms: number }) => Promise<T>,
    { timeout_ms = this.dice.pick([300, 3000, 3000, 20_000]), wait_ms = 0, allowed = [] }: FeatureCallLimits = {},
  ): Promise<FeatureCallOutcome<T>> {
    const allowedErrors = new Set(allowed);
    const spec = {
      description,
      durationMax_ms: timeout_ms + wait_ms,
      mustSucceed: timeout_ms === LONG_TIMEOUT_MS,
      allowedErrors,
    };
    let value: T | undefined;
    let isRejected = false;
    const runAndCapture = async () => {
      value = await run({ timeout_ms });
      return { output: typeof value === 'number' ? value : 'ok' };
    };
    const rejected = () => {
      isRejected = true;
    };
    const code = await this.calls.call(client, spec, runAndCapture, { ok() {}, rejected, unknown() {} });
    return { code, isRejected, value };
  }

  /**
   * Sleeps in simulated time. With `client`, the sleep is extended while that client is stalled, and never ends if it
   * is killed.
   */
  sleep(ms: number, client?: Cluster): Promise<void> {
    const process = client === undefined ? this.cluster.testProcess : this.cluster.processOf(client.clientId);
    return new Promise((resolve) => process.after(ms, resolve));
  }

  /** Acknowledges all jobs of a queue, after applying `settings`. @throws InvariantViolation if a job stays */
  async drain(client: Cluster, name: string, timeout_ms: number, settings?: Partial<QueueSettings>): Promise<void> {
    const { time } = this.cluster;
    const deadline = time.now() + timeout_ms;
    const queue = client.queue(name);
    for (;;) {
      // Repeated, because a call that has timed out can still pause or limit the queue.
      if (settings) await queue.settings(settings);
      const messages = await queue.consume({ n: 100, wait_ms: 200 });
      await Promise.all(messages.map((message) => message.ack()));
      const counts = await queue.counts();
      if (counts.ready + counts.delayed + counts.blocked + counts.taken === 0) return;
      if (time.now() > deadline) throw new InvariantViolation(`${name} is stuck: ${JSON.stringify(counts)}`);
    }
  }

  /** Returns the shard that stores a queue or key. */
  groupOf(name: string): string {
    return routeQueue(name, this.cluster.groups.length - 1).group;
  }

  /** Returns the successful commands in the committed log of a Raft group. */
  completedCommands(group: string, visit?: ReplayVisitor): CompletedCommand[] {
    return replayCommands(group, this.cluster.raftChecker.entries(group), this.#limits, visit);
  }

  /** Counts how often a guarantee was exercised, so that a test can verify that the seeds cover it. */
  recordCoverage(description: string, count = 1): void {
    if (count > 0) this.cluster.count(`checked: ${description}`, count);
  }
}
