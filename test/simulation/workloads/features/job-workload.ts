/**
 * Workload of producers, workers and listeners on queues that combine rate limits, message groups, job events and
 * results.
 */
import type { Cluster, JobEvent, Message, Task } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { MESSAGE_STATES } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { type EventSubscription, ExpectedJobEvents, type ResultLookup } from '../../checkers/features/event-check.js';
import { checkMessageGroups } from '../../checkers/features/group-check.js';
import { checkRateLimit } from '../../checkers/features/rate-check.js';
import { RemovalChecker } from '../../checkers/features/removal-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';
import { JobAdminWorkload } from './job-admin-workload.js';

/** Allows the errors for a receipt whose job has since been redelivered or completed. */
const ALLOW_STALE_RECEIPT = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };
const RATE_LIMITS = [2, 5, 12, 40] as const;
/** Maximum lifetime of a worker, in ms. */
const WORKER_LIFETIME_MS_MAX = 8000;
const HANDLER_LIMIT_MS = 2000;
const LISTENER_LIFETIME_MS_MAX = 60_000;
const POLL_INTERVAL_MS = 200;

/** The job events, results and handler outcomes that the clients observed on one queue. */
class QueueObservations {
  readonly name: string;
  readonly keep_ms: number;
  readonly subscriptions: EventSubscription[] = [];
  /** The events received so far by each client that is currently listening. */
  readonly listeners = new Map<Cluster, JobEvent[]>();
  readonly workers = new Set<Cluster>();
  readonly lookups: ResultLookup[] = [];
  readonly handlerResults: (readonly [id: number, delivery: number, value: string])[] = [];
  /** The commit index at which work on each delivery ended, keyed by "id.delivery". */
  readonly workEndIndexByDelivery = new Map<string, number>();
  /** The ID of the most recently delivered job. */
  lastId = 1;

  constructor(name: string, keep_ms: number) {
    this.name = name;
    this.keep_ms = keep_ms;
  }
}

export class JobFeatureWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 16;
  readonly #context: FeatureContext;
  readonly #queues: readonly [limited: QueueObservations, unlimited: QueueObservations];
  readonly #jobAdmin: JobAdminWorkload;
  #valueCount = 0;
  #isDraining = false;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    this.#jobAdmin = new JobAdminWorkload(context);
    // Retention period of job events on the 'jobs' queue. It is short, so that a stalled listener misses events.
    const keep_ms = context.dice.pick([500, 2000]);
    this.#queues = [new QueueObservations('limited', 600_000), new QueueObservations('jobs', keep_ms)];
  }

  async prepare(client: Cluster): Promise<void> {
    // With `max_deliver` disabled, only a command dead-letters a job, and the checks can see commands in the log.
    for (const { name, keep_ms } of this.#queues) await client.queue(name).settings({ keep_ms, max_deliver: 0 });
    await client.queue(this.#queues[0].name).settings({ rate: this.#context.dice.pick(RATE_LIMITS) });
    await this.#jobAdmin.prepare(client);
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    if (dice.happens(0.2)) return this.#jobAdmin.runRandomAction(client);
    const queue = dice.pick(this.#queues);
    const roll = dice.fraction();
    if (roll < 0.005) return this.#changeRate(client);
    if (roll < 0.08 && !queue.listeners.has(client)) return this.#listen(client, queue);
    if (roll < 0.12 && !queue.workers.has(client)) return this.#runWorker(client, queue);
    if (roll < 0.17) return this.#removeJob(client, queue);
    if (roll < 0.18) return this.#purge(client, queue);
    if (roll < 0.2) return this.#redrive(client, queue);
    if (roll < 0.35) return this.#lookUpResult(client, queue);
    if (roll < 0.65) return this.#produce(client, queue);
    return this.#consume(client, queue);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.probe(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#produce(client, this.#queues[1], timeout_ms);
  }

  onClientKilled(client: Cluster): void {
    for (const { listeners } of this.#queues) listeners.delete(client);
  }

  /** Drains the queues. Fails if a message group is stuck or a remaining listener does not catch up. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    this.#isDraining = true;
    await this.#jobAdmin.drain(client);
    const { time } = this.#context.cluster;
    const deadline = time.now() + timeout_ms;
    for (const { name, listeners } of this.#queues) {
      const queue = client.queue(name);
      await queue.settings({ rate: 0, keep_ms: LONG_TIMEOUT_MS });
      const { id } = await queue.produce('last');
      const isLagging = (events: JobEvent[]) => !events.some((event) => event.kind === 'completed' && event.id === id);
      for (;;) {
        const messages = await queue.consume({ n: 100, wait_ms: POLL_INTERVAL_MS });
        await Promise.all(messages.map((message) => message.ack()));
        const { ready, delayed, blocked, taken } = await queue.counts();
        const laggingListeners = [...listeners.values()].filter(isLagging).length;
        if (ready + delayed + blocked + taken + laggingListeners === 0) break;
        if (time.now() > deadline)
          throw new InvariantViolation(
            `${name} is stuck: ${ready} jobs ready, ${delayed} delayed, ${blocked} blocked, ${taken} in flight, ${laggingListeners} listeners behind`,
          );
      }
    }
  }

  check(): void {
    this.#jobAdmin.check();
    const context = this.#context;
    for (const { name, keep_ms, subscriptions, lookups, handlerResults, workEndIndexByDelivery } of this.#queues) {
      const removals = new RemovalChecker(name, workEndIndexByDelivery);
      const commands = context
        .completedCommands(context.groupOf(name), removals.visit)
        .filter((command) => command.name === name);
      context.recordCoverage('delivery at the rate limit', checkRateLimit(commands));
      context.recordCoverage(
        'delivery ahead of its message group',
        checkMessageGroups(commands, removals.affectedJobs),
      );
      context.recordCoverage('removal of a running job of a message group', removals.removedWhileRunning);
      const log = new ExpectedJobEvents(name, commands, removals.affectedJobs);
      for (const subscription of subscriptions) log.checkSubscription(subscription);
      for (const lookup of lookups) log.checkLookup(lookup, keep_ms);
      for (const result of handlerResults) log.checkHandler(...result);
      const events = subscriptions.flatMap((subscription) => subscription.events);
      context.recordCoverage('job event', events.length);
      for (const kind of ['removed', 'purged', 'redriven'])
        context.recordCoverage(`event of a ${kind} job`, events.filter((event) => event.kind === kind).length);
      context.recordCoverage('gap in job events', events.filter(({ kind }) => kind === 'missed').length);
      context.recordCoverage('job result', lookups.filter(({ report }) => report?.kind === 'completed').length);
      context.recordCoverage('result of a handler', handlerResults.length);
    }
  }

  #nextUniqueValue(): string {
    return `v${this.#valueCount++}`;
  }

  #changeRate(client: Cluster): Promise<unknown> {
    const [{ name }] = this.#queues;
    const rate = this.#context.dice.pick(RATE_LIMITS);
    const keepsMaxDeliver = this.#context.dice.fraction() < 0.5;
    return this.#context.call<unknown>(client, `set the rate of ${name} to ${rate}`, (options) =>
      keepsMaxDeliver
        ? client.queue(name).settings({ rate }, options)
        : client.queue(name).settings({ rate, max_deliver: 0 }, options),
    );
  }

  #removeJob(client: Cluster, { name, lastId }: QueueObservations): Promise<unknown> {
    const id = lastId + this.#context.dice.pick([0, 0, 0, 3]);
    const remove = (options: { readonly timeout_ms: number }) =>
      client.command('queue.discard', [id], { ...options, queue: name });
    return this.#context.call(client, `remove ${id} of ${name}`, remove, { allowed: ['NOT_FOUND'] });
  }

  #purge(client: Cluster, { name }: QueueObservations): Promise<unknown> {
    const state = this.#context.dice.pick([...MESSAGE_STATES, 'all'] as const);
    return this.#context.call(client, `purge ${state} of ${name}`, (options) =>
      state === 'all'
        ? client.command('queue.empty', [0], { ...options, queue: name })
        : client.command('queue.clear', [state, 0], { ...options, queue: name }),
    );
  }

  #redrive(client: Cluster, { name }: QueueObservations): Promise<unknown> {
    return this.#context.call(client, `redrive ${name}`, (options) => client.queue(name).redrive(options));
  }

  /** Simulates work on a job, and records the commit index at which the work ended. */
  async #simulateWork(
    client: Cluster,
    { name, workEndIndexByDelivery }: QueueObservations,
    { id, deliveries }: Message,
  ): Promise<void> {
    await this.#context.sleep(this.#context.dice.between(0, 400), client);
    workEndIndexByDelivery.set(`${id}.${deliveries}`, this.#commitIndexOf(name));
  }

  async #produce(client: Cluster, { name }: QueueObservations, timeout_ms?: number): Promise<string> {
    const group = this.#context.dice.pick(['', '', 'a', 'a', 'b', 'c', 'd']);
    const { code } = await this.#context.call(
      client,
      `produce to ${name} in group "${group}"`,
      async (options) => (await client.queue(name).produce(0, { ...options, ...(group !== '' && { group }) })).id,
      { timeout_ms },
    );
    return code;
  }

  async #consume(client: Cluster, queue: QueueObservations): Promise<void> {
    const { dice } = this.#context;
    const consumeOptions = {
      n: dice.pick([1, 1, 5]),
      wait_ms: dice.pick([0, 0, 800]),
      visibility_ms: dice.pick([300, 3000]),
    };
    const { value: messages = [] } = await this.#context.call(
      client,
      `consume from ${queue.name}`,
      (options) => client.queue(queue.name).consume({ ...options, ...consumeOptions }),
      { wait_ms: consumeOptions.wait_ms },
    );
    await Promise.all(messages.map((message) => this.#processMessage(client, queue, message)));
  }

  async #processMessage(client: Cluster, queue: QueueObservations, message: Message): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const value = this.#nextUniqueValue();
    const call = (action: string, run: (options: { readonly timeout_ms: number }) => Promise<unknown>) =>
      context.call(client, `${action} ${message.id} of ${queue.name} with ${value}`, run, ALLOW_STALE_RECEIPT);
    queue.lastId = message.id;
    await this.#simulateWork(client, queue, message);
    const roll = dice.fraction();
    // In the remaining 8 % of cases, the message is left unacknowledged until its visibility timeout expires.
    if (roll < 0.7) await call('ack', (options) => message.ack({ ...options, result: value }));
    else if (roll < 0.85) await call('nack', (options) => message.nack({ ...options, error: value, delay_ms: 50 }));
    else if (roll < 0.92) await call('reject', (options) => message.reject(value, options));
  }

  async #runWorker(client: Cluster, queue: QueueObservations): Promise<void> {
    const context = this.#context;
    const { cluster, dice } = context;
    const stop = new AbortController();
    const handler = async (_: unknown, task: Task) => {
      queue.lastId = task.id;
      const process = cluster.processOf(client.clientId);
      const startedAt = process.now();
      if (dice.happens(0.5)) await task.progress(this.#nextUniqueValue());
      await this.#simulateWork(client, queue, task);
      // A worker abandons a handler at `limit_ms`, which can pass during an election while cluster time does not
      // advance.
      if (process.now() - startedAt >= HANDLER_LIMIT_MS)
        queue.workEndIndexByDelivery.delete(`${task.id}.${task.deliveries}`);
      const value = this.#nextUniqueValue();
      if (dice.happens(0.1)) throw new Error(value);
      queue.handlerResults.push([task.id, task.deliveries, value]);
      return value;
    };
    queue.workers.add(client);
    cluster.processOf(client.clientId).after(dice.fraction() * WORKER_LIFETIME_MS_MAX, () => stop.abort());
    const options = { concurrency: dice.pick([1, 4]), limit_ms: HANDLER_LIMIT_MS, signal: stop.signal, signals: false };
    await client.queue(queue.name).work(handler, { ...options, prefetch: dice.pick([0, 0, 3]), onFailure() {} });
    queue.workers.delete(client);
  }

  async #listen(client: Cluster, { name, listeners, subscriptions }: QueueObservations): Promise<void> {
    const { cluster, dice } = this.#context;
    const events: JobEvent[] = [];
    listeners.set(client, events);
    try {
      const stop = await client.queue(name).listen((event) => events.push(event));
      subscriptions.push({ client: client.clientId, commitIndexAtStart: this.#commitIndexOf(name), events });
      cluster.processOf(client.clientId).after(dice.fraction() * LISTENER_LIFETIME_MS_MAX, () => {
        if (this.#isDraining) return;
        listeners.delete(client);
        stop();
      });
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      listeners.delete(client);
    }
  }

  async #lookUpResult(client: Cluster, { name, lastId, lookups }: QueueObservations): Promise<void> {
    const { cluster, dice } = this.#context;
    // Include jobs that were not delivered yet, so that many lookups wait until the leader pushes the result.
    const id = Math.max(1, lastId + 2 - dice.below(6));
    const wait_ms = dice.pick([0, 500]);
    const commitIndexAtStart = this.#commitIndexOf(name);
    // A lookup that waits makes up to three requests in a row, each with its own timeout.
    const callLimits = { timeout_ms: 3000, wait_ms: wait_ms === 0 ? 0 : wait_ms + 6000 };
    const { code, value: report } = await this.#context.call(
      client,
      `result of ${id} of ${name}`,
      (options) => client.queue(name).result(id, { ...options, wait_ms }),
      callLimits,
    );
    if (code === 'ok') lookups.push({ id, commitIndexAtStart, wallTime: cluster.wallTime, report });
  }

  #commitIndexOf(queue: string): number {
    return this.#context.cluster.raftChecker.committed(this.#context.groupOf(queue));
  }
}
