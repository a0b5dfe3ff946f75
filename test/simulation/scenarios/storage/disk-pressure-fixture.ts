/** A cluster with small disks, a queue of small jobs, and another queue that fills the disks. */

import { expect } from 'chai';
import type { ConcordError } from '../../../../protocol/errors.js';
import { shardOf } from '../../../../protocol/schema/shards.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, waitForConvergence } from '../scenario-helpers.js';

export const DISK_BYTES = 8 << 20;
export const RESERVE_BYTES = DISK_BYTES / 4;
export const VALUE = Buffer.alloc(50_000, 1);
export const JOB_COUNT = 50;
export const [JOBS = '', OTHER = ''] = [0, 1].map((shard) =>
  [...'abcdefgh'].find((name) => shardOf(name, 2) === shard),
);

export const SMALL_FOLLOWER_DISKS = [1 << 30, DISK_BYTES, DISK_BYTES];

/** Starts a node for each disk size, and adds small jobs to the queue `JOBS`. */
export async function startWithDisks(seed: number, sizes: readonly number[]) {
  const cluster = new SimulatedCluster(seed, {
    nodeIds: sizes.map((_, i) => `n${i + 1}`),
    shards: 2,
    segment_bytes: 16 << 20,
  });
  for (const [i, size] of sizes.entries()) {
    const { faults } = cluster.disk(`n${i + 1}`);
    faults.total_bytes = size;
    faults.setFreeSpace(size);
  }
  cluster.start(...cluster.ids);
  await makeLeader(cluster, 'n1', 'c', 's0', 's1');
  const client = await cluster.result(cluster.client('a'));
  for (const name of [JOBS, OTHER]) await cluster.result(client.queue(name).settings({ keep_completed: 1000 }));
  for (let n = 0; n < JOB_COUNT; n++) await cluster.result(client.queue(JOBS).enqueue(n));

  async function fillOtherQueue(): Promise<void> {
    const run = async (): Promise<never> => {
      for (;;) await client.queue(OTHER).enqueue(VALUE);
    };
    expect(await cluster.result(run().catch(({ code }: ConcordError) => code))).to.equal('NO_SPACE');
  }

  /** Runs jobs until the queue delivers none, and returns their number. */
  async function drain(queue: string, finish: (id: number, delivery: number) => Promise<unknown>): Promise<number> {
    for (let count = 0; ; count++) {
      const { value } = await cluster.result(client.command('queue.work', [[], 1, 3000, 0, false], { queue }));
      const [job] = value;
      if (job === undefined) return count;
      await cluster.result(finish(job[0], job[2]));
      await cluster.advance(20);
    }
  }

  const completeAll = (queue: string, result: Buffer | null) =>
    drain(queue, (id, delivery) => client.command('queue.finish', [id, delivery, result], { queue }));
  const countsOf = (queue: string) => cluster.result(client.queue(queue).counts());

  return { cluster, client, fillOtherQueue, drain, completeAll, countsOf };
}

export async function expectResultsToReplaceOldest(seed: number, sizes: readonly number[]): Promise<void> {
  const { cluster, fillOtherQueue, completeAll, countsOf } = await startWithDisks(seed, sizes);
  await fillOtherQueue();
  expect(await completeAll(JOBS, VALUE)).to.equal(JOB_COUNT);
  expect((await countsOf(JOBS)).completed).to.be.below(JOB_COUNT / 2);
  for (const id of cluster.ids) expect(cluster.disk(id).faults.free_bytes, id).to.be.above(RESERVE_BYTES / 4);
  expect(await waitForConvergence(cluster)).to.equal(true);
}
