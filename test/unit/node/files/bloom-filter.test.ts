/**
 * Tests the filters that protect file chunks from garbage collection. They allow false positives, but no false
 * negatives.
 */
import { expect } from 'chai';
import { BloomFilter } from '../../../../node/files/bloom-filter.js';
import { GracePeriods } from '../../../../node/files/grace-periods.js';
import { hashToString } from '../../../../node/services/files/rows.js';
import { hashOfText } from '../../../support/services/file-group.js';

const chunkHashes = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => hashToString(hashOfText(`${from + i}`)));

describe('Bloom filters of chunk hashes', () => {
  it('contains every added chunk and has few false positives, which differ between differently seeded filters', () => {
    const falsePositives = [0, 3].map((from) => {
      const filter = new BloomFilter(1 << 13, from);
      for (const chunk of chunkHashes(0, 1000)) filter.add(chunk);
      expect(chunkHashes(0, 1000).every((chunk) => filter.has(chunk))).to.equal(true);
      return chunkHashes(1000, 11_000).filter((chunk) => filter.has(chunk));
    });
    const [first = [], second = []] = falsePositives;
    expect([first.length < 500, second.length < 500]).to.deep.equal([true, true]);
    expect(first.filter((chunk) => second.includes(chunk)).length).to.be.below(50);
  });

  it('keeps a chunk protected from garbage collection for the grace period after its last use', () => {
    const gracePeriods = new GracePeriods(3000);
    const [a = '', b = ''] = chunkHashes(0, 2);
    for (let time = 500; time < 20_000; time += 100) {
      if (time === 500 || time === 2900) gracePeriods.touch(a, time);
      if (time === 1500) gracePeriods.touch(b, time);
      gracePeriods.touch('f'.repeat(32), time);
      if (time < 5900) expect(gracePeriods.isInGracePeriod(a, time), `a at ${time}`).to.equal(true);
      if (time >= 1500 && time < 4500) expect(gracePeriods.isInGracePeriod(b, time), `b at ${time}`).to.equal(true);
    }
    expect([gracePeriods.isInGracePeriod(a, 20_000), gracePeriods.isInGracePeriod(b, 20_000)]).to.deep.equal([
      false,
      false,
    ]);
    expect(gracePeriods.isInGracePeriod('f'.repeat(32), 30_000), 'expires even if no chunk was used later').to.equal(
      false,
    );
  });
});
