/**
 * What a lock alone cannot do, but its tokens can. Several clients read, change and write back the same data, each while it holds the lock, and some for longer
 * than they hold it. Without fencing some updates must be lost, or this test would show nothing.
 */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { encode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import type { SimulatedCluster } from './cluster.js';
import { FencedCounter } from './guarded.js';
import { Dice } from './swarm.js';
import { drainQueue, startCluster } from './words.js';

const SEED_COUNT = 15;
const CLIENT_COUNT = 3;
const ROUNDS = 5;
/** The cluster ends each hold after this, ms; work under the lock takes up to three times as long. */
const HOLD_MS = 400;
const WORK_MS_MAX = 1200;
/** Time after which all clients are done, ms. */
const RUN_TIMEOUT_MS = 120_000;

/** The result of a run. */
interface UpdateCounts {
  /** Updates of the cell that were overwritten unseen, and all updates. */
  lost: number;
  updates: number;
  /** Messages that do not say how many were before them, and all messages. */
  misplaced: number;
  messages: number;
  /** How often a client was refused. */
  refused: number;
}

async function runSeed(seed: number, fenced: boolean): Promise<UpdateCounts> {
  const cluster = await startCluster({}, seed);
  const dice = new Dice(cluster.random);
  const counter = new FencedCounter(cluster.time, dice, WORK_MS_MAX, fenced);
  const clients = await Promise.all(
    Array.from({ length: CLIENT_COUNT }, (_, i) => cluster.result(cluster.client(`w${i}`, { ttl_ms: 2000 }))),
  );
  const [reader] = clients;
  let done = 0;
  let rejected = 0;
  for (const client of clients)
    void runClient(cluster, dice, counter, client, fenced).then((rejections) => {
      done++;
      rejected += rejections;
    });
  await cluster.until(() => done === CLIENT_COUNT, RUN_TIMEOUT_MS);
  const bodies = reader === undefined ? [] : await drainQueue(cluster, reader.queue());
  const misplaced = bodies.filter((body, position) => body !== position).length;
  const { lost, updates } = counter;
  return { lost, updates, misplaced, messages: bodies.length, refused: rejected + counter.rejectedCount };
}

/** Updates the cell and the queue again and again, without checking whether it still holds the lock. Returns how often it was refused. */
async function runClient(
  cluster: SimulatedCluster,
  dice: Dice,
  counter: FencedCounter,
  client: Cluster,
  fenced: boolean,
) {
  const process = cluster.processOf(client.clientId);
  const sleep = (ms: number) => new Promise<void>((resolve) => void process.after(ms, resolve));
  let rejected = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const lock = await client.lock('guard').acquire({ wait_ms: RUN_TIMEOUT_MS, hold_ms: HOLD_MS });
    const fence = fenced ? { fence: lock.fence } : {};
    try {
      await counter.increment(process, lock.token);
      const { value: size } = await client.read('queue.size', [], fence);
      await sleep(dice.between(0, WORK_MS_MAX));
      await client.command('queue.enqueue', [encode(Number(size))], fence);
      await lock.release();
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      if (error.code === 'FENCED') rejected++;
      else if (error.code !== 'LOCK_LOST') throw error;
    }
  }
  return rejected;
}

async function runAllSeeds(fenced: boolean): Promise<UpdateCounts> {
  const totals: UpdateCounts = { lost: 0, updates: 0, misplaced: 0, messages: 0, refused: 0 };
  for (let seed = 1; seed <= SEED_COUNT; seed++) {
    const outcome = await runSeed(seed, fenced);
    for (const key of Object.keys(totals) as (keyof UpdateCounts)[]) totals[key] += outcome[key];
  }
  return totals;
}

describe('read-modify-write under an expiring lock', () => {
  it('loses no update if the cluster and an external resource check the fencing token', async () => {
    const { lost, misplaced, refused: rejected, updates, messages } = await runAllSeeds(true);
    expect({ lost, misplaced }).to.deep.equal({ lost: 0, misplaced: 0 });
    expect(updates).to.be.greaterThan(SEED_COUNT);
    expect(messages).to.be.greaterThan(SEED_COUNT);
    expect(rejected, 'requests rejected for a stale token').to.be.greaterThan(0);
  });

  it('loses updates without fencing, because a client can keep working after its hold has expired', async () => {
    const { lost, misplaced } = await runAllSeeds(false);
    expect(lost, 'lost counter updates').to.be.greaterThan(0);
    expect(misplaced, 'messages').to.be.greaterThan(0);
  });
});
