/** Workload that issues bursts of enqueues, which the client library batches, to a queue that is often nearly full. */
import type { Cluster } from '../../../protocol/client/types.js';
import { decode } from '../../../protocol/encoding/codec.js';
import type { CallChecker } from '../call-checker.js';
import type { ClientWorkload } from '../workload-runner.js';
import { checkEnqueues, type EnqueueCall } from './batch-check.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'batched';
const BURST_CALLS_MAX = 12;
/**
 * Upper bound of the clients' default timeout. Batched enqueues always use the default, because they have no options.
 */
const DEFAULT_TIMEOUT_MS_MAX = 3000;

export class BatchWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 4;
  readonly #context: FeatureContext;
  readonly #enqueues: EnqueueCall[] = [];

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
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
  }

  check(): void {
    const context = this.#context;
    const stored: (readonly [body: number, id: number])[] = [];
    for (const { operation, name, argument, result } of context.completedCommands(context.groupOf(QUEUE_NAME))) {
      if (name !== QUEUE_NAME) continue;
      if (operation === 'queue.enqueue') stored.push([Number(decode(argument[0])), result]);
      // The library falls back to `queue.produce` while it does not know that the cluster supports `queue.batch`.
      if (operation === 'queue.produce')
        for (const [i, [body]] of argument[0].entries()) stored.push([Number(decode(body)), result[i]?.[0] ?? 0]);
      if (operation !== 'queue.batch') continue;
      for (const [i, body] of argument[0].entries()) stored.push([Number(decode(body)), result[i] ?? 0]);
      context.recordCoverage('batch of enqueues');
    }
    // `queue.batch` returns the ID 0 for a message that did not fit into the queue.
    checkEnqueues(
      this.#enqueues,
      stored.filter(([, id]) => id > 0),
    );
  }

  async #enqueueBurst(client: Cluster): Promise<void> {
    const { dice } = this.#context;
    // An enqueue with an explicit timeout is not batched: the client sends it separately, between two batches.
    const enqueue = () => this.#enqueue(client, dice.happens(0.15) ? DEFAULT_TIMEOUT_MS_MAX : undefined);
    const codes = await Promise.all(Array.from({ length: 2 + dice.below(BURST_CALLS_MAX - 1) }, enqueue));
    if (codes.includes('ok') && codes.includes('QUEUE_FULL'))
      this.#context.recordCoverage('batch at a nearly full queue');
  }

  /** Enqueues one message and records the outcome. The call can be batched only if `timeout_ms` is undefined. */
  async #enqueue(client: Cluster, timeout_ms: number | undefined): Promise<string> {
    const call: EnqueueCall = { client: client.clientId, body: this.#enqueues.length, outcome: 'unknown' };
    this.#enqueues.push(call);
    const { code, isRejected, value } = await this.#context.call(
      client,
      `enqueue ${call.body}`,
      (options) => client.queue(QUEUE_NAME).enqueue(call.body, timeout_ms === undefined ? undefined : options),
      { timeout_ms: timeout_ms ?? DEFAULT_TIMEOUT_MS_MAX, allowed: ['QUEUE_FULL'] },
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
