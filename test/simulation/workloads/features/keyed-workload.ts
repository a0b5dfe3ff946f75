/** Workload of jobs with keys and retention, which operators list, retry and remove while a listener resumes. */
import type { Cluster, JobEvent, LifecycleEvent, Queue } from '../../../../protocol/client/types.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { checkEventStream, KEYED_RETENTION, KeyedJobChecker } from '../../checkers/features/keyed-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

const QUEUE_NAME = 'keyed';
const KEY_COUNT = 12;
const VISIBILITY_MS = 2000;
const ALLOWED = { allowed: ['NOT_FOUND', 'WRONG_STATE'] };

export class KeyedJobWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 4;
  readonly catchUpConcurrency_max = 64;
  readonly #context: FeatureContext;
  /** What the listeners have received. Each starts after the last event of the one before. */
  readonly #events: (JobEvent | LifecycleEvent)[] = [];
  /** Identifies the current listener. An earlier one can belong to a client that was killed or stalled. */
  #listenerCount = 0;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    const settings = {
      ...KEYED_RETENTION,
      keep_ms: 3_600_000,
      lifecycle_events: true,
      max_deliver: 2,
      visibility_ms: VISIBILITY_MS,
    };
    await client.queue(QUEUE_NAME).settings(settings);
  }

  async runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const { dice } = context;
    const queue = client.queue(QUEUE_NAME);
    const job = { key: `k${dice.below(KEY_COUNT)}` };
    const roll = dice.fraction();
    if (roll < 0.35) return await this.probe(client);
    if (roll < 0.7) return await this.#settleOne(client, queue);
    if (roll < 0.75) return await this.#listenBriefly(client, queue);
    const [description, action] = dice.pick<[string, (options: object) => Promise<unknown>]>([
      ['get', (options) => queue.get(job, options).then((found) => expectKey(job.key, found?.key))],
      ['retry', (options) => queue.retry(job, { ...options, completed: true })],
      ['cancel', (options) => queue.cancel(job, { ...options, completed: true })],
      ['purge', (options) => queue.purge({ ...options, state: 'completed', older_than_ms: 1000 })],
      ['list', (options) => queue.completed({ ...options, offset: 1, reverse: true })],
      ['count', (options) => queue.counts({ ...options, priority: 4 })],
      ['emit', (options) => queue.emit(job, options)],
    ]);
    return await context.call(client, `${description} ${job.key}`, action, ALLOWED);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.probe(client, LONG_TIMEOUT_MS);
  }

  async probe(client: Cluster, timeout_ms?: number): Promise<string> {
    const { dice } = this.#context;
    const jobKey = `k${dice.below(KEY_COUNT)}`;
    const own = dice.pick([
      {},
      {},
      { max_deliver: 1 },
      { keep_completed: 0, keep_dead: 0 },
      { keep_completed_ms: 500, keep_dead_ms: 500 },
    ]);
    const job = { jobKey, jobName: 'job', priority: dice.pick([4, 9]), delay_ms: dice.pick([0, 0, 200]), ...own };
    const produce = (options: object) => client.queue(QUEUE_NAME).produce(0, { ...options, ...job });
    return (await this.#context.call(client, `add ${jobKey}`, produce, { timeout_ms })).code;
  }

  async drain(client: Cluster): Promise<void> {
    await client.queue(QUEUE_NAME).purge();
  }

  check(): void {
    const context = this.#context;
    const recordCoverage = (check: string) => context.recordCoverage(check);
    const checker = new KeyedJobChecker(QUEUE_NAME, recordCoverage);
    context.completedCommands(context.groupOf(QUEUE_NAME), (at, commands, machine) =>
      checker.visit(at, commands, machine),
    );
    checkEventStream(this.#events, recordCoverage);
  }

  async #settleOne(client: Cluster, queue: Queue): Promise<unknown> {
    const context = this.#context;
    const { value: [message] = [] } = await context.call(client, 'consume', (options) => queue.consume(options));
    if (message === undefined) return undefined;
    // The job is then settled after it was requeued or became a dead letter.
    if (context.dice.happens(0.15)) await context.sleep(VISIBILITY_MS + 100, client);
    const isAcked = context.dice.happens(0.7);
    const settle = (options: object) =>
      isAcked ? message.ack({ ...options, result: 1 }) : message.reject('no', options);
    return await context.call<unknown>(client, `settle ${message.id}`, settle, {
      allowed: ['NOT_FOUND', 'STALE_RECEIPT'],
    });
  }

  async #listenBriefly(client: Cluster, queue: Queue): Promise<void> {
    const listener = ++this.#listenerCount;
    const last = this.#events.at(-1);
    const onEvent = (event: JobEvent | LifecycleEvent) => {
      if (listener === this.#listenerCount && event.kind !== 'over') this.#events.push(event);
    };
    const options = { after: last !== undefined && 'number' in last ? last.number : 0, lifecycle: true, onError() {} };
    const stop = await queue.listen(onEvent, options).catch(() => undefined);
    await this.#context.sleep(500, client);
    stop?.();
  }
}

function expectKey(wanted: string, found: string | null | undefined): void {
  if (found !== undefined && found !== wanted)
    throw new InvariantViolation(`Keys: get() of ${wanted} returned ${found}`);
}
