/** Tests when a leader logs the wall-clock time, and what the timestamp entry contains. */
import { expect } from 'chai';
import { decodeEntry } from '../../../../../node/engine/log-entries.js';
import { TimestampProposer } from '../../../../../node/replication/replicas/timestamp-proposer.js';

const WALL_TIME_MS = 1_700_000_000_000;

describe('timestamp proposer', () => {
  let proposer: TimestampProposer;
  const observe = (wall: number, uncertainty_ms = 0) => proposer.sample(1, { wall, uncertainty_ms, time: 0 }, 0);

  beforeEach(() => {
    proposer = new TimestampProposer();
  });

  it('detects a clock step if the clocks jump forward by a second', () => {
    observe(WALL_TIME_MS);
    observe(WALL_TIME_MS + 1000);
    expect(proposer.hasClockJumped).to.equal(true);
  });

  it('detects no clock step if the time moves within the uncertainty range', () => {
    observe(WALL_TIME_MS - 50_000, 50_000);
    observe(WALL_TIME_MS);
    expect(proposer.hasClockJumped).to.equal(false);
  });

  it('requests a timestamp entry before the next batch even if only the clock uncertainty has changed', () => {
    proposer.onProposed(observe(WALL_TIME_MS));
    expect([
      proposer.isEntryNeeded(observe(WALL_TIME_MS)),
      proposer.isEntryNeeded(observe(WALL_TIME_MS, 2000)),
    ]).to.deep.equal([false, true]);
  });

  it('requests an immediate entry only if the clock uncertainty is smaller than the logged uncertainty', () => {
    observe(WALL_TIME_MS, 5000);
    expect([0, 5000, 50_000].map((logged) => proposer.isUrgent(logged))).to.deep.equal([false, false, true]);
  });

  it('keeps the last clock uncertainty while the clocks disagree', () => {
    observe(WALL_TIME_MS, 5000);
    expect(observe(0)).to.deep.equal({ wall: WALL_TIME_MS, uncertainty_ms: 5000, time: 0 });
  });

  it('logs the uncertainty of the wall-clock time', () => {
    expect(decodeEntry(proposer.encodeEntry(observe(WALL_TIME_MS, 5000)))).to.deep.equal({
      kind: 'date',
      wall: WALL_TIME_MS,
      isClockReset: false,
      spread: 5000,
    });
  });
});
