/** When a number that grows came to each value: kept in few rows while little happens, and for a second while much does. */
import { expect } from 'chai';
import { Steps } from '../../node/raft/steps.js';

describe('timestamps of an increasing log index', () => {
  it('returns the time at which a value was first reached', () => {
    const steps = new Steps();
    steps.note(3, 10);
    steps.note(3, 11);
    steps.note(7, 20);
    expect([1, 3, 4, 7].map((value) => steps.at(value))).to.deep.equal([10, 10, 20, 20]);
    expect(steps.at(8)).to.equal(null);
  });

  it('returns null before anything is recorded', () => {
    expect(new Steps().at(1)).to.equal(null);
  });

  it('discards truncated values, so that they can be recorded again', () => {
    const steps = new Steps();
    for (const value of [1, 2, 3]) steps.note(value, value * 10);
    steps.cut(2);
    expect(steps.at(2)).to.equal(null);
    steps.note(2, 99);
    expect([steps.at(1), steps.at(2)]).to.deep.equal([10, 99]);
  });

  it('keeps a full second of a busy log, and only the last rows of a quiet log', () => {
    const busy = new Steps();
    const quiet = new Steps();
    for (let value = 1; value <= 1500; value++) {
      busy.note(value, value / 2);
      quiet.note(value, value * 2000);
    }
    expect(busy.at(1)).to.equal(0.5);
    expect(quiet.at(1500)).to.equal(3_000_000);
    expect(quiet.at(1400), 'dropped long ago').to.equal(null);
  });

  it('returns null if the value may have been reached in a discarded row', () => {
    const steps = new Steps();
    for (let value = 1; value <= 33; value++) steps.note(value * 10, value * 2000);
    expect(steps.at(15), 'directly after the discarded row').to.equal(null);
    expect(steps.at(25)).to.equal(6000);
  });
});
