/** Tests the admin request `compact`, which returns a node's unused disk space to the file system. */
import { expect } from 'chai';
import type { Replica } from '../../../../node/replication/replicas/replica.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import type { CompactionState } from '../../../../protocol/schema/compaction.js';
import { patch } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { FileClient, pseudoRandomBytes, sha256, splitIntoChunks } from '../files/file-client.js';
import { drainQueue, EnqueueLoad, startCluster, waitForConvergence } from '../scenario-helpers.js';

const BODY = 'x'.repeat(10_000);
const BACKLOG_BYTES = 50 * BODY.length;

describe('compaction', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const request = async (command: string, node: string, argument = {}) =>
    (await cluster.result(client.admin(command, argument, { node }))).value as CompactionState;

  async function compact(node: string, argument = {}): Promise<CompactionState> {
    let state = await request('compact', node, argument);
    while (state.step !== 'done') {
      await cluster.advance(20);
      state = await request('compaction', node);
    }
    return state;
  }

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
    for (let i = 0; i < 50; i++) await cluster.result(client.queue('backlog').enqueue(BODY));
    // An idle client confirms its responses after 2 s, and an idle Raft group writes its checkpoint after 5 s.
    await cluster.advance(9000);
  });

  it('frees the space of messages that were purged just before, while the node serves writes', async () => {
    const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
    await cluster.result(client.queue('backlog').purge());
    for (const node of cluster.ids) {
      const { before, after, error } = await compact(node);
      expect([error, before.store > BACKLOG_BYTES], node).to.deep.equal([null, true]);
      expect(after?.store, node).to.be.below(BACKLOG_BYTES / 10);
    }
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(await drainQueue(cluster, client.queue())).to.have.members(load.acknowledged);
  });

  it('frees the space of keys whose deletion is still only in memory', async () => {
    const keys = Array.from({ length: 50 }, (_, i) => `k${i}`);
    for (const key of keys) await cluster.result(client.cache({ durability: 'memory' }).set(key, BODY));
    await cluster.advance(7000);
    await cluster.result(client.queue('backlog').purge());
    await cluster.result(Promise.all(keys.map((key) => client.cache({ durability: 'memory' }).delete(key))));
    expect((await compact('n1')).after?.store).to.be.below(BACKLOG_BYTES / 10);
  });

  it('waits for late deletions only as long as the client has not waited yet', async () => {
    const secondsFor = async (argument: object) => {
      const startedAt = cluster.time.now();
      expect(await compact('n1', argument)).to.include({ error: null });
      return Math.floor((cluster.time.now() - startedAt) / 1000);
    };
    const seconds: number[] = [];
    for (const purge of [false, true])
      for (const waited_ms of [0, 3000, 4000]) seconds.push(await secondsFor({ purge, waited_ms }));
    expect(seconds).to.deep.equal([1, 0, 0, 4, 1, 0]);
  });

  it('refuses if the copy does not fit, and takes no disk space', async () => {
    const { faults } = cluster.disk('n2');
    faults.setFreeSpace(BACKLOG_BYTES / 2);
    const { before, after, error } = await compact('n2');
    expect(error).to.match(/does not fit on the disk.*unchanged/);
    expect(after?.store).to.be.closeTo(before.store, 10_000);
    // The node can gain space, because it shortens its log on a nearly full disk.
    expect(faults.free_bytes).to.be.above(BACKLOG_BYTES / 2 - 10_000);
  });

  it('waits until a lagging node has applied the purge', async () => {
    const replica = cluster.replica('n2', 's0') as Replica;
    const { confirmRead } = replica;
    patch(replica, { confirmRead: (_, done) => done(new ConcordError('NO_LEADER')) });
    await request('compact', 'n2');
    await cluster.advance(3000);
    await cluster.result(client.queue('backlog').purge());
    patch(replica, { confirmRead });
    expect((await request('compaction', 'n2')).step).to.equal('checkpointing');
    const { after, error } = await compact('n2');
    expect(error).to.equal(null);
    expect(after?.store).to.be.below(BACKLOG_BYTES / 10);
  });

  it('names the shard whose deleted data stays, if the node writes no checkpoint in time', async () => {
    await cluster.result(client.queue('backlog').purge());
    await waitForConvergence(cluster);
    patch(cluster.replica('n2', 's0') as Replica, { confirmRead() {} });
    expect((await compact('n2')).error).to.match(/deleted data in s0 was not freed/);
  });

  it('loses nothing and frees the copy if the node loses power during the copy', async () => {
    const { faults } = cluster.disk('n2');
    const freeBytes = 1 << 30;
    faults.setFreeSpace(freeBytes);
    await request('compact', 'n2');
    await cluster.until(() => faults.free_bytes < freeBytes - BACKLOG_BYTES, 5000);
    cluster.cutPower('n2');
    const freeAtCrash = faults.free_bytes;
    cluster.start('n2');
    await cluster.until(() => faults.free_bytes > freeAtCrash + BACKLOG_BYTES / 2, 5000);
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(await cluster.result(client.queue('backlog').size())).to.equal(50);
  });

  it('lets a second request join the running compaction', async () => {
    await request('compact', 'n2');
    while ((await request('compaction', 'n2')).step !== 'copying');
    expect(await request('compact', 'n2')).to.include({ step: 'copying' });
  });

  describe('with a purge of removed files', () => {
    const FILE_BYTES = 600_000;
    const [KEPT, REMOVED] = [pseudoRandomBytes(FILE_BYTES, 1), pseudoRandomBytes(FILE_BYTES, 2)];
    let files: FileClient;

    const chunkCounts = () => cluster.ids.map((id) => cluster.node(id).files.store.chunkCount);
    const purge = async (...nodes: readonly string[]) => {
      for (const node of nodes) expect(await compact(node, { purge: true })).to.include({ error: null });
    };
    const commitOutcome = (data: Buffer, staged: [string[], number]) =>
      files.commit('new', data, staged).catch(({ code }) => code);

    async function storeFiles(): Promise<void> {
      files = await FileClient.connect(cluster);
      await files.put('kept', KEPT, 'n1', 'all');
      await files.put('removed', REMOVED, 'n1', 'all');
      await files.runCommand('file.remove', ['removed', null]);
    }

    beforeEach(storeFiles);

    it("deletes a removed file's chunks at once, but only if the purge is requested", async () => {
      await compact('n1');
      expect(await files.get('removed', 'n1', 2)).to.deep.equal(REMOVED);
      await purge(...cluster.ids);
      expect(chunkCounts()).to.deep.equal([3, 3, 3]);
      expect(await files.find('removed', 'n1', 2)).to.equal(null);
      expect(await files.get('kept', 'n2')).to.deep.equal(KEPT);
    });

    it('fails and reports the space that is still used, if the disk is too full to rewrite a pack', async () => {
      const paths = Array.from({ length: 40 }, (_, i) => `small${i}`);
      for (const [i, path] of paths.entries()) await files.put(path, pseudoRandomBytes(10_000, 10 + i), 'n1', 'all');
      await purge('n2');
      // The small files now share a pack.
      for (const path of paths.slice(0, 10)) await files.runCommand('file.remove', [path, null]);
      cluster.disk('n2').faults.setFreeSpace(50_000);
      // The node first shortens its log, which frees space.
      await cluster.advance(12_000);
      cluster.disk('n2').faults.setFreeSpace(50_000);
      const { before, after, error } = await compact('n2', { purge: true });
      expect(error).to.match(/removed files was not freed.*add disk space/);
      expect(after?.files).to.equal(before.files);
    });

    it('deletes chunks that another node has purged, even after a restart or a crash', async () => {
      await purge('n1');
      // Otherwise the node would replay the purge from its log.
      for (const node of ['n2', 'n3']) await compact(node);
      cluster.stop('n2');
      await cluster.until(() => !cluster.isUp('n2'), 5000);
      cluster.start('n2');
      await cluster.advance(3000);
      cluster.kill('n3');
      cluster.start('n3');
      await cluster.advance(3000);
      await purge('n2', 'n3');
      expect(chunkCounts()).to.deep.equal([3, 3, 3]);
    });

    it('keeps the chunks of an upload in flight, which commits after it is staged again', async () => {
      const data = pseudoRandomBytes(FILE_BYTES, 3);
      const staged = await files.stageChunks(data, 'n1', 'all');
      for (const node of cluster.ids) await request('compact', node, { purge: true });
      await cluster.advance(1000);
      expect(await commitOutcome(data, staged)).to.equal('RESTAGE');
      const restaged = await files.spreadChunks(data, 'n1', 'all');
      await cluster.advance(6000);
      expect(chunkCounts()).to.deep.equal([6, 6, 6]);
      expect(await commitOutcome(data, restaged)).to.be.a('number');
    });

    it('rejects an upload that relies on copies which the purge deleted, and copies them again', async () => {
      const staged = await files.stageChunks(REMOVED, 'n1', 'all');
      await purge('n2', 'n3');
      expect(await commitOutcome(REMOVED, staged)).to.equal('RESTAGE');
      const restaged = await files.spreadChunks(REMOVED, 'n1', 'all');
      expect(chunkCounts()).to.deep.equal([6, 6, 6]);
      expect(await commitOutcome(REMOVED, restaged)).to.be.a('number');
    });

    it("keeps a removed file's chunk that an upload uses during the purge", async () => {
      await files.find('kept', 'n2');
      const hashes = splitIntoChunks(REMOVED).chunks.slice(0, 1).map(sha256);
      await request('compact', 'n2', { purge: true });
      await files.requestValue('n2', { kind: 'chunks_have', hashes });
      await cluster.advance(6000);
      expect(chunkCounts()).to.deep.equal([6, 4, 6]);
    });
  });
});
