/** What locks protect in lock seeds: data that holders read, change and write back with the tokens of their locks. */
import type { Cluster } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import type { CallResult } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { FencedCounter } from './guarded.js';
import type { ClientHold } from './lock-beliefs.js';
import type { LockCalls } from './lock-calls.js';
import { InvariantViolation } from './promise.js';
import type { Dice } from './swarm.js';

/** The answer to a client with an old token. */
export const FENCED: ReadonlySet<string> = new Set(['FENCED']);
/** Longest wait for an update, ms. */
const UPDATE_WAIT_MS = 300;
/** Most fences that are remembered, to be used again when they are old. */
const FENCES_MAX = 8;
/** Locks whose tokens are used at once: more than a shard remembers before it needs a floor. PILE_AT_ONCE of them at a time, with this time-out, ms. */
const FLOOD_LOCKS = 1100;
const FLOOD_CONCURRENCY = 50;
const FLOOD_TIMEOUT_MS = 6000;

const IGNORE_OUTCOME = { ok: () => {}, rejected: () => {}, unknown: () => {} };

export class FencedResources {
  readonly #cluster: SimulatedCluster;
  readonly #dice: Dice;
  readonly #locks: LockCalls;
  readonly #timeout: () => number;
  readonly #counter: FencedCounter;
  /** Tokens with which a client is changing the cell: no lock can put in order what one holder does twice at the same time. */
  readonly #updatingTokens = new Set<number>();
  /** The last fences that were used. */
  readonly #recentFences: string[] = [];
  /** A holder that the cell has refused while it held the lock. */
  #wronglyRejected: ClientHold | undefined;

  /** `far_ms`: longest time that a message to the cell takes. `timeout` draws the time-out of a call, ms. */
  constructor(cluster: SimulatedCluster, dice: Dice, locks: LockCalls, delay_ms_max: number, timeout: () => number) {
    this.#cluster = cluster;
    this.#dice = dice;
    this.#locks = locks;
    this.#timeout = timeout;
    this.#counter = new FencedCounter(cluster.time, dice, delay_ms_max);
  }

  /** @throws BrokenPromise */
  check(): void {
    if (this.#counter.lost > 0)
      throw new InvariantViolation(`Fencing: ${this.#counter.lost} updates of the counter were lost`);
    if (this.#wronglyRejected !== undefined)
      throw new InvariantViolation(
        `Fencing: the counter rejected ${this.#wronglyRejected.owner}, which holds the lock`,
      );
  }

  /** A lock was used: its fence may be used again once it is old. */
  recordFence(fence: string): void {
    if (this.#recentFences.push(fence) > FENCES_MAX) this.#recentFences.shift();
  }

  /** Sends requests to the queue with a token that may be old, or belong to another kind of lock. They only read. */
  async readWithOldFence(client: Cluster): Promise<void> {
    const fence = this.#recentFences[this.#dice.below(Math.max(1, this.#recentFences.length))];
    if (fence === undefined) return;
    const timeout_ms = this.#timeout();
    const useShard = this.#dice.happens(0.5);
    const send = async (): Promise<CallResult<unknown>> => {
      const options = { timeout_ms, fence };
      const { value, ...from } = await (useShard
        ? client.read('queue.size', [], options)
        : client.read('lock.waits', [100], options));
      return { output: value, from };
    };
    const description = `reads with old fence ${fence}`;
    await this.#locks.calls.call(
      client,
      { description, time_ms: timeout_ms, mustSucceed: false, allowedErrors: FENCED },
      send,
      IGNORE_OUTCOME,
    );
  }

  /** Uses the tokens of many locks, so that the shard gets a floor and can forget them. */
  async floodWithTokens(client: Cluster): Promise<void> {
    const timeout_ms = FLOOD_TIMEOUT_MS;
    const { index } = await client.read('lock.list', ['', 0, 1], { timeout_ms }).catch(() => ({ index: 0 }));
    if (index === 0) return;
    for (let done = 0; done < FLOOD_LOCKS; done += FLOOD_CONCURRENCY) {
      const reads = Array.from({ length: FLOOD_CONCURRENCY }, (_, i) =>
        client.read('queue.size', [], { timeout_ms, fence: `pile${done + i}:${index}` }).then(
          () => true,
          () => false,
        ),
      );
      if ((await Promise.all(reads)).includes(false)) return;
    }
    this.#cluster.count('fences piled up');
  }

  /** Adds one to a number outside of the cluster. Does not wait for an update that takes too long. */
  async incrementCounter(hold: ClientHold): Promise<void> {
    const { client, handle } = hold;
    if (!('token' in handle) || this.#updatingTokens.has(handle.token)) return;
    const { token } = handle;
    this.#updatingTokens.add(token);
    const process = this.#cluster.processOf(client.clientId);
    const update = this.#counter.increment(process, token).then((written) => {
      this.#updatingTokens.delete(token);
      this.#cluster.note(`${hold.owner} increments the counter with token ${token}: ${written}`);
      if (!written && this.#locks.clientHolds.isHeld(hold)) this.#wronglyRejected ??= hold;
    });
    await Promise.race([update, this.#locks.sleep(client, UPDATE_WAIT_MS)]);
    this.check();
  }

  /** Appends the number of messages to the queue. As long as the lock is held, nobody else appends or takes any. */
  async updateQueue(hold: ClientHold): Promise<void> {
    const { client, handle } = hold;
    if (!('fence' in handle)) return;
    const { fence } = handle;
    const timeout_ms = this.#timeout();
    const createSpec = (description: string) => ({
      description: `${description} with ${fence}`,
      time_ms: timeout_ms,
      mustSucceed: false,
      allowedErrors: FENCED,
    });
    const listener = {
      ...IGNORE_OUTCOME,
      rejected: (code: string) => {
        if (code === 'FENCED') this.checkFenced(hold);
      },
    };
    let size = 0;
    const read = async (): Promise<CallResult<number>> => {
      const { value, ...from } = await client.read('queue.size', [], { timeout_ms, fence });
      size = Number(value);
      return { output: size, from };
    };
    if ((await this.#locks.calls.call(client, createSpec('size'), read, listener)) !== 'ok') return;
    const write = async (): Promise<CallResult<number>> => {
      const { value, ...from } = await client.command('queue.enqueue', [encode(size)], { timeout_ms, fence });
      return { output: Number(value), from };
    };
    await this.#locks.calls.call(client, createSpec(`enqueue ${size}`), write, listener);
  }

  /** A client that is told FENCED must not be the holder. @throws BrokenPromise */
  checkFenced(hold: ClientHold): void {
    if (this.#locks.clientHolds.isHeld(hold))
      throw new InvariantViolation(`Fencing: ${hold.owner} received FENCED although it holds ${hold.handle.name}`);
  }

  /** Takes all messages out. Each has to say how many were before it. @throws BrokenPromise */
  async checkQueue(client: Cluster, timeout_ms: number): Promise<void> {
    for (let position = 0; ; position++) {
      const { value } = await client.command('queue.dequeue', [0], { timeout_ms });
      if (value === null) return;
      const body = decode((value as [number, Buffer])[1]);
      if (body !== position)
        throw new InvariantViolation(`Fencing: the message with body ${body} is at position ${position}`);
    }
  }
}
