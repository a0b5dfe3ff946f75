/** Tests the memory that nodes hold after an upload, and the time that they give to a backup of files. */
import { expect } from 'chai';
import { CHUNK_BYTES } from '../../../../node/files/chunks.js';
import { BUSY_BACKUP_BYTES_PER_S } from '../../../../node/requests/backup-pacer.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { patch } from '../../../support/stub.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { EnqueueLoad, startCluster } from '../scenario-helpers.js';
import { pseudoRandomBytes, sha256 } from './file-client.js';

const CHUNK = pseudoRandomBytes(CHUNK_BYTES);

describe('the costs of a file', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
  });

  /** Uploads one chunk to n1. Returns the bytes of it that each node still has in memory, if it has received any. */
  async function upload(): Promise<number[]> {
    const received: Buffer[] = [];
    for (const id of cluster.ids.filter((id) => cluster.isUp(id))) {
      const { store } = cluster.node(id).files;
      const write = store.write.bind(store);
      patch(store, {
        write(chunk, data, done) {
          received.push(data);
          write(chunk, data, done);
        },
      });
    }
    await cluster.result(client.files.put('a', CHUNK, { node: 'n1' }));
    await cluster.advance(500);
    expect(Buffer.concat(await cluster.result(client.files.get('a').toArray())).equals(CHUNK)).to.equal(true);
    return received.map(({ length }) => length);
  }

  it('writes a chunk once on each node, and then frees its memory', async () => {
    expect(await upload()).to.deep.equal([0, 0, 0]);
  });

  it('does not free a chunk whose copy to a peer has failed', async () => {
    cluster.kill('n3');
    expect(await upload()).to.deep.equal([CHUNK_BYTES, 0]);
  });

  for (const [node, role] of [
    ['n1', 'leader'],
    ['n3', 'follower'],
  ] as const)
    it(`limits the rate of a backup on a ${role} only while clients write`, async () => {
      await cluster.result(client.files.put('a', CHUNK, { copies: 'all' }));
      const count = 16;
      const limited_ms = (1000 * count * CHUNK_BYTES) / BUSY_BACKUP_BYTES_PER_S;
      const measureBackup = async () => {
        await cluster.advance(100);
        const startedAt = cluster.time.now();
        const read = () => client.admin('backup', { chunk: sha256(CHUNK) }, { node });
        await cluster.result(Promise.all(Array.from({ length: count }, read)));
        return (cluster.time.now() - startedAt) / limited_ms;
      };
      expect(await measureBackup()).to.be.below(0.4);
      const load = new EnqueueLoad(cluster, client, { pause_ms: 5 });
      expect(await measureBackup()).to.be.within(0.85, 1.1);
      await load.stop();
    });
});
