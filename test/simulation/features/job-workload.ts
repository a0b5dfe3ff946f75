/** Producers, workers and listeners on queues that combine rate limits, message groups, job events and results. */
import type { Cluster, JobNews, Message, Task } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { MESSAGE_STATES } from '../../../protocol/services/queues.js';
import type { Calls } from '../calls.js';
import { BrokenPromise } from '../promise.js';
import type { Work } from '../workload.js';
import { type FeatureContext, PATIENT_MS } from './context.js';
import { EventLog, type Lookup, type Subscription } from './event-check.js';
import { checkGroups } from './group-check.js';
import { checkRate } from './rate-check.js';
import { RemovalCheck } from './removal-check.js';

/** Errors for a receipt whose job was redelivered or completed meanwhile. */
const STALE = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };
const RATES = [2, 5, 12, 40] as const;
/** How long a worker or a listener can run, ms. */
const WORKER_MS_MAX = 8000;
const HANDLER_LIMIT_MS = 2000;
const LISTENER_MS_MAX = 60_000;
const POLL_MS = 200;

/** What the clients observed on one queue. */
class QueueRecord {
  readonly name: string;
  readonly keep_ms: number;
  readonly subscriptions: Subscription[] = [];
  /** The events so far of each client that is listening now. */
  readonly listeners = new Map<Cluster, JobNews[]>();
  readonly workers = new Set<Cluster>();
  readonly lookups: Lookup[] = [];
  readonly returned: (readonly [id: number, delivery: number, value: string])[] = [];
  /** See `WorkEnds`. */
  readonly workEnds = new Map<string, number>();
  /** The job that was delivered last. */
  lastId = 1;

  constructor(name: string, keep_ms: number) {
    this.name = name;
    this.keep_ms = keep_ms;
  }
}

export class JobWork implements Work {
  readonly calls: Calls;
  readonly atOnce_max = 16;
  readonly #context: FeatureContext;
  readonly #queues: readonly [limited: QueueRecord, unlimited: QueueRecord];
  #values = 0;
  #isDraining = false;

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
    // With the shorter retention, a listener that stalls misses events.
    const keep_ms = context.dice.one([500, 2000]);
    this.#queues = [new QueueRecord('limited', 600_000), new QueueRecord('jobs', keep_ms)];
  }

  async prepare(client: Cluster): Promise<void> {
    // Without `max_deliver`, a job dies only by a command, which the checks can see in the log.
    for (const { name, keep_ms } of this.#queues) await client.queue(name).settings({ keep_ms, max_deliver: 0 });
    await client.queue(this.#queues[0].name).settings({ rate: this.#context.dice.one(RATES) });
  }

  act(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const queue = dice.one(this.#queues);
    const choice = dice.chance();
    if (choice < 0.005) return this.#changeRate(client);
    if (choice < 0.08 && !queue.listeners.has(client)) return this.#listen(client, queue);
    if (choice < 0.12 && !queue.workers.has(client)) return this.#work(client, queue);
    if (choice < 0.17) return this.#remove(client, queue);
    if (choice < 0.18) return this.#purge(client, queue);
    if (choice < 0.2) return this.#redrive(client, queue);
    if (choice < 0.35) return this.#lookUp(client, queue);
    if (choice < 0.65) return this.#produce(client, queue);
    return this.#consume(client, queue);
  }

  actPatiently(client: Cluster): Promise<string> {
    return this.serve(client, PATIENT_MS);
  }

  serve(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#produce(client, this.#queues[1], timeout_ms);
  }

  killed(client: Cluster): void {
    for (const { listeners } of this.#queues) listeners.delete(client);
  }

  /** No message group may be stuck, and every remaining listener must catch up. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    this.#isDraining = true;
    const { time } = this.#context.cluster;
    const end = time.now() + timeout_ms;
    for (const { name, listeners } of this.#queues) {
      const queue = client.queue(name);
      await queue.settings({ rate: 0, keep_ms: PATIENT_MS });
      const { id } = await queue.produce('last');
      const isBehind = (news: JobNews[]) => !news.some((one) => one.kind === 'completed' && one.id === id);
      for (;;) {
        const messages = await queue.consume({ n: 100, wait_ms: POLL_MS });
        await Promise.all(messages.map((message) => message.ack()));
        const { ready, delayed, blocked, taken } = await queue.counts();
        const behind = [...listeners.values()].filter(isBehind).length;
        if (ready + delayed + blocked + taken + behind === 0) break;
        if (time.now() > end)
          throw new BrokenPromise(
            `${name} is stuck: ${ready} jobs ready, ${delayed} delayed, ${blocked} blocked, ${taken} in flight, ${behind} listeners behind`,
          );
      }
    }
  }

  check(): void {
    const context = this.#context;
    for (const { name, keep_ms, subscriptions, lookups, returned, workEnds } of this.#queues) {
      const removals = new RemovalCheck(name, workEnds);
      const answers = context.answers(context.groupOf(name), removals.visit).filter((answer) => answer.name === name);
      context.exercised('delivery at the rate limit', checkRate(answers));
      context.exercised('delivery ahead of its message group', checkGroups(answers, removals.affected));
      context.exercised('removal of a running job of a message group', removals.removedWhileRunning);
      const log = new EventLog(name, answers, removals.affected);
      for (const subscription of subscriptions) log.checkSubscription(subscription);
      for (const lookup of lookups) log.checkLookup(lookup, keep_ms);
      for (const result of returned) log.checkHandler(...result);
      const news = subscriptions.flatMap((subscription) => subscription.news);
      context.exercised('job event', news.length);
      for (const kind of ['removed', 'purged', 'redriven'])
        context.exercised(`event of a ${kind} job`, news.filter((one) => one.kind === kind).length);
      context.exercised('gap in job events', news.filter(({ kind }) => kind === 'missed').length);
      context.exercised('job result', lookups.filter(({ report }) => report?.kind === 'completed').length);
      context.exercised('result of a handler', returned.length);
    }
  }

  #unique(): string {
    return `v${this.#values++}`;
  }

  #changeRate(client: Cluster): Promise<unknown> {
    const [{ name }] = this.#queues;
    const rate = this.#context.dice.one(RATES);
    const isReleased = this.#context.dice.chance() < 0.5;
    return this.#context.call<unknown>(client, `set the rate of ${name} to ${rate}`, (options) =>
      isReleased
        ? client.command('queue.rate', [rate], { ...options, queue: name })
        : client.queue(name).settings({ rate, max_deliver: 0 }, options),
    );
  }

  #remove(client: Cluster, { name, lastId }: QueueRecord): Promise<unknown> {
    const id = lastId + this.#context.dice.one([0, 0, 0, 3]);
    const remove = (options: { readonly timeout_ms: number }) =>
      client.command('queue.discard', [id], { ...options, queue: name });
    return this.#context.call(client, `remove ${id} of ${name}`, remove, { allowed: ['NOT_FOUND'] });
  }

  #purge(client: Cluster, { name }: QueueRecord): Promise<unknown> {
    const state = this.#context.dice.one(MESSAGE_STATES);
    return this.#context.call(client, `purge ${state} of ${name}`, (options) =>
      client.command('queue.clear', [state, 0], { ...options, queue: name }),
    );
  }

  #redrive(client: Cluster, { name }: QueueRecord): Promise<unknown> {
    return this.#context.call(client, `redrive ${name}`, (options) =>
      client.command('queue.redrive', [0], { ...options, queue: name }),
    );
  }

  /** Works on a job for a while, and records until which log index that lasted. */
  async #run(client: Cluster, { name, workEnds }: QueueRecord, { id, deliveries }: Message): Promise<void> {
    await this.#context.pause(this.#context.dice.between(0, 400), client);
    workEnds.set(`${id}.${deliveries}`, this.#committed(name));
  }

  async #produce(client: Cluster, { name }: QueueRecord, timeout_ms?: number): Promise<string> {
    const group = this.#context.dice.one(['', '', 'a', 'a', 'b', 'c', 'd']);
    const { code } = await this.#context.call(
      client,
      `produce to ${name} in group "${group}"`,
      async (options) => (await client.queue(name).produce(0, { ...options, ...(group !== '' && { group }) })).id,
      { timeout_ms },
    );
    return code;
  }

  async #consume(client: Cluster, queue: QueueRecord): Promise<void> {
    const { dice } = this.#context;
    const wanted = { n: dice.one([1, 1, 5]), wait_ms: dice.one([0, 0, 800]), visibility_ms: dice.one([300, 3000]) };
    const { value: messages = [] } = await this.#context.call(
      client,
      `consume from ${queue.name}`,
      (options) => client.queue(queue.name).consume({ ...options, ...wanted }),
      { wait_ms: wanted.wait_ms },
    );
    await Promise.all(messages.map((message) => this.#settle(client, queue, message)));
  }

  async #settle(client: Cluster, queue: QueueRecord, message: Message): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const value = this.#unique();
    const call = (what: string, run: (options: { readonly timeout_ms: number }) => Promise<unknown>) =>
      context.call(client, `${what} ${message.id} of ${queue.name} with ${value}`, run, STALE);
    queue.lastId = message.id;
    await this.#run(client, queue, message);
    const choice = dice.chance();
    // In the remaining cases the visibility timeout passes.
    if (choice < 0.7) await call('ack', (options) => message.ack({ ...options, result: value }));
    else if (choice < 0.85) await call('nack', (options) => message.nack({ ...options, error: value, delay_ms: 50 }));
    else if (choice < 0.92) await call('reject', (options) => message.reject(value, options));
  }

  async #work(client: Cluster, queue: QueueRecord): Promise<void> {
    const context = this.#context;
    const { cluster, dice } = context;
    const stop = new AbortController();
    const handler = async (_: unknown, task: Task) => {
      queue.lastId = task.id;
      const process = cluster.processOf(client.clientId);
      const began = process.now();
      if (dice.happens(0.5)) await task.progress(this.#unique());
      await this.#run(client, queue, task);
      // A worker gives up on a handler at its limit, which can pass during an election while cluster time stands still.
      if (process.now() - began >= HANDLER_LIMIT_MS) queue.workEnds.delete(`${task.id}.${task.deliveries}`);
      const value = this.#unique();
      if (dice.happens(0.1)) throw new Error(value);
      queue.returned.push([task.id, task.deliveries, value]);
      return value;
    };
    queue.workers.add(client);
    cluster.processOf(client.clientId).after(dice.chance() * WORKER_MS_MAX, () => stop.abort());
    const options = { concurrency: dice.one([1, 4]), limit_ms: HANDLER_LIMIT_MS, signal: stop.signal, signals: false };
    await client.queue(queue.name).work(handler, { ...options, onFailure() {} });
    queue.workers.delete(client);
  }

  async #listen(client: Cluster, { name, listeners, subscriptions }: QueueRecord): Promise<void> {
    const { cluster, dice } = this.#context;
    const news: JobNews[] = [];
    listeners.set(client, news);
    try {
      const stop = await client.queue(name).listen((one) => news.push(one));
      subscriptions.push({ client: client.clientId, from: this.#committed(name), news });
      cluster.processOf(client.clientId).after(dice.chance() * LISTENER_MS_MAX, () => {
        if (this.#isDraining) return;
        listeners.delete(client);
        stop();
      });
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      listeners.delete(client);
    }
  }

  async #lookUp(client: Cluster, { name, lastId, lookups }: QueueRecord): Promise<void> {
    const { cluster, dice } = this.#context;
    const id = Math.max(1, lastId - dice.below(4));
    const wait_ms = dice.one([0, 0, 500]);
    const from = this.#committed(name);
    // A lookup that waits makes up to three requests in a row, each with its own timeout.
    const terms = { timeout_ms: 3000, wait_ms: wait_ms === 0 ? 0 : wait_ms + 6000 };
    const { code, value: report } = await this.#context.call(
      client,
      `result of ${id} of ${name}`,
      (options) => client.queue(name).result(id, { ...options, wait_ms }),
      terms,
    );
    if (code === 'ok') lookups.push({ id, from, date: cluster.date, report });
  }

  #committed(queue: string): number {
    return this.#context.cluster.judge.committed(this.#context.groupOf(queue));
  }
}
