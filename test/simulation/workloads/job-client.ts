/**
 * A client that produces and consumes jobs. It randomly acks, nacks, releases, rejects or abandons them, and records
 * every action.
 */
import { visibilityForJobTimeout, type WorkerTask } from '../../../protocol/client/queues/workers/worker-task.js';
import type { CallOptions, Cluster, Message, Task } from '../../../protocol/client/types.js';
import { patch } from '../../support/stub.js';
import type { DeliveryRecord, ProduceRecord, RequestOutcome, WorkerAction } from '../checkers/job-checker.js';
import type { JobJournalLine } from '../checkers/job-journal.js';
import type { Dice } from '../seeds/seed-config.js';
import { WorkerController } from './worker-controller.js';

/** The job queues. Each has a follow-up queue in the same shard, listed in `FOLLOW_UP_QUEUES`. */
export const JOB_QUEUES = ['jobs{a}', 'mail{b}'] as const;
const FOLLOW_UP_QUEUES: Readonly<Record<string, string>> = { 'jobs{a}': 'done{a}', 'mail{b}': 'sent{b}' };
export const ALL_QUEUES = [...JOB_QUEUES, ...Object.values(FOLLOW_UP_QUEUES)];

/** Range of the random timeout of a call, in ms. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
/** Timeout of a call that must succeed, in ms. It is longer than any fault lasts. */
const LONG_TIMEOUT_MS = 400_000;
/**
 * Maximum duration of an ack, nack, extend or reject, in ms. It is long because each ack waits for the previous one.
 */
const SETTLE_MS_MAX = 100_000;
/** Visibility timeouts to choose from, in ms. Most are longer than a handler takes. */
const VISIBILITY_TIMEOUTS_MS = [300, 2000, 2000, 10_000] as const;
const HANDLING_MS_MAX = 1500;
/** A message expiry that no run is long enough to reach, in ms. */
const UNREACHED_EXPIRY_MS = 10_000_000;
/** Number of distinct deduplication IDs that producers use. */
const DEDUP_ID_COUNT = 50;

/** Marks the body of a poison message, which kills any worker that handles it. */
const POISON_MARKER = '!';
const POISON_CRASH_DELAY_MS_MAX = 500;

/** What a `JobClient` needs from the simulator or the soak test that runs it. */
export interface JobClientEnvironment {
  readonly dice: Dice;
  /** Returns true if the next message to be produced should be a poison message. */
  shouldPoison(): boolean;
  /** Kills the client's process. */
  killClient(client: Cluster): void;
  /** Maximum size of a message body. */
  readonly body_bytes: number;
  /** Returns the current time in ms. No two calls return the same value. */
  now(): number;
  write(line: JobJournalLine): void;
  /** Counts an event for the statistics of a run. */
  count?(event: string): void;
  sleep(ms: number): Promise<void>;
  /** Runs a call, and passes its outcome to `onOutcome` as soon as it ends. Returns 'ok' or the error code. */
  call(
    spec: JobCallSpec,
    run: () => Promise<unknown>,
    onOutcome: (ending: RequestOutcome, code: string) => void,
  ): Promise<string>;
}

export interface JobCallSpec {
  readonly client: Cluster;
  readonly description: string;
  readonly durationMax_ms: number;
  /** True if the timeout is longer than any fault lasts, so that the call must succeed. */
  readonly mustSucceed: boolean;
}

/** Identifies the journal row in which the outcome of a request is recorded. */
type JournalRowId = Pick<JobJournalLine, 'table' | 'key'>;

/** The methods with which a worker settles or extends a message. */
type MessageActions = Pick<Message<string>, 'ack' | 'nack' | 'extend' | 'reject'>;

export class JobClient {
  readonly #client: Cluster;
  readonly #env: JobClientEnvironment;
  #journalKeyCount = 0;

  /** The client's ID must be unique, because it prefixes the journal keys. */
  constructor(client: Cluster, env: JobClientEnvironment) {
    this.#client = client;
    this.#env = env;
  }

  /** Performs one random action: produces, consumes, runs a worker or redrives. */
  async runRandomAction(): Promise<void> {
    const { dice } = this.#env;
    const queue = dice.pick(JOB_QUEUES);
    const mustSucceed = dice.happens(0.05);
    const timeout_ms = mustSucceed ? LONG_TIMEOUT_MS : Math.round(dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    const roll = dice.fraction();
    if (roll < 0.35) await this.produce(queue, timeout_ms, mustSucceed);
    else if (roll < 0.9)
      await this.#consume(dice.happens(0.2) ? (FOLLOW_UP_QUEUES[queue] ?? queue) : queue, timeout_ms);
    else if (roll < 0.95) await this.#runWorker(queue);
    else await this.redrive(queue, timeout_ms);
  }

  /** Produces one or several messages with random options. Returns 'ok' or the error code. */
  async produce(queue: string, timeout_ms: number, mustSucceed: boolean): Promise<string> {
    const { dice } = this.#env;
    const delay_ms = dice.happens(0.2) ? dice.below(3000) : 0;
    const expire_ms = dice.happens(0.1) ? dice.pick([500, 3000, UNREACHED_EXPIRY_MS]) : 0;
    const priority = dice.pick([4, 4, 4, 0, 9]);
    // A message that can expire gets no deduplication ID, because a later duplicate would be acknowledged although the
    // message is gone.
    const hasDedupId = expire_ms === 0 && dice.happens(0.15);
    const ids = new Map<string, string>();
    for (let count = dice.pick([1, 1, 1, 5]); count > 0; count--) {
      const dedup = hasDedupId ? `order-${dice.below(DEDUP_ID_COUNT)}` : '';
      ids.set(this.#recordProduce({ queue, priority, delay_ms, expire_ms, dedup }), dedup);
    }
    const bodies = [...ids.keys()];
    const options = {
      timeout_ms,
      delay_ms,
      expire_ms: expire_ms || Number.POSITIVE_INFINITY,
      priority,
      dedup: (body: string) => ids.get(body) ?? '',
    };
    const spec = { description: `produce ${ids.size} ${queue}`, durationMax_ms: timeout_ms, mustSucceed };
    return await this.#call(spec, bodies.map(journalRowOfMessage), async () => {
      const results = await this.#client.queue<string>(queue).produceMany(bodies, options);
      for (const [i, body] of bodies.entries())
        this.#env.write({ ...journalRowOfMessage(body), fields: results[i] ?? {} });
      return results.map(({ id }) => id);
    });
  }

  /** Consumes and acks up to 1,000 ready messages, and returns their number. */
  async consumeAndAck(queue: string, timeout_ms: number): Promise<number> {
    const deliveries = await this.#consumeRecorded(queue, { n: 1000, visibility_ms: timeout_ms }, { timeout_ms });
    await Promise.all(deliveries.map(([{ ack }]) => ack()));
    return deliveries.length;
  }

  async redrive(queue: string, timeout_ms: number): Promise<void> {
    const row = { table: 'redrive', key: this.#nextJournalKey() } as const;
    this.#env.write({ ...row, fields: { queue, requestedAt: this.#env.now() } });
    await this.#call({ description: `redrive ${queue}`, durationMax_ms: timeout_ms }, [], async () => {
      return (await this.#client.command('queue.redrive_page', [0, null], { queue, timeout_ms })).value;
    });
  }

  /** Sets the maximum number of messages of a queue that can be in flight. */
  async setConcurrency(queue: string, concurrency: number): Promise<void> {
    const options = { queue, timeout_ms: TIMEOUT_MS_MAX };
    await this.#call(
      { description: `set ${queue} concurrency=${concurrency}`, durationMax_ms: TIMEOUT_MS_MAX },
      [],
      async () => {
        const { value } = await this.#client.command('queue.configure', [[['concurrency', concurrency]]], options);
        this.#env.write({ table: 'limit', key: queue, fields: { queue, concurrency, since: this.#env.now() } });
        return value;
      },
    );
  }

  /** Consumes a few messages, and settles or abandons each of them. */
  async #consume(queue: string, timeout_ms: number): Promise<void> {
    const { dice, sleep } = this.#env;
    const settings = {
      n: dice.pick([1, 1, 3, 20]),
      wait_ms: dice.pick([0, 0, 500, 5000]),
      visibility_ms: dice.pick(VISIBILITY_TIMEOUTS_MS),
    };
    const signal = dice.happens(0.05) ? this.#abortAfter(dice.below(300)) : undefined;
    const deliveries = await this.#consumeRecorded(queue, settings, {
      timeout_ms,
      ...(signal !== undefined && { signal }),
    });
    await Promise.all(
      deliveries.map(async ([message, body]) => {
        if (body.includes(POISON_MARKER)) await this.#crashClient();
        await sleep(dice.between(0, HANDLING_MS_MAX));
        // Ignore the error, because the outcome is already in the journal.
        await this.#settleRandomly(message, queue).catch(() => undefined);
      }),
    );
  }

  async #settleRandomly(message: MessageActions, queue: string): Promise<unknown> {
    const { dice, sleep } = this.#env;
    const roll = dice.fraction();
    if (roll < 0.5) return await message.ack();
    if (roll < 0.65) {
      const to = FOLLOW_UP_QUEUES[queue] ?? queue;
      const body = this.#recordProduce({ queue: to, priority: 4, delay_ms: 0, expire_ms: 0, dedup: '' });
      return await message.ack({ produce: [{ queue: to, body }] });
    }
    if (roll < 0.75) return await message.nack(dice.happens(0.5) ? {} : { delay_ms: dice.below(2000) });
    if (roll < 0.85) return await message.nack({ release: true });
    if (roll < 0.9) return await message.reject('rejected by the workload');
    if (roll < 0.95) {
      await message.extend(dice.pick(VISIBILITY_TIMEOUTS_MS));
      await sleep(dice.between(0, HANDLING_MS_MAX));
      return await message.ack();
    }
    return undefined;
  }

  /** Consumes messages, and wraps them so that every action on them is recorded. */
  async #consumeRecorded(
    queue: string,
    settings: { readonly n: number; readonly wait_ms?: number; readonly visibility_ms: number },
    options: CallOptions & { readonly timeout_ms: number },
  ): Promise<(readonly [MessageActions, body: string])[]> {
    const requestedAt = this.#env.now();
    const deliveries: (readonly [MessageActions, string])[] = [];
    const durationMax_ms = options.timeout_ms + (settings.wait_ms ?? 0);
    await this.#call({ description: `consume ${settings.n} ${queue}`, durationMax_ms }, [], async () => {
      const messages = await this.#client.queue<string>(queue).consume({ ...settings, ...options });
      for (const message of messages)
        deliveries.push([this.#recordDelivery(queue, message, requestedAt, settings.visibility_ms), message.body]);
      return messages.map(({ id, deliveries }) => `${id}.${deliveries}`);
    });
    return deliveries;
  }

  /** Runs the client library's queue worker for a random duration, and controls it through its handle. */
  async #runWorker(queue: string): Promise<void> {
    const { dice, now, sleep } = this.#env;
    const limit_ms = dice.pick([0, 0, 1000, 3000]);
    const visibility_ms = visibilityForJobTimeout(limit_ms);
    const prefetch = dice.pick([0, 0, 3]);
    const startedAt = now();
    /**
     * Bounds the time of the worker's consume request. The messages of one response are handled in the same tick, and
     * were requested after the previous response. A prefetched message can be from any earlier response.
     */
    let [requestedAt, respondedAt] = [startedAt, startedAt];
    let isSameResponse = false;
    const handle = async (message: string, task: Task<string>) => {
      if (!isSameResponse && prefetch === 0) [requestedAt, respondedAt] = [respondedAt, now()];
      isSameResponse = true;
      queueMicrotask(() => {
        isSameResponse = false;
      });
      this.#recordDelivery(queue, task, requestedAt, visibility_ms);
      if (message.includes(POISON_MARKER)) await this.#crashClient();
      await sleep(dice.between(0, 2 * HANDLING_MS_MAX));
      if (dice.happens(0.1)) throw new Error('simulated handler failure');
    };
    const signal = this.#abortAfter(dice.between(100, 10_000));
    // Disable signal handlers, because a simulated process gets no signals and its workers may never end.
    const options = {
      concurrency: dice.pick([1, 4]),
      prefetch,
      signal,
      signals: false,
      drain_ms: 1000,
      onFailure: () => {},
    };
    const controller = new WorkerController(this.#env, options.concurrency);
    await controller.run(this.#client.queue<string>(queue).work(controller.observe(handle), { ...options, limit_ms }));
  }

  /** Kills the client's process after a short delay. The returned promise never settles. */
  async #crashClient(): Promise<void> {
    const { dice, killClient, sleep } = this.#env;
    await sleep(dice.between(0, POISON_CRASH_DELAY_MS_MAX));
    killClient(this.#client);
    await new Promise(() => {});
  }

  /**
   * Records a delivery, and wraps the message's methods so that every call by the client or the library is recorded.
   */
  #recordDelivery(queue: string, message: Message<string>, requestedAt: number, visibility_ms: number): MessageActions {
    const { now, write } = this.#env;
    const { clientId: worker, session } = this.#client;
    const { id, body, deliveries: delivery, failures } = message;
    const key = this.#nextJournalKey();
    const record: DeliveryRecord = {
      ...{ queue, id, body, delivery, failures, worker, session: session.id, visibility_ms },
      requestedAt,
      respondedAt: now(),
    };
    write({ table: 'delivery', key, fields: record });
    const { ack, beginCombinedAck, endCombinedAck, finish, nack, extend, extendVisibility, reject } =
      message as WorkerTask<string>;
    const recordAction = async <T>(
      kind: WorkerAction['kind'],
      ms: number | null,
      run: () => Promise<T>,
      effects: string[] = [],
    ) => {
      const row = { table: 'word', key: this.#nextJournalKey() } as const;
      write({ ...row, fields: { kind, delivery: key, ms, effects, requestedAt: now() } });
      let result: Promise<T> | undefined;
      const spec = { description: `${kind} ${queue} ${id}.${delivery}`, durationMax_ms: SETTLE_MS_MAX };
      await this.#call(spec, [row, ...effects.map(journalRowOfMessage)], async () => {
        result = run();
        const value = await result;
        if (kind === 'ack') write({ ...row, fields: value as object });
        return value;
      });
      return await (result as Promise<T>);
    };
    const actions: MessageActions = {
      ack: (options) => {
        const effects = (options?.produce ?? []).map((effect) => String(effect.body));
        return recordAction('ack', null, () => ack.call(message, options), effects);
      },
      nack: (options) => {
        const kind = options?.release === true ? 'release' : 'nack';
        return recordAction(kind, options?.delay_ms ?? null, () => nack.call(message, options));
      },
      extend: (ms = visibility_ms, options) => extend.call(message, ms, options),
      reject: (reason, options) => recordAction('reject', null, () => reject.call(message, reason, options)),
    };
    const finished = () =>
      new Promise<{ late: boolean }>((resolve, reject) => finish.call(message as WorkerTask<string>, resolve, reject));
    patch(message as WorkerTask<string>, {
      ...actions,
      // A worker also extends a delivery itself, to regain it after its session has ended.
      extendVisibility: (ms, options) =>
        recordAction('extend', ms ?? visibility_ms, () => extendVisibility.call(message, ms, options)),
      finish: (...callbacks: Parameters<typeof finish>) => void recordAction('ack', null, finished).then(...callbacks),
    });
    // A worker's combined ack and fetch. Its outcome stays unknown if the worker has to send the ack again separately.
    const combinedAckRow = { table: 'word', key: this.#nextJournalKey() } as const;
    patch(message as WorkerTask<string>, {
      beginCombinedAck: () => {
        write({ ...combinedAckRow, fields: { kind: 'ack', delivery: key, ms: null, effects: [], requestedAt: now() } });
        beginCombinedAck.call(message);
      },
      endCombinedAck: () => {
        write({ ...combinedAckRow, fields: { ending: 'ok', code: '', late: false, respondedAt: now() } });
        endCombinedAck.call(message);
      },
    });
    return actions;
  }

  /** Records a message that is about to be produced, and returns its body. */
  #recordProduce(message: Pick<ProduceRecord, 'queue' | 'priority' | 'delay_ms' | 'expire_ms' | 'dedup'>): string {
    const { dice, body_bytes, now, write } = this.#env;
    const marker = message.expire_ms === 0 && message.dedup === '' && this.#env.shouldPoison() ? POISON_MARKER : '';
    const body = `${this.#nextJournalKey()}${marker}`.padEnd(dice.below(body_bytes + 1), '.');
    write({ ...journalRowOfMessage(body), fields: { ...message, body, requestedAt: now() } });
    return body;
  }

  /** Makes a call, and records its outcome in all `rows`. */
  #call(
    spec: Omit<JobCallSpec, 'client' | 'mustSucceed'> & { readonly mustSucceed?: boolean },
    rows: readonly JournalRowId[],
    run: () => Promise<unknown>,
  ): Promise<string> {
    const { call, now, write } = this.#env;
    return call({ mustSucceed: false, ...spec, client: this.#client }, run, (ending, code) => {
      const respondedAt = now();
      for (const row of rows) write({ ...row, fields: { ending, code, respondedAt } });
    });
  }

  #abortAfter(ms: number): AbortSignal {
    const controller = new AbortController();
    void this.#env.sleep(ms).then(() => controller.abort());
    return controller.signal;
  }

  #nextJournalKey(): string {
    return `${this.#client.clientId}.${this.#journalKeyCount++}`;
  }
}

function journalRowOfMessage(body: string): JournalRowId {
  return { table: 'product', key: body };
}
