/** The BullMQ application of one run: two clients, each with a `Queue` and a `Worker` for each of two queues. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import * as bullmq from 'bullmq';
import { abbreviate } from '../support/client/bullmq/large-values.js';
import { HOUR_MS, ScenarioApp } from '../support/client/bullmq/scenario.js';
import type { Server } from '../support/client/bullmq/servers.js';
import { type Handles, makeCall } from './calls.js';
import { QueueObserver } from './queue-observer.js';
import { normalize, repairRedis } from './quirks.js';
import type { Call, Label, LabelledOptions, Observation, QueueName, Step, View } from './steps.js';

interface Client extends Record<QueueName, Handles> {
  readonly app: ScenarioApp;
}

export class Application implements AsyncDisposable {
  readonly #prefix = randomUUID();
  readonly #jobKey = new RegExp(`${this.#prefix}:([pq]):(\\S+)`);
  readonly #hasLargeValues: boolean;
  readonly #isOnRedis: boolean;
  readonly #clients: readonly [Client, Client];
  readonly #observers: Record<QueueName, QueueObserver>;
  readonly #parents = new Set<Label>();
  #view: View | undefined;

  constructor(server: Server, workerOptions: readonly Partial<bullmq.WorkerOptions>[], hasLargeValues: boolean) {
    this.#hasLargeValues = hasLargeValues;
    const open = (client: number) =>
      this.#openClient(new ScenarioApp(server.backendFor(bullmq, client)), workerOptions[client]);
    this.#isOnRedis = server.backendFor(bullmq).factory === bullmq.createRedisBackend;
    this.#clients = [open(0), open(1)];
    const [{ app, p, q }] = this.#clients;
    this.#observers = {
      p: new QueueObserver(app, p.queue, this.#prefix),
      q: new QueueObserver(app, q.queue, this.#prefix),
    };
  }

  /** Returns the observation of the empty queues. */
  async start(): Promise<Observation> {
    const handles = this.#clients.flatMap(({ p, q }) => [p.flows, p.queue, p.worker, q.queue, q.worker]);
    const listeners = Object.values(this.#observers).map(({ listener }) => listener);
    await Promise.all([...handles, ...listeners].map((handle) => handle.waitUntilReady()));
    return await this.run({ kind: 'single', calls: [] });
  }

  /** Makes the step's calls at once, or one after another if their `order` is given. */
  async run(step: Step, order?: readonly number[]): Promise<Observation> {
    const starters = await Promise.all(step.calls.map((call) => this.#prepare(call)));
    const values = order ? [] : await Promise.all(starters.map((start) => start()));
    for (const index of order ?? []) {
      values[index] = await starters[index]?.();
      await this.#settle();
    }
    await this.#settle();
    // Only a flow lets a call change the other queue. The last step reads both in any case.
    const readsBoth = this.#parents.size > 0 || step.kind === 'race' || step.calls[0]?.method === 'addFlow';
    const read = async (name: QueueName) =>
      readsBoth || this.#view === undefined || step.calls[0]?.queue === name
        ? await this.#observers[name].read(this.#parents)
        : { ...this.#view[name], events: [] };
    const [p, q] = await Promise.all([read('p'), read('q')]);
    this.#view = { p, q };
    const errors = this.#clients.flatMap(({ app }) => app.errors);
    if (errors.length > 0) throw new Error(`BullMQ emitted errors: ${errors.join('; ')}`);
    for (const { order } of [p, q]) for (const label of order['waiting-children']) this.#parents.add(label);
    const results = step.calls.map(({ queue }, i) => this.#toPortable(values[i] ?? null, queue));
    if (step.kind === 'twins') results.sort((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1));
    return normalize({ step, results, view: { p: this.#toPortable(p, 'p'), q: this.#toPortable(q, 'q') } });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const observers = Object.values(this.#observers);
    try {
      await Promise.all(observers.map(({ listener }) => listener.close()));
      for (const { queue } of observers) await queue.obliterate({ force: true });
    } finally {
      await Promise.all(this.#clients.map(({ app }) => app.close()));
    }
  }

  #openClient(app: ScenarioApp, options: Partial<bullmq.WorkerOptions> = {}): Client {
    const prefix = this.#prefix;
    const flows = app.flows({ prefix });
    const resolveParent = ({ parent, ...rest }: LabelledOptions) => {
      if (parent === undefined) return rest;
      this.#parents.add(parent);
      return { ...rest, parent: { id: String(this.#observers.p.ids.get(parent)), queue: `${prefix}:p` } };
    };
    const open = (name: QueueName) => ({
      queue: app.openQueue(name, { prefix }),
      worker: app.worker(null, { ...options, prefix, lockDuration: HOUR_MS, skipStalledCheck: true }, name),
      flows,
      resolveParent,
      hasLargeValues: this.#hasLargeValues,
    });
    return { app, p: open('p'), q: open('q') };
  }

  /** Loads the job through the client's worker, whose options then apply. Either client can have fetched the job. */
  async #prepare(call: Call): Promise<() => Promise<unknown>> {
    const handles = this.#clients[call.client ? 1 : 0][call.queue];
    const jobId = this.#observers[call.queue].ids.get(call.job ?? '');
    const job = jobId === undefined ? undefined : await bullmq.Job.fromId(handles.worker, jobId);
    return () => makeCall(call, handles, job);
  }

  async #settle(): Promise<void> {
    // Finished jobs are ordered and cleaned by the millisecond, so no two steps may share one.
    await sleep(3);
    if (this.#isOnRedis) await Promise.all(Object.values(this.#observers).map(({ queue }) => repairRedis(queue)));
  }

  /** Replaces job ids and job keys with labels, sorts the fields of objects, and omits those without a value. */
  #toPortable<T>(root: T, queue: QueueName): T {
    const relabel = (text: string) =>
      text.replace(this.#jobKey, (_, name: QueueName, id: string) => `${name}:${this.#observers[name].labelOf(id)}`);
    const convert = (value: unknown, name = ''): unknown => {
      if (typeof value === 'string' && /jobId$/i.test(name)) return this.#observers[queue].labelOf(value);
      if (typeof value === 'string') return relabel(abbreviate(value));
      if (typeof value !== 'object' || value === null) return value;
      if (Array.isArray(value)) return value.map((item) => convert(item));
      const fields = Object.entries(value).filter(([, field]) => field !== undefined);
      const converted = fields.map(([key, field]) => [relabel(key), convert(field, key)] as const);
      return Object.fromEntries(converted.sort(([a], [b]) => (a < b ? -1 : 1)));
    };
    return convert(root) as T;
  }
}
