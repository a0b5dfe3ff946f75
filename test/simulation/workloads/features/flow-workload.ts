/** Workload of nested flows whose jobs complete, fail, expire, and are removed, detached, purged, redriven and retried. */

import type { Cluster, FlowChild, Message } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { toPairs } from '../../../../protocol/schema/primitives/named-values.js';
import type { JobUpdateField } from '../../../../protocol/schema/services/queues/job-updates.js';
import { MESSAGE_STATES } from '../../../../protocol/schema/services/queues/queue-model.js';
import type { CallChecker } from '../../checkers/call-checker.js';
import { DetachChecker, type JobAddress } from '../../checkers/features/detach-check.js';
import { checkDiagnosis } from '../../checkers/features/diagnosis-check.js';
import { checkExpiry } from '../../checkers/features/expiry-check.js';
import {
  checkCannotRun,
  checkChildren,
  checkDelivery,
  DEQUEUED_QUEUE,
  expectedResultOf,
  type TrackedJob,
} from '../../checkers/features/flow-check.js';
import { RedrivenParentChecker } from '../../checkers/features/redriven-parent-check.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { ClientWorkload } from '../workload-runner.js';
import { type FeatureContext, LONG_TIMEOUT_MS } from './context.js';

/** These queues have no `keep_ms`, so a worker sends a result only because its job is a child. */
const WORKED_QUEUES = ['first{flows}', 'second{flows}'] as const;
const ALL_QUEUES = [...WORKED_QUEUES, DEQUEUED_QUEUE] as const;
const ALLOW_STALE_RECEIPT = { allowed: ['STALE_RECEIPT', 'NOT_FOUND'] };
/** The limits of a call that makes up to ten requests in a row, each with its own timeout. */
const SEVERAL_REQUESTS = { timeout_ms: 3000, wait_ms: 27_000 };
const LEVELS_MAX = 3;
const WORKER_LIFETIME_MS_MAX = 8000;
const POLL_INTERVAL_MS = 100;

export class FlowWorkload implements ClientWorkload {
  readonly calls: CallChecker;
  readonly concurrency_max = 8;
  readonly #context: FeatureContext;
  /** All jobs, by key. */
  readonly #jobs: TrackedJob[] = [];
  /** The parent of each job that a client has started to detach. */
  readonly #formerParents = new Map<TrackedJob, JobAddress>();
  readonly #workers = new Set<Cluster>();
  /** A violation in a handler must not be taken for an ordinary failure of its job. */
  #handlerViolation: unknown;
  #lastAdded = { queue: DEQUEUED_QUEUE, id: 1 };
  readonly #addedFlows: { root: TrackedJob; added: JobAddress & { children: readonly JobAddress[] } }[] = [];

  constructor(context: FeatureContext) {
    this.#context = context;
    this.calls = context.calls;
  }

  async prepare(client: Cluster): Promise<void> {
    for (const queue of WORKED_QUEUES) await client.queue(queue).settings({ max_deliver: 2 });
  }

  runRandomAction(client: Cluster): Promise<unknown> {
    const context = this.#context;
    const { dice } = context;
    const name = dice.pick(WORKED_QUEUES);
    const queue = client.queue(name);
    const roll = dice.fraction();
    if (roll < 0.15) return this.#addFlow(client);
    if (roll < 0.18 && !this.#workers.has(client)) return this.#runWorker(client, name);
    if (roll < 0.22) return context.call(client, `redrive ${name}`, (options) => queue.redrive(options));
    if (roll < 0.25) return this.#removeJob(client);
    if (roll < 0.255) return this.#purge(client, name);
    if (roll < 0.257) return this.#deleteQueue(client, name);
    if (roll < 0.28) return this.#changeFlow(client);
    if (roll < 0.3) return this.#checkDeadLetters(client, name);
    if (roll < 0.33) return this.#detachChild(client);
    if (roll < 0.45) return this.#dequeue(client);
    return this.#consume(client, name);
  }

  runWithLongTimeout(client: Cluster): Promise<string> {
    return this.#addFlow(client, LONG_TIMEOUT_MS);
  }

  probe(client: Cluster, timeout_ms: number): Promise<string> {
    return this.#addFlow(client, timeout_ms);
  }

  /** Completes every flow that can succeed, and cancels the others. No job may remain. */
  async drain(client: Cluster, timeout_ms: number): Promise<void> {
    const { time } = this.#context.cluster;
    const deadline = time.now() + timeout_ms;
    // A round can look idle while a job moves from one queue's children to another queue's parents.
    for (let idleRounds = 0; idleRounds < 2;) {
      let active = 0;
      for (const name of ALL_QUEUES) active += await this.#drainOnce(client, name);
      idleRounds = active === 0 ? idleRounds + 1 : 0;
      if (time.now() > deadline) throw new InvariantViolation(`Flows: ${active} jobs have not ended`);
    }
  }

  check(): void {
    if (this.#handlerViolation !== undefined) throw this.#handlerViolation;
    const context = this.#context;
    const detaches = new DetachChecker(this.#formerParents, (key) => this.#jobOf(key));
    const parents = new RedrivenParentChecker(ALL_QUEUES, (key) => this.#jobOf(key), detaches.detached);
    const commands = context.completedCommands(context.groupOf(DEQUEUED_QUEUE), (...entry) => {
      detaches.visit(...entry);
      parents.visit(...entry);
      const [at, completed, machine] = entry;
      for (const queue of ALL_QUEUES)
        if (completed.some(({ name }) => name === queue)) checkDiagnosis(queue, at, machine);
    });
    context.recordCoverage('detached child', detaches.detached.size);
    context.recordCoverage('redriven parent that waits for its dead child', parents.counts.waiting);
    context.recordCoverage('redriven parent that is dead again', parents.counts.deadAgain);
    checkExpiry(commands);
    for (const { operation, argument, result } of commands) {
      if (operation === 'queue.return') context.recordCoverage('job that was returned unstarted', argument[0].length);
      if (operation === 'queue.retry_many') context.recordCoverage('job of a retried flow', result);
      if (operation === 'queue.discard_many') context.recordCoverage('job of a cancelled flow', result);
    }
  }

  /** Returns the number of the queue's jobs before the round, plus those that it consumed. */
  async #drainOnce(client: Cluster, name: string): Promise<number> {
    const queue = client.queue<number>(name);
    const { ready, delayed, blocked, taken, dead } = await queue.counts();
    for (const { id } of await queue.peek({ state: 'dead', n: 1000 })) await this.#retryOrCancelFlow(client, name, id);
    const messages = await queue.consume({ n: 1000, wait_ms: POLL_INTERVAL_MS });
    await Promise.all(
      messages.map(async (message) => {
        const job = await this.#receive(client, message);
        job.mayBeCompleted = true;
        await message.ack(name === DEQUEUED_QUEUE ? undefined : { result: expectedResultOf(job) });
      }),
    );
    return ready + delayed + blocked + taken + dead + messages.length;
  }

  async #retryOrCancelFlow(client: Cluster, name: string, id: number): Promise<void> {
    try {
      await client.queue(name).retryFlow(id);
    } catch (error) {
      // The cancellation of a flow also removes its other dead letters.
      if (error instanceof ConcordError && error.code === 'NOT_FOUND') return;
      if (!(error instanceof ConcordError) || error.code !== 'WRONG_STATE') throw error;
      const [queue, parentId] = [client.queue<number>(String(error.details['queue'])), Number(error.details['id'])];
      checkCannotRun(this.#jobOf((await queue.get(parentId))?.body as number), await queue.children(parentId));
      this.#context.recordCoverage('flow that cannot succeed');
      await queue.cancelFlow(parentId);
    }
  }

  #jobOf(key: number): TrackedJob {
    return this.#jobs[key] as TrackedJob;
  }

  #createJob(level: number): TrackedJob {
    const { dice } = this.#context;
    const childCount = level === 1 || (level < LEVELS_MAX && dice.happens(0.25)) ? 1 + dice.below(3) : 0;
    const children = Array.from({ length: childCount }, () => this.#createJob(level + 1));
    const job: TrackedJob = {
      key: this.#jobs.length,
      queue: dice.pick(childCount === 0 ? ALL_QUEUES : WORKED_QUEUES),
      onDead: dice.pick(['fail', 'ignore', 'wait']),
      children,
      mayBeCompleted: false,
      isRejected: false,
    };
    this.#jobs.push(job);
    return job;
  }

  #declare({ key, queue, onDead, children }: TrackedJob): FlowChild {
    const job = { queue, body: key, onDead };
    if (children.length > 0) return { ...job, children: children.map((child) => this.#declare(child)) };
    return {
      ...job,
      ...this.#context.dice.pick([
        {},
        {},
        {},
        {},
        { delay_ms: 300 },
        { expire_ms: 300 },
        { expire_ms: 2000, group: 'g' },
      ]),
    };
  }

  async #addFlow(client: Cluster, timeout_ms?: number): Promise<string> {
    const firstKey = this.#jobs.length;
    const { onDead: _, ...root } = this.#declare(this.#createJob(1));
    const jobs = this.#jobs.slice(firstKey);
    const add = (options: { readonly timeout_ms: number }) => client.flow(root, options);
    const { code, isRejected, value } = await this.#context.call(client, `flow ${root.body}`, add, { timeout_ms });
    for (const job of jobs) job.isRejected = isRejected;
    if (value !== undefined) this.#lastAdded = this.#context.dice.pick([value, ...value.children]);
    if (value !== undefined) this.#addedFlows.push({ root: jobs.at(-1) as TrackedJob, added: value });
    return code;
  }

  #detachChild(client: Cluster): Promise<unknown> {
    const { dice } = this.#context;
    const flow = this.#addedFlows.at(-1 - dice.below(3));
    if (flow === undefined) return this.#addFlow(client);
    const { root, added } = flow;
    const position = dice.below(root.children.length);
    const child = root.children[position] as TrackedJob;
    const { queue, id } = added.children[position] as JobAddress;
    child.mayBeDetached = true;
    this.#formerParents.set(child, added);
    return this.#context.call(
      client,
      `detach ${id} of ${queue}`,
      (options) => client.command('queue.update', toPairs<JobUpdateField>({ id, detach: true }), { ...options, queue }),
      { allowed: ['NOT_FOUND'] },
    );
  }

  #removeJob(client: Cluster): Promise<unknown> {
    const { queue, id } = this.#lastAdded;
    return this.#context.call(
      client,
      `remove ${id} of ${queue}`,
      (options) => client.command('queue.discard', [id], { ...options, queue }),
      { allowed: ['NOT_FOUND'] },
    );
  }

  #changeFlow(client: Cluster): Promise<unknown> {
    const { queue, id } = this.#lastAdded;
    const method = this.#context.dice.pick(['retryFlow', 'retryFlow', 'cancelFlow'] as const);
    return this.#context.call(
      client,
      `${method} ${id} of ${queue}`,
      (options) => client.queue(queue)[method](id, options),
      {
        ...SEVERAL_REQUESTS,
        allowed: ['NOT_FOUND', 'WRONG_STATE'],
      },
    );
  }

  #deleteQueue(client: Cluster, name: string): Promise<unknown> {
    const queue = client.queue(name);
    const recreate = (options: { readonly timeout_ms: number }) =>
      queue.delete(options).then(() => queue.settings({ max_deliver: 2 }, options));
    return this.#context.call(client, `delete ${name}`, recreate, SEVERAL_REQUESTS);
  }

  #dequeue(client: Cluster): Promise<unknown> {
    return this.#context.call(client, 'consume with auto-ack', (options) =>
      client.command('queue.consume', [2, 0, 0, true], { ...options, queue: DEQUEUED_QUEUE }),
    );
  }

  #purge(client: Cluster, queue: string): Promise<unknown> {
    const state = this.#context.dice.pick(MESSAGE_STATES);
    return this.#context.call(client, `purge ${state} of ${queue}`, (options) =>
      client.command('queue.clear', [state, 0], { ...options, queue }),
    );
  }

  async #checkDeadLetters(client: Cluster, queue: string): Promise<void> {
    const { value: letters = [] } = await this.#context.call(
      client,
      `dead letters of ${queue}`,
      (options) => client.queue<number>(queue).peek({ ...options, state: 'dead', n: 5 }),
      // A listing can take several requests, each with its own timeout.
      { timeout_ms: 3000, wait_ms: 6000 },
    );
    for (const { body, reason } of letters.filter((letter) => letter.reason.startsWith('child '))) {
      const policies = reason.includes(' is dead') ? ['fail'] : ['fail', 'wait'];
      if (!this.#jobOf(body).children.some((child) => policies.includes(child.onDead) && reason.includes(child.queue)))
        throw new InvariantViolation(`Flows: job ${body} has no child that can fail it with "${reason}"`);
      this.#context.recordCoverage('parent that a child has failed');
    }
  }

  /** Checks a delivered job and its children. */
  async #receive(client: Cluster, message: Message<number>): Promise<TrackedJob> {
    const context = this.#context;
    const job = this.#jobOf(message.body);
    checkDelivery(job);
    if (job.children.length === 0) return job;
    const read = (options: { readonly timeout_ms: number }) => message.children(options);
    const { value: children } = await context.call(client, `children of ${job.key}`, read, { allowed: ['NOT_FOUND'] });
    if (children === undefined) return job;
    checkChildren(job, children);
    for (const { state } of children) context.recordCoverage(`${state} child of a delivered parent`);
    if (job.children.some((child) => child.children.length > 0)) context.recordCoverage('root of a nested flow');
    return job;
  }

  async #consume(client: Cluster, queue: string): Promise<void> {
    const context = this.#context;
    const { dice } = context;
    const request = { n: dice.pick([1, 5]), wait_ms: dice.pick([0, 0, 800]), visibility_ms: dice.pick([300, 3000]) };
    const { value: messages = [] } = await context.call(
      client,
      `consume from ${queue}`,
      (options) => client.queue<number>(queue).consume({ ...options, ...request }),
      { wait_ms: request.wait_ms },
    );
    await Promise.all(messages.map((message) => this.#process(client, message)));
  }

  async #process(client: Cluster, message: Message<number>): Promise<void> {
    const context = this.#context;
    const job = await this.#receive(client, message);
    const call = (action: string, run: (options: { readonly timeout_ms: number }) => Promise<unknown>) =>
      context.call(client, `${action} ${job.key}`, run, ALLOW_STALE_RECEIPT);
    await context.sleep(context.dice.between(0, 400), client);
    const roll = context.dice.fraction();
    // In the remaining cases, the message is left until its visibility timeout expires.
    if (roll < 0.7) {
      job.mayBeCompleted = true;
      await call('ack', (options) => message.ack({ ...options, result: expectedResultOf(job) }));
    } else if (roll < 0.8) await call('nack', (options) => message.nack({ ...options, delay_ms: 50 }));
    else if (roll < 0.95) await call('reject', (options) => message.reject('rejected', options));
  }

  async #runWorker(client: Cluster, queue: string): Promise<void> {
    const { cluster, dice } = this.#context;
    const stop = new AbortController();
    const isSlow = dice.happens(0.5);
    const handler = async (_: number, task: Message<number>) => {
      const job = await this.#receive(client, task).catch((error) => {
        this.#handlerViolation ??= error;
        throw error;
      });
      // A slow handler leaves prefetched jobs, which the worker returns when it stops.
      if (isSlow) await this.#context.sleep(dice.between(0, 800), client);
      if (dice.happens(0.1)) throw new Error('failed');
      job.mayBeCompleted = true;
      this.#context.recordCoverage('job of a flow in a worker');
      return expectedResultOf(job);
    };
    this.#workers.add(client);
    cluster.processOf(client.clientId).after(dice.fraction() * WORKER_LIFETIME_MS_MAX, () => stop.abort());
    const options = { concurrency: dice.pick([1, 4]), prefetch: dice.pick([0, 3]), signal: stop.signal };
    await client.queue<number>(queue).work(handler, { ...options, limit_ms: 5000, signals: false, onFailure() {} });
    this.#workers.delete(client);
  }
}
