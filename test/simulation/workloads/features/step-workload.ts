/** Workload of jobs with three durable steps and a sleep, which fail, are redriven and are changed while they run. */
import type { Cluster, Task } from '../../../../protocol/client/types.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { type StepCall, StepChecker, type StepObservations } from '../../checkers/features/step-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'stepped';
const WORKER_LIFETIME_MS_MAX = 8000;
const WORK_OPTIONS = { signals: false, onFailure() {} };
/** The sizes of step results. The larger one makes the job's state too large to be delivered with it. */
const RESULT_LENGTHS = [0, 0, 5000] as const;

export class StepWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  /** The worker is one action, and an outage blocks the others for seconds. With fewer, seeds make too few calls. */
  readonly concurrency_max = 16;
  readonly #context: FeatureContext;
  readonly #observed: StepObservations = { calls: [], logReads: [] };
  readonly #producedIds: number[] = [];
  readonly #finishedIds = new Set<number>();
  readonly #workers = new Set<Cluster>();
  #isDraining = false;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).settings({ max_deliver: 2, backoff_ms: 50 });
  }

  async runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const { dice } = context;
    if (!this.#workers.has(client)) return await this.#runWorker(client);
    const queue = client.queue(QUEUE_NAME);
    const id = this.#producedIds.at(-1 - dice.below(10));
    const roll = dice.fraction();
    if (id === undefined || roll < 0.15) return await this.probe(client);
    if (roll < 0.2) return await context.call(client, 'redrive', (options) => queue.redrive(options));
    const limits = { allowed: ['NOT_FOUND'] };
    if (roll < 0.5) {
      const change = { body: roll, priority: dice.below(10), state: { roll } };
      return await context.call(
        client,
        `update ${id}`,
        (options) => queue.update(id, { ...options, ...change }),
        limits,
      );
    }
    const { value } = await context.call(client, `read the log of ${id}`, (options) => queue.logs(id, options), limits);
    return value && this.#observed.logReads.push({ id, lines: value.lines });
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.probe(client, LONG_TIMEOUT_MS);
  }

  async probe(client: Cluster, timeout_ms?: number): Promise<string> {
    const produce = (options: object) => client.queue(QUEUE_NAME).produce(0, options);
    const { code, value } = await this.#context.call(client, 'add a job with steps', produce, { timeout_ms });
    if (value !== undefined) this.#producedIds.push(value.id);
    return code;
  }

  async drain(client: Cluster): Promise<void> {
    this.#isDraining = true;
    const queue = client.queue(QUEUE_NAME);
    const worker = queue.work((_, task) => this.#handle(client, task), { ...WORK_OPTIONS, concurrency: 100 });
    while ((await queue.peek({ n: 1 })).length > 0) {
      await queue.redrive();
      await this.#context.sleep(500);
    }
    await worker.close();
  }

  check(): void {
    const context = this.#context;
    const commands = context.completedCommands(context.groupOf(QUEUE_NAME)).filter(({ name }) => name === QUEUE_NAME);
    new StepChecker((check) => context.recordCoverage(check)).check(commands, this.#observed);
    const lostId = this.#producedIds.find((id) => !this.#finishedIds.has(id));
    if (lostId !== undefined) throw new InvariantViolation(`Steps: job ${lostId} is gone, but never ran its last step`);
    context.recordCoverage('finished job with steps', this.#finishedIds.size);
  }

  async #runWorker(client: Cluster): Promise<void> {
    const { cluster, dice } = this.#context;
    const stop = new AbortController();
    this.#workers.add(client);
    cluster.processOf(client.clientId).after(dice.fraction() * WORKER_LIFETIME_MS_MAX, () => stop.abort());
    await client.queue(QUEUE_NAME).work((_, task) => this.#handle(client, task), {
      ...WORK_OPTIONS,
      ...{ concurrency: dice.pick([1, 4]), prefetch: dice.pick([0, 3]), signal: stop.signal },
      ...{ limit_ms: dice.pick([1000, 5000]), drain_ms: dice.pick([0, 2000]) },
    });
    this.#workers.delete(client);
  }

  async #handle(client: Cluster, task: Task): Promise<void> {
    const { dice } = this.#context;
    task.log(`delivery ${task.deliveries}`).catch(() => {});
    await this.#runStep(client, task, 'charge');
    await Promise.all([task.sleep('wait', dice.pick([0, 200, 1000])), this.#runStep(client, task, 'reserve')]);
    await this.#runStep(client, task, 'ship');
    this.#finishedIds.add(task.id);
  }

  async #runStep(client: Cluster, task: Task, name: string): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const call: StepCall = { id: task.id, delivery: task.deliveries, name, hasRun: false };
    const number = this.#observed.calls.push(call);
    call.returned = await task.step(name, async () => {
      call.hasRun = true;
      // A slow step outlasts the job timeout, so its result competes with the next delivery.
      await context.sleep(dice.happens(0.03) ? 1200 : dice.between(0, 50), client);
      if (!this.#isDraining && dice.happens(0.2)) throw new Error('failed');
      return String(number).padEnd(dice.pick(RESULT_LENGTHS));
    });
  }
}
