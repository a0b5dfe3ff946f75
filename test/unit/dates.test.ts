/** The line of dates of a group: what the clocks of a majority say moves it, and it never runs backwards. */
import { expect } from 'chai';
import fc from 'fast-check';
import { WallClockTimeline } from '../../node/services/dates.js';
import { encodeTickEntry, encodeTimestampEntry } from '../../node/services/entry.js';
import { createShardMachine } from '../../node/services/machines.js';
import { Tables } from '../../node/services/tables.js';

/** A wall clock shows this when counted time is 0. */
const EPOCH = 1_700_000_000_000;
const HOUR = 3_600_000;
const YEAR = 365 * 24 * HOUR;

describe('wall-clock timeline of a Raft group', () => {
  let dates: WallClockTimeline;
  let index: number;
  /** Counted time of the last entry. */
  let last: number;
  /** An entry that tells nothing of clocks. */
  const pass = (time: number) => {
    index++;
    last = time;
  };
  const tell = (time: number, wall: number, set = false) => {
    const before = last;
    pass(time);
    dates.applyTimestamp(wall, set, before, { index, term: 1, time });
  };

  beforeEach(() => {
    dates = new WallClockTimeline(new Tables());
    index = 0;
    last = 0;
  });

  it('equals cluster time until the first timestamp entry, and continues from there without a jump', () => {
    expect([dates.hasTimestamp, dates.dateAt(500), dates.clusterTimeOf(500)]).to.deep.equal([false, 500, 500]);
    tell(1000, EPOCH);
    expect([dates.hasTimestamp, dates.dateAt(1000), dates.dateAt(1500), dates.lastJump]).to.deep.equal([
      true,
      1000,
      1500,
      0,
    ]);
  });

  it('includes cluster downtime, during which cluster time does not advance', () => {
    tell(1000, EPOCH);
    tell(1100, EPOCH + 8 * HOUR);
    expect([dates.dateAt(1100), dates.lastJump]).to.deep.equal([1000 + 8 * HOUR, 2]);
    expect(dates.clusterTimeOf(dates.dateAt(1100) + 50)).to.equal(1150);
  });

  it('follows the wall clocks if cluster time ran too fast and no entry has used the later time', () => {
    tell(0, EPOCH);
    tell(21_000, EPOCH + 20_000);
    expect(dates.dateAt(21_000)).to.equal(20_000);
  });

  it('slows down instead of going backwards if it is ahead of the wall clocks, until they catch up', () => {
    tell(0, EPOCH);
    pass(10_000);
    tell(10_000, EPOCH + 9000);
    expect([dates.dateAt(10_000), dates.dateAt(14_000)]).to.deep.equal([10_000, 13_200]);
    expect([dates.dateAt(15_000), dates.dateAt(16_000)], 'caught up').to.deep.equal([14_000, 15_000]);
    expect([13_200, 15_000].map((date) => dates.clusterTimeOf(date))).to.deep.equal([14_000, 16_000]);
  });

  it('ignores a forward clock step that is flagged as one, and any backward step of more than an hour', () => {
    tell(0, EPOCH);
    tell(1000, EPOCH + 24 * HOUR, true);
    expect(dates.dateAt(1000)).to.equal(1000);
    pass(2000);
    tell(2000, EPOCH - HOUR);
    expect(dates.dateAt(2000)).to.equal(2000);
    tell(3000, EPOCH - HOUR + 1000);
    expect(dates.dateAt(3000)).to.equal(3000);
  });

  it('follows cluster time while the wall-clock time is unknown, and continues without a jump once it is known', () => {
    tell(0, EPOCH);
    tell(1000, 0);
    expect(dates.dateAt(5000)).to.equal(5000);
    tell(5000, EPOCH + HOUR);
    expect(dates.dateAt(5000), 'deadlines set while the time was unknown must not fire early').to.equal(5000);
    tell(6000, EPOCH + 2 * HOUR);
    expect(dates.dateAt(6000)).to.equal(5000 + HOUR);
  });

  it('predicts the wall-clock time of the next entry without changing its own state', () => {
    tell(0, EPOCH);
    expect([dates.previewDate(100, 0, EPOCH + HOUR), dates.previewDate(100, 0, 0)]).to.deep.equal([HOUR, 100]);
    expect(dates.dateAt(100)).to.equal(100);
  });

  it('is monotonic for any clock readings, and converts a future wall-clock time to the exact cluster time', () => {
    const wall = fc.oneof(fc.nat(4 * EPOCH), fc.integer({ min: EPOCH - 2 * HOUR, max: EPOCH + 2 * HOUR }));
    const step = fc.record({ counted: fc.nat(HOUR), wall: fc.option(wall), set: fc.boolean() });
    fc.assert(
      fc.property(fc.array(step), fc.nat(HOUR), (steps, ahead) => {
        const line = new WallClockTimeline(new Tables());
        let time = 0;
        let date = 0;
        steps.forEach(({ counted, wall: told, set }, i) => {
          const before = time;
          time += counted;
          if (told !== null) line.applyTimestamp(told, set, before, { index: i + 1, term: 1, time });
          expect(line.dateAt(time)).to.be.at.least(date + Math.floor(0.8 * counted));
          date = line.dateAt(time);
          const when = line.clusterTimeOf(date + ahead);
          expect(line.dateAt(when)).to.be.at.least(date + ahead);
          if (when > time) expect(line.dateAt(when - 1)).to.be.below(date + ahead);
        });
      }),
    );
  });

  it('matches real time exactly if the clocks are accurate', () => {
    const step = fc.record({ stopped: fc.nat(HOUR), counted: fc.nat(HOUR) });
    fc.assert(
      fc.property(fc.array(step), (steps) => {
        const line = new WallClockTimeline(new Tables());
        let time = 0;
        let truth = 0;
        line.applyTimestamp(EPOCH, false, 0, { index: 1, term: 1, time });
        steps.forEach(({ stopped, counted }, i) => {
          const before = time;
          time += counted;
          truth += counted + stopped;
          line.applyTimestamp(EPOCH + truth, false, before, { index: i + 2, term: 1, time });
          expect(line.dateAt(time)).to.equal(truth);
        });
      }),
    );
  });

  it("never advances faster than real time if real time is within each entry's uncertainty range", () => {
    const step = fc.record({ stopped: fc.nat(100_000), counted: fc.nat(100_000), slow: fc.nat(2), fast: fc.nat(2) });
    fc.assert(
      fc.property(fc.array(step), fc.nat(30_000), (steps, unit) => {
        const line = new WallClockTimeline(new Tables());
        let time = 0;
        let wall = EPOCH;
        line.applyTimestamp(wall, false, 0, { index: 1, term: 1, time });
        steps.forEach(({ stopped, counted, slow, fast }, i) => {
          const [before, date, spread] = [time, line.dateAt(time), line.spread];
          time += counted;
          wall += counted + stopped;
          line.applyTimestamp(wall - slow * unit, false, before, { index: i + 2, term: 1, time }, (slow + fast) * unit);
          expect(line.dateAt(time) - date).to.be.within(counted + stopped - spread - slow * unit, counted + stopped);
        });
      }),
    );
  });

  it('follows the slower clock if a faster clock drives cluster time', () => {
    dates.applyTimestamp(EPOCH, false, 0, { index: 1, term: 1, time: 0 }, 2000);
    dates.applyTimestamp(EPOCH + HOUR, false, 0, { index: 2, term: 1, time: HOUR + 3000 }, 5000);
    expect(dates.dateAt(HOUR + 3000)).to.equal(HOUR);
  });

  it('restores the clock uncertainty from stored rows', () => {
    const tables = new Tables();
    createShardMachine('s0', tables).applyEntry(encodeTimestampEntry(EPOCH - 50_000, false, 50_000), {
      index: 1,
      term: 1,
      time: 0,
      version: 4,
    });
    const copy = createShardMachine('s0');
    for (const [key, value] of tables.rows()) copy.loadRow(key, value);
    copy.onRestored(0);
    copy.applyEntry(encodeTimestampEntry(EPOCH + 1000, false), { index: 2, term: 1, time: 1000, version: 4 });
    expect([copy.timeline.dateAt(1000), copy.timeline.spread]).to.deep.equal([1000, 0]);
  });

  it('is updated by timestamp entries in the state machine, and restored from stored rows', () => {
    const tables = new Tables();
    const machine = createShardMachine('s0', tables);
    const apply = (bytes: Buffer, time: number) => machine.applyEntry(bytes, { index: ++index, term: 1, time });
    apply(encodeTimestampEntry(EPOCH, false), 0);
    apply(encodeTimestampEntry(EPOCH + YEAR, false), 10);
    apply(encodeTickEntry(), 20);
    expect(machine.timeline.dateAt(machine.time)).to.equal(YEAR + 10);
    expect([machine.ignoredEntries, machine.rowsVersion]).to.deep.equal([0, 4]);
    const copy = createShardMachine('s0');
    for (const [key, value] of tables.rows()) copy.loadRow(key, value);
    copy.onRestored(machine.time);
    expect(copy.timeline.dateAt(30)).to.equal(YEAR + 20);
  });
});
