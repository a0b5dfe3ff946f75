/** Tests that no service waits for a distant node, once the cluster has had time to judge it. */
import { buffer } from 'node:stream/consumers';
import { expect } from 'chai';
import { pseudoRandomBytes } from '../files/file-client.js';
import { startCluster } from '../scenario-helpers.js';

const DELAY_MS = 100;
const REACTION_MS = 20_000;
const KEY_COUNT = 12;

describe('a cluster with a distant node', () => {
  it('makes no call wait for a packet of that node', async () => {
    const cluster = await startCluster({ shards: 3 });
    const client = await cluster.result(cluster.client('a'));
    const cache = client.cache();
    const calls: Record<string, (i: number) => Promise<unknown>> = {
      job: (i) => client.queue(`queue-${i}`).produce(i),
      lock: (i) => client.withLock(`lock-${i}`, () => {}),
      write: (i) => cache.set(`durable-${i}`, i),
      'memory write': (i) => cache.set(`key-${i}`, i, { durability: 'memory' }),
      read: (i) => cache.get(`key-${KEY_COUNT - 1 - i}`),
      upload: (i) => client.files.put(`file-${i}`, pseudoRandomBytes(5000, Math.floor(cluster.time.now()))),
      download: (i) => buffer(client.files.get(`file-${i}`)),
    };
    async function listDelayedCalls(): Promise<string[]> {
      const delayed: string[] = [];
      for (let i = 0; i < KEY_COUNT; i++)
        for (const [kind, call] of Object.entries(calls)) {
          const startedAt = cluster.time.now();
          await cluster.result(call(i));
          if (cluster.time.now() - startedAt >= DELAY_MS) delayed.push(`${kind} ${i}`);
        }
      return delayed;
    }

    await listDelayedCalls();
    cluster.network.delayPackets('n1', () => DELAY_MS);
    await cluster.advance(REACTION_MS);
    expect(await listDelayedCalls()).to.deep.equal([]);
  });
});
