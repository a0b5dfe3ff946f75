/**
 * Tests `IndexTimeline`, which records when a log index reached each value. It keeps a few samples if idle, and one
 * second's worth under load.
 */
import { expect } from 'chai';
import { IndexTimeline } from '../../../../node/raft/index-timeline.js';

describe('timestamps of an increasing log index', () => {
  it('returns the time at which the log first reached a given index', () => {
    const timestamps = new IndexTimeline();
    timestamps.record(3, 10);
    timestamps.record(3, 11);
    timestamps.record(7, 20);
    expect([1, 3, 4, 7].map((value) => timestamps.timeOf(value))).to.deep.equal([10, 10, 20, 20]);
    expect(timestamps.timeOf(8)).to.equal(null);
  });

  it('returns null before anything is recorded', () => {
    expect(new IndexTimeline().timeOf(1)).to.equal(null);
  });

  it('discards the timestamps of truncated indexes, so that those indexes can be recorded again', () => {
    const timestamps = new IndexTimeline();
    for (const value of [1, 2, 3]) timestamps.record(value, value * 10);
    timestamps.truncate(2);
    expect(timestamps.timeOf(2)).to.equal(null);
    timestamps.record(2, 99);
    expect([timestamps.timeOf(1), timestamps.timeOf(2)]).to.deep.equal([10, 99]);
  });

  it('keeps the last second of timestamps for a busy log, and only the last few timestamps for a quiet log', () => {
    const busy = new IndexTimeline();
    const quiet = new IndexTimeline();
    for (let value = 1; value <= 1500; value++) {
      busy.record(value, value / 2);
      quiet.record(value, value * 2000);
    }
    expect(busy.timeOf(1)).to.equal(0.5);
    expect(quiet.timeOf(1500)).to.equal(3_000_000);
    expect(quiet.timeOf(1400), 'dropped long ago').to.equal(null);
  });

  it('returns null for an index whose timestamp may have been discarded', () => {
    const timestamps = new IndexTimeline();
    for (let value = 1; value <= 33; value++) timestamps.record(value * 10, value * 2000);
    expect(timestamps.timeOf(15), 'directly after the discarded row').to.equal(null);
    expect(timestamps.timeOf(25)).to.equal(6000);
  });
});
