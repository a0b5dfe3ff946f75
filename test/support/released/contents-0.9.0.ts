/** The expected contents of the data directories and the backup of release 0.9.0. */
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { NodeState } from '../../../protocol/schema/node-state.js';
import type { ReleasedCluster } from './clusters.js';

const TEN_YEARS_MS = 3650 * 86_400_000;
const ORDER_KEYS = Array.from({ length: 20 }, (_, n) => `order:${n}`);

export function testContentsOfRelease090(released: ReleasedCluster): void {
  it("preserves a file's expiry, metadata and content", async () => {
    const { files } = released.cluster;
    const file = await files.stat('exports/late.csv');
    expect((file?.expires_at ?? 0) - (file?.modified_at ?? 0)).to.equal(TEN_YEARS_MS);
    expect(file?.metadata).to.include({ owner: 'ada' });
    expect(await text(files.get('exports/late.csv'))).to.equal('late');
  });

  it('preserves a file that shares its bytes with a purged file', async () => {
    expect(await text(released.cluster.files.get('docs/twin'))).to.equal('shared bytes');
  });

  it('lists neither a purged nor a removed file', async () => {
    const { files } = released.cluster;
    expect(await files.versions('docs/purged')).to.deep.equal([]);
    const paths: string[] = [];
    for await (const { path } of files.list('docs/')) paths.push(path);
    expect(paths).to.deep.equal(['docs/twin']);
  });

  it('issues fencing tokens above those of stored writes', async () => {
    const { cluster } = released;
    for (const key of ORDER_KEYS) {
      const stored = (await cluster.cache().get(key)) as number;
      expect(await cluster.withLock(key, ({ token }) => token), key).to.be.above(stored);
    }
  });

  it('grants a permit of a semaphore that has no stored limit', async () => {
    await (await released.cluster.semaphore('exports:ada').acquire(1, { limit: 2 })).release();
  });

  it('preserves the messages of a queue in order', async () => {
    const queue = released.cluster.queue('mail');
    for (const body of [1, 2, 3]) expect((await queue.dequeue())?.body).to.equal(body);
  });

  it("preserves a key's value", async () => {
    expect(await released.cluster.cache().get('city')).to.equal('Bodø');
  });
}

/** Only the data directories have the cluster map, which a restore replaces. */
export function testArchiveOfRelease090(released: ReleasedCluster): void {
  testContentsOfRelease090(released);

  it('keeps a node drained', async () => {
    const { members } = (await released.cluster.admin('status', {})).value as NodeState;
    expect(members.filter(({ avoided }) => avoided?.drained).map(({ id }) => id)).to.deep.equal(['n3']);
  });
}
