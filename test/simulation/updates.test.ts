/**
 * What a lock alone cannot do, but its tokens can. Several clients read, change and write back the same data, each while it holds the lock, and some for longer
 * than they hold it. Without fencing some updates must be lost, or this test would show nothing.
 */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { encode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { SimulatedCluster } from './cluster.js';
import { Cell } from './guarded.js';
import { Dice } from './swarm.js';
import { drained, running } from './words.js';

const SEEDS = 15;
const CLIENTS = 3;
const ROUNDS = 5;
/** The cluster ends each hold after this, ms; work under the lock takes up to three times as long. */
const HOLD_MS = 400;
const SLOW_MS = 1200;
/** Time after which all clients are done, ms. */
const DONE_MS = 120_000;

/** The result of a run. */
interface Outcome {
  /** Updates of the cell that were overwritten unseen, and all updates. */
  lost: number;
  updates: number;
  /** Messages that do not say how many were before them, and all messages. */
  misplaced: number;
  messages: number;
  /** How often a client was refused. */
  refused: number;
}

async function play(seed: number, fenced: boolean): Promise<Outcome> {
  const cluster = await running({}, seed);
  const dice = new Dice(cluster.random);
  const cell = new Cell(cluster.time, dice, SLOW_MS, fenced);
  const clients = await Promise.all(
    Array.from({ length: CLIENTS }, (_, i) => cluster.result(cluster.client(`w${i}`, { ttl_ms: 2000 }))),
  );
  const [reader] = clients;
  let done = 0;
  let refused = 0;
  for (const client of clients)
    void work(cluster, dice, cell, client, fenced).then((turnedAway) => {
      done++;
      refused += turnedAway;
    });
  await cluster.until(() => done === CLIENTS, DONE_MS);
  const bodies = reader === undefined ? [] : await drained(cluster, reader.queue());
  const misplaced = bodies.filter((body, place) => body !== place).length;
  const { lost, updates } = cell;
  return { lost, updates, misplaced, messages: bodies.length, refused: refused + cell.refused };
}

/** Updates the cell and the queue again and again, without checking whether it still holds the lock. Returns how often it was refused. */
async function work(cluster: SimulatedCluster, dice: Dice, cell: Cell, client: Cluster, fenced: boolean) {
  const process = cluster.processOf(client.clientId);
  const think = (ms: number) => new Promise<void>((resolve) => void process.after(ms, resolve));
  let refused = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const lock = await client.lock('guard').acquire({ wait_ms: DONE_MS, hold_ms: HOLD_MS });
    const fence = fenced ? { fence: lock.fence } : {};
    try {
      await cell.addOne(process, lock.token);
      const { value: size } = await client.read('queue.size', [], fence);
      await think(dice.between(0, SLOW_MS));
      await client.command('queue.enqueue', [encode(Number(size))], fence);
      await lock.release();
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      if (error.code === 'FENCED') refused++;
      else if (error.code !== 'LOCK_LOST') throw error;
    }
  }
  return refused;
}

async function playAll(fenced: boolean): Promise<Outcome> {
  const all: Outcome = { lost: 0, updates: 0, misplaced: 0, messages: 0, refused: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const outcome = await play(seed, fenced);
    for (const key of Object.keys(all) as (keyof Outcome)[]) all[key] += outcome[key];
  }
  return all;
}

describe('read-modify-write under an expiring lock', () => {
  it('loses no update if the cluster and an external resource check the fencing token', async () => {
    const { lost, misplaced, refused, updates, messages } = await playAll(true);
    expect({ lost, misplaced }).to.deep.equal({ lost: 0, misplaced: 0 });
    expect(updates).to.be.greaterThan(SEEDS);
    expect(messages).to.be.greaterThan(SEEDS);
    expect(refused, 'requests rejected for a stale token').to.be.greaterThan(0);
  });

  it('loses updates without fencing, because a client can keep working after its hold has expired', async () => {
    const { lost, misplaced } = await playAll(false);
    expect(lost, 'lost counter updates').to.be.greaterThan(0);
    expect(misplaced, 'messages').to.be.greaterThan(0);
  });
});
