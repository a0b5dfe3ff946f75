/** Tests that the responses of a session's reads stay within its response cache. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';

const COUNT = 80;
const VALUE = Buffer.alloc(500_000, 1);
const FENCED = { fence: `reader:${2 ** 40}`, timeout_ms: 60_000 };

describe('concurrent reads of large values through the log', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await startCluster({ shards: 1, segment_bytes: 32 << 20 });
    client = await cluster.result(cluster.client('a'));
    await cluster.result(client.cache().set('large', VALUE, { durability: 'quorum' }));
    await cluster.result(client.queue('large').produce(VALUE));
  });

  const readLogIndex = async () => (await cluster.result(client.read('queue.size', []))).index;
  const repeat = (count: number, call: () => Promise<unknown>) =>
    cluster.result(Promise.all(Array.from({ length: count }, call)));
  const READS = {
    key: (name: string) => client.cache().get(name, FENCED),
    job: (queue: string) => client.read('bullmq.job', [1, ['body']], { ...FENCED, queue }),
  };

  for (const [name, read] of Object.entries(READS))
    it(`logs each read of a ${name} once, even after a burst of small responses`, async () => {
      await repeat(4 * COUNT, () => read('missing'));
      const first = await readLogIndex();
      await repeat(COUNT, () => read('large'));
      expect((await readLogIndex()) - first).to.be.within(COUNT, COUNT + 5);
    });

  it('confirms the last responses of a burst without a further call', async () => {
    await repeat(10, () => READS.key('large'));
    const rows = () => cluster.ids.flatMap((id) => cluster.node(id).metrics.rows('concord_lane_bytes'));
    const cachedBytes = () => Math.max(...rows().map((row) => (row[0] === 'concord_lane_bytes' ? row[2] : 0)));
    expect(cachedBytes()).to.be.above(VALUE.length);
    await cluster.until(() => cachedBytes() < LIMITS.light_bytes_max, 1000);
  });
});
