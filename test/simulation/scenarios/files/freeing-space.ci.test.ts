/** Tests that nodes reclaim unreferenced chunks despite missing index chunks, failed uploads and full disks. */
import { expect } from 'chai';
import { hashToString } from '../../../../node/services/files/rows.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { FILE_SERVICE } from '../../../../protocol/schema/services/files.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';
import { compactWithPurge, FileClient, pseudoRandomBytes, sha256, splitIntoChunks } from './file-client.js';

const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
/** Each has two data chunks and an index chunk. */
const [KEPT, GARBAGE] = [pseudoRandomBytes(600_000, 1), pseudoRandomBytes(600_000, 2)];
const KEPT_INDEX = hashToString(splitIntoChunks(KEPT).root);

describe('freeing the space of chunks', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let files: FileClient;

  async function connect(started: SimulatedCluster): Promise<void> {
    cluster = started;
    client = await cluster.result(cluster.client('a'));
    files = await FileClient.connect(cluster);
  }

  const purge = (node: string) => compactWithPurge(cluster, client, node);

  async function purgeAll(): Promise<void> {
    for (const node of cluster.ids) expect(await purge(node), node).to.equal(null);
  }

  /** Sets the free space twice, because a node that notices the lack of space shortens its log. */
  async function limitFreeSpace(node: string, bytes: number): Promise<void> {
    cluster.disk(node).faults.setFreeSpace(bytes);
    await cluster.advance(12_000);
    cluster.disk(node).faults.setFreeSpace(bytes);
  }

  const storeOf = (node: string) => cluster.node(node).files.store;
  const chunkCounts = () => cluster.ids.map((id) => storeOf(id).chunkCount);
  const read = async (path: string) => Buffer.concat(await cluster.result(client.files.get(path).toArray()));

  describe('if a node lacks an index chunk', () => {
    async function storeFiles(options = {}): Promise<void> {
      await connect(await startCluster(options));
      await files.put('kept', KEPT, 'n1', 'all');
      await files.stageChunks(GARBAGE, 'n1', 'all');
      await cluster.advance(1000);
    }

    function corruptIndex(node: string): void {
      const { file = '', offset = 0 } = storeOf(node).locate(KEPT_INDEX) ?? {};
      cluster.disk(node).flipBit(`/${node}/files/${file}`, 8 * offset);
    }

    it('reads the index from another node, even without space to store it', async () => {
      await storeFiles();
      await limitFreeSpace('n3', 1 << 20);
      storeOf('n3').remove(KEPT_INDEX);
      expect(await purge('n3')).to.equal(null);
      expect(chunkCounts()).to.deep.equal([6, 6, 2]);
    });

    it('replaces a corrupt index during a scheduled collection', async () => {
      await storeFiles({ files: { keep_ms: 20_000 } });
      corruptIndex('n3');
      await cluster.advance(40_000);
      expect(chunkCounts()).to.deep.equal([3, 3, 3]);
      await files.readChunk(splitIntoChunks(KEPT).root, 'n3', false);
    });

    it('collects the garbage if no member has the index', async () => {
      await storeFiles();
      for (const node of cluster.ids) corruptIndex(node);
      await purgeAll();
      for (const chunk of splitIntoChunks(GARBAGE).chunks)
        expect(storeOf('n3').locate(hashToString(sha256(chunk)))).to.equal(undefined);
    });

    it('keeps all chunks and names the node, while the only node with the index is down', async () => {
      await storeFiles();
      cluster.kill('n2');
      for (const node of ['n1', 'n3']) corruptIndex(node);
      expect(await purge('n3')).to.match(/version 1 can only be on n2.*start or restart n2/);
      expect(storeOf('n3').chunkCount).to.equal(6);
      cluster.start('n2');
      await cluster.advance(5000);
      expect(await purge('n3')).to.equal(null);
      expect(storeOf('n3').chunkCount).to.equal(3);
    });

    it('keeps all chunks if the index may be in a pack that was unreadable at startup', async () => {
      await storeFiles({ nodeIds: ['n1'] });
      const path = `/n1/files/${storeOf('n1').locate(KEPT_INDEX)?.file}`;
      const restart = async () => {
        cluster.kill('n1');
        cluster.start('n1');
        await cluster.advance(5000);
      };
      cluster.disk('n1').faults.fail({ operation: 'read', path, code: 'EIO' });
      await restart();
      expect(await purge('n1')).to.include('can only be on n1');
      await restart();
      expect((await read('kept')).equals(KEPT)).to.equal(true);
    });
  });

  describe('with a purge', () => {
    beforeEach(async () => connect(await startCluster()));

    /** Starts an upload that sends two chunks, and then waits for `resume`. */
    async function startUpload(signal?: AbortSignal) {
      const data = pseudoRandomBytes(3 * CHUNK_BYTES, 3);
      let resume = () => {};
      async function* source() {
        yield data.subarray(0, 2 * CHUNK_BYTES + 1);
        await new Promise<void>((resolve) => {
          resume = resolve;
        });
        yield data.subarray(2 * CHUNK_BYTES + 1);
      }
      const options = { timeout_ms: 2000, ...(signal && { signal }) };
      const outcome = client.files.put('new', source(), options).then(
        () => 'stored',
        (error: Error) => error.message,
      );
      await cluster.until(() => chunkCounts().every((count) => count === 2), 5000);
      return { data, outcome, resume: () => resume() };
    }

    it('deletes the chunks of a cancelled upload whose client is still connected', async () => {
      const controller = new AbortController();
      const { outcome } = await startUpload(controller.signal);
      controller.abort();
      expect(await cluster.result(outcome)).to.include('cancelled');
      await purgeAll();
      expect(chunkCounts()).to.deep.equal([0, 0, 0]);
    });

    it('keeps the chunks of an upload that waits for its source', async () => {
      const { data, outcome, resume } = await startUpload();
      await purgeAll();
      resume();
      expect(await cluster.result(outcome)).to.equal('stored');
      expect((await read('new')).equals(data)).to.equal(true);
    });

    it('keeps the chunks of a client that does not notice purges, but not those of its removed file', async () => {
      files.features = [];
      await files.put('old', GARBAGE, 'n1', 'all');
      await files.runCommand('file.remove', ['old', null]);
      await files.stageChunks(KEPT, 'n1', 'all');
      await purgeAll();
      expect(chunkCounts()).to.deep.equal([3, 0, 0]);
      await files.commit('new', KEPT, await files.spreadChunks(KEPT, 'n1', 'quorum'));
      expect((await read('new')).equals(KEPT)).to.equal(true);
    });

    it('fails an upload whose client was paused during the purge, and creates no file', async () => {
      const { outcome, resume } = await startUpload();
      const uploader = cluster.processOf('a');
      uploader.pause();
      client = await cluster.result(cluster.client('operator'));
      await purgeAll();
      uploader.resume();
      resume();
      expect(await cluster.result(outcome)).to.include('upload the file again');
      expect(await files.find('new', 'n1')).to.equal(null);
    });

    it('deletes all pieces of a removed file that grew by appends', async () => {
      for (const bytes of [8000, 4000, 2000, 1000])
        await cluster.result(client.files.append('log', pseudoRandomBytes(bytes, bytes), { copies: 'all' }));
      await cluster.result(client.files.remove('log'));
      await purgeAll();
      expect(chunkCounts()).to.deep.equal([0, 0, 0]);
    });

    it('rewrites one pack at a time if the remaining chunks of all packs do not fit', async () => {
      // The node then refuses the uploads, and has only the packs that this test writes.
      await limitFreeSpace('n2', 4 << 20);
      const store = storeOf('n2');
      for (let pack = 0; pack < 4; pack++) {
        const kept = pseudoRandomBytes(200_000, 10 + pack);
        for (const data of [kept, pseudoRandomBytes(300_000, 20 + pack)])
          store.write(hashToString(sha256(data)), data, () => {});
        await cluster.advance(100);
        await files.put(`kept${pack}`, kept, 'n1');
      }
      await limitFreeSpace('n2', 400_000);
      expect(await purge('n2')).to.equal(null);
      expect(store.usedBytes).to.equal(4 * 200_000);
    });
  });

  it('deletes the chunks of an upload that did not fit, but no removed file, without an operator', async () => {
    const started = new SimulatedCluster(1);
    for (const id of started.ids) started.disk(id).faults.setCapacity(8 << 20);
    started.start(...started.ids);
    await makeLeader(started, 'n1', 'c', 's0');
    await connect(started);
    const version = await files.put('removed', KEPT, 'n1', 'all');
    await cluster.result(client.files.remove('removed'));
    const upload = client.files.put('large', pseudoRandomBytes(8 << 20, 4));
    expect(await cluster.result(upload.catch(({ code }) => code))).to.equal('NO_SPACE');
    await cluster.advance(20_000);
    expect(chunkCounts()).to.deep.equal([3, 3, 3]);
    await cluster.result(client.files.put('next', pseudoRandomBytes(2 << 20, 5)));
    expect((await files.get('removed', 'n2', version))?.equals(KEPT)).to.equal(true);
  });
});
