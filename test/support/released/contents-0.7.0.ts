/** The expected contents of release 0.7.0: those of 0.6.0, and keys that caches held when all nodes were killed. */
import { expect } from 'chai';
import { ConcordKeyvStore } from '../../../protocol/client/adapters/keyv.js';
import type { ReleasedCluster } from './clusters.js';
import { testArchiveOfRelease060, testBackupOfRelease060 } from './contents-0.6.0.js';

const KEY_NUMBERS = Array.from({ length: 60 }, (_, n) => n);

export function testArchiveOfRelease070(released: ReleasedCluster): void {
  testArchiveOfRelease060(released);
  testCachedKeys(released);
}

export function testBackupOfRelease070(released: ReleasedCluster): void {
  testBackupOfRelease060(released);
  testCachedKeys(released);
}

function testCachedKeys(released: ReleasedCluster): void {
  it('preserves the values and expiry of keys that caches owned or shared', async () => {
    const cache = released.cluster.cache();
    expect(await Promise.all(KEY_NUMBERS.map((n) => cache.get(`line:${n}`)))).to.deep.equal(KEY_NUMBERS);
    const ttls = await Promise.all(KEY_NUMBERS.map((n) => cache.ttl(`line:${n}`)));
    expect(ttls.map(Number.isFinite)).to.deep.equal(KEY_NUMBERS.map((n) => n % 2 === 1));
  });

  it('increments absent keys whose lines caches held', async () => {
    const values = await Promise.all(KEY_NUMBERS.map((n) => released.cluster.cache().increment(`absent:${n}`)));
    expect(values).to.deep.equal(KEY_NUMBERS.map(() => 1));
  });

  it('preserves a value of the Keyv store', async () => {
    expect(await new ConcordKeyvStore(released.cluster).get('page')).to.equal('text');
  });
}
