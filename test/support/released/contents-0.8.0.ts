/** The expected contents of the data directories and the backup of release 0.8.0. */
import { text } from 'node:stream/consumers';
import { expect } from 'chai';
import type { ReleasedCluster } from './clusters.js';

const PAGE_NUMBERS = Array.from({ length: 40 }, (_, n) => n);
/** These files have one version. `site/0.txt` has two. */
const SITE_NUMBERS = Array.from({ length: 29 }, (_, n) => n + 1);

/** Avoids `equal`, whose failure would print both texts. */
function expectLargeText(actual: unknown, letter: string): void {
  expect(actual === letter.repeat(1_300_000), `1,300,000 times "${letter}"`).to.equal(true);
}

export function testContentsOfRelease080(released: ReleasedCluster): void {
  it('preserves a job body that is stored in chunks', async () => {
    const job = await released.cluster.queue<{ text: string }>('large').dequeue();
    expectLargeText(job?.body.text, 'a');
  });

  it('preserves a job result that is stored in chunks', async () => {
    const job = await released.cluster.queue('large-result').get({ key: 'one' });
    expectLargeText(job?.result, 'b');
  });

  it('preserves evictable keys', async () => {
    const cache = released.cluster.cache();
    expect(await Promise.all(PAGE_NUMBERS.map((n) => cache.get(`page:${n}`)))).to.deep.equal(PAGE_NUMBERS);
  });

  it('preserves a value that getOrSet() has loaded', async () => {
    expect(await released.cluster.cache().getOrSet('loaded', async () => 'second load')).to.equal('row');
  });

  it('takes over a load of getOrSet() that never finished', async () => {
    expect(await released.cluster.cache().getOrSet('loading', async () => 'second load')).to.equal('second load');
  });

  it('issues a fencing token above that of a stored write', async () => {
    const { cluster } = released;
    const built = (await cluster.cache().get('built')) as { value: number; token: number };
    expect(built.value).to.equal(2);
    expect(await cluster.withLock('build', ({ token }) => token)).to.be.above(built.token);
  });

  it("preserves a semaphore's permits", async () => {
    const semaphore = released.cluster.semaphore('pool');
    await (await semaphore.acquire(3)).release();
    expect((await released.cluster.read('sem.find', ['pool'])).value).to.deep.equal([3, 3, [], 0]);
  });

  it('preserves the content and metadata of small files', async () => {
    const { files } = released.cluster;
    for (const n of SITE_NUMBERS) {
      expect(await text(files.get(`site/${n}.txt`))).to.equal(`page ${n}`);
      expect((await files.stat(`site/${n}.txt`))?.metadata).to.include({ n: `${n}` });
    }
  });

  it('preserves an earlier version of a file', async () => {
    const { files } = released.cluster;
    const [, previous] = await files.versions('site/0.txt');
    expect(await text(files.get('site/0.txt', { version: previous?.version ?? -1 }))).to.equal('page 0');
  });

  it('preserves an empty file and a file of several chunks', async () => {
    const { files } = released.cluster;
    expect(await text(files.get('empty'))).to.equal('');
    expectLargeText(await text(files.get('video')), 'c');
  });
}
