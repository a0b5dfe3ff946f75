/** Tests the collection of a lock's holds. */
import { expect } from 'chai';
import { withHold } from '../../../../../node/services/locks/holds.js';

describe('holds of a lock', () => {
  it('returns the same pages as an array if the holds span several row blocks', () => {
    const all = Array.from({ length: 2000 }, (_, number) => ({ owner: { session: 1, number } }));
    const last = { owner: { session: 2, number: 0 } };
    const holds = withHold([...all], last);
    for (const start of [0, 12, 511, 512, 1900, 2001, 5000])
      expect(holds.slice(start, start + 500)).to.deep.equal([...all, last].slice(start, start + 500));
  });
});
