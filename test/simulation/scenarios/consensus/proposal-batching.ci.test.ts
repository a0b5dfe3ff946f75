/**
 * Tests how batching of proposals affects latency on slow disks. Time is simulated, so latency can be measured in
 * syncs.
 */
import { expect } from 'chai';
import type { Replica } from '../../../../node/replication/replicas/replica.js';
import { EnqueueLoad, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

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

describe('a leader that holds its proposals', () => {
  it('sleeps, even if a batch was waiting for more commands', async () => {
    const cluster = await startCluster();
    for (const id of cluster.ids) cluster.disk(id).faults.slow({ operation: 'sync', ms: SYNC_MS });
    for (let i = 0; i < CLIENT_COUNT; i++)
      await new EnqueueLoad(cluster, await cluster.result(cluster.client(`client ${i}`)), { depth: 1 }).waitForAcks(2);
    const replica = cluster.replica('n1', 's0') as Replica;
    const isBatchWaiting = () => {
      const { now } = cluster.machine('n1');
      // No other deadline in the future is so near.
      return replica.deadline() > now && replica.deadline() < now + 5;
    };
    await cluster.until(isBatchWaiting, STEP_TIMEOUT_MS);
    Object.defineProperty(replica, 'holdsProposals', { get: () => true, set() {} });
    const [heldAt, eventCount] = [cluster.time.now(), cluster.time.eventCount];
    await cluster.until(() => cluster.time.now() > heldAt + 100 || cluster.time.eventCount > eventCount + 5000, 1000);
    expect(cluster.time.eventCount - eventCount).to.be.below(5000);
  });
});
