/** Tests the verdict on a run of many simulator seeds. */
import { expect } from 'chai';
import { maxInconclusive } from '../../simulation/seeds/tally.js';

describe('a run of the simulator', () => {
  it('tolerates inconclusive seeds up to 2 % and two more', () => {
    expect([10, 20, 100, 200, 1000].map(maxInconclusive)).to.deep.equal([2, 2, 4, 6, 22]);
  });

  it('tolerates inconclusive seeds only up to a fifth of a small run', () => {
    expect([1, 4, 5, 9].map(maxInconclusive)).to.deep.equal([0, 0, 1, 1]);
  });
});
