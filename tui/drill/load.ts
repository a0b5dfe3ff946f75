/** Steady work beside a drill: programs that produce and take messages, hold a lock in turn, write a key and read it at every node. */
import { randomUUID } from 'node:crypto';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { BatchClock } from '../batch/attempt.js';
import type { DrillSettings } from '../batch/batch.js';
import { type Call, VERBS, type Verb } from './judge.js';

/** The queue, the lock and the key that it works on: a drill can ask who leads or owns them. */
const NAME = 'drill';
/** Between two calls of a kind by one client, ms. */
const PACE_MS = 20;
/** Time for a call. What fails is tried again, as a program would, ms. */
const CALL_MS = 1000;
/** A message that may have been taken cannot be asked for again: this is longer than any fault lasts, ms. */
const TAKE_MS = 60_000;
/** Time to get back what is left in the queue. A cluster that does not serve by then may never do, ms. */
const EMPTY_MS = 20_000;

/** A message. */
interface Job {
  readonly number: number;
  readonly filler: Uint8Array;
}

/** A load on a cluster, by these clients. */
export class Load {
  readonly calls: Call[] = [];
  readonly #clients: readonly Cluster[];
  readonly #durability: DrillSettings['cacheDurability'];
  readonly #filler: Buffer;
  readonly #clock: BatchClock;
  /** Messages of an earlier load are not taken for its own. */
  readonly #run = randomUUID();
  readonly #stop = new AbortController();
  /** Ends calls that are still waited for. */
  readonly #cancel = new AbortController();
  #running: Promise<unknown> = Promise.resolve();
  #messages = 0;

  constructor(clients: readonly Cluster[], { cacheDurability, messageBytes }: DrillSettings, clock: BatchClock) {
    this.#clients = clients;
    this.#durability = cacheDurability;
    this.#filler = Buffer.alloc(messageBytes);
    this.#clock = clock;
  }

  /** Begins when everything has been answered once. @throws ConcordError */
  async begin(): Promise<void> {
    const [first] = this.#clients;
    if (first === undefined) return;
    while ((await first.queue(NAME).dequeue()) !== undefined);
    await first.cache().set(NAME, 0, { durability: 'quorum' });
    await (await first.lock(NAME).acquire()).release();
    this.#running = Promise.all([
      this.#write(first),
      ...this.#clients.flatMap((client) => [
        this.#produce(client),
        this.#take(client),
        this.#lock(client),
        this.#read(client),
      ]),
    ]);
  }

  /** Resolves when a call of each kind was asked for and done from now on, or after `ms`. */
  async served(ms: number, signal: AbortSignal): Promise<void> {
    const since = this.#clock.now();
    const isServed = (verb: Verb) =>
      this.calls.some((call) => call.verb === verb && call.ending === 'done' && call.asked_ms >= since);
    while (!VERBS.every(isServed) && this.#clock.now() < since + ms && !signal.aborted)
      await this.#clock.sleep(PACE_MS, signal);
  }

  /**
   * Ends it, takes out what is left in the queue, and leaves nothing behind. Resolves false when the cluster did not give back all of it in time, or
   * before `hurry`.
   */
  async stop(hurry: AbortSignal): Promise<boolean> {
    this.#stop.abort();
    const isOver = new AbortController();
    void this.#clock.sleep(EMPTY_MS, AbortSignal.any([hurry, isOver.signal])).then(() => this.#cancel.abort());
    await this.#running;
    const [first] = this.#clients;
    let left: number | null | undefined;
    if (first !== undefined) {
      do left = await this.#dequeue(first, false);
      while (typeof left === 'number');
      if (left === null)
        await first
          .cache()
          .delete(NAME)
          .catch(() => {});
    }
    isOver.abort();
    return left === null;
  }

  /** A message is produced again until that is acknowledged: the cluster knows it by `dedup`. */
  async #produce(client: Cluster): Promise<void> {
    const queue = client.queue<Job>(NAME);
    await this.#repeat(async () => {
      const number = ++this.#messages;
      const options = { dedup: `${this.#run} ${number}`, timeout_ms: CALL_MS };
      let isDone = false;
      for (let again = false; !isDone && !this.#stop.signal.aborted; again = true) {
        if (again) await this.#clock.sleep(PACE_MS, this.#stop.signal);
        isDone = await this.#call('produce', again, number, async () => {
          await queue.produce({ number, filler: this.#filler }, options);
          return number;
        });
      }
      return isDone;
    });
  }

  #take(client: Cluster): Promise<void> {
    return this.#repeat(async (again) => (await this.#dequeue(client, again)) !== undefined);
  }

  /** The number of the message, null when there is none, undefined when that failed. */
  async #dequeue(client: Cluster, again: boolean): Promise<number | null | undefined> {
    let number: number | null | undefined;
    await this.#call('dequeue', again, null, async () => {
      const message = await client.queue<Job>(NAME).dequeue({ timeout_ms: TAKE_MS, signal: this.#cancel.signal });
      number = message === undefined ? null : message.body.number;
      return number;
    });
    return number;
  }

  #lock(client: Cluster): Promise<void> {
    return this.#repeat((again) =>
      this.#call('acquire', again, null, async () => {
        const lock = await client.lock(NAME).acquire({ wait_ms: CALL_MS, timeout_ms: CALL_MS });
        const { token } = lock;
        // Whatever becomes of this call, the library goes on until the lock is given back.
        void lock.release({ timeout_ms: CALL_MS }).catch(() => {});
        return token;
      }),
    );
  }

  #write(client: Cluster): Promise<void> {
    let value = 0;
    const options = { durability: this.#durability, timeout_ms: CALL_MS };
    return this.#repeat((again) => {
      const next = ++value;
      return this.#call('write', again, next, async () => {
        await client.cache().set(NAME, next, options);
        return next;
      });
    });
  }

  /** Every node has a copy of its own: each is asked in turn, also one that the others do not hear. */
  #read(client: Cluster): Promise<void> {
    let turn = 0;
    return this.#repeat((again) => {
      const nodes = client.members.filter(({ connected }) => connected);
      const node = nodes[turn++ % Math.max(1, nodes.length)]?.id;
      const options = { timeout_ms: CALL_MS, ...(node === undefined ? {} : { node }) };
      return this.#call('read', again, null, async () => (await client.cache<number>().get(NAME, options)) ?? null);
    });
  }

  /** Makes calls until the load ends; each hears whether the one before failed, and tells whether it was done. */
  async #repeat(call: (again: boolean) => Promise<boolean>): Promise<void> {
    const { signal } = this.#stop;
    for (let isDone = true; !signal.aborted; await this.#clock.sleep(PACE_MS, signal)) isDone = await call(!isDone);
  }

  /** Makes a call and writes down what came of it. `number` is known before, or null. */
  async #call(verb: Verb, again: boolean, number: number | null, run: () => Promise<number | null>): Promise<boolean> {
    const asked_ms = this.#clock.now();
    const note = (ending: Call['ending'], code: string, number: number | null) =>
      this.calls.push({ verb, asked_ms, told_ms: this.#clock.now(), ending, code, number, again });
    try {
      note('done', '', await run());
      return true;
    } catch (error) {
      const { code, definite } = error instanceof ConcordError ? error : { code: 'INTERNAL', definite: false };
      note(definite ? 'refused' : 'unknown', code, number);
      return false;
    }
  }
}
