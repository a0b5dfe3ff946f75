/**
 * Tests that fencing tokens prevent the lost updates that a lock alone cannot. Several clients read, modify and write
 * the same data under a lock, and some keep working after their hold has expired. Without fencing, updates must be
 * lost, or the test would prove nothing.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { Dice } from '../../seeds/seed-config.js';
import { FencedCounter } from '../../workloads/fenced-counter.js';
import { drainQueue, startCluster } from '../scenario-helpers.js';

const SEED_COUNT = 15;
const CLIENT_COUNT = 3;
const ROUNDS = 5;
/** Time limit of each lock hold, in ms. Work under the lock takes up to three times as long. */
const HOLD_MS = 400;
const WORK_MS_MAX = 1200;
/** Timeout for all clients to finish, in ms. */
const RUN_TIMEOUT_MS = 120_000;

interface UpdateCounts {
  /** The number of counter updates that were overwritten, out of `updates`. */
  lost: number;
  updates: number;
  /** The number of messages whose body is not their position in the queue, out of `messages`. */
  misplaced: number;
  messages: number;
  /** The number of requests that were rejected because of a stale fencing token. */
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
  const { lostUpdates, updates } = counter;
  return { lost: lostUpdates, updates, misplaced, messages: bodies.length, refused: rejected + counter.rejectedCount };
}

/**
 * Repeatedly updates the counter and the queue without checking that the lock is still held. Returns the number of
 * FENCED errors.
 */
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
