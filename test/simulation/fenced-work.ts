/** What locks protect in lock seeds: data that holders read, change and write back with the tokens of their locks. */
import type { Cluster } from '../../protocol/client/types.js';
import { decode, encode } from '../../protocol/codec.js';
import type { Told } from './calls.js';
import type { SimulatedCluster } from './cluster.js';
import { Cell } from './guarded.js';
import type { Belief } from './lock-beliefs.js';
import type { LockCalls } from './lock-calls.js';
import { BrokenPromise } from './promise.js';
import type { Dice } from './swarm.js';

/** The answer to a client with an old token. */
export const FENCED: ReadonlySet<string> = new Set(['FENCED']);
/** Longest wait for an update, ms. */
const UPDATE_MS = 300;
/** Most fences that are remembered, to be used again when they are old. */
const FENCES_MAX = 8;
/** Locks whose tokens are used at once: more than a shard remembers before it needs a floor. PILE_AT_ONCE of them at a time, with this time-out, ms. */
const PILE = 1100;
const PILE_AT_ONCE = 50;
const PILE_MS = 6000;

const nothing = { ok: () => {}, refused: () => {}, unknown: () => {} };

export class FencedWork {
  readonly #cluster: SimulatedCluster;
  readonly #dice: Dice;
  readonly #locks: LockCalls;
  readonly #timeout: () => number;
  readonly #cell: Cell;
  /** Tokens with which a client is changing the cell: no lock can put in order what one holder does twice at the same time. */
  readonly #atCell = new Set<number>();
  /** The last fences that were used. */
  readonly #fences: string[] = [];
  /** A holder that the cell has refused while it held the lock. */
  #wronged: Belief | undefined;

  /** `far_ms`: longest time that a message to the cell takes. `timeout` draws the time-out of a call, ms. */
  constructor(cluster: SimulatedCluster, dice: Dice, locks: LockCalls, far_ms: number, timeout: () => number) {
    this.#cluster = cluster;
    this.#dice = dice;
    this.#locks = locks;
    this.#timeout = timeout;
    this.#cell = new Cell(cluster.time, dice, far_ms);
  }

  /** @throws BrokenPromise */
  check(): void {
    if (this.#cell.lost > 0) throw new BrokenPromise(`Fencing: ${this.#cell.lost} updates of the counter were lost`);
    if (this.#wronged !== undefined)
      throw new BrokenPromise(`Fencing: the counter rejected ${this.#wronged.owner}, which holds the lock`);
  }

  /** A lock was used: its fence may be used again once it is old. */
  used(fence: string): void {
    if (this.#fences.push(fence) > FENCES_MAX) this.#fences.shift();
  }

  /** Sends requests to the queue with a token that may be old, or belong to another kind of lock. They only read. */
  async comeLate(client: Cluster): Promise<void> {
    const fence = this.#fences[this.#dice.below(Math.max(1, this.#fences.length))];
    if (fence === undefined) return;
    const timeout_ms = this.#timeout();
    const group = this.#dice.happens(0.5);
    const ask = async (): Promise<Told<unknown>> => {
      const options = { timeout_ms, fence };
      const { value, ...from } = await (group
        ? client.read('queue.size', [], options)
        : client.read('lock.waits', [100], options));
      return { output: value, from };
    };
    const what = `reads with old fence ${fence}`;
    await this.#locks.calls.call(client, { what, time_ms: timeout_ms, patient: false, fair: FENCED }, ask, nothing);
  }

  /** Uses the tokens of many locks, so that the shard gets a floor and can forget them. */
  async pileUp(client: Cluster): Promise<void> {
    const timeout_ms = PILE_MS;
    const { index } = await client.read('lock.list', ['', 0, 1], { timeout_ms }).catch(() => ({ index: 0 }));
    if (index === 0) return;
    for (let done = 0; done < PILE; done += PILE_AT_ONCE) {
      const reads = Array.from({ length: PILE_AT_ONCE }, (_, i) =>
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
  async updateCell(belief: Belief): Promise<void> {
    const { client, held } = belief;
    if (!('token' in held) || this.#atCell.has(held.token)) return;
    const { token } = held;
    this.#atCell.add(token);
    const process = this.#cluster.processOf(client.clientId);
    const update = this.#cell.addOne(process, token).then((written) => {
      this.#atCell.delete(token);
      this.#cluster.note(`${belief.owner} increments the counter with token ${token}: ${written}`);
      if (!written && this.#locks.beliefs.isHeld(belief)) this.#wronged ??= belief;
    });
    await Promise.race([update, this.#locks.think(client, UPDATE_MS)]);
    this.check();
  }

  /** Appends the number of messages to the queue. As long as the lock is held, nobody else appends or takes any. */
  async updateQueue(belief: Belief): Promise<void> {
    const { client, held } = belief;
    if (!('fence' in held)) return;
    const { fence } = held;
    const timeout_ms = this.#timeout();
    const asking = (what: string) => ({
      what: `${what} with ${fence}`,
      time_ms: timeout_ms,
      patient: false,
      fair: FENCED,
    });
    const record = {
      ...nothing,
      refused: (code: string) => {
        if (code === 'FENCED') this.checkFenced(belief);
      },
    };
    let size = 0;
    const read = async (): Promise<Told<number>> => {
      const { value, ...from } = await client.read('queue.size', [], { timeout_ms, fence });
      size = Number(value);
      return { output: size, from };
    };
    if ((await this.#locks.calls.call(client, asking('size'), read, record)) !== 'ok') return;
    const write = async (): Promise<Told<number>> => {
      const { value, ...from } = await client.command('queue.enqueue', [encode(size)], { timeout_ms, fence });
      return { output: Number(value), from };
    };
    await this.#locks.calls.call(client, asking(`enqueue ${size}`), write, record);
  }

  /** A client that is told FENCED must not be the holder. @throws BrokenPromise */
  checkFenced(belief: Belief): void {
    if (this.#locks.beliefs.isHeld(belief))
      throw new BrokenPromise(`Fencing: ${belief.owner} received FENCED although it holds ${belief.held.name}`);
  }

  /** Takes all messages out. Each has to say how many were before it. @throws BrokenPromise */
  async checkQueue(client: Cluster, timeout_ms: number): Promise<void> {
    for (let place = 0; ; place++) {
      const { value } = await client.command('queue.dequeue', [0], { timeout_ms });
      if (value === null) return;
      const body = decode((value as [number, Buffer])[1]);
      if (body !== place) throw new BrokenPromise(`Fencing: the message with body ${body} is at position ${place}`);
    }
  }
}
