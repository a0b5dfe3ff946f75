/** Workload in which most attempts fail, on a queue whose jobs override random fields of its retry policy. */
import type { Cluster, Message, RetryPolicy } from '../../../../protocol/client/types.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { RetryChecker } from '../../checkers/features/retry-check.js';
import { WorkerLossChecker } from '../../checkers/features/worker-loss-check.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'retried';
const ALLOW_STALE_RECEIPT = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };
/** Outlasts the session of a killed client. */
const EXTENSION_MS = 60_000;
/** Probability that a client dies after it has extended a delivery. */
const KILL_PROBABILITY = 0.2;

export class RetryWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  killClient?: (client: Cluster) => void;
  readonly #context: FeatureContext;
  readonly #settings: RetryPolicy;
  readonly #hasQuarantine: boolean;
  #errorCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    this.#settings = this.#drawPolicy();
    this.#hasQuarantine = context.dice.happens(0.5);
  }

  async prepare(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).settings({ ...this.#settings, quarantine: this.#hasQuarantine });
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const roll = context.dice.fraction();
    if (roll < 0.03)
      return context.call(client, 'redrive', (options) =>
        client.command('queue.redrive_page', [0, null], { ...options, queue: QUEUE_NAME }),
      );
    return roll < 0.15 ? this.probe(client) : this.#consume(client);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.probe(client, LONG_TIMEOUT_MS);
  }

  async probe(client: Cluster, timeout_ms?: number): Promise<string> {
    const job = this.#drawJobOptions();
    const produce = (options: object) => client.queue(QUEUE_NAME).produce(job, { ...options, ...job });
    return (await this.#context.call(client, `produce with ${JSON.stringify(job)}`, produce, { timeout_ms })).code;
  }

  async drain(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).purge({ state: 'taken' });
    await client.queue(QUEUE_NAME).purge();
  }

  check(): void {
    const context = this.#context;
    const checker = new RetryChecker(QUEUE_NAME, this.#settings);
    const losses = new WorkerLossChecker(QUEUE_NAME);
    context.completedCommands(context.groupOf(QUEUE_NAME), (...entry) => {
      checker.visit(...entry);
      if (!this.#hasQuarantine) losses.visit(...entry);
    });
    context.recordCoverage('job of a dead worker without quarantine', losses.count);
    for (const [check, count] of checker.coverage) context.recordCoverage(check, count);
  }

  #drawPolicy(): RetryPolicy {
    const { dice } = this.#context;
    return {
      max_deliver: dice.pick([0, 1, 2, 3, 6]),
      backoff: dice.pick(['fixed', 'exponential'] as const),
      backoff_ms: dice.pick([0, 70, 300, 1500]),
      backoff_max_ms: dice.pick([200, 1000, 4000]),
      jitter_percent: dice.pick([0, 0, 30, 100]),
    };
  }

  #drawJobOptions(): Partial<RetryPolicy> {
    return Object.fromEntries(Object.entries(this.#drawPolicy()).filter(() => this.#context.dice.happens(0.5)));
  }

  async #consume(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const request = { n: dice.pick([1, 1, 3]), wait_ms: dice.pick([0, 800]), visibility_ms: dice.pick([300, 3000]) };
    const { value: messages = [] } = await this.#context.call(
      client,
      'consume',
      (options) => client.queue(QUEUE_NAME).consume({ ...options, ...request }),
      { wait_ms: request.wait_ms },
    );
    await Promise.all(messages.map((message) => this.#settle(client, message)));
  }

  async #settle(client: Cluster, message: Message): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const call = (action: string, run: (options: object) => Promise<unknown>) =>
      context.call(client, `${action} ${message.id}`, run, ALLOW_STALE_RECEIPT);
    const error = `error ${this.#errorCount++}`;
    const next = this.#drawJobOptions();
    const produce = [{ queue: QUEUE_NAME, body: next, ...next }];
    await context.sleep(dice.between(0, 100), client);
    const roll = dice.fraction();
    // In the remaining 4 % of cases, the message is left unacknowledged until its visibility timeout expires.
    if (roll < 0.6) await call('nack', (options) => message.nack({ ...options, error }));
    else if (roll < 0.65) await call('delay', (options) => message.nack({ ...options, error, delay_ms: 150 }));
    else if (roll < 0.7) await call('ack and follow', (options) => message.ack({ ...options, produce }));
    else if (roll < 0.92) await call('ack', (options) => message.ack(options));
    else if (roll < 0.96) {
      await context.call(
        client,
        `extend and abandon ${message.id}`,
        (options) =>
          client.command('queue.extend', [message.id, message.deliveries, EXTENSION_MS], {
            ...options,
            queue: QUEUE_NAME,
          }),
        { allowed: [...ALLOW_STALE_RECEIPT.allowed, 'WRONG_STATE'] },
      );
      if (dice.happens(KILL_PROBABILITY)) this.killClient?.(client);
    }
  }
}
