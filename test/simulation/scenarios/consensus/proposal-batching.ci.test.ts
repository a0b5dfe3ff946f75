/**
 * Tests how batching of proposals affects latency on slow disks. Time is simulated, so latency can be measured in
 * syncs.
 */
import { expect } from 'chai';
import { startCluster } from '../scenario-helpers.js';

const SYNC_MS = 10;
const CLIENT_COUNT = 8;
const ROUNDS = 150;

/**
 * Returns the median enqueue latency, in syncs. `thinkTime` maps a random fraction to a client's delay between
 * enqueues, in ms.
 */
async function measureSyncsPerCommand(thinkTime: (fraction: number) => number): Promise<number> {
  const cluster = await startCluster();
  const clients = [];
  for (let i = 0; i < CLIENT_COUNT; i++) clients.push(await cluster.result(cluster.client(`client ${i}`)));
  for (const client of clients) await cluster.result(client.queue().enqueue('the first one opens a session'));
  for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: SYNC_MS });
  const latencies: number[] = [];
  const sleep = (ms: number) => new Promise<void>((resolve) => cluster.time.schedule(ms, resolve, cluster.testProcess));
  const calls = clients.map(async (client, i) => {
    await sleep(i * 3);
    for (let round = 0; round < ROUNDS; round++) {
      const startedAt = cluster.time.now();
      await client.queue().enqueue(round);
      latencies.push(cluster.time.now() - startedAt);
      await sleep(thinkTime(cluster.random.uint32() / 2 ** 32));
    }
  });
  await cluster.result(Promise.all(calls));
  return (latencies.sort((a, b) => a - b)[latencies.length >> 1] ?? 0) / SYNC_MS;
}

describe('proposal batching on slow disks', () => {
  it("completes a command in about one sync's duration if each client sends its next command immediately", async () => {
    expect(await measureSyncsPerCommand(() => 0)).to.be.below(1.4);
  });

  it('makes a command wait only for the sync in progress and its own sync if commands arrive at random times', async () => {
    expect(await measureSyncsPerCommand((fraction) => fraction * 60)).to.be.below(1.75);
  });
});
