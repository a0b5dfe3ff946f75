/**
 * Tests log recovery with checkpoints and snapshots. The log must continue the checkpoint without a gap or be
 * discarded, and missing entries are always reported.
 */
import { expect } from 'chai';
import { entryBatch, LogFixture, summarizeRecovery, vote } from '../../../support/storage/log-fixture.js';

describe('write-ahead log recovery after a checkpoint', () => {
  let fixture: LogFixture;
  beforeEach(() => {
    fixture = new LogFixture(4096).open();
  });

  const setCheckpoint = (group: string, index: number, term = 1) => {
    fixture.checkpoints.set(group, { index, term });
    return fixture;
  };
  const appendMany = (group: string, first: number, count: number) => {
    for (let i = first; i < first + count; i++) fixture.append([entryBatch(group, i, 1, { fill: 1300 })]);
  };
  /** Simulates a power failure, and returns a summary of the recovered log of Raft group `c`. */
  const recover = () => {
    fixture.crash().open();
    return summarizeRecovery(fixture.recovered)['c']?.replace('term 0 for , ', '');
  };
  /** Recovers twice, and asserts that both recoveries give the same result. */
  const recoverTwice = () => {
    const first = recover();
    expect(recover()).to.equal(first);
    return first;
  };
  const EMPTY_LOG_SUMMARY = 'term 0 for ,';

  it('recovers only the entries after the checkpoint', () => {
    fixture.append([entryBatch('c', 1, 4)]);
    fixture.append([entryBatch('c', 5, 2)]);
    setCheckpoint('c', 4);
    expect(recoverTwice()).to.equal('5-6');
    setCheckpoint('c', 6);
    expect(recoverTwice()).to.equal(EMPTY_LOG_SUMMARY);
    fixture.append([entryBatch('c', 7)]);
    expect(recoverTwice()).to.equal('7-7');
  });

  it('resumes in the middle of an entry batch, whose bytes stay at the same location', () => {
    const [location] = fixture.append([entryBatch('c', 1, 9, { term: 3 })]);
    setCheckpoint('c', 5, 3).crash().open();
    expect(fixture.recovered.get('c')?.batches).to.deep.equal([{ group: 'c', first: 6, count: 4, term: 3, location }]);
    if (location) expect(fixture.read(location)).to.deep.equal(entryBatch('c', 1, 9, { term: 3 }).bytes);
  });

  it('trims an entry batch both at the checkpoint and where a later batch overwrites it', () => {
    fixture.append([entryBatch('c', 1, 9)]);
    fixture.append([entryBatch('c', 7, 3, { term: 2 })]);
    setCheckpoint('c', 5);
    expect(recoverTwice()).to.equal('6-6 7-9');
  });

  it('recovers the right entries if entries before the checkpoint index were overwritten', () => {
    fixture.append([entryBatch('c', 1, 9, { term: 1 })]);
    fixture.append([entryBatch('c', 3, 2, { term: 2 })]);
    fixture.append([entryBatch('c', 5, 3, { term: 3 })]);
    for (const [index, term, remaining] of [
      [2, 1, '3-4 5-7'],
      [4, 2, '5-7'],
      [6, 3, '7-7'],
    ] as const) {
      setCheckpoint('c', index, term);
      expect(recoverTwice()).to.equal(remaining);
    }
  });

  describe('with a log that does not match the checkpoint', () => {
    for (const [name, index, term] of [
      ['if it ends before the checkpoint', 12, 1],
      ['if it ends at the checkpoint with another term', 9, 2],
      ['if it has another term at the checkpoint index', 5, 2],
    ] as const)
      it(`discards the Raft group's log permanently ${name}`, () => {
        fixture.append([entryBatch('c', 1, 9)], [vote('c', 1, 'n1')]);
        fixture.append([entryBatch('s0', 1, 2)]);
        setCheckpoint('c', index, term);
        expect(recoverTwice()).to.equal('term 1 for n1,');
        expect(summarizeRecovery(fixture.recovered)['s0']).to.equal('term 0 for , 1-2');
        fixture.append([entryBatch('c', index + 1, 2, { term: 5 })]);
        expect(recoverTwice()).to.equal(`term 1 for n1, ${index + 1}-${index + 2}`);
        // The discarded entries also stay discarded once the new entries extend past the old log's end.
        fixture.append([entryBatch('c', index + 3, 9, { term: 5 })]);
        expect(recoverTwice()).to.equal(`term 1 for n1, ${index + 1}-${index + 2} ${index + 3}-${index + 11}`);
      });

    it('discards the old log only once, and keeps the entries appended afterwards', () => {
      fixture.append([entryBatch('c', 1, 9)]);
      setCheckpoint('c', 5, 2).crash().open();
      for (let index = 6; index <= 8; index++) fixture.append([entryBatch('c', index, 1, { term: index })]);
      setCheckpoint('c', 8, 8).log.release('c', 8);
      for (let index = 9; index <= 11; index++) fixture.append([entryBatch('c', index, 1, { term: 9 })]);
      expect(recoverTwice()).to.equal('9-9 10-10 11-11');
    });

    it('fails to open with an older checkpoint once an append has recorded that the log was discarded', () => {
      fixture.append([entryBatch('c', 1, 9)]);
      setCheckpoint('c', 12).crash().open();
      fixture.append([entryBatch('c', 13)]);
      setCheckpoint('c', 9);
      expect(fixture.crash().expectOpenError().message).to.match(/entries of c from 10 to 12 are missing/);
    });

    it('never recovers a discarded entry after a power failure at any step of the next append', () => {
      for (let steps = 0; steps < 12; steps++)
        for (const seed of [1, 2, 3]) {
          fixture = new LogFixture(4096).open();
          fixture.append([entryBatch('c', 1, 9, { fill: 2900 })]);
          setCheckpoint('c', 5, 2).crash().open();
          const entryBatches = [entryBatch('c', 6, 1, { term: 2, fill: 900 })];
          fixture.log.append({ hardStates: [], starts: [], entryBatches }, () => {});
          for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
          fixture.crash({ seed }).open();
          const remaining = fixture.recovered.get('c')?.batches.map(({ first, term }) => `${first} of term ${term}`);
          expect(remaining?.join()).to.be.oneOf(['', '6 of term 2']);
        }
    });
  });

  describe('with a start record (which marks where the log continues after a snapshot)', () => {
    it("keeps the later entries if the start record's index and term match the log", () => {
      fixture.append([entryBatch('c', 1, 9)]);
      setCheckpoint('c', 5).append([], [], [{ group: 'c', index: 5, term: 1 }]);
      expect(recoverTwice()).to.equal('6-9');
      fixture.append([entryBatch('c', 10)]);
      expect(recoverTwice()).to.equal('6-9 10-10');
    });

    it('keeps the entries after the start record even if earlier entries were released for compaction', () => {
      fixture.append([entryBatch('c', 1, 9)]);
      fixture.log.release('c', 3);
      setCheckpoint('c', 5).append([], [], [{ group: 'c', index: 5, term: 1 }]);
      expect(recoverTwice()).to.equal('6-9');
    });

    it('discards nothing if the start record is repeated', () => {
      for (let i = 0; i < 2; i++) {
        setCheckpoint('c', 5).append([], [], [{ group: 'c', index: 5, term: 1 }]);
        if (i === 0) fixture.append([entryBatch('c', 6, 4)]);
      }
      expect(recoverTwice()).to.equal('6-9');
    });

    it("discards the whole log if the start record's entry is missing or has another term", () => {
      for (const [index, term] of [
        [5, 2],
        [9, 2],
        [20, 1],
      ] as const) {
        fixture = new LogFixture(4096).open();
        fixture.append([entryBatch('c', 1, 9)]);
        setCheckpoint('c', index, term).append(
          [entryBatch('c', index + 1, 2, { term: 3 })],
          [],
          [{ group: 'c', index, term }],
        );
        expect(recoverTwice()).to.equal(`${index + 1}-${index + 2}`);
        setCheckpoint('c', index + 1, 3);
        expect(recoverTwice()).to.equal(`${index + 2}-${index + 2}`);
      }
    });

    it("compares the start record's term with the entry batch that last overwrote its index", () => {
      for (const [index, term, isKept] of [
        [2, 1, true],
        [3, 1, false],
        [3, 2, true],
        [5, 2, true],
        [6, 2, false],
        [6, 3, true],
      ] as const) {
        fixture = new LogFixture(4096).open();
        fixture.append([entryBatch('c', 1, 9, { term: 1 })]);
        fixture.append([entryBatch('c', 3, 2, { term: 2 }), entryBatch('c', 5, 1, { term: 2 })]);
        fixture.append([entryBatch('c', 6, 4, { term: 3 })]);
        fixture.crash().open();
        setCheckpoint('c', index, term).append([], [], [{ group: 'c', index, term }]);
        expect(recoverTwice() === EMPTY_LOG_SUMMARY, `${index} of term ${term}`).to.equal(!isKept);
      }
    });

    it('applies a start record before the entries of its write batch, and handles consecutive start records', () => {
      fixture.append([entryBatch('c', 1, 3)]);
      fixture.append([entryBatch('c', 11, 2, { term: 2 })], [], [{ group: 'c', index: 10, term: 2 }]);
      fixture.append([entryBatch('c', 21, 2, { term: 3 })], [], [{ group: 'c', index: 20, term: 3 }]);
      setCheckpoint('c', 20, 3);
      expect(recoverTwice()).to.equal('21-22');
    });

    it('fails to open if the checkpoint for the start record is missing', () => {
      for (const last of [3, 12]) {
        fixture = new LogFixture(4096).open();
        fixture.append([entryBatch('c', 1, last)]);
        fixture.append([entryBatch('c', 11, 2)], [], [{ group: 'c', index: 10, term: 1 }]);
        setCheckpoint('c', 9);
        expect(fixture.crash().expectOpenError().message).to.match(/entries of c from 10 to 10 are missing/);
      }
    });
  });

  it('recovers each Raft group independently, with or without a checkpoint', () => {
    fixture.append([entryBatch('c', 1, 3), entryBatch('s0', 1, 3)]);
    setCheckpoint('s1', 7, 2).crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({
      c: 'term 0 for , 1-3',
      s0: 'term 0 for , 1-3',
      s1: 'term 0 for ,',
    });
    fixture.append([entryBatch('s1', 8)]);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)['s1']).to.equal('term 0 for , 8-8');
  });

  it('accepts a gap in the log only if the checkpoint covers it', () => {
    fixture.append([entryBatch('c', 1, 2)]);
    fixture.append([entryBatch('c', 6, 2)]);
    setCheckpoint('c', 4);
    expect(fixture.crash().expectOpenError().message).to.match(/entries of c before 6 are missing/);
    setCheckpoint('c', 5);
    expect(recoverTwice()).to.equal('6-7');
  });

  describe('with the oldest segments deleted', () => {
    /**
     * Raft group `c` has 8 entries and a checkpoint at 6. Group `idle` has 2 entries in the first segment and a
     * checkpoint at 2.
     */
    beforeEach(() => {
      fixture.append([entryBatch('idle', 1, 2)]);
      appendMany('c', 1, 8);
      setCheckpoint('c', 6);
      setCheckpoint('idle', 2);
      for (const [group, { index }] of fixture.checkpoints) fixture.log.release(group, index);
      fixture.time.runAllDeferred();
      expect(fixture.fileNames()[0]).to.equal('0000000004.log');
    });

    it('recovers the remaining entries and continues appending', () => {
      expect(recoverTwice()).to.equal('7-7 8-8');
      fixture.append([entryBatch('c', 9), entryBatch('idle', 3)]);
      expect(recoverTwice()).to.equal('7-7 8-8 9-9');
      expect(summarizeRecovery(fixture.recovered)['idle']).to.equal('term 0 for , 3-3');
    });

    it("fails to open if there is a gap between a Raft group's checkpoint and its remaining entries", () => {
      setCheckpoint('c', 3);
      expect(fixture.crash().expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(4) });
      fixture.checkpoints.delete('c');
      expect(fixture.expectOpenError().message).to.match(/entries of c from 1 to \d are missing/);
    });

    it('fails to open if the checkpoint of a Raft group without remaining entries is too old', () => {
      setCheckpoint('idle', 1);
      expect(fixture.crash().expectOpenError().message).to.match(/entries of idle from 2 to 2 are missing/);
      fixture.checkpoints.delete('idle');
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(4) });
    });

    it('fails to open if the first segment has lost its first write batch, which stores the latest terms and votes', () => {
      // Erase everything except the first write batch.
      const image = fixture.segmentContents(4);
      const end = 512 + Math.ceil((28 + image.readUInt32BE(512 + 4)) / 512) * 512;
      fixture
        .kill()
        .removeSegment(5)
        .removeSegment(6)
        .overwrite(4, end, Buffer.alloc(4096 - end))
        .open();
      expect(fixture.recovered.get('c')?.batches).to.have.length(1);
      fixture.kill();
      for (const [from, to] of [
        [512, end],
        [512, 1024],
        [end - 512, end],
      ] as const) {
        fixture.overwrite(4, from, Buffer.alloc(to - from));
        expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(4) });
        fixture.overwrite(4, from, image.subarray(from, to));
      }
      fixture.open();
    });

    it('fails to open if the start of the first segment is zeroed, or a middle segment is missing', () => {
      const image = fixture.segmentContents(4);
      const corrupt = Buffer.from(image);
      corrupt.fill(0, 512, 1024);
      fixture.kill().overwrite(4, 0, corrupt);
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(4) });
      fixture.overwrite(4, 0, image).open();
      appendMany('c', 9, 4);
      fixture.kill().removeSegment(5);
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(5) });
    });

    it('fails to open if a segment refers to entries that are missing', () => {
      appendMany('c', 9, 4);
      fixture.kill();
      // Replace segment 5 with that of a log with one more entry. Its checksums are valid, but it expects that extra
      // entry.
      const other = new LogFixture(4096).open();
      other.append([entryBatch('idle', 1, 3)]);
      for (let i = 1; i <= 12; i++) other.append([entryBatch('c', i, 1, { fill: 1300 })]);
      fixture.overwrite(5, 0, other.segmentContents(5));
      expect(fixture.expectOpenError().message).to.match(
        /the log of idle ends at entry 2, but the next log segment expects it to end at entry 3/,
      );
    });
  });
});
