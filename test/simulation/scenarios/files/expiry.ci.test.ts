/** Tests the library's options for the expiry and the purge of files on a simulated cluster. */
import { expect } from 'chai';
import type { Files } from '../../../../protocol/client/files/types.js';
import type { ConcordError } from '../../../../protocol/errors.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCluster } from '../scenario-helpers.js';
import { pseudoRandomBytes } from './file-client.js';

describe('the expiry and the purge of files in the library', () => {
  let cluster: SimulatedCluster;
  let files: Files;

  beforeEach(async () => {
    cluster = await startCluster();
    ({ files } = await cluster.result(cluster.client('a')));
  });

  const codeOf = (call: Promise<unknown>) =>
    cluster.result(
      call.then(
        () => 'ok',
        ({ code }: ConcordError) => code,
      ),
    );
  const list = async (removed: boolean) => {
    const found = [];
    for await (const { path, expires_at } of files.list('', { removed })) found.push([path, expires_at]);
    return found;
  };

  for (const [kind, bytes] of [
    ['short', 10],
    ['long', 600_000],
  ] as const)
    it(`keeps the expiry through a ${kind} append, and clears it if the append has expire_ms Infinity`, async () => {
      const expiry = async () => (await cluster.result(files.stat('x')))?.expires_at;
      await cluster.result(files.append('x', pseudoRandomBytes(bytes), { expire_ms: 60_000 }));
      const expires_at = await expiry();
      await cluster.advance(5000);
      await cluster.result(files.append('x', pseudoRandomBytes(bytes)));
      expect(expires_at).to.be.a('number');
      expect(await cluster.result(list(false))).to.deep.equal([['x', expires_at]]);
      await cluster.result(files.append('x', pseudoRandomBytes(bytes), { expire_ms: Number.POSITIVE_INFINITY }));
      expect(await expiry()).to.equal(null);
    });

  it('finds a file on no node once its time has passed while the cluster was stopped', async () => {
    await cluster.result(files.put('x', Buffer.from('a'), { expire_ms: 20_000 }));
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.advance(21_000);
    cluster.start(...cluster.ids);
    const found = await cluster.result(
      Promise.all(cluster.ids.map((node) => files.stat('x', { node, timeout_ms: 30_000 }))),
    );
    expect(found).to.deep.equal([undefined, undefined, undefined]);
  });

  it('lists a removed file until it is purged, and then cannot restore it', async () => {
    const { version } = await cluster.result(files.put('x', Buffer.from('a')));
    await cluster.result(files.remove('x'));
    expect(await cluster.result(list(true))).to.deep.equal([['x', null]]);
    await cluster.result(files.remove('x', { purge: true }));
    expect(await cluster.result(list(true))).to.deep.equal([]);
    expect(await codeOf(files.revert('x', version))).to.equal('NO_SUCH_FILE');
    expect(await codeOf(files.remove('x', { purge: true }))).to.equal('NO_SUCH_FILE');
  });

  it('rejects an expiry that is not a duration, and a purge that is not a boolean', async () => {
    for (const expire_ms of [-1, Number.NaN, '5s' as never])
      expect(await codeOf(files.put('x', Buffer.from('a'), { expire_ms }))).to.equal('INVALID');
    expect(await codeOf(files.remove('x', { purge: 'no' as never }))).to.equal('INVALID');
  });
});
