/** A load in which the clients of two releases take turns to change keys, and both must see each change at once. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import type { CallTimer } from './call-timer.js';

const ROUND_INTERVAL_MS = 10;
/** An odd number, so that each key alternates between the two writers. */
const KEY_COUNT = 15;

export class CacheLoad {
  readonly #oldClient: Cluster;
  readonly #newClient: Cluster;
  readonly #timer: CallTimer;
  readonly #failures: string[] = [];
  readonly #finished: Promise<void>;
  #rounds = 0;
  #storedLoads = 0;
  #isStopped = false;

  constructor(oldClient: Cluster, newClient: Cluster, timer: CallTimer) {
    this.#oldClient = oldClient;
    this.#newClient = newClient;
    this.#timer = timer;
    this.#finished = this.#run();
  }

  /** Stops the load, and returns its checks. */
  async stop(): Promise<[holds: boolean, statement: string][]> {
    this.#isStopped = true;
    await this.#finished;
    const failures = this.#failures.slice(0, 3);
    return [
      [failures.length === 0, `no cache call failed or was stale in ${this.#rounds} rounds ${failures}`],
      [this.#storedLoads > 0, 'the earlier client read values that getOrSet() had stored'],
    ];
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) {
      await this.#runRound(this.#rounds++).catch((error: Error) => this.#failures.push(error.message));
      await sleep(ROUND_INTERVAL_MS);
    }
  }

  async #runRound(round: number): Promise<void> {
    const key = `shared-${round % KEY_COUNT}`;
    const writer = round % 2 === 0 ? this.#oldClient : this.#newClient;
    const options = { durability: round % 4 < 2 ? 'memory' : 'quorum' } as const;
    await this.#timer.measure(`set() of ${writer.clientId}`, () => writer.cache().set(key, round, options));
    await this.#expectEverywhere(key, round);
    await this.#timer.measure(`delete() of ${writer.clientId}`, () => writer.cache().delete(key, options));
    await this.#expectEverywhere(key, undefined);

    // Until all nodes are upgraded, getOrSet() reports that it cannot store its value.
    let isStored = true;
    const onError = () => {
      isStored = false;
    };
    const getOrSet = (load: () => Promise<string>) => this.#newClient.cache().getOrSet(key, load, { onError });
    await getOrSet(async () => {
      await writer.cache().delete(key, options);
      return 'invalidated';
    });
    await this.#expectEverywhere(key, undefined);
    isStored = true;
    await this.#expect(`getOrSet() of ${key}`, () => getOrSet(async () => 'loaded'), 'loaded');
    await this.#expectEverywhere(key, isStored ? 'loaded' : undefined);
    if (isStored) this.#storedLoads++;
  }

  async #expectEverywhere(key: string, value: unknown): Promise<void> {
    for (const client of [this.#newClient, this.#oldClient]) {
      const cache = client.cache();
      const subject = `of ${key} by ${client.clientId}`;
      await this.#expect(`get() ${subject}`, () => cache.get(key), value);
      await this.#expect(`getMany() ${subject}`, async () => (await cache.getMany([key])).get(key), value);
      await this.#expect(`ttl() ${subject}`, async () => (await cache.ttl(key)) !== undefined, value !== undefined);
      await this.#expect(`a near read ${subject}`, () => client.nearCache().get(key), value);
    }
  }

  async #expect(name: string, call: () => Promise<unknown>, expected: unknown): Promise<void> {
    const actual = await this.#timer.measure(name, call);
    if (actual !== expected) throw new Error(`${name} returned ${actual} instead of ${expected}`);
  }
}
