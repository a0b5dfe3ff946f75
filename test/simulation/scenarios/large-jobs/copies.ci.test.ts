/** Tests how often the client and three nodes copy a large value, and that no copy of the application is shared. */
import '../../../../protocol/client/adapters/bullmq/worker-link.js';
import 'bullmq';
import { randomBytes } from 'node:crypto';
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { countAllocatedBytes } from '../../../support/allocations.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';

const CHUNKED_BYTES = 2_000_000;
const INLINE_BYTES = 400_000;

describe('the memory of a large job', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await startCluster({ shards: 1, segment_bytes: 32 << 20 });
    client = await cluster.result(cluster.client('a'));
  });

  /** Returns the allocated bytes as a multiple of `size`, without the reused buffers and the occasional checkpoint. */
  async function countCopies(size: number, pass: (text: string) => Promise<unknown>): Promise<number> {
    const text = 'x'.repeat(size);
    const run = async () => {
      expect((await cluster.result(pass(text))) === text).to.equal(true);
      await cluster.advance(100);
    };
    const totals: number[] = [];
    for (let i = 0; i < 3; i++) totals.push(await countAllocatedBytes(run));
    return Math.min(...totals) / size;
  }

  async function passNatively(text: string): Promise<unknown> {
    const queue = client.queue('media');
    await queue.produce(text);
    const [message] = await queue.consume();
    await message?.ack();
    return message?.body;
  }

  // The client has the encoded value, the downloaded frames and the joined value. Each node has the frames that it
  // receives, the leader also has its entry batches, and one node has the responses.
  const CHUNKED_COPIES = 8;

  it('is allocated eight times for a chunked body', async () => {
    expect(await countCopies(CHUNKED_BYTES, passNatively)).to.be.closeTo(CHUNKED_COPIES, 0.5);
  });

  it('is allocated eight times for the chunked data of a BullMQ job', async () => {
    const queue = new (loadBullMQ(cluster, client).Queue)('media', { connection: {} });
    const pass = async (text: string) => (await queue.getJob((await queue.add('job', text)).id as string))?.data;
    expect(await countCopies(CHUNKED_BYTES, pass)).to.be.closeTo(CHUNKED_COPIES, 0.5);
  });

  it('is allocated at most 13 times for a body that fits into its command', async () => {
    expect(await countCopies(INLINE_BYTES, passNatively)).to.be.within(CHUNKED_COPIES, 13.5);
  });

  for (const size of [INLINE_BYTES, CHUNKED_BYTES])
    it(`keeps bodies of ${size} bytes if the application overwrites the Buffers that it passes and gets`, async () => {
      const queue = client.queue<Buffer>('media');
      const bodies = [randomBytes(size), randomBytes(size)];
      const reused = Buffer.alloc(size);
      const calls = bodies.map((body) => queue.produce(reused.fill(body)));
      reused.fill(0);
      await cluster.result(Promise.all(calls));
      for (const body of bodies) {
        const [first] = await cluster.result(queue.consume());
        expect(first?.body.equals(body)).to.equal(true);
        first?.body.fill(0);
        expect((await cluster.result(queue.get(first?.id as number)))?.body?.equals(body)).to.equal(true);
      }
    });
});
