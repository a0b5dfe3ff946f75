/** Tests file storage on simulated nodes: every node returns the newest version of a file, byte for byte. */
import { expect } from 'chai';
import { hashToString } from '../../../../node/services/files/rows.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { takeNearCopy } from '../cache/near-copy.js';
import {
  EnqueueLoad,
  leaderOf,
  makeLeader,
  membersOf,
  RawClient,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
} from '../scenario-helpers.js';
import { FileClient, pseudoRandomBytes, sha256, splitIntoChunks } from './file-client.js';

const MULTI_CHUNK_BYTES = 1_200_000;

describe('file storage', () => {
  let cluster: SimulatedCluster;
  let client: FileClient;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await FileClient.connect(cluster);
  });

  /** Runs the cluster and polls `condition` until it returns true. */
  const pollUntil = async (condition: () => Promise<boolean>) => {
    for (let i = 0; !(await condition()); i++) {
      expect(i, 'polls').to.be.below(100);
      await cluster.advance(100);
    }
  };

  it('serves a file from every node after it was put through one node', async () => {
    const files = {
      empty: Buffer.alloc(0),
      short: Buffer.from('short'),
      'a/long one': pseudoRandomBytes(MULTI_CHUNK_BYTES),
    };
    for (const [path, data] of Object.entries(files)) {
      expect(await client.put(path, data, 'n2')).to.be.above(0);
      for (const node of cluster.ids)
        expect((await client.get(path, node))?.equals(data), `${path} at ${node}`).to.equal(true);
    }
  });

  it("stores the chunks on all nodes before a put with copies 'all' completes, and fails if a node is down", async () => {
    const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
    await client.put('x', data, 'n1', 'all');
    for (const chunk of splitIntoChunks(data).chunks)
      for (const node of cluster.ids) await client.readChunk(sha256(chunk), node, false);
    cluster.kill('n3');
    const rejected = await client
      .put('y', pseudoRandomBytes(MULTI_CHUNK_BYTES, 2), 'n1', 'all')
      .catch(({ message }) => message);
    expect(rejected).to.equal('TOO_FEW_COPIES');
  });

  it('makes a restarted node fetch only the chunks that it lacks', async () => {
    const before = pseudoRandomBytes(MULTI_CHUNK_BYTES);
    await client.put('before', before, 'n1', 'all');
    cluster.kill('n3');
    const after = Buffer.concat([before, pseudoRandomBytes(100_000, 2)]);
    const version = await client.put('after', after, 'n1');
    await client.put('small', Buffer.from('small'), 'n2');
    expect((await client.find('after', 'n1'))?.holderNodes).to.deep.equal(['n1', 'n2']);
    cluster.start('n3');
    await pollUntil(async () => (await client.find('after', 'n1'))?.missing.length === 0);
    for (const chunk of [...splitIntoChunks(after).chunks, Buffer.from('small')])
      await client.readChunk(sha256(chunk), 'n3', false);
    // n3 fetches the grown last chunk, the new chunk index and the small file.
    expect([version, cluster.node('n3').files.counts.fetched]).to.deep.equal([2, 3]);
  });

  it('rejects chunk writes with OVERLOADED only while the node is at its limit of bytes in flight', async () => {
    const chunk = pseudoRandomBytes(FILE_SERVICE.limits.chunk_bytes_max.value);
    const chunkLimit = FILE_SERVICE.limits.taking_bytes_max.value / chunk.length;
    const write = { kind: 'chunk_write', hash: sha256(chunk), data: chunk, spread: false } as const;
    const writers = Array.from({ length: chunkLimit + 5 }, () => new RawClient(cluster, 'n1'));
    for (const writer of writers) await writer.waitUntilConnected();
    // All writes must arrive before the first one is stored.
    cluster.disk('n1').faults.slow({ operation: 'sync', ms: 200 });
    for (const writer of writers) writer.send({ ...write, correlation: 1 });
    await cluster.advance(5000);
    const responses = writers.map(({ received }) => received.find((message) => 'correlation' in message));
    const rejected = responses.filter((response) => response?.kind !== 'answer');
    expect(rejected.map((response) => response?.kind === 'failure' && response.code)).to.deep.equal(
      Array(5).fill('OVERLOADED'),
    );
    await client.requestValue('n1', write);
  });

  it("serves concurrent chunk reads that exceed a connection's outgoing byte limit", async () => {
    const chunk = pseudoRandomBytes(FILE_SERVICE.limits.chunk_bytes_max.value);
    await client.put('x', chunk, 'n1');
    const read = { kind: 'chunk_read', deadline_ms: 60_000, hash: sha256(chunk), fetch: false } as const;
    const readCount = 10 + LIMITS.outgoing_bytes_max / chunk.length;
    const responses = await Promise.all(Array.from({ length: readCount }, () => client.requestValue('n1', read)));
    for (const response of responses) expect(chunk.equals(response as Buffer)).to.equal(true);
  });

  it('replicates many small files to a node that was down', async () => {
    cluster.kill('n3');
    const texts = Array.from({ length: 40 }, (_, i) => Buffer.from(`text ${i}`));
    for (const text of texts) await client.put(`${text}`, text, 'n1');
    cluster.start('n3');
    await pollUntil(async () => (await client.find('text 39', 'n1'))?.missing.length === 0);
    for (const text of texts) await client.readChunk(sha256(text), 'n3', false);
  });

  it('limits chunk fetches on a node without free space, and completes them once space is available', async () => {
    const { faults } = cluster.disk('n3');
    faults.setFreeSpace(100_000_000);
    for (let i = 0; i < 40; i++) await client.put(`${i}`, pseudoRandomBytes(500_000, i), 'n1');
    await cluster.advance(20_000);
    const { files } = cluster.node('n3');
    const before = files.counts.fetched;
    await cluster.advance(30_000);
    expect(files.counts.fetched - before, 'of 40, in 30 s').to.be.below(80);
    faults.heal();
    await cluster.until(() => files.store.chunkCount === 40, 10_000);
    expect((await client.find('39', 'n1'))?.version).to.equal(40);
  });

  it('rejects a file commit with RESTAGE if no node has the chunks, even if the client claims that nodes do', async () => {
    const at = cluster.node('n1').groups.coordination.machine.time;
    for (const data of [pseudoRandomBytes(100), pseudoRandomBytes(MULTI_CHUNK_BYTES)])
      expect(await client.commit('x', data, [['n1', 'n2', 'n3'], at]).catch(({ code }) => code)).to.equal('RESTAGE');
    // The leader itself need not have the chunks.
    const leader = leaderOf(cluster, 'c');
    cluster.disk(leader).faults.fail({ operation: 'write', path: '/files/', code: 'ENOSPC' });
    const staged = await client.stageChunks(pseudoRandomBytes(100), leader === 'n1' ? 'n2' : 'n1');
    expect(staged[0]).to.not.include(leader);
    expect(await client.commit('x', pseudoRandomBytes(100), staged)).to.equal(1);
  });

  it('keeps leaving members in the cluster until their chunks are on the remaining members', async () => {
    cluster.kill('n3');
    const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
    await client.put('x', data, 'n1');
    cluster.join('n4');
    await cluster.until(() => cluster.map?.member('n4') !== undefined, STEP_TIMEOUT_MS);
    const { faults } = cluster.disk('n4');
    faults.fail({ operation: 'open', path: '/n4/files', code: 'EIO', times: Number.POSITIVE_INFINITY });
    cluster.start('n3');
    for (const id of ['n1', 'n2']) await client.removeMember(id);
    await cluster.advance(30_000);
    expect(membersOf(cluster), 'while n4 cannot write').to.equal('n1,n2,n3,n4');
    faults.heal();
    await cluster.until(() => membersOf(cluster) === 'n3,n4', 120_000);
    for (const id of ['n3', 'n4'])
      for (const chunk of splitIntoChunks(data).chunks) await client.readChunk(sha256(chunk), id, false);
  });

  it('serves correct data despite corrupt chunks, reports them in `verify`, and fixes them on a read or `repair`', async () => {
    const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
    await client.put('x', data, 'n1', 'all');
    // Give n2 time to confirm that it has all chunks, before two of them are corrupted.
    await cluster.advance(1000);
    const [first = data, second = data] = splitIntoChunks(data).chunks;
    const corrupt = (chunk: Buffer) => {
      const { file = '', offset = 0 } = cluster.node('n2').files.store.locate(hashToString(sha256(chunk))) ?? {};
      cluster.disk('n2').flipBit(`/n2/files/${file}`, 8 * offset + 12_345);
    };
    corrupt(first);
    corrupt(second);
    const scrub = async (command: string, argument: unknown) => {
      const { checked, bad, repaired, done } = (await client.admin('n2', command, argument)) as Record<string, unknown>;
      return [checked, bad, repaired, done];
    };
    expect(await scrub('verify', { path: 'x' })).to.deep.equal([4, 2, 0, true]);
    expect((await client.readChunk(sha256(first), 'n2')).equals(first)).to.equal(true);
    expect(await scrub('verify', {})).to.deep.equal([4, 1, 0, true]);
    expect(await scrub('repair', {})).to.deep.equal([4, 1, 1, true]);
    expect(await scrub('repair', { path: 'x' })).to.deep.equal([4, 0, 0, true]);
    expect((await client.get('x', 'n2'))?.equals(data)).to.equal(true);
  });

  it('restores a file by a new put after every copy has become corrupt', async () => {
    const data = pseudoRandomBytes(100_000);
    await client.put('x', data, 'n1', 'all');
    for (const id of cluster.ids) {
      const { file = '', offset = 0 } = cluster.node(id).files.store.locate(hashToString(sha256(data))) ?? {};
      cluster.disk(id).flipBit(`/${id}/files/${file}`, 8 * offset + 12_345);
    }
    const app = await cluster.result(cluster.client('program'));
    const read = () => cluster.result(app.files.get('x', { timeout_ms: 1000 }).toArray());
    expect(await read().catch(({ code }) => code)).to.equal('NO_COPY');
    await cluster.result(app.files.put('x', data, { timeout_ms: 1000 }));
    expect(Buffer.concat(await read()).equals(data)).to.equal(true);
  });

  it('refetches all chunks on a node that lost them, even if its checkpoint lists them as present', async () => {
    cluster = await startCluster(SMALL_BUDGETS);
    client = await FileClient.connect(cluster);
    const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
    await client.put('x', data, 'n1', 'all');
    // Wait up to 70 s, because a node reports its chunk replication progress only once a minute if its peers already
    // know it.
    await cluster.until(() => cluster.node('n2').groups.files.reportOf('n2')?.upToVersion === 1, 70_000);
    const load = new EnqueueLoad(cluster, await cluster.result(cluster.client('a')), { pause_ms: 2 });
    const written = cluster.replica('n2', 'c')?.applied ?? 0;
    await pollUntil(async () => (cluster.machine('n2').checkpoint('c')?.index ?? 0) >= written);
    await load.stop();
    cluster.kill('n2');
    cluster.disk('n2').erase('/n2/files');
    cluster.start('n2');
    await pollUntil(
      async () => cluster.replica('n2', 'c') !== undefined && cluster.node('n2').files.store.chunkCount === 4,
    );
    for (const chunk of splitIntoChunks(data).chunks) await client.readChunk(sha256(chunk), 'n2', false);
  });

  it('does not count a node as a replica of a chunk that it has lost and not yet refetched', async () => {
    const data = pseudoRandomBytes(100_000);
    await client.put('x', data, 'n1', 'all');
    cluster.kill('n2');
    cluster.disk('n2').erase('/n2/files');
    // n2 refetches the chunks automatically, but slow syncs delay that.
    cluster.disk('n2').faults.slow({ operation: 'sync', path: '/n2/files', ms: 3000 });
    cluster.start('n2');
    cluster.kill('n3');
    await cluster.advance(1000);
    const app = await cluster.result(cluster.client('program'));
    const { on } = await cluster.result(app.files.put('y', data, { node: 'n1' }));
    expect(cluster.node('n2').files.store.locate(hashToString(sha256(data)))).not.to.equal(undefined);
    expect(on).to.deep.equal(['n1', 'n2']);
  });

  it('accepts puts through other nodes while a restarted node is partitioned', async () => {
    for (const other of ['n2', 'n3']) {
      cluster.network.block('n1', other);
      cluster.network.block(other, 'n1');
    }
    cluster.kill('n1');
    cluster.start('n1');
    const app = await cluster.result(cluster.client('program'));
    await cluster.until(() => app.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    for (let i = 0; i < 8; i++) {
      const startedAt = cluster.time.now();
      await cluster.result(app.files.put(`file ${i}`, Buffer.alloc(100, i)));
      expect(cluster.time.now() - startedAt).to.be.below(STEP_TIMEOUT_MS);
    }
  });

  describe('on a restarted node that still replays the log of a shard', () => {
    const content = Buffer.from('content');
    let app: Cluster;

    beforeEach(async () => {
      app = await cluster.result(cluster.client('program'));
      await client.put('old', content, 'n1', 'all');
      cluster.kill('n1');
      await cluster.result(app.queue('jobs').produce('job'));
      cluster.start('n1');
      await cluster.until(() => cluster.replica('n1', 's0') !== undefined, STEP_TIMEOUT_MS);
      cluster.replica('n1', 's0')?.pause(cluster.machine('n1').now + 600_000);
      await cluster.advance(3000);
    });

    it('reports in its status that it is still starting', () => {
      expect(cluster.ids.filter((id) => cluster.node(id).state().starting)).to.deep.equal(['n1']);
    });

    it('leaves new files to the other nodes while they form a quorum', async () => {
      const put = app.files.put('new', Buffer.from('new'), { copies: 'all' });
      expect(await cluster.result(put.catch(({ message }) => message))).to.include('n1 is catching up');
    });

    it('stores puts and appends once the next node of a rolling restart is down', async () => {
      cluster.kill('n2');
      expect((await cluster.result(app.files.put('new', Buffer.from('new')))).on).to.deep.equal(['n1', 'n3']);
      expect((await cluster.result(app.files.append('old', content))).on).to.deep.equal(['n1', 'n3']);
    });
  });

  describe('garbage collection of chunks with a 3 s grace period', () => {
    const GRACE_PERIOD_MS = 3000;
    /** Maximum time until an unreferenced chunk is deleted. */
    const COLLECTION_MS_MAX = 2 * GRACE_PERIOD_MS;

    const countStoredFiles = () =>
      cluster
        .disk('n2')
        .paths()
        .filter((path) => path.startsWith('/n2/files/')).length;

    beforeEach(async () => {
      cluster = await startCluster({ files: { keep_ms: GRACE_PERIOD_MS } });
      client = await FileClient.connect(cluster);
    });

    it('keeps referenced chunks and deletes unreferenced ones after the grace period', async () => {
      const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
      // A node deletes no chunk until it has been running for one grace period.
      await cluster.advance(GRACE_PERIOD_MS);
      await client.put('x', data, 'n1', 'all');
      await client.stageChunks(pseudoRandomBytes(MULTI_CHUNK_BYTES, 2), 'n1', 'all');
      expect(countStoredFiles()).to.equal(8);
      await cluster.advance(GRACE_PERIOD_MS * 0.9);
      expect(countStoredFiles()).to.equal(8);
      await cluster.advance(COLLECTION_MS_MAX);
      expect(countStoredFiles()).to.equal(4);
      expect((await client.get('x', 'n2'))?.equals(data)).to.equal(true);
    });

    it('counts time before a graceful node restart towards the grace period, but starts the period again after a crash', async () => {
      // A restart can leave a gap of two seconds in cluster time, which must stay within `DOWNTIME_FRACTION_MAX`.
      const keep_ms = 4 * GRACE_PERIOD_MS;
      cluster = await startCluster({ files: { keep_ms } });
      client = await FileClient.connect(cluster);
      const restart = async (shutDown: (id: string) => void) => {
        for (const id of cluster.ids) shutDown(id);
        await cluster.until(() => cluster.ids.every((id) => !cluster.isUp(id)), STEP_TIMEOUT_MS);
        for (const id of cluster.ids) cluster.start(id);
        await cluster.until(() => cluster.ids.every((id) => cluster.replica(id, 'c') !== undefined), STEP_TIMEOUT_MS);
      };
      const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
      await client.put('x', data, 'n1', 'all');
      await client.stageChunks(pseudoRandomBytes(MULTI_CHUNK_BYTES, 2), 'n1', 'all');
      const chunks = () => cluster.node('n2').files.store.chunkCount;
      const staged = await client.stageChunks(pseudoRandomBytes(10), 'n1', 'all');
      await restart((id) => cluster.stop(id));
      // Chunks that were staged before the restart still exist.
      await cluster.advance(keep_ms / 4);
      expect([chunks(), await client.commit('y', pseudoRandomBytes(10), staged)]).to.deep.equal([9, 2]);
      for (let i = 0; i < 4; i++) {
        await restart((id) => cluster.stop(id));
        await cluster.advance(keep_ms / 2);
      }
      expect(chunks()).to.equal(5);
      expect((await client.get('x', 'n2'))?.equals(data)).to.equal(true);
      // After a crash, a node does not know which chunks were used recently.
      await client.stageChunks(pseudoRandomBytes(MULTI_CHUNK_BYTES, 3), 'n1', 'all');
      for (let i = 0; i < 4; i++) {
        await restart((id) => cluster.kill(id));
        await cluster.advance(keep_ms / 2);
      }
      expect(chunks()).to.equal(9);
    });

    it('rejects a commit with RESTAGE if its chunks were staged so early that they could be collected', async () => {
      const data = pseudoRandomBytes(MULTI_CHUNK_BYTES);
      const staged = await client.stageChunks(data, 'n1');
      await cluster.advance(GRACE_PERIOD_MS * 0.4);
      expect(await client.commit('x', data, staged)).to.equal(1);
      await cluster.advance(GRACE_PERIOD_MS * 0.2);
      expect(await client.commit('y', data, staged).catch(({ code }) => code)).to.equal('RESTAGE');
      expect(await client.commit('y', data, await client.stageChunks(data, 'n1'))).to.equal(2);
    });

    it("accepts a put after a long idle period, although the receiving node's cluster time is stale", async () => {
      await makeLeader(cluster, 'n2', 'c');
      await client.put('x', Buffer.from('x'), 'n1');
      await cluster.advance(2 * GRACE_PERIOD_MS);
      // Cut n1 off from the leader, so that it keeps the stale cluster time that it last received.
      cluster.network.block('n2', 'n1');
      expect(await client.put('x', Buffer.from('y'), 'n1')).to.equal(2);
    });

    it('accepts puts while one node has long been out of contact with the leader', async () => {
      await makeLeader(cluster, 'n2', 'c');
      cluster.network.block('n2', 'n1');
      await cluster.advance(2 * GRACE_PERIOD_MS);
      const app = await cluster.result(cluster.client('program'));
      for (const [i, node] of ['n3', 'n1'].entries()) {
        const { version, on } = await cluster.result(app.files.put('x', Buffer.from(node), { node }));
        expect([version, on]).to.deep.equal([i + 1, ['n2', 'n3']]);
      }
      // Slow n2 down so that n1 confirms the chunks first. n1's confirmation has a stale cluster time and must not
      // count.
      cluster.disk('n2').faults.slow({ operation: 'sync', ms: 50 });
      expect(await client.put('y', Buffer.from('y'), 'n3')).to.equal(3);
    });

    it('keeps a replaced version readable during the grace period, and deletes it afterwards', async () => {
      await client.put('x', Buffer.from('version 1'), 'n1', 'all');
      await cluster.advance(COLLECTION_MS_MAX);
      for (let version = 2; version <= 8; version++)
        await client.put('x', Buffer.from(`version ${version}`), 'n1', 'all');
      await cluster.advance(GRACE_PERIOD_MS * 0.9);
      expect(String(await client.readChunk(sha256(Buffer.from('version 1')), 'n2', false))).to.equal('version 1');
      await cluster.advance(COLLECTION_MS_MAX);
      expect([countStoredFiles(), String(await client.get('x', 'n2', 3))]).to.deep.equal([6, 'version 3']);
    });
  });

  describe('appends', () => {
    const LOG_LINE = 'something has happened\n';
    const app = (name = 'program') => cluster.result(cluster.client(name));
    const storedBytesOn = (node: string) => cluster.node(node).files.store.totalBytes;

    it('stores only the appended bytes on each disk, and serves the whole file from every node', async () => {
      const { files } = await app();
      let data = pseudoRandomBytes(FILE_SERVICE.limits.chunk_bytes_max.value - 700);
      await cluster.result(files.put('log', data, { copies: 'all' }));
      const before = cluster.ids.map(storedBytesOn);
      // The last appended lines make the file grow beyond its first chunk.
      for (let i = 0; i < 50; i++) {
        const line = Buffer.from(`${i} ${LOG_LINE}`);
        const stored = await cluster.result(files.append('log', line, { copies: 'all' }));
        data = Buffer.concat([data, line]);
        expect(stored).to.include({ size: data.length, sha256: sha256(data).toString('hex') });
        if (i === 20)
          for (const [n, id] of cluster.ids.entries()) expect(storedBytesOn(id) - (before[n] ?? 0)).to.be.below(3000);
      }
      for (const node of cluster.ids) {
        expect((await client.get('log', node))?.equals(data)).to.equal(true);
        for (const chunk of splitIntoChunks(data).chunks) await client.readChunk(sha256(chunk), node, false);
      }
      cluster.kill('n2');
      cluster.start('n2');
      await pollUntil(
        async () => cluster.replica('n2', 'c') !== undefined && cluster.node('n2').files.store.chunkCount > 50,
      );
      for (const chunk of splitIntoChunks(data).chunks) await client.readChunk(sha256(chunk), 'n2', false);
    });

    it('sends only the appended bytes to a node that was down', async () => {
      const { files } = await app();
      const data = pseudoRandomBytes(400_000);
      await cluster.result(files.put('log', data, { copies: 'all' }));
      cluster.kill('n3');
      for (let i = 0; i < 20; i++) await cluster.result(files.append('log', Buffer.from(`${i} ${LOG_LINE}`)));
      cluster.start('n3');
      await pollUntil(async () => (await client.find('log', 'n1'))?.missing.length === 0);
      expect(cluster.node('n3').files.counts.fetched_bytes).to.be.within(20 * LOG_LINE.length, 3000);
      expect((await client.get('log', 'n3'))?.subarray(0, data.length).equals(data)).to.equal(true);
    });

    it('applies concurrent appends from several clients without a conflict error', async () => {
      const apps = await Promise.all(['a', 'b', 'c', 'd'].map(app));
      const lines = Array.from({ length: 100 }, (_, i) => `${i} ${LOG_LINE}`);
      // One client appends through a different node than the others.
      const appended = lines.map((line, i) =>
        (apps[i % apps.length] as Cluster).files.append(
          'log',
          Buffer.from(line),
          i % apps.length === 3 ? { node: 'n2' } : {},
        ),
      );
      await cluster.result(Promise.all(appended));
      const text = String(await client.get('log', 'n1'));
      expect(text.split('\n').sort()).to.deep.equal(['', ...lines.map((line) => line.trim())].sort());
    });

    it('accepts appends while any one node is down, and replicates them when it restarts', async () => {
      const { files } = await app();
      const lines: string[] = [];
      for (const down of cluster.ids) {
        cluster.kill(down);
        for (let i = 0; i < 5; i++) {
          const line = `${i} without ${down}\n`;
          await cluster.result(files.append('log', Buffer.from(line)));
          lines.push(line);
        }
        cluster.start(down);
        await pollUntil(async () => (await client.find('log', down === 'n1' ? 'n2' : 'n1'))?.missing.length === 0);
      }
      for (const node of cluster.ids) expect(String(await client.get('log', node))).to.equal(lines.join(''));
    });
  });

  it("does not count a client's file and cache connections as extra clients, even with a maximum-length name", async () => {
    const app = await cluster.result(cluster.client('p'.repeat(255)));
    await cluster.result(app.files.put('a', Buffer.from('a')));
    await cluster.result(takeNearCopy(app, 'k'));
    const { value } = await cluster.result(app.admin('status', {}, { node: 'n1' }));
    // The second client is this suite's `FileClient`.
    expect((value as { clients: number }).clients).to.equal(2);
  });
});
