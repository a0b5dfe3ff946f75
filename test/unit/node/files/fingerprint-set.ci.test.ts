import { expect } from 'chai';
import { hashChunk } from '../../../../node/files/chunks.js';
import { FingerprintSet } from '../../../../node/files/fingerprint-set.js';

describe('a set of chunk fingerprints', () => {
  it('has all of 100,000 added chunks after its tables have grown, and none of 100,000 others', () => {
    const chunks = Array.from({ length: 200_000 }, (_, i) => hashChunk(Buffer.from(`${i}`)));
    const set = new FingerprintSet();
    for (const [i, chunk] of chunks.entries()) if (i % 2 === 0) set.add(chunk);
    expect(chunks.filter((chunk, i) => set.has(chunk) !== (i % 2 === 0)).length).to.equal(0);
  });

  it('has a chunk whose hash begins with zeros only after it was added', () => {
    const [set, zeros] = [new FingerprintSet(), '\0'.repeat(32)];
    set.add(`\0\0${'a'.repeat(30)}`);
    expect(set.has(zeros)).to.equal(false);
    set.add(zeros);
    expect(set.has(zeros)).to.equal(true);
  });
});
