/** Tests a Raft group's wall-clock timeline, which follows the clocks of a majority and never runs backwards. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { encodeTickEntry, encodeTimestampEntry } from '../../../../node/engine/log-entries.js';
import { RULES_V3, rowsVersionOf } from '../../../../node/engine/rules.js';
import { Tables } from '../../../../node/engine/tables/tables.js';
import { WallClockTimeline } from '../../../../node/engine/timeline.js';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import { createShardMachine } from '../../../../node/state-machine/create-machines.js';
import { positionAt, startMachine } from '../../../support/services/test-replica.js';

/** The wall-clock time at cluster time 0. */
const START_WALL_TIME = 1_700_000_000_000;
const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;

describe('mapping of cluster time to wall-clock dates in a Raft group', () => {
  let timeline: WallClockTimeline;
  let index: number;
  /** Cluster time of the last entry. */
  let lastEntryTime: number;
  /** Applies an entry that has no timestamp. */
  const applyPlainEntry = (time: number) => {
    index++;
    lastEntryTime = time;
  };
  const applyTimestamp = (time: number, wall: number, set = false) => {
    const before = lastEntryTime;
    applyPlainEntry(time);
    timeline.applyTimestamp(wall, set, before, { index, term: 1, time }, 0, NEWEST_ENTRY_VERSION);
  };

  beforeEach(() => {
    timeline = new WallClockTimeline(new Tables());
    index = 0;
    lastEntryTime = 0;
  });

  it('equals cluster time until the first timestamp entry, and continues from there without a jump', () => {
    expect([timeline.hasTimestamp, timeline.dateAt(500), timeline.clusterTimeOf(500)]).to.deep.equal([false, 500, 500]);
    applyTimestamp(1000, START_WALL_TIME);
    expect([timeline.hasTimestamp, timeline.dateAt(1000), timeline.dateAt(1500), timeline.lastJumpIndex]).to.deep.equal(
      [true, 1000, 1500, 0],
    );
  });

  it('includes cluster downtime, during which cluster time does not advance', () => {
    applyTimestamp(1000, START_WALL_TIME);
    applyTimestamp(1100, START_WALL_TIME + 8 * HOUR_MS);
    expect([timeline.dateAt(1100), timeline.lastJumpIndex]).to.deep.equal([1000 + 8 * HOUR_MS, 2]);
    expect(timeline.clusterTimeOf(timeline.dateAt(1100) + 50)).to.equal(1150);
  });

  it("falls back to the nodes' wall clocks if cluster time ran too fast and no log entry has used the later time", () => {
    applyTimestamp(0, START_WALL_TIME);
    applyTimestamp(21_000, START_WALL_TIME + 20_000);
    expect(timeline.dateAt(21_000)).to.equal(20_000);
  });

  it('slows down instead of going backwards if it is ahead of the wall clocks, until they catch up', () => {
    applyTimestamp(0, START_WALL_TIME);
    applyPlainEntry(10_000);
    applyTimestamp(10_000, START_WALL_TIME + 9000);
    expect([timeline.dateAt(10_000), timeline.dateAt(14_000)]).to.deep.equal([10_000, 13_200]);
    expect([timeline.dateAt(15_000), timeline.dateAt(16_000)], 'caught up').to.deep.equal([14_000, 15_000]);
    expect([13_200, 15_000].map((date) => timeline.clusterTimeOf(date))).to.deep.equal([14_000, 16_000]);
  });

  it('ignores a forward jump that is flagged as a clock correction, and any backward jump of more than an hour', () => {
    applyTimestamp(0, START_WALL_TIME);
    applyTimestamp(1000, START_WALL_TIME + 24 * HOUR_MS, true);
    expect(timeline.dateAt(1000)).to.equal(1000);
    applyPlainEntry(2000);
    applyTimestamp(2000, START_WALL_TIME - HOUR_MS);
    expect(timeline.dateAt(2000)).to.equal(2000);
    applyTimestamp(3000, START_WALL_TIME - HOUR_MS + 1000);
    expect(timeline.dateAt(3000)).to.equal(3000);
  });

  it('follows cluster time while the wall-clock time is unknown, and continues without a jump once it is known', () => {
    applyTimestamp(0, START_WALL_TIME);
    applyTimestamp(1000, 0);
    expect(timeline.dateAt(5000)).to.equal(5000);
    applyTimestamp(5000, START_WALL_TIME + HOUR_MS);
    expect(timeline.dateAt(5000), 'deadlines set while the time was unknown must not fire early').to.equal(5000);
    applyTimestamp(6000, START_WALL_TIME + 2 * HOUR_MS);
    expect(timeline.dateAt(6000)).to.equal(5000 + HOUR_MS);
  });

  it('predicts the wall-clock time of the next entry without changing its own state', () => {
    applyTimestamp(0, START_WALL_TIME);
    expect([timeline.previewDate(100, 0, START_WALL_TIME + HOUR_MS), timeline.previewDate(100, 0, 0)]).to.deep.equal([
      HOUR_MS,
      100,
    ]);
    expect(timeline.dateAt(100)).to.equal(100);
  });

  it('is monotonic for any clock readings, and converts a future wall-clock time to the exact cluster time', async () => {
    const wall = fc.oneof(
      fc.nat(4 * START_WALL_TIME),
      fc.integer({ min: START_WALL_TIME - 2 * HOUR_MS, max: START_WALL_TIME + 2 * HOUR_MS }),
    );
    const step = fc.record({ counted: fc.nat(HOUR_MS), wall: fc.option(wall), set: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(step), fc.nat(HOUR_MS), (steps, ahead) => {
        const subject = new WallClockTimeline(new Tables());
        let time = 0;
        let date = 0;
        steps.forEach(({ counted, wall: reading, set }, i) => {
          const before = time;
          time += counted;
          if (reading !== null)
            subject.applyTimestamp(reading, set, before, { index: i + 1, term: 1, time }, 0, NEWEST_ENTRY_VERSION);
          expect(subject.dateAt(time)).to.be.at.least(date + Math.floor(0.8 * counted));
          date = subject.dateAt(time);
          const when = subject.clusterTimeOf(date + ahead);
          expect(subject.dateAt(when)).to.be.at.least(date + ahead);
          if (when > time) expect(subject.dateAt(when - 1)).to.be.below(date + ahead);
        });
      }),
    );
  });

  it('matches real time exactly if the clocks are accurate', async () => {
    const step = fc.record({ stopped: fc.nat(HOUR_MS), counted: fc.nat(HOUR_MS) });
    await fc.assert(
      fc.property(fc.array(step), (steps) => {
        const subject = new WallClockTimeline(new Tables());
        let time = 0;
        let realTime = 0;
        subject.applyTimestamp(START_WALL_TIME, false, 0, { index: 1, term: 1, time }, 0, NEWEST_ENTRY_VERSION);
        steps.forEach(({ stopped, counted }, i) => {
          const before = time;
          time += counted;
          realTime += counted + stopped;
          subject.applyTimestamp(
            START_WALL_TIME + realTime,
            false,
            before,
            { index: i + 2, term: 1, time },
            0,
            NEWEST_ENTRY_VERSION,
          );
          expect(subject.dateAt(time)).to.equal(realTime);
        });
      }),
    );
  });

  it('never advances the date by more than the elapsed time if no timestamp errs by more than its uncertainty', async () => {
    const step = fc.record({ stopped: fc.nat(100_000), counted: fc.nat(100_000), slow: fc.nat(2), fast: fc.nat(2) });
    await fc.assert(
      fc.property(fc.array(step), fc.nat(30_000), (steps, unit) => {
        const subject = new WallClockTimeline(new Tables());
        let time = 0;
        let wall = START_WALL_TIME;
        subject.applyTimestamp(wall, false, 0, { index: 1, term: 1, time }, 0, NEWEST_ENTRY_VERSION);
        steps.forEach(({ stopped, counted, slow, fast }, i) => {
          const [before, date, spread] = [time, subject.dateAt(time), subject.uncertainty_ms];
          time += counted;
          wall += counted + stopped;
          subject.applyTimestamp(
            wall - slow * unit,
            false,
            before,
            { index: i + 2, term: 1, time },
            (slow + fast) * unit,
            NEWEST_ENTRY_VERSION,
          );
          expect(subject.dateAt(time) - date).to.be.within(counted + stopped - spread - slow * unit, counted + stopped);
        });
      }),
    );
  });

  it('advances the date at the pace of the slowest wall clock if cluster time runs faster than that clock', () => {
    timeline.applyTimestamp(START_WALL_TIME, false, 0, { index: 1, term: 1, time: 0 }, 2000, NEWEST_ENTRY_VERSION);
    timeline.applyTimestamp(
      START_WALL_TIME + HOUR_MS,
      false,
      0,
      { index: 2, term: 1, time: HOUR_MS + 3000 },
      5000,
      NEWEST_ENTRY_VERSION,
    );
    expect(timeline.dateAt(HOUR_MS + 3000)).to.equal(HOUR_MS);
  });

  it('restores the clock uncertainty from stored rows', () => {
    const tables = new Tables();
    createShardMachine('s0', tables).applyEntry(
      encodeTimestampEntry(START_WALL_TIME - 50_000, false, 50_000),
      positionAt(1),
    );
    const copy = createShardMachine('s0');
    for (const [key, value] of tables.rows()) copy.loadRow(key, value);
    copy.onRestored(0);
    copy.applyEntry(encodeTimestampEntry(START_WALL_TIME + 1000, false), positionAt(2, 1000));
    expect([copy.timeline.dateAt(1000), copy.timeline.uncertainty_ms]).to.deep.equal([1000, 0]);
  });

  it('is updated by timestamp entries in the state machine, and restored from stored rows', () => {
    const tables = new Tables();
    const machine = createShardMachine('s0', tables);
    const apply = (bytes: Buffer, time: number) => machine.applyEntry(bytes, positionAt(++index, time));
    apply(encodeTimestampEntry(START_WALL_TIME, false), 0);
    apply(encodeTimestampEntry(START_WALL_TIME + YEAR_MS, false), 10);
    apply(encodeTickEntry(), 20);
    expect(machine.timeline.dateAt(machine.time)).to.equal(YEAR_MS + 10);
    expect([machine.ignoredEntries, machine.rowsVersion]).to.deep.equal([0, rowsVersionOf(NEWEST_ENTRY_VERSION)]);
    const copy = createShardMachine('s0');
    for (const [key, value] of tables.rows()) copy.loadRow(key, value);
    copy.onRestored(machine.time);
    expect(copy.timeline.dateAt(30)).to.equal(YEAR_MS + 20);
  });

  it('is stored in the row format of release 0.2.0 under its rules', () => {
    expect(startMachine(createShardMachine('s0'), RULES_V3).rowsVersion).to.equal(4);
  });
});
