/**
 * Workload of jobs with chunked bodies and results, which fail, are redriven and are updated while workers download
 * them. The producers send the operations themselves, so that most chunked values can be small and cheap to simulate.
 */
import type { Cluster, Task } from '../../../protocol/client/types.js';
import { encodeValue } from '../../../protocol/encoding/user-value.js';
import { encodeReference } from '../../../protocol/schema/chunked-values.js';
import type { ResultOf } from '../../../protocol/schema/operations.js';
import { toPairs } from '../../../protocol/schema/primitives/named-values.js';
import { chunkCountOf, JOB_CHUNK_BYTES, VALUE_ID_LENGTH } from '../../../protocol/schema/services/queues/job-chunks.js';
import type { JobUpdateField } from '../../../protocol/schema/services/queues/job-updates.js';
import { QUEUE_LIMIT_DECLARATIONS } from '../../../protocol/schema/services/queues/queue-model.js';
import type { CallChecker } from '../checkers/call-checker.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './features/context.js';
import type { ClientWorkload } from './workload-runner.js';

const WORKER_LIFETIME_MS_MAX = 8000;
const WORK_OPTIONS = { signals: false, onFailure() {} };
const CHUNKED_RESULT_LENGTH = QUEUE_LIMIT_DECLARATIONS.job_value_bytes_max.value;

export class LargeJobWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly #context: FeatureContext;
  /** The length of each value by its number, which its text repeats. */
  readonly #lengths: number[] = [];
  readonly #producedIds: number[] = [];
  readonly #finishedIds = new Set<number>();
  readonly #workers = new Set<Cluster>();
  /** A handler that threw the violation would only fail its job. */
  #violation: string | undefined;
  #isDraining = false;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    await client.queue().settings({ max_deliver: 2, backoff_ms: 50, keep_completed: 5 });
  }

  async runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    if (!this.#workers.has(client)) return await this.#runWorker(client);
    const id = this.#producedIds.at(-1 - context.dice.below(5));
    const roll = context.dice.fraction();
    if (id === undefined || roll < 0.25) return await this.probe(client);
    if (roll < 0.3) return await context.call(client, 'redrive', (options) => client.queue().redrive(options));
    if (roll < 0.5)
      return await this.#store(client, `update ${id}`, (body, options) =>
        client.command('queue.update', toPairs<JobUpdateField>({ id, body }), options),
      );
    const { value: job } = await context.call(client, `get ${id}`, (options) => client.queue().get(id, options));
    if (job) this.#verify('read body', job.body);
    if (job?.result !== undefined) this.#verify('read result', job.result);
    return undefined;
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.probe(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms?: number): Promise<string> {
    const add = async (body: Buffer, options: object) => {
      const { value } = await client.command('queue.add', [[[body, []]]], options);
      for (const [id] of value as ResultOf<'queue.add'>) this.#producedIds.push(id);
    };
    return this.#store(client, 'add a chunked job', add, timeout_ms);
  }

  async drain(client: Cluster): Promise<void> {
    this.#isDraining = true;
    const queue = client.queue();
    const worker = queue.work((_, task) => this.#handle(client, task), { ...WORK_OPTIONS, concurrency: 100 });
    while ((await queue.peek({ n: 1 })).length > 0) {
      await queue.redrive();
      await this.#context.sleep(500);
    }
    await worker.close();
  }

  check(): void {
    if (this.#violation !== undefined) throw new InvariantViolation(`Large jobs: ${this.#violation}`);
    const lostId = this.#producedIds.find((id) => !this.#finishedIds.has(id));
    if (lostId !== undefined) throw new InvariantViolation(`Large jobs: job ${lostId} is gone, but never finished`);
  }

  /** Sends the chunks and the storing command together, so that a fault can strike between any two of them. */
  async #store(
    client: Cluster,
    description: string,
    send: (reference: Buffer, options: object) => Promise<unknown>,
    timeout_ms?: number,
  ): Promise<string> {
    const context = this.#context;
    const bytes = encodeValue(
      this.#createValue(timeout_ms === undefined && context.dice.happens(0.01) ? JOB_CHUNK_BYTES : 200),
    );
    const value = { id: String(this.#lengths.length).padStart(VALUE_ID_LENGTH, '0'), size: bytes.length };
    const run = (options: object) => {
      const uploads = Array.from({ length: chunkCountOf(value.size) }, (_, index) => {
        const chunk = bytes.subarray(index * JOB_CHUNK_BYTES, (index + 1) * JOB_CHUNK_BYTES);
        return client.command('queue.upload', [value.id, value.size, index, chunk, 0], options);
      });
      return Promise.all([...uploads, send(encodeReference(value), options)]);
    };
    return (await context.call(client, description, run, { timeout_ms, allowed: ['INVALID', 'NOT_FOUND'] })).code;
  }

  #createValue(length: number): string {
    return ''.padEnd(length, `${this.#lengths.push(length) - 1} `);
  }

  #verify(subject: string, value: unknown): void {
    const number = Number.parseInt(String(value), 10);
    if (value !== ''.padEnd(this.#lengths[number] ?? 1, `${number} `))
      this.#violation ??= `a ${subject} is no value that was stored: ${String(value).slice(0, 100)}`;
    this.#context.recordCoverage(`${subject} in chunks`);
  }

  async #runWorker(client: Cluster): Promise<void> {
    const { cluster, dice } = this.#context;
    const stop = new AbortController();
    this.#workers.add(client);
    cluster.processOf(client.clientId).after(dice.fraction() * WORKER_LIFETIME_MS_MAX, () => stop.abort());
    await client.queue().work((_, task) => this.#handle(client, task), {
      ...WORK_OPTIONS,
      ...{
        concurrency: dice.pick([1, 4]),
        prefetch: dice.pick([0, 3]),
        signal: stop.signal,
        drain_ms: dice.pick([0, 2000]),
      },
    });
    this.#workers.delete(client);
  }

  async #handle(client: Cluster, { id, body }: Task): Promise<string | undefined> {
    const { dice } = this.#context;
    this.#verify('delivered body', body);
    await this.#context.sleep(dice.between(0, 50), client);
    if (!this.#isDraining && dice.happens(0.3)) throw new Error('failed');
    this.#finishedIds.add(id);
    return !this.#isDraining && dice.happens(0.1) ? this.#createValue(CHUNKED_RESULT_LENGTH) : undefined;
  }
}
