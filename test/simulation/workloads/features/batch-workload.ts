/** Workload that issues bursts of `enqueue` and `produce` calls, which are batched, to a queue that is often nearly full. */
import type { Cluster } from '../../../../protocol/client/types.js';
import { decode } from '../../../../protocol/encoding/codec.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkEnqueues, type EnqueueCall } from '../../checkers/features/batch-check.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';
import { HeaderWorkload } from './header-workload.js';

const QUEUE_NAME = 'batched';
const BURST_CALLS_MAX = 12;
/** The calls of one batch get different timeouts, so that some of them end while the batch is still being retried. */
const CALL_TIMEOUTS_MS = [20, 300, 3000, 3000, 20_000] as const;
/** Upper bound of the clients' default timeout. */
const DEFAULT_TIMEOUT_MS_MAX = 3000;
const ABORT_DELAYS_MS = [0, 1, 30, 300] as const;

export class BatchWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 4;
  readonly #context: FeatureContext;
  readonly #headers: HeaderWorkload;
  readonly #enqueues: EnqueueCall[] = [];

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    this.#headers = new HeaderWorkload(context);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const roll = dice.fraction();
    if (roll < 0.1) return this.#headers.runRandomAction(client);
    if (roll < 0.11) return this.#changeLimits(client);
    return dice.happens(0.4)
      ? this.#enqueueBurst(client)
      : this.#consumeMessages(client, 1 + dice.below(BURST_CALLS_MAX / 2));
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#enqueue(client, LONG_TIMEOUT_MS);
  }

  async probe(client: Cluster, timeout_ms: number): Promise<string> {
    const code = await this.#enqueue(client, timeout_ms);
    return code === 'QUEUE_FULL' ? 'ok' : code;
  }

  async drain(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).purge();
    await this.#headers.drain(client);
  }

  check(): void {
    const context = this.#context;
    const stored: (readonly [body: number, id: number])[] = [];
    for (const { operation, name, argument, result } of context.completedCommands(context.groupOf(QUEUE_NAME))) {
      if (operation === 'queue.batch') context.recordCoverage('batch of enqueues');
      if (name !== QUEUE_NAME) continue;
      if (operation === 'queue.enqueue') stored.push([Number(decode(argument[0])), result]);
      // `queue.enqueue_many` returns the ID 0 for a message that did not fit into the queue.
      if (operation === 'queue.enqueue_many')
        for (const [i, body] of argument[0].entries()) if (result[i]) stored.push([Number(decode(body)), result[i]]);
      if (operation === 'queue.produce')
        for (const [i, [body]] of argument[0].entries()) stored.push([Number(decode(body)), result[i]?.[0] ?? 0]);
    }
    checkEnqueues(this.#enqueues, stored);
  }

  #changeLimits(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const limits = { max_messages: dice.pick([10, 40]), max_bytes: dice.pick([60, 10_000]) };
    // A shard rejects these settings until its rules switch.
    return this.#context.call(
      client,
      `set ${JSON.stringify(limits)}`,
      (options) => client.queue(QUEUE_NAME).settings(limits, options),
      { allowed: ['INVALID'] },
    );
  }

  async #enqueueBurst(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    const optionsChance = dice.pick([0.15, 1]);
    const enqueue = () =>
      dice.happens(optionsChance)
        ? this.#enqueue(client, dice.pick(CALL_TIMEOUTS_MS), dice.happens(0.1))
        : this.#enqueue(client, undefined);
    const codes = await Promise.all(Array.from({ length: 2 + dice.below(BURST_CALLS_MAX - 1) }, enqueue));
    if (codes.includes('ok') && codes.includes('QUEUE_FULL'))
      this.#context.recordCoverage('batch at a nearly full queue');
  }

  /** Adds one message with `enqueue` or `produce`, and records the outcome. */
  async #enqueue(client: Cluster, timeout_ms: number | undefined, isAborted = false): Promise<string> {
    const context = this.#context;
    const call: EnqueueCall = { client: client.clientId, body: this.#enqueues.length, outcome: 'unknown' };
    this.#enqueues.push(call);
    const controller = new AbortController();
    if (isAborted) void context.sleep(context.dice.pick(ABORT_DELAYS_MS), client).then(() => controller.abort());
    const queue = client.queue(QUEUE_NAME);
    const options = timeout_ms === undefined ? undefined : { timeout_ms, signal: controller.signal };
    const { code, isRejected, value } = await context.call(
      client,
      `enqueue ${call.body}`,
      async () =>
        context.dice.happens(options === undefined ? 0.9 : 0.5)
          ? queue.enqueue(call.body, options)
          : (await queue.produce(call.body, options)).id,
      {
        timeout_ms: timeout_ms ?? DEFAULT_TIMEOUT_MS_MAX,
        allowed: isAborted ? ['QUEUE_FULL', 'CANCELLED'] : ['QUEUE_FULL'],
      },
    );
    call.outcome = value ?? (isRejected ? 'rejected' : 'unknown');
    return code;
  }

  #consumeMessages(client: Cluster, n: number): Promise<unknown> {
    return this.#context.call(client, `take ${n} messages`, (options) =>
      client.command('queue.consume', [n, 0, 0, true], { ...options, queue: QUEUE_NAME }),
    );
  }
}
