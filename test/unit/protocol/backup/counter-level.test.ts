/** Tests the numbers with which restored data continues. */
import { expect } from 'chai';
import { counterLevelAt, RESTORE_COUNTER_OFFSET, raiseCounter } from '../../../../protocol/backup/counter-level.js';

const DAY_MS = 86_400_000;
const MONDAY = Date.UTC(2027, 0, 4);
const restoreAt = (wall: number, counter: number) => raiseCounter(counter, counterLevelAt(wall));

describe('a counter after a restore', () => {
  it('exceeds what an earlier restore has issued since, even if its backup is older', () => {
    expect(restoreAt(MONDAY + 1000, 5)).to.be.above(restoreAt(MONDAY, 1e9) + 50_000);
  });

  it('exceeds the counters of a cluster that was restored from a backup of a restored cluster', () => {
    const second = restoreAt(MONDAY + DAY_MS, restoreAt(MONDAY, 5) + 1000);
    expect(restoreAt(MONDAY + DAY_MS + 1000, 5)).to.be.above(second);
  });

  for (const [clock, wall] of Object.entries({ unset: 5000, behind: MONDAY - DAY_MS, 'far ahead': Date.UTC(2300, 0) }))
    it(`jumps, differs between restores and fits a log index if the clock is ${clock}`, () => {
      const counter = restoreAt(MONDAY, 5);
      expect(restoreAt(wall, counter)).to.be.within(counter + RESTORE_COUNTER_OFFSET, 2 ** 47);
      expect(restoreAt(wall + 1000, counter)).to.be.above(restoreAt(wall, counter));
      expect(restoreAt(wall, 5)).to.be.at.least(RESTORE_COUNTER_OFFSET);
    });
});
