/**
 * The resources that locks protect in the lock workload. Holders read, modify and write them with their fencing tokens.
 */

import { FENCE_PRUNE_THRESHOLD } from '../../../node/replication/leader/fence-pruner.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { decode, encode } from '../../../protocol/encoding/codec.js';
import type { ConcordError } from '../../../protocol/errors.js';
import type { CallResult } from '../checkers/call-checker.js';
import type { ClientHold } from '../checkers/client-holds.js';
import { InvariantViolation } from '../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../cluster/cluster.js';
import type { Dice } from '../seeds/seed-config.js';
import { FencedCounter } from './fenced-counter.js';
import type { LockCalls } from './lock-calls.js';

/** The errors that a request with a stale fencing token may return. */
export const FENCED_ERRORS: ReadonlySet<string> = new Set(['FENCED']);
const COUNTER_UPDATE_WAIT_MS = 300;
/** Maximum number of recent fences that are kept for reuse after they have become stale. */
const RECENT_FENCES_MAX = 8;
/**
 * Number of locks whose fencing tokens `floodWithTokens` sends: more than a shard stores before it replaces old tokens
 * with a low-water mark.
 */
const TOKEN_FLOOD_LOCKS = 1100;
const TOKEN_FLOOD_CONCURRENCY = 50;
const TOKEN_FLOOD_TIMEOUT_MS = 6000;
/** Time in which a leader usually sets the low-water mark. */
const TOKEN_FLOOD_PRUNE_MS = 400;

const IGNORE_OUTCOME = { ok: () => {}, rejected: () => {}, unknown: () => {} };
const ignoreError = () => undefined;

export class FencedResources {
  readonly #cluster: SimulatedCluster;
  readonly #dice: Dice;
  readonly #locks: LockCalls;
  readonly #drawTimeout: () => number;
  readonly #counter: FencedCounter;
  /** Fencing tokens with a counter update in flight. A lock cannot serialize concurrent updates by the same holder. */
  readonly #updatingTokens = new Set<number>();
  readonly #recentFences: string[] = [];
  #floodCount = 0;
  /** The first hold whose update the counter rejected although the client still held the lock. */
  #wronglyRejectedHold: ClientHold | undefined;

  /** `delay_ms_max` is the maximum one-way delay to the counter. `timeout` returns a random call timeout, in ms. */
  constructor(cluster: SimulatedCluster, dice: Dice, locks: LockCalls, delay_ms_max: number, timeout: () => number) {
    this.#cluster = cluster;
    this.#dice = dice;
    this.#locks = locks;
    this.#drawTimeout = timeout;
    this.#counter = new FencedCounter(cluster.time, dice, delay_ms_max);
  }

  /** Checks that the counter lost no update and rejected no current lock holder. @throws InvariantViolation */
  check(): void {
    if (this.#counter.lostUpdates > 0)
      throw new InvariantViolation(`Fencing: ${this.#counter.lostUpdates} updates of the counter were lost`);
    if (this.#wronglyRejectedHold !== undefined)
      throw new InvariantViolation(
        `Fencing: the counter rejected ${this.#wronglyRejectedHold.owner}, which holds the lock`,
      );
  }

  /** Records a fence, so that `readWithOldFence` can reuse it after it has become stale. */
  recordFence(fence: string): void {
    if (this.#recentFences.push(fence) > RECENT_FENCES_MAX) this.#recentFences.shift();
  }

  /** Sends a read with a recently used fence, which can be stale or belong to another kind of lock. */
  async readWithOldFence(client: Cluster): Promise<void> {
    const fence = this.#recentFences[this.#dice.below(Math.max(1, this.#recentFences.length))];
    if (fence === undefined) return;
    const timeout_ms = this.#drawTimeout();
    const useShard = this.#dice.happens(0.5);
    const send = async (): Promise<CallResult<unknown>> => {
      const options = { timeout_ms, fence };
      const { value, ...logPosition } = await (useShard
        ? client.read('queue.size', [], options)
        : client.read('lock.waits', [100], options));
      return { output: value, logPosition };
    };
    const description = `reads with old fence ${fence}`;
    await this.#locks.calls.call(
      client,
      { description, durationMax_ms: timeout_ms, mustSucceed: false, allowedErrors: FENCED_ERRORS },
      send,
      IGNORE_OUTCOME,
    );
  }

  /**
   * Holds a lock while a Raft group sees the fencing tokens of so many others that it sets a low-water mark. The group
   * must then accept the holder's token, which it has never seen. `FenceChecker` checks the token of the hold before.
   */
  async floodWithTokens(client: Cluster): Promise<void> {
    const timeout_ms = TOKEN_FLOOD_TIMEOUT_MS;
    const useShard = this.#dice.happens(0.6);
    const read = (fence: string) =>
      (useShard
        ? client.read('queue.size', [], { timeout_ms, fence })
        : client.read('lock.waits', [1], { timeout_ms, fence })
      ).then(
        () => 'ok',
        (error: ConcordError) => error.code,
      );
    const name = `veteran${this.#floodCount++}`;
    const acquire = () => client.lock(name).acquire({ wait_ms: 0, timeout_ms }).catch(ignoreError);
    const previous = await acquire();
    if (previous === undefined) return;
    await read(previous.fence);
    await previous.release({ timeout_ms }).catch(ignoreError);
    const lock = await acquire();
    if (lock === undefined) return;
    for (let done = 0; done < TOKEN_FLOOD_LOCKS; done += TOKEN_FLOOD_CONCURRENCY) {
      const reads = Array.from({ length: TOKEN_FLOOD_CONCURRENCY }, (_, i) => read(`pile${done + i}:${lock.token}`));
      if ((await Promise.all(reads)).some((code) => code !== 'ok')) break;
      if (done + TOKEN_FLOOD_CONCURRENCY > FENCE_PRUNE_THRESHOLD) this.#cluster.count('fences piled up');
    }
    await this.#locks.sleep(client, TOKEN_FLOOD_PRUNE_MS);
    if ((await read(lock.fence)) === 'FENCED' && lock.state === 'held')
      throw new InvariantViolation(`Fencing: ${client.clientId} received FENCED although it holds ${name}`);
    await read(previous.fence);
    await lock.release({ timeout_ms }).catch(ignoreError);
  }

  /** Increments the counter outside the cluster. Stops waiting for the update after `COUNTER_UPDATE_WAIT_MS`. */
  async incrementCounter(hold: ClientHold): Promise<void> {
    const { client, handle } = hold;
    if (!('token' in handle) || this.#updatingTokens.has(handle.token)) return;
    const { token } = handle;
    this.#updatingTokens.add(token);
    const process = this.#cluster.processOf(client.clientId);
    const update = this.#counter.increment(process, token).then((written) => {
      this.#updatingTokens.delete(token);
      this.#cluster.note(`${hold.owner} increments the counter with token ${token}: ${written}`);
      if (!written && this.#locks.clientHolds.isHeld(hold)) this.#wronglyRejectedHold ??= hold;
    });
    await Promise.race([update, this.#locks.sleep(client, COUNTER_UPDATE_WAIT_MS)]);
    this.check();
  }

  /** Reads the queue's size and enqueues it as a message. The lock prevents other clients from changing the queue. */
  async updateQueue(hold: ClientHold): Promise<void> {
    const { client, handle } = hold;
    if (!('fence' in handle)) return;
    const { fence } = handle;
    const timeout_ms = this.#drawTimeout();
    const createSpec = (description: string) => ({
      description: `${description} with ${fence}`,
      durationMax_ms: timeout_ms,
      mustSucceed: false,
      allowedErrors: FENCED_ERRORS,
    });
    const listener = {
      ...IGNORE_OUTCOME,
      rejected: (code: string) => {
        if (code === 'FENCED') this.checkNoLongerHeld(hold);
      },
    };
    let size = 0;
    const read = async (): Promise<CallResult<number>> => {
      const { value, ...logPosition } = await client.read('queue.size', [], { timeout_ms, fence });
      size = Number(value);
      return { output: size, logPosition };
    };
    if ((await this.#locks.calls.call(client, createSpec('size'), read, listener)) !== 'ok') return;
    const write = async (): Promise<CallResult<number>> => {
      const { value, ...logPosition } = await client.command('queue.enqueue', [encode(size)], { timeout_ms, fence });
      return { output: Number(value), logPosition };
    };
    await this.#locks.calls.call(client, createSpec(`enqueue ${size}`), write, listener);
  }

  /** Checks that a client that received FENCED no longer holds the lock. @throws InvariantViolation */
  checkNoLongerHeld(hold: ClientHold): void {
    if (this.#locks.clientHolds.isHeld(hold))
      throw new InvariantViolation(`Fencing: ${hold.owner} received FENCED although it holds ${hold.handle.name}`);
  }

  /** Drains the queue, and checks that each message's body equals its position. @throws InvariantViolation */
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
