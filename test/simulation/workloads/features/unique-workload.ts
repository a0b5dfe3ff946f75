/** Workload that ignores, replaces and debounces jobs with a few unique keys, while consumers run and fail them. */
import type { Cluster, JobOptions, Message } from '../../../../protocol/client/types.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import { DUPLICATE_POLICIES } from '../../../../protocol/schema/services/queues/job-options.js';
import type { JobUpdateField } from '../../../../protocol/schema/services/queues/job-updates.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { UniqueJobChecker } from '../../checkers/features/unique-check.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'unique';
const KEYS = ['a', 'b', 'c', 'd'] as const;
/** Allows the errors for a receipt whose job has since been redelivered, replaced or removed. */
const ALLOW_STALE_RECEIPT = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };

type Action = (options: { readonly timeout_ms: number }) => Promise<unknown>;

export class UniqueJobWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly catchUpConcurrency_max = 64;
  readonly #context: FeatureContext;
  /** The commit index at which work on each delivery ended, keyed by "id.delivery". */
  readonly #workEndIndexByDelivery = new Map<string, number>();
  #valueCount = 0;
  #lastDeliveredId = 1;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  /** With `max_deliver` disabled, only a command dead-letters a job, and the check can see commands in the log. */
  async prepare(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).settings({ max_deliver: 0, keep_ms: 2000 });
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const roll = context.dice.fraction();
    const id = this.#lastDeliveredId + context.dice.pick([0, 0, 1]);
    const remove: Action = (options) => client.command('queue.discard', [id], { ...options, queue: QUEUE_NAME });
    const redrive: Action = (options) => client.queue(QUEUE_NAME).redrive(options);
    const free: Action = (options) =>
      client.command('queue.update', toPairs<JobUpdateField>({ id, free_unique: true }), {
        ...options,
        queue: QUEUE_NAME,
      });
    if (roll < 0.06) return context.call(client, `remove ${id}`, remove, { allowed: ['NOT_FOUND'] });
    if (roll < 0.1) return context.call(client, 'redrive', redrive);
    if (roll < 0.14) return context.call(client, `free the key of ${id}`, free, { allowed: ['NOT_FOUND'] });
    return roll < 0.55 ? this.#produce(client) : this.#consume(client);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#produce(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#produce(client, timeout_ms);
  }

  /** Fails if a job stays blocked. */
  drain(client: Cluster, timeout_ms: number): Promise<void> {
    return this.#context.drain(client, QUEUE_NAME, timeout_ms);
  }

  check(): void {
    const context = this.#context;
    const checker = new UniqueJobChecker(QUEUE_NAME, this.#workEndIndexByDelivery);
    context.completedCommands(context.groupOf(QUEUE_NAME), checker.visit);
    checker.checkAllJobsRan();
    for (const [situation, count] of checker.coverage) context.recordCoverage(situation, count);
  }

  #randomJob(): JobOptions & { readonly body: number } {
    const { dice } = this.#context;
    const job = { body: this.#valueCount++, unique: dice.pick(KEYS), onDuplicate: dice.pick(DUPLICATE_POLICIES) };
    if (job.onDuplicate === 'debounce')
      return { ...job, delay_ms: dice.pick([20, 300]), max_wait_ms: dice.pick([0, 300, 400]) };
    return dice.happens(0.2) ? { ...job, group: 'g' } : job;
  }

  async #produce(client: Cluster, timeout_ms?: number): Promise<string> {
    const jobs = Array.from({ length: this.#context.dice.pick([1, 1, 3]) }, () => this.#randomJob());
    const produce: Action = (options) =>
      client.queue<number>(QUEUE_NAME).produceMany(
        jobs.map(({ body }) => body),
        {
          ...options,
          unique: (_, i) => jobs[i]?.unique,
          onDuplicate: (_, i) => jobs[i]?.onDuplicate,
          delay_ms: (_, i) => jobs[i]?.delay_ms,
          max_wait_ms: (_, i) => jobs[i]?.max_wait_ms,
          group: (_, i) => jobs[i]?.group,
        },
      );
    return (await this.#context.call(client, `produce ${JSON.stringify(jobs)}`, produce, { timeout_ms })).code;
  }

  async #consume(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const request = { n: dice.pick([1, 5]), wait_ms: dice.pick([0, 800]), visibility_ms: dice.pick([300, 3000]) };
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
    const { id, deliveries } = message;
    const call = (name: string, action: Action) => context.call(client, `${name} ${id}`, action, ALLOW_STALE_RECEIPT);
    this.#lastDeliveredId = id;
    await context.sleep(context.dice.between(0, 400), client);
    const commitIndex = context.cluster.raftChecker.committed(context.groupOf(QUEUE_NAME));
    this.#workEndIndexByDelivery.set(`${id}.${deliveries}`, commitIndex);
    const roll = context.dice.fraction();
    const produce = [{ queue: QUEUE_NAME, ...this.#randomJob() }];
    // In the remaining 5 % of cases, the message is left unacknowledged until its visibility timeout expires.
    if (roll < 0.5) await call('ack', (options) => message.ack(options));
    else if (roll < 0.65) await call('produce and ack', (options) => message.ack({ ...options, produce }));
    else if (roll < 0.8) await call('nack', (options) => message.nack({ ...options, delay_ms: 200 }));
    else if (roll < 0.95) await call('reject', (options) => message.reject('no', options));
  }
}
