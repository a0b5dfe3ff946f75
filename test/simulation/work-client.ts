/** A client that produces and works: it acknowledges, fails, releases, rejects and forgets messages, and records everything. */
import { visibilityFor, type WorkerTask } from '../../protocol/client/queues/task.js';
import type { CallOptions, Cluster, Message, Task } from '../../protocol/client/types.js';
import type { Dice } from './swarm.js';
import type { Delivery, Ending, Product, Word } from './work-judge.js';
import type { WorkLine } from './work-record.js';

/** Queues, each with another one for the results of its messages, in the same shard. */
export const QUEUES = ['jobs{a}', 'mail{b}'] as const;
const NEXT: Readonly<Record<string, string>> = { 'jobs{a}': 'done{a}', 'mail{b}': 'sent{b}' };
export const ALL_QUEUES = [...QUEUES, ...Object.values(NEXT)];

/** The time-out of a call is between these two, ms. */
const TIMEOUT_MS_MIN = 300;
const TIMEOUT_MS_MAX = 6000;
/** Time-out of a patient call, ms: longer than any fault lasts. */
const PATIENT_MS = 400_000;
/** Longest duration of calls that the library makes by itself, ms: an acknowledgement waits for the one before. */
const BY_ITSELF_MS = 100_000;
/** How long a message belongs to a worker, ms: mostly longer than it takes to handle it. */
const VISIBILITY_MS = [300, 2000, 2000, 10_000] as const;
const HANDLING_MS_MAX = 1500;
/** An expiry after this time is never reached in a run. */
const LONG_MS = 10_000_000;
/** Number of dedup ids that producers use. */
const DEDUP_IDS = 50;

/** A worker that handles a message with this in its body dies. */
const DEADLY = '!';
const DEADLY_MS_MAX = 500;

/** What a client needs from the simulation. */
export interface WorkWorld {
  readonly dice: Dice;
  /** True when the next produced message shall kill its workers. */
  isDeadly(): boolean;
  /** Ends the process of that client. */
  die(client: Cluster): void;
  /** Most bytes of a body. */
  readonly body_bytes: number;
  /** The time, ms. No two calls return the same. */
  now(): number;
  write(line: WorkLine): void;
  pause(ms: number): Promise<void>;
  /** Runs a call, and calls `ended` as soon as it has ended. `time_ms`: the longest time that it may take. */
  call(asking: WorkAsking, run: () => Promise<unknown>, ended: (ending: Ending, code: string) => void): Promise<string>;
}

export interface WorkAsking {
  readonly client: Cluster;
  readonly what: string;
  readonly time_ms: number;
  /** True when the time-out is longer than any fault lasts, so that the call has to succeed. */
  readonly patient: boolean;
}

/** The row of something that was requested, so that its outcome can be recorded. */
type Row = Pick<WorkLine, 'table' | 'key'>;

/** What a worker can do with a message. */
type Saying = Pick<Message<string>, 'ack' | 'nack' | 'extend' | 'reject'>;

export class WorkClient {
  readonly #client: Cluster;
  readonly #world: WorkWorld;
  #keys = 0;

  /** The name of the client must be unique. */
  constructor(client: Cluster, world: WorkWorld) {
    this.#client = client;
    this.#world = world;
  }

  /** Does something at random. Resolves when it is done. */
  async act(): Promise<void> {
    const { dice } = this.#world;
    const queue = dice.one(QUEUES);
    const patient = dice.happens(0.05);
    const timeout_ms = patient ? PATIENT_MS : Math.round(dice.between(TIMEOUT_MS_MIN, TIMEOUT_MS_MAX));
    const what = dice.chance();
    if (what < 0.35) await this.produce(queue, timeout_ms, patient);
    else if (what < 0.9) await this.#consume(dice.happens(0.2) ? (NEXT[queue] ?? queue) : queue, timeout_ms);
    else if (what < 0.95) await this.#work(queue);
    else await this.redrive(queue, timeout_ms);
  }

  /** Produces messages. Returns 'ok' or the code of the error. */
  async produce(queue: string, timeout_ms: number, patient: boolean): Promise<string> {
    const { dice } = this.#world;
    const delay_ms = dice.happens(0.2) ? dice.below(3000) : 0;
    const expire_ms = dice.happens(0.1) ? dice.one([500, 3000, LONG_MS]) : 0;
    const priority = dice.one([4, 4, 4, 0, 9]);
    // A message that may have expired gets no dedup id: another producer would be told that it is there.
    const isNamed = expire_ms === 0 && dice.happens(0.15);
    const ids = new Map<string, string>();
    for (let count = dice.one([1, 1, 1, 5]); count > 0; count--) {
      const dedup = isNamed ? `order-${dice.below(DEDUP_IDS)}` : '';
      ids.set(this.#product({ queue, priority, delay_ms, expire_ms, dedup }), dedup);
    }
    const bodies = [...ids.keys()];
    const options = { timeout_ms, delay_ms, expire_ms, priority, dedup: (body: string) => ids.get(body) ?? '' };
    const asking = { what: `produce ${ids.size} ${queue}`, time_ms: timeout_ms, patient };
    return await this.#call(asking, bodies.map(productOf), async () => {
      const told = await this.#client.queue<string>(queue).produceMany(bodies, options);
      for (const [i, body] of bodies.entries()) this.#world.write({ ...productOf(body), is: told[i] ?? {} });
      return told.map(({ id }) => id);
    });
  }

  /** Takes the messages that there are, and acknowledges them. Returns their number. */
  async finish(queue: string, timeout_ms: number): Promise<number> {
    const taken = await this.#take(queue, { n: 1000, visibility_ms: timeout_ms }, { timeout_ms });
    await Promise.all(taken.map(([{ ack }]) => ack()));
    return taken.length;
  }

  async redrive(queue: string, timeout_ms: number): Promise<void> {
    const row = { table: 'redrive', key: this.#key() } as const;
    this.#world.write({ ...row, is: { queue, asked: this.#world.now() } });
    await this.#call({ what: `redrive ${queue}`, time_ms: timeout_ms }, [], async () => {
      return (await this.#client.command('queue.redrive', [0], { queue, timeout_ms })).value;
    });
  }

  /** Limits how many messages of a queue may be taken at once. */
  async limit(queue: string, most: number): Promise<void> {
    const options = { queue, timeout_ms: TIMEOUT_MS_MAX };
    await this.#call({ what: `set ${queue} concurrency=${most}`, time_ms: TIMEOUT_MS_MAX }, [], async () => {
      const { value } = await this.#client.command('queue.set', [most, null, null, null, null], options);
      this.#world.write({ table: 'limit', key: queue, is: { queue, most, since: this.#world.now() } });
      return value;
    });
  }

  /** Takes some messages, and settles each of them or forgets it. */
  async #consume(queue: string, timeout_ms: number): Promise<void> {
    const { dice, pause } = this.#world;
    const how = {
      n: dice.one([1, 1, 3, 20]),
      wait_ms: dice.one([0, 0, 500, 5000]),
      visibility_ms: dice.one(VISIBILITY_MS),
    };
    const signal = dice.happens(0.05) ? this.#after(dice.below(300)) : undefined;
    const taken = await this.#take(queue, how, { timeout_ms, ...(signal !== undefined && { signal }) });
    await Promise.all(
      taken.map(async ([message, body]) => {
        if (body.includes(DEADLY)) await this.#die();
        await pause(dice.between(0, HANDLING_MS_MAX));
        // The outcome has been recorded already.
        await this.#settle(message, queue).catch(() => undefined);
      }),
    );
  }

  async #settle(message: Saying, queue: string): Promise<unknown> {
    const { dice, pause } = this.#world;
    const what = dice.chance();
    if (what < 0.5) return await message.ack();
    if (what < 0.65) {
      const to = NEXT[queue] ?? queue;
      const body = this.#product({ queue: to, priority: 4, delay_ms: 0, expire_ms: 0, dedup: '' });
      return await message.ack({ produce: [{ queue: to, body }] });
    }
    if (what < 0.75) return await message.nack(dice.happens(0.5) ? {} : { delay_ms: dice.below(2000) });
    if (what < 0.85) return await message.nack({ release: true });
    if (what < 0.9) return await message.reject('rejected by the workload');
    if (what < 0.95) {
      await message.extend(dice.one(VISIBILITY_MS));
      await pause(dice.between(0, HANDLING_MS_MAX));
      return await message.ack();
    }
    return undefined;
  }

  /** Takes messages, and records everything that is done with them. */
  async #take(
    queue: string,
    how: { readonly n: number; readonly wait_ms?: number; readonly visibility_ms: number },
    options: CallOptions & { readonly timeout_ms: number },
  ): Promise<(readonly [Saying, body: string])[]> {
    const asked = this.#world.now();
    const taken: (readonly [Saying, string])[] = [];
    const time_ms = options.timeout_ms + (how.wait_ms ?? 0);
    await this.#call({ what: `consume ${how.n} ${queue}`, time_ms }, [], async () => {
      const messages = await this.#client.queue<string>(queue).consume({ ...how, ...options });
      for (const message of messages) taken.push([this.#heard(queue, message, asked, how.visibility_ms), message.body]);
      return messages.map(({ id, deliveries }) => `${id}.${deliveries}`);
    });
    return taken;
  }

  /** Runs a worker of the library for a while. */
  async #work(queue: string): Promise<void> {
    const { dice, now, pause } = this.#world;
    const limit_ms = dice.one([0, 0, 1000, 3000]);
    const visibility_ms = visibilityFor(limit_ms);
    const begun = now();
    /** Messages of one answer are handled together, and were requested after the last answer. */
    let [asked, answered] = [begun, begun];
    let isOne = false;
    const handle = async (message: string, task: Task<string>) => {
      if (!isOne) [asked, answered] = [answered, now()];
      isOne = true;
      queueMicrotask(() => {
        isOne = false;
      });
      this.#heard(queue, task, asked, visibility_ms);
      if (message.includes(DEADLY)) await this.#die();
      await pause(dice.between(0, 2 * HANDLING_MS_MAX));
      if (dice.happens(0.1)) throw new Error('simulated handler failure');
    };
    const signal = this.#after(dice.between(100, 10_000));
    // A simulated process gets no signals, and its workers may never end.
    const options = { concurrency: dice.one([1, 4]), signal, signals: false, drain_ms: 1000, onFailure: () => {} };
    await this.#client.queue<string>(queue).work(handle, limit_ms === 0 ? options : { ...options, limit_ms });
  }

  /** The process dies soon, so this never returns. */
  async #die(): Promise<void> {
    const { dice, die, pause } = this.#world;
    await pause(dice.between(0, DEADLY_MS_MAX));
    die(this.#client);
    await new Promise(() => {});
  }

  /** Wraps the functions of a message, so that everything that the client or the library does with it is recorded. */
  #heard(queue: string, message: Message<string>, asked: number, visibility_ms: number): Saying {
    const { now, write } = this.#world;
    const { clientId: worker, session } = this.#client;
    const { id, body, deliveries: delivery, failures } = message;
    const key = this.#key();
    const given: Delivery = {
      ...{ queue, id, body, delivery, failures, worker, session: session.id, visibility_ms },
      asked,
      told: now(),
    };
    write({ table: 'delivery', key, is: given });
    const { ack, finish, nack, extend, reject } = message as WorkerTask<string>;
    const say = async <T>(what: Word['what'], ms: number | null, run: () => Promise<T>, effects: string[] = []) => {
      const word = { table: 'word', key: this.#key() } as const;
      write({ ...word, is: { what, delivery: key, ms, effects, asked: now() } });
      let result: Promise<T> | undefined;
      const asking = { what: `${what} ${queue} ${id}.${delivery}`, time_ms: BY_ITSELF_MS };
      await this.#call(asking, [word, ...effects.map(productOf)], async () => {
        result = run();
        const value = await result;
        if (what === 'ack') write({ ...word, is: value as object });
        return value;
      });
      return await (result as Promise<T>);
    };
    const saying: Saying = {
      ack: (options) => {
        const effects = (options?.produce ?? []).map((effect) => String(effect.body));
        return say('ack', null, () => ack.call(message, options), effects);
      },
      nack: (options) => {
        const what = options?.release === true ? 'release' : 'nack';
        return say(what, options?.delay_ms ?? null, () => nack.call(message, options));
      },
      extend: (ms = visibility_ms, options) => say('extend', ms, () => extend.call(message, ms, options)),
      reject: (reason, options) => say('reject', null, () => reject.call(message, reason, options)),
    };
    const finished = () =>
      new Promise<{ late: boolean }>((resolve, reject) => finish.call(message as WorkerTask<string>, resolve, reject));
    Object.assign(message, saying, {
      finish: (...told: Parameters<typeof finish>) => void say('ack', null, finished).then(...told),
    });
    return saying;
  }

  /** Records a message that is about to be produced, and returns its body. */
  #product(product: Pick<Product, 'queue' | 'priority' | 'delay_ms' | 'expire_ms' | 'dedup'>): string {
    const { dice, body_bytes, now, write } = this.#world;
    const deadly = product.expire_ms === 0 && product.dedup === '' && this.#world.isDeadly() ? DEADLY : '';
    const body = `${this.#key()}${deadly}`.padEnd(dice.below(body_bytes + 1), '.');
    write({ ...productOf(body), is: { ...product, body, asked: now() } });
    return body;
  }

  /** Makes a call, and records its outcome for all `rows`. */
  #call(
    asking: Omit<WorkAsking, 'client' | 'patient'> & { readonly patient?: boolean },
    rows: readonly Row[],
    run: () => Promise<unknown>,
  ): Promise<string> {
    const { call, now, write } = this.#world;
    return call({ patient: false, ...asking, client: this.#client }, run, (ending, code) => {
      const told = now();
      for (const row of rows) write({ ...row, is: { ending, code, told } });
    });
  }

  #after(ms: number): AbortSignal {
    const controller = new AbortController();
    void this.#world.pause(ms).then(() => controller.abort());
    return controller.signal;
  }

  #key(): string {
    return `${this.#client.clientId}.${this.#keys++}`;
  }
}

function productOf(body: string): Row {
  return { table: 'product', key: body };
}
