/** Workload on a queue with rate limits per period and per message group, whose consumers also pause it for a time. */
import type { Cluster, Message } from '../../../../protocol/client/types.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkMessageGroups } from '../../checkers/features/group-check.js';
import { checkThrottles } from '../../checkers/features/throttle-check.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'throttled';
const GROUPS = ['a', 'b', 'c', 'd'] as const;
const QUEUE_RATES = [4, 10, 30] as const;
const GROUP_RATES = [1, 2, 4] as const;
const PAUSES_MS = [0, 50, 400, 1500] as const;
/** Longer than any run, so that only a resume or a settings change can release the jobs that wait for this time. */
const DAY_MS = 86_400_000;
const WORKER_LIFETIME_MS_MAX = 5000;
const ALLOW_STALE_RECEIPT = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };

export class ThrottleWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly #context: FeatureContext;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    await client.queue(QUEUE_NAME).settings({
      ...{ max_deliver: 0, rate: dice.pick(QUEUE_RATES), rate_period_ms: dice.pick([700, 3000]) },
      ...{ group_rate: dice.pick(GROUP_RATES), group_rate_period_ms: dice.pick([1000, 2500, 2500, DAY_MS]) },
    });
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

  /** Lifts all limits and pauses. Fails if a job then still waits. */
  drain(client: Cluster, timeout_ms: number): Promise<void> {
    return this.#context.drain(client, QUEUE_NAME, timeout_ms, { rate: 0, group_rate: 0, paused: false });
  }

  check(): void {
    const context = this.#context;
    const commands = context.completedCommands(context.groupOf(QUEUE_NAME)).filter(({ name }) => name === QUEUE_NAME);
    checkMessageGroups(commands);
    const { atQueueLimit, atGroupLimit, afterQueuePause, afterGroupPause } = checkThrottles(commands);
    context.recordCoverage('delivery at the rate limit of a period', atQueueLimit);
    context.recordCoverage('delivery at the rate limit of a message group', atGroupLimit);
    context.recordCoverage('delivery after the pause of a queue', afterQueuePause);
    context.recordCoverage('delivery after the pause of a message group', afterGroupPause);
  }

  #administer(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const queue = client.queue(QUEUE_NAME);
    const group = dice.pick(GROUPS);
    const for_ms = dice.pick(PAUSES_MS);
    const limits = { rate: dice.pick(QUEUE_RATES), group_rate: dice.pick(GROUP_RATES) };
    const [description, run] = dice.pick<[string, (options: { timeout_ms: number }) => Promise<unknown>]>([
      [`pause for ${for_ms} ms`, (options) => queue.pause({ ...options, for_ms })],
      [`pause group ${group} for a day`, (options) => queue.pause({ ...options, group, for_ms: DAY_MS })],
      [`resume group ${group}`, (options) => queue.resume({ ...options, group })],
      ['resume', (options) => queue.resume(options)],
      [`read the throttling of group ${group}`, (options) => queue.throttling({ ...options, group })],
      [`set ${JSON.stringify(limits)}`, (options) => queue.settings(limits, options)],
    ]);
    return this.#context.call(client, description, run, { allowed: ['INVALID'] });
  }

  async #produce(client: Cluster, timeout_ms?: number): Promise<string> {
    const group = this.#context.dice.pick(['', ...GROUPS]);
    const { code } = await this.#context.call(
      client,
      `produce in group "${group}"`,
      async (options) => (await client.queue(QUEUE_NAME).produce(group, { ...options, ...(group && { group }) })).id,
      { timeout_ms },
    );
    return code;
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
    const { dice } = context;
    await context.sleep(dice.between(0, 400), client);
    const throttle = { pause_ms: dice.pick(PAUSES_MS), scope: dice.pick(['queue', 'group', 'group'] as const) };
    const roll = dice.fraction();
    const settle = (options: { readonly timeout_ms: number }): Promise<unknown> => {
      if (roll < 0.25) return message.throttle({ ...options, ...throttle });
      return roll < 0.4 ? message.nack({ ...options, delay_ms: dice.pick([0, 50]) }) : message.ack(options);
    };
    await context.call(client, `settle ${message.id}`, settle, ALLOW_STALE_RECEIPT);
  }

  async #runWorker(client: Cluster): Promise<void> {
    const { cluster, dice } = this.#context;
    const stop = new AbortController();
    cluster.processOf(client.clientId).after(dice.fraction() * WORKER_LIFETIME_MS_MAX, () => stop.abort());
    await client.queue(QUEUE_NAME).work(
      async (_, task) => {
        await this.#context.sleep(dice.between(0, 200), client);
        if (dice.happens(0.1)) await task.throttle({ pause_ms: dice.pick(PAUSES_MS) });
      },
      { prefetch: dice.pick([0, 3]), signal: stop.signal, signals: false, onFailure() {} },
    );
  }
}
