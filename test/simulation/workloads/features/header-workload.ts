/** Adds jobs with and without headers, and checks that each delivery has exactly the headers of its job. */
import { isDeepStrictEqual } from 'node:util';
import type { Cluster, Message } from '../../../../protocol/client/types.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { FeatureContext } from './context.js';

const QUEUE_NAME = 'labelled';

const headersOf = (job: number): Record<string, string> => (job % 3 === 0 ? {} : { job: String(job) });

export class HeaderWorkload {
  readonly #context: FeatureContext;
  #jobCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  async runRandomAction(client: Cluster): Promise<void> {
    const context = this.#context;
    const queue = client.queue<number>(QUEUE_NAME);
    const job = this.#jobCount++;
    await context.call(
      client,
      `produce job ${job} with headers`,
      (options) => queue.produce(job, { ...options, headers: headersOf(job) }),
      { allowed: ['QUEUE_FULL'] },
    );
    const { value: messages = [] } = await context.call(client, 'consume jobs with headers', (options) =>
      queue.consume({ ...options, n: 3, visibility_ms: 3000 }),
    );
    await Promise.all(messages.map((message) => this.#checkAndSettle(client, message)));
  }

  async drain(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).purge();
  }

  #checkAndSettle(client: Cluster, message: Message<number>): Promise<unknown> {
    const context = this.#context;
    const { id, body, headers, deliveries } = message;
    if (!isDeepStrictEqual(headers, headersOf(body)))
      throw new InvariantViolation(`Headers: job ${body} was delivered with ${JSON.stringify(headers)}`);
    if (deliveries > 1 && 'job' in headers) context.recordCoverage('headers of a retried job');
    const isRetried = context.dice.happens(0.3);
    return context.call<unknown>(
      client,
      `settle job ${id} with headers`,
      (options) => (isRetried ? message.nack({ ...options, delay_ms: 0 }) : message.ack(options)),
      { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] },
    );
  }
}
