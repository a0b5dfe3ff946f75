/** Workload on a queue with limits per partition, whose consumers can be slower than their visibility timeout. */

import type { Cluster, Message } from '../../../../protocol/client/types.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkDiagnosis } from '../../checkers/features/diagnosis-check.js';
import { PartitionChecker, type PartitionedJob } from '../../checkers/features/partition-check.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'tenants';
/** The first partition gets most jobs. */
const PARTITIONS = ['a', 'a', 'a', 'b', 'c'] as const;
const CONCURRENCY_LIMITS = [1, 2, 3] as const;
const RATES = [3, 8, 30] as const;
const WORKER_LIFETIME_MS_MAX = 5000;
const ALLOW_STALE_RECEIPT = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };
/** A new leader rejects the option and the settings until it has learned that all members support them. */
const ALLOW_INVALID = { allowed: ['INVALID'] };

export class PartitionWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly catchUpConcurrency_max = 64;
  readonly #context: FeatureContext;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    const partition_rate_period_ms = this.#context.dice.pick([1000, 2500]);
    await client.queue(QUEUE_NAME).settings({ max_deliver: 0, partition_rate_period_ms, ...this.#pickLimits() });
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const roll = this.#context.dice.fraction();
    if (roll < 0.04) return this.#administer(client);
    if (roll < 0.07) return this.#runWorker(client);
    return roll < 0.4 ? this.#produce(client) : this.#consume(client);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#produce(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#produce(client, timeout_ms);
  }

  /** Raises the limits. Fails if a job then still waits. */
  drain(client: Cluster, timeout_ms: number): Promise<void> {
    return this.#context.drain(client, QUEUE_NAME, timeout_ms, {
      partition_concurrency: 50,
      partition_rate: 1000,
    });
  }

  check(): void {
    const context = this.#context;
    const checker = new PartitionChecker(QUEUE_NAME);
    context.completedCommands(context.groupOf(QUEUE_NAME), (at, completed, machine) => {
      checker.visit(at, completed, machine);
      checkDiagnosis(QUEUE_NAME, at, machine);
    });
    const { atConcurrencyLimit, atRateLimit, aheadOfOlderJob } = checker.coverage;
    context.recordCoverage('delivery at the concurrency limit of a partition', atConcurrencyLimit);
    context.recordCoverage('delivery at the rate limit of a partition', atRateLimit);
    context.recordCoverage('delivery ahead of an older job of another partition', aheadOfOlderJob);
  }

  #pickLimits() {
    const { dice } = this.#context;
    return { partition_concurrency: dice.pick(CONCURRENCY_LIMITS), partition_rate: dice.pick(RATES) };
  }

  #administer(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const queue = client.queue(QUEUE_NAME);
    const partition = dice.pick(PARTITIONS);
    const limits = this.#pickLimits();
    const [description, run] = dice.pick<[string, (options: { timeout_ms: number }) => Promise<unknown>]>([
      [`read partition ${partition}`, (options) => queue.partition(partition, options)],
      [`set ${JSON.stringify(limits)}`, (options) => queue.settings(limits, options)],
    ]);
    return this.#context.call(client, description, run, ALLOW_INVALID);
  }

  async #produce(client: Cluster, timeout_ms?: number): Promise<string> {
    const { dice } = this.#context;
    // A call that must succeed has no partition.
    const partition = timeout_ms === undefined ? dice.pick(['', ...PARTITIONS]) : '';
    const priority = dice.pick([4, 4, 7]);
    const queue = client.queue<PartitionedJob>(QUEUE_NAME);
    const { code } = await this.#context.call(
      client,
      `produce in partition "${partition}"`,
      async (options) =>
        (
          await queue.produce([partition, priority], {
            ...options,
            priority,
            ...(partition !== '' && { partition }),
          })
        ).id,
      { timeout_ms, ...ALLOW_INVALID },
    );
    return code;
  }

  async #consume(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const request = { n: dice.pick([1, 5]), wait_ms: dice.pick([0, 800]), visibility_ms: dice.pick([200, 3000]) };
    const { value: messages = [] } = await this.#context.call(
      client,
      'consume',
      (options) => client.queue(QUEUE_NAME).consume({ ...options, ...request }),
      { wait_ms: request.wait_ms },
    );
    await Promise.all(messages.map((message) => this.#process(client, message)));
  }

  async #process(client: Cluster, message: Message): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    await context.sleep(dice.between(0, 400), client);
    if (dice.happens(0.5))
      await context.call(
        client,
        `extend ${message.id}`,
        (options) => message.extend(500, options),
        ALLOW_STALE_RECEIPT,
      );
    const isRetried = dice.happens(0.2);
    await context.call<unknown>(
      client,
      `settle ${message.id}`,
      (options) => (isRetried ? message.nack({ ...options, delay_ms: dice.pick([0, 50]) }) : message.ack(options)),
      ALLOW_STALE_RECEIPT,
    );
  }

  async #runWorker(client: Cluster): Promise<void> {
    const { cluster, dice } = this.#context;
    const stop = new AbortController();
    cluster.processOf(client.clientId).after(dice.fraction() * WORKER_LIFETIME_MS_MAX, () => stop.abort());
    await client.queue(QUEUE_NAME).work(() => this.#context.sleep(dice.between(0, 200), client), {
      concurrency: 3,
      prefetch: dice.pick([0, 3]),
      signal: stop.signal,
      signals: false,
      onFailure() {},
    });
  }
}
