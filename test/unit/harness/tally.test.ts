/** Tests the verdict on a run of many simulator seeds. */
import { expect } from 'chai';
import { hasTooManyInconclusive } from '../../simulation/seeds/tally.js';

describe('a run of the simulator', () => {
  it('tolerates up to a fifth of inconclusive seeds', () => {
    expect([4, 5].map((count) => hasTooManyInconclusive({ seeds: 20, void: count }))).to.deep.equal([false, true]);
  });
});
