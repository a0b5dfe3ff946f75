/** The part of the `jobs` workload that reads, retries, promotes, reschedules and cancels jobs by their IDs. */
import type { Cluster, JobInfo, Queue } from '../../../../protocol/client/types.js';
import { JobModel, type Observation } from '../../checkers/features/job-admin-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { FeatureContext } from './context.js';

const QUEUE_NAME = 'by-id';
/** Longer than any run, so that only a promotion or a new delay makes such a job ready. */
const ENDLESS_MS = 1_000_000_000;
const EXPECTED_ERRORS = { allowed: ['WRONG_STATE', 'NOT_FOUND', 'STALE_RECEIPT'] };
const LISTED_JOBS = 5;
const DRAIN_ROUNDS_MAX = 200;

type Timeout = { readonly timeout_ms: number };

export class JobAdminWorkload {
  readonly #context: FeatureContext;
  /** The IDs of the jobs that were produced, and once more those that were rejected, most recent last. */
  readonly #ids: number[] = [1];
  readonly #lookups: (readonly [id: number, Observation<JobInfo | undefined>])[] = [];
  readonly #listings: Observation<JobInfo[]>[] = [];
  #valueCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
  }

  async prepare(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).settings({ keep_ms: ENDLESS_MS, max_deliver: 0 });
  }

  async runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const queue = client.queue(QUEUE_NAME);
    const id = dice.pick(this.#ids.slice(-3) as [number]);
    const delay_ms = dice.pick([0, 500, ENDLESS_MS, ENDLESS_MS]);
    const call = <T>(action: string, run: (options: Timeout) => Promise<T>) =>
      this.#context.call(client, `${action} in ${QUEUE_NAME}`, run, EXPECTED_ERRORS);
    const roll = dice.fraction();
    if (roll < 0.2)
      return await call('produce', async (options) =>
        this.#ids.push((await queue.produce(`body ${this.#valueCount++}`, { ...options, delay_ms })).id),
      );
    if (roll < 0.3) return await call(`promote ${id}`, (options) => queue.promote(id, options));
    if (roll < 0.4) return await call(`reschedule ${id}`, (options) => queue.reschedule(id, { ...options, delay_ms }));
    if (roll < 0.52) return await call(`retry ${id}`, (options) => queue.retry(id, options));
    if (roll < 0.56) return await call(`cancel ${id}`, (options) => queue.cancel(id, options));
    if (roll < 0.72) return await call(`get ${id}`, (options) => this.#get(queue, id, options));
    if (roll < 0.76) return await call('list completed jobs', (options) => this.#listCompleted(queue, options));
    const { value: [message] = [] } = await call('consume', (options) => queue.consume(options));
    if (message === undefined) return undefined;
    if (dice.happens(0.5))
      return await call(`ack ${message.id}`, (options) => message.ack({ ...options, result: this.#valueCount++ }));
    this.#ids.push(message.id);
    return await call(`reject ${message.id}`, (options) => message.reject('rejected', options));
  }

  /** Completes all jobs. Dead jobs and those with an endless delay arrive only if `retry` and `promote` work. */
  async drain(client: Cluster): Promise<void> {
    const queue = client.queue(QUEUE_NAME);
    for (let round = 0; round < DRAIN_ROUNDS_MAX; round++) {
      const jobs = await queue.peek({ n: 1000 });
      if (jobs.length === 0) return await this.#listCompleted(queue);
      for (const { id, state } of jobs)
        if (state === 'dead' || state === 'delayed')
          await this.#context.call(
            client,
            `run ${state} job ${id} of ${QUEUE_NAME}`,
            async (options) => void (await (state === 'dead' ? queue.retry(id, options) : queue.promote(id, options))),
            EXPECTED_ERRORS,
          );
      const messages = await queue.consume({ n: 100, wait_ms: 500 });
      await Promise.all(messages.map((message) => message.ack({ result: this.#valueCount++ })));
    }
    throw new InvariantViolation(`${QUEUE_NAME} is stuck: ${JSON.stringify(await queue.counts())}`);
  }

  check(): void {
    const context = this.#context;
    const commands = context.completedCommands(context.groupOf(QUEUE_NAME)).filter(({ name }) => name === QUEUE_NAME);
    const model = new JobModel(commands);
    for (const [id, lookup] of this.#lookups) {
      model.checkJob(id, lookup);
      if (lookup.value !== undefined) context.recordCoverage('job read by its ID');
    }
    for (const listing of this.#listings) {
      model.checkCompleted(LISTED_JOBS, listing);
      context.recordCoverage('listed completed job', listing.value.length);
    }
    for (const { operation, argument } of commands) {
      if (operation === 'queue.retry') context.recordCoverage('retried dead letter');
      if (operation === 'queue.reschedule')
        context.recordCoverage(argument[1] > 0 ? 'rescheduled job' : 'promoted job');
    }
  }

  async #get(queue: Queue, id: number, options: Timeout): Promise<void> {
    this.#lookups.push([id, await this.#observe(() => queue.get(id, options))]);
  }

  async #listCompleted(queue: Queue, options?: Timeout): Promise<void> {
    this.#listings.push(await this.#observe(() => queue.completed({ ...options, n: LISTED_JOBS })));
  }

  async #observe<T>(read: () => Promise<T>): Promise<Observation<T>> {
    const commitIndex = () => this.#context.cluster.raftChecker.committed(this.#context.groupOf(QUEUE_NAME));
    const fromIndex = commitIndex();
    const value = await read();
    return { value, fromIndex, toIndex: commitIndex() };
  }
}
