/** Tests nodes under a quota, which makes writes fail although the file system reports plenty of free space. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { pseudoRandomBytes } from '../files/file-client.js';
import { makeLeader } from '../scenario-helpers.js';

const QUOTA_BYTES = 12 << 20;
const BODY = Buffer.alloc(100_000, 1);

describe('a disk quota', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function start(nodeCount: number): Promise<void> {
    const nodeIds = Array.from({ length: nodeCount }, (_, i) => `n${i + 1}`);
    cluster = new SimulatedCluster(1, { nodeIds, segment_bytes: 2 << 20 });
    for (const id of nodeIds) {
      const { faults } = cluster.disk(id);
      faults.setFreeSpace(QUOTA_BYTES);
      faults.total_bytes = QUOTA_BYTES;
      faults.beyond_quota_bytes = 100e9;
    }
    cluster.start(...nodeIds);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
  }

  /** Writes until the nodes lack space for good. Returns the number of attempts. */
  async function fill(write: (n: number) => Promise<unknown>): Promise<number> {
    let attempts = 0;
    for (let refusals = 0; refusals < 3;) {
      expect(attempts).to.be.below(500);
      const code = await cluster.result(
        write(attempts++).then(
          () => null,
          ({ code }) => code,
        ),
      );
      expect(code).to.be.oneOf([null, 'NO_SPACE']);
      refusals = code === null ? 0 : refusals + 1;
      await cluster.advance(code === null ? 20 : 6000);
    }
    return attempts;
  }

  const enqueue = () => client.queue().enqueue(BODY);
  const availableBytes = () =>
    cluster.ids.map((id) => cluster.node(id).metrics.rows('concord_disk_available_bytes')[0]?.[2] as number);
  const waitForSpace = () =>
    cluster.until(() => cluster.ids.every((id) => cluster.node(id).state().space === 'ok'), 60_000);

  for (const nodeCount of [1, 3]) {
    it(`lets writes resume after a queue is purged, on ${nodeCount} of ${nodeCount} nodes`, async () => {
      await start(nodeCount);
      await fill(enqueue);
      expect(Math.max(...availableBytes())).to.be.below(QUOTA_BYTES / 2);
      await cluster.result(client.queue().purge());
      await waitForSpace();
      expect(await fill(enqueue)).to.be.above(QUOTA_BYTES / 2 / BODY.length);
    });
  }

  it('lets writes resume after a purge, if a write fails because the quota was lowered', async () => {
    await start(1);
    const { faults } = cluster.disk('n1');
    faults.setFreeSpace(100 << 20);
    for (let i = 0; i < 60; i++) await cluster.result(enqueue());
    await cluster.advance(7000);
    faults.setFreeSpace(1 << 20);
    await fill(enqueue);
    expect(availableBytes()).to.deep.equal([0]);
    await cluster.result(client.queue().purge());
    await waitForSpace();
    await cluster.result(enqueue());
  });

  it('lets writes resume after keys are deleted', async () => {
    await start(3);
    const set = (n: number) => client.cache().set(`k${n}`, BODY, { durability: 'quorum' });
    const count = await fill(set);
    for (let n = 0; n < count; n++) await cluster.result(client.cache().delete(`k${n}`));
    await waitForSpace();
    await cluster.result(set(0));
  });

  it('lets writes resume after files that took all space are purged', async () => {
    await start(1);
    const count = await fill((n) => client.files.put(`f${n}`, pseudoRandomBytes(500_000, n)));
    expect(availableBytes()[0]).to.be.below(QUOTA_BYTES / 2);
    for (let n = 0; n < count; n++) await cluster.result(client.files.remove(`f${n}`).catch(() => {}));
    await cluster.result(client.admin('compact', { purge: true }));
    await waitForSpace();
    await cluster.result(client.files.put('next', BODY));
  });

  it('lets writes resume after the quota is raised', async () => {
    await start(1);
    await fill(enqueue);
    const { faults } = cluster.disk('n1');
    // The pending checkpoint needs up to twice the size of its rows.
    faults.setFreeSpace(faults.free_bytes + 2 * QUOTA_BYTES);
    await waitForSpace();
    expect(availableBytes()[0]).to.be.within(QUOTA_BYTES / 2, 2 * QUOTA_BYTES);
  });

  it('is not assumed after a single failed write', async () => {
    await start(1);
    const { faults } = cluster.disk('n1');
    faults.setFreeSpace(100 << 20);
    faults.fail({ operation: 'write', path: '/files/', code: 'ENOSPC' });
    await cluster.result(client.files.put('x', BODY).catch(() => {}));
    await cluster.advance(3000);
    expect(availableBytes()[0]).to.be.above(99e9);
  });
});
