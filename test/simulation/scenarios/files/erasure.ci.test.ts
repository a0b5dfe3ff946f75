/** Tests when the bytes of purged and expired files leave the disks of a cluster, and that their users keep them. */
import { expect } from 'chai';
import { ERASURE_GRACE_PERIODS_MAX } from '../../../../node/files/chunk-eraser.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { findOnDisk } from '../../checkers/disk-chunks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { SMALL_BUDGETS, startCluster } from '../scenario-helpers.js';
import { compactWithPurge, FileClient, sha256 } from './file-client.js';

const KEEP_MS = 20_000;
const BOUND_MS = ERASURE_GRACE_PERIODS_MAX * KEEP_MS;
const SECRET = 'top secret';

describe('the bytes of a deleted file', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const findSecret = () => cluster.ids.flatMap((id) => findOnDisk(cluster.disk(id), `/${id}/files`, SECRET));
  const pendingSeconds = () =>
    cluster.ids.map((id) => cluster.node(id).metrics.rows('file_erasure_pending_seconds')[0]?.[2]);
  const purge = () => cluster.result(client.files.remove('secret', { purge: true }));

  /** Stores a small file that shares its pack with larger ones. */
  async function start(options: { readonly expire_ms?: number } = {}): Promise<void> {
    cluster = await startCluster({ ...SMALL_BUDGETS, files: { keep_ms: KEEP_MS } });
    client = await cluster.result(cluster.client('a'));
    const puts = Array.from({ length: 64 }, (_, i) =>
      i === 5
        ? client.files.put('secret', Buffer.from(SECRET), { ...options, copies: 'all' })
        : client.files.put(`kept/${i}`, Buffer.alloc(1000, `${i} `), { copies: 'all' }),
    );
    await cluster.result(Promise.all(puts));
  }

  /** Cuts n3 off until it needs a snapshot to learn of the task's changes. */
  async function missBySnapshot(task: () => Promise<unknown>): Promise<void> {
    const last = cluster.replica('n3', 'c')?.raft.log.last ?? 0;
    for (const id of ['n1', 'n2']) cluster.network.block(id, 'n3');
    await task();
    const isInLog = (id: string) => (cluster.replica(id, 'c')?.raft.log.start.index ?? 0) <= last + 10;
    // An overwrite would remove a version, which also causes a collection.
    for (let i = 0; ['n1', 'n2'].some(isInLog); i++)
      await cluster.result(client.files.put(`${'long/'.repeat(150)}${i}`, Buffer.alloc(0), { node: 'n1' }));
    cluster.heal();
    await cluster.until(() => cluster.convergedIndex('c') !== null, 10_000);
  }

  it('leave every disk in time after a purge, although a scrub runs, and the metric shows when', async () => {
    await start();
    expect(pendingSeconds()).to.deep.equal([0, 0, 0]);
    await purge();
    await cluster.advance(KEEP_MS - 1000);
    expect([findSecret().length > 0, pendingSeconds().includes(0)]).to.deep.equal([true, false]);
    await cluster.result(client.admin('scrub', { deep: true }, { node: 'n2' }));
    await cluster.advance(BOUND_MS - KEEP_MS);
    expect([findSecret(), pendingSeconds()]).to.deep.equal([[], [0, 0, 0]]);
  });

  it('leave the disk of a node that learns of the purge from a snapshot', async () => {
    await start();
    await missBySnapshot(purge);
    await cluster.advance(BOUND_MS);
    expect([findSecret(), pendingSeconds()]).to.deep.equal([[], [0, 0, 0]]);
  });

  it('are collected by a node that learns of the expiry from a snapshot', async () => {
    await start({ expire_ms: 3 * KEEP_MS });
    await cluster.advance(2 * KEEP_MS);
    await missBySnapshot(() => cluster.advance(KEEP_MS));
    await cluster.advance(2 * KEEP_MS);
    expect(cluster.ids.map((id) => cluster.node(id).files.store.chunkCount)).to.deep.equal([63, 63, 63]);
  });

  it('stay while a reader keeps using them after a purge', async () => {
    await start();
    const reader = await FileClient.connect(cluster);
    await purge();
    for (let i = 0; i < 4; i++) {
      await cluster.advance(0.7 * KEEP_MS);
      await reader.readChunk(sha256(Buffer.from(SECRET)), 'n2', false);
    }
    expect(pendingSeconds().map((seconds) => seconds === 0)).to.deep.equal([true, false, true]);
    await cluster.advance(BOUND_MS);
    expect(findSecret()).to.deep.equal([]);
  });

  for (const fate of ['purged', 'expired'])
    it(`stay while a backup that lists the ${fate} file reads other chunks, unlike those of a later file`, async () => {
      await start(fate === 'expired' ? { expire_ms: KEEP_MS / 2 } : {});
      const node = client.leaderOf('c');
      const request = async (argument: object) =>
        (await cluster.result(client.admin('backup', argument, { node }))).value;
      const { reading } = (await request({ group: 'c' })) as { reading: number };
      const read = (data: Buffer) => request({ chunk: sha256(data), reading });
      await cluster.result(client.files.put('later', Buffer.from('later file'), { copies: 'all', expire_ms: 1000 }));
      if (fate === 'purged') await purge();
      for (let i = 0; i < 40; i++) {
        await cluster.advance(KEEP_MS / 10);
        await read(Buffer.alloc(1000, '0 '));
      }
      expect(cluster.node(node).files.store.chunkCount).to.equal(64);
      expect(pendingSeconds().some((seconds) => seconds !== 0)).to.equal(fate === 'purged');
      expect(`${await read(Buffer.from(SECRET))}`).to.equal(SECRET);
      await cluster.advance(fate === 'purged' ? BOUND_MS : 2 * KEEP_MS);
      expect([cluster.node(node).files.store.chunkCount, pendingSeconds()]).to.deep.equal([63, [0, 0, 0]]);
    });

  it('leave every disk at once with compact --purge', async () => {
    await start();
    await purge();
    for (const id of cluster.ids) expect(await compactWithPurge(cluster, client, id)).to.equal(null);
    expect([findSecret(), pendingSeconds()]).to.deep.equal([[], [0, 0, 0]]);
  });
});
