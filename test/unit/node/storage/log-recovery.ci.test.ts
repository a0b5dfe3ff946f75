/** Tests log recovery: a torn last write batch is discarded completely, and any other corruption fails the recovery. */
import { crc32 } from 'node:zlib';
import { expect } from 'chai';
import { entryBatch, LogFixture, summarizeRecovery } from '../../../support/storage/log-fixture.js';

const SECTOR_BYTES = 512;
const SEGMENT_BYTES = 8192;

/**
 * Creates a log with one segment: two write batches of one sector each, then one of six sectors whose third sector is
 * all zeros.
 */
function logWithThreeBatches(): { fixture: LogFixture; end: number[] } {
  const fixture = new LogFixture(SEGMENT_BYTES).open();
  const end = [SECTOR_BYTES];
  const append = (...args: Parameters<LogFixture['append']>) => {
    fixture.append(...args);
    end.push(SECTOR_BYTES + fixture.log.usedBytes() - SECTOR_BYTES);
  };
  append([entryBatch('c', 1, 2)], [{ group: 'c', term: 1, vote: 'n1' }]);
  append([entryBatch('c', 3, 1), entryBatch('s0', 1, 4)]);
  const last = entryBatch('c', 4, 1, { fill: 6 * SECTOR_BYTES - 28 - 13 - 17 });
  last.bytes.fill(0, 2 * SECTOR_BYTES - 41, 3 * SECTOR_BYTES - 41);
  append([last]);
  expect(end).to.deep.equal([1, 2, 3, 9].map((sectors) => sectors * SECTOR_BYTES));
  expect(zeroSectorsOf(fixture.segmentContents(1).subarray(0, end[3]))).to.deep.equal([5]);
  return { fixture, end };
}

const SUMMARY_WITHOUT_LAST_BATCH = { c: 'term 1 for n1, 1-2 3-3', s0: 'term 0 for , 1-4' };
const SUMMARY_WITH_ALL_BATCHES = { ...SUMMARY_WITHOUT_LAST_BATCH, c: 'term 1 for n1, 1-2 3-3 4-4' };

const isZero = (bytes: Buffer): boolean => bytes.every((byte) => byte === 0);

/** Returns the zero-based numbers of the sectors that contain only zeros. */
function zeroSectorsOf(bytes: Buffer): number[] {
  const sectorNumbers: number[] = [];
  for (let at = 0; at < bytes.length; at += SECTOR_BYTES)
    if (isZero(bytes.subarray(at, at + SECTOR_BYTES))) sectorNumbers.push(at / SECTOR_BYTES);
  return sectorNumbers;
}

/** Every non-empty subset of `items`. */
function* subsets<T>(items: readonly T[]): Generator<T[]> {
  for (let mask = 1; mask < 1 << items.length; mask++) yield items.filter((_, i) => (mask >> i) & 1);
}

describe('write-ahead log recovery', () => {
  describe('with a torn last write batch', () => {
    /**
     * Zeroes the `lost` sectors of the last write batch, and asserts that recovery durably removes exactly that batch.
     */
    function expectLastBatchDiscarded(lost: readonly number[]): void {
      const { fixture, end } = logWithThreeBatches();
      const [, , from = 0] = end;
      const image = fixture.segmentContents(1);
      for (const sector of lost) image.fill(0, sector * SECTOR_BYTES, (sector + 1) * SECTOR_BYTES);
      fixture.kill().overwrite(1, 0, image).open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal(SUMMARY_WITHOUT_LAST_BATCH);
      fixture.crash();
      expect(fixture.segmentContents(1).subarray(0, from).equals(image.subarray(0, from)), 'earlier batches').to.equal(
        true,
      );
      expect(isZero(fixture.segmentContents(1).subarray(from)), 'cleared durably').to.equal(true);
      fixture.open();
      expect(fixture.log.usedBytes()).to.equal(from);
      fixture.append([entryBatch('c', 4, 1), entryBatch('c', 5, 1)]);
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({
        ...SUMMARY_WITHOUT_LAST_BATCH,
        c: 'term 1 for n1, 1-2 3-3 4-4 5-5',
      });
    }

    it('keeps exactly the earlier write batches, for any set of missing sectors', () => {
      // Sector 5 of the file legitimately contains only zeros.
      for (const lost of subsets([3, 4, 6, 7, 8])) expectLastBatchDiscarded(lost);
    });

    it('keeps exactly the earlier write batches, for any truncation point', () => {
      for (let from = 3; from <= 8; from++)
        expectLastBatchDiscarded(Array.from({ length: 9 - from }, (_, i) => from + i));
    });

    it('keeps a complete write batch whose data contains a sector of zeros', () => {
      const { fixture } = logWithThreeBatches();
      fixture.kill().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal(SUMMARY_WITH_ALL_BATCHES);
    });

    it('recovers correctly even if power fails repeatedly during recovery', () => {
      for (let steps = 0; steps < 30; steps++) {
        const { fixture } = logWithThreeBatches();
        const image = fixture.segmentContents(1);
        image.fill(0, 3 * SECTOR_BYTES, 4 * SECTOR_BYTES);
        fixture.kill().overwrite(1, 0, image);
        for (const seed of [1, 2, 3]) {
          fixture.tryOpen();
          for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
          fixture.crash({ seed: seed + steps });
        }
        fixture.open();
        expect(summarizeRecovery(fixture.recovered)).to.deep.equal(SUMMARY_WITHOUT_LAST_BATCH);
      }
    });

    it('erases the torn write batch again if an earlier recovery failed to sync the erasure', () => {
      const { fixture, end } = logWithThreeBatches();
      const [, , from = 0] = end;
      const image = fixture.segmentContents(1);
      image.fill(0, 3 * SECTOR_BYTES, 4 * SECTOR_BYTES);
      fixture.kill().overwrite(1, 0, image);
      fixture.disk.faults.fail({ operation: 'sync', path: '0000000001.log', code: 'EIO' });
      const outcome = fixture.tryOpen();
      fixture.time.runAllDeferred();
      expect(outcome.error?.message).to.contain('EIO');
      expect(fixture.isOpen, 'the torn batch could not be erased').to.equal(false);
      fixture.kill().open();
      expect(fixture.log.usedBytes()).to.equal(from);
      fixture.append([entryBatch('c', 4, 1)]);
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({
        ...SUMMARY_WITHOUT_LAST_BATCH,
        c: 'term 1 for n1, 1-2 3-3 4-4',
      });
    });

    /**
     * Creates a log whose second segment has one write batch of several sectors. `last` is the index of that batch's
     * only entry.
     */
    function logWithNewSegment(): { fixture: LogFixture; last: number } {
      const { fixture } = logWithThreeBatches();
      let last = 4;
      while (fixture.log.usedBytes() <= SEGMENT_BYTES) fixture.append([entryBatch('c', ++last, 1, { fill: 1500 })]);
      return { fixture, last };
    }

    /**
     * Creates and recovers a log in which the first sector of the second segment's only write batch was never written.
     * The third segment is absent, because the log creates it only once that batch is durable.
     */
    function logWithTornNewSegment(): { fixture: LogFixture; last: number } {
      const { fixture, last } = logWithNewSegment();
      fixture.kill().removeSegment(3).overwrite(2, SECTOR_BYTES, Buffer.alloc(SECTOR_BYTES)).open();
      return { fixture, last };
    }

    it('discards a torn first write batch of a new segment, and also a torn retry', () => {
      const { fixture, last: next } = logWithTornNewSegment();
      for (const size of [1500, SEGMENT_BYTES]) {
        fixture.log.append(
          { hardStates: [], starts: [], entryBatches: [entryBatch('c', next, 1, { fill: size })] },
          () => {},
        );
        fixture.crash().open();
        expect(fixture.recovered.get('c')?.batches.at(-1)).to.include({ first: next - 1 });
      }
      fixture.append([entryBatch('c', next)]);
      fixture.crash().open();
      expect(fixture.recovered.get('c')?.batches.at(-1)).to.include({ first: next });
    });

    it('discards a torn first write batch of a new segment, and writes the latest terms and votes to that segment again', () => {
      const { fixture, last: next } = logWithTornNewSegment();
      expect(fixture.recovered.get('c')?.batches.at(-1)).to.include({ first: next - 1 });
      expect(isZero(fixture.segmentContents(2).subarray(SECTOR_BYTES))).to.equal(true);
      fixture.append([entryBatch('c', next, 1, { fill: 1500 })]);
      fixture.crash().open();
      expect(fixture.recovered.get('c')).to.deep.include({ term: 1, vote: 'n1' });
      const last = fixture.recovered.get('c')?.batches.at(-1);
      expect([last?.first, last?.location.segment]).to.deep.equal([next, 2]);
      const states = Buffer.from('c\0\0\0\0\0\x01n1', 'latin1');
      expect(fixture.segmentContents(2).includes(states), 'hard states at the start of the segment').to.equal(true);
    });

    it('fails if a segment lacks its first write batch although the next segment proves that it was durable', () => {
      const { fixture } = logWithNewSegment();
      fixture.kill().overwrite(2, SECTOR_BYTES, Buffer.alloc(SECTOR_BYTES));
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(2) });
    });

    it('fails if the segment before the torn write batch is corrupt', () => {
      const { fixture } = logWithNewSegment();
      const used = fixture.segmentContents(1).findLastIndex((byte) => byte !== 0);
      const sector = used - (used % SECTOR_BYTES);
      fixture
        .kill()
        .overwrite(2, SECTOR_BYTES, Buffer.alloc(SECTOR_BYTES))
        .overwrite(1, sector, Buffer.alloc(SECTOR_BYTES));
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(1) });
    });

    it('fails if a write batch with a missing sector is followed by any data', () => {
      const { fixture, end } = logWithThreeBatches();
      fixture.kill().overwrite(1, 4 * SECTOR_BYTES, Buffer.alloc(SECTOR_BYTES));
      for (const at of [end[3] ?? 0, SEGMENT_BYTES - 1]) {
        fixture.overwrite(1, at, Buffer.from([1]));
        expect(fixture.expectOpenError()).to.include({
          code: 'ROT',
          path: fixture.segmentPath(1),
          offset: 3 * SECTOR_BYTES,
        });
        fixture.overwrite(1, at, Buffer.from([0]));
      }
      fixture.open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal(SUMMARY_WITHOUT_LAST_BATCH);
    });
  });

  describe('with corrupt data', () => {
    /** Flips each bit of a byte range in turn, and asserts that recovery fails without modifying the segment. */
    function expectEveryFlipDetected(fixture: LogFixture, segment: number, from: number, to: number): void {
      fixture.kill();
      const before = fixture.segmentContents(segment);
      for (let bit = from * 8; bit < to * 8; bit++) {
        fixture.disk.flipBit(fixture.segmentPath(segment), bit);
        const failure = fixture.expectOpenError();
        if (failure.code !== 'ROT' || failure.path !== fixture.segmentPath(segment))
          throw new Error(`bit ${bit}: ${failure.message}`);
        if (failure.offset > bit / 8 || (from > 0 && failure.offset < from))
          throw new Error(`bit ${bit}: ${failure.offset}`);
        fixture.disk.flipBit(fixture.segmentPath(segment), bit);
      }
      expect(fixture.segmentContents(segment).equals(before)).to.equal(true);
    }

    it('detects every flipped bit in a segment header', () => {
      expectEveryFlipDetected(logWithThreeBatches().fixture, 1, 0, SECTOR_BYTES);
    });

    it('detects every flipped bit in the write batches before the last', () => {
      const { fixture, end } = logWithThreeBatches();
      expectEveryFlipDetected(fixture, 1, end[0] ?? 0, end[2] ?? 0);
    });

    it('detects every flipped bit in a complete last write batch', () => {
      const { fixture, end } = logWithThreeBatches();
      expectEveryFlipDetected(fixture, 1, end[2] ?? 0, end[3] ?? 0);
    });

    it('loses no data to a flipped bit in the unused part of the last segment', () => {
      const { fixture, end } = logWithThreeBatches();
      fixture.kill();
      for (let bit = (end[3] ?? 0) * 8; bit < SEGMENT_BYTES * 8; bit += 97) {
        fixture.disk.flipBit(fixture.segmentPath(1), bit);
        const outcome = fixture.tryOpen();
        fixture.time.runAllDeferred();
        // A flipped bit in the first unused sector looks like a corrupt batch header, so recovery fails. Recovery
        // erases flipped bits in later sectors.
        if (outcome.error) fixture.disk.flipBit(fixture.segmentPath(1), bit);
        else expect(summarizeRecovery(fixture.recovered)).to.deep.equal(SUMMARY_WITH_ALL_BATCHES);
        expect(outcome.error === null, `bit ${bit}`).to.equal(bit >= ((end[3] ?? 0) + SECTOR_BYTES) * 8);
        fixture.kill();
      }
    });

    /** Creates a log of several segments. The first segment has unused space after its last record. */
    function logWithManySegments(): { fixture: LogFixture; last: number } {
      const fixture = new LogFixture(4096).open();
      let last = 0;
      for (let i = 1; i <= 12; i++) last = fixture.append([entryBatch('c', i, 1, { fill: 1200 })])[0]?.segment ?? 0;
      expect(last).to.be.greaterThan(3);
      return { fixture, last };
    }

    it('detects flipped bits in both the used and the unused part of an earlier segment', () => {
      const { fixture } = logWithManySegments();
      const used = fixture.segmentContents(2).findLastIndex((byte) => byte !== 0);
      fixture.kill();
      for (let bit = SECTOR_BYTES * 8; bit < 4096 * 8; bit += bit < used * 8 ? 7 : 1) {
        fixture.disk.flipBit(fixture.segmentPath(2), bit);
        expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(2) });
        fixture.disk.flipBit(fixture.segmentPath(2), bit);
      }
      fixture.open();
    });

    it('detects a zeroed sector in an earlier segment', () => {
      const { fixture } = logWithManySegments();
      const image = fixture.segmentContents(1);
      fixture.kill();
      for (let at = SECTOR_BYTES; at < 4096; at += SECTOR_BYTES) {
        if (isZero(image.subarray(at, at + SECTOR_BYTES))) continue;
        fixture.overwrite(1, at, Buffer.alloc(SECTOR_BYTES));
        expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(1) });
        fixture.overwrite(1, at, image.subarray(at, at + SECTOR_BYTES));
      }
      fixture.open();
    });

    it('detects a zeroed sector in a write batch before the last', () => {
      const { fixture } = logWithThreeBatches();
      const image = fixture.segmentContents(1);
      fixture.kill();
      for (const at of [SECTOR_BYTES, 2 * SECTOR_BYTES]) {
        fixture.overwrite(1, at, Buffer.alloc(SECTOR_BYTES));
        expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(1), offset: at });
        fixture.overwrite(1, at, image.subarray(at, at + SECTOR_BYTES));
      }
    });

    it('detects a missing first or middle segment', () => {
      for (const missing of [1, 2, 3]) {
        const { fixture } = logWithManySegments();
        fixture.kill().removeSegment(missing);
        // The log can start with any segment, so a missing first segment shows as missing entries before segment 2.
        expect(fixture.expectOpenError()).to.include({
          code: 'ROT',
          path: fixture.segmentPath(missing === 1 ? 2 : missing),
        });
      }
    });

    it('detects a segment that has lost all its write batches', () => {
      const { last } = logWithManySegments();
      for (let segment = 1; segment <= last; segment++) {
        const { fixture } = logWithManySegments();
        fixture.kill().overwrite(segment, SECTOR_BYTES, Buffer.alloc(4096 - SECTOR_BYTES));
        expect(fixture.expectOpenError().code).to.equal('ROT');
      }
    });

    it('detects write batches that belong to another segment', () => {
      const { fixture } = logWithManySegments();
      const stray = fixture.segmentContents(1).subarray(SECTOR_BYTES);
      fixture.kill().overwrite(2, SECTOR_BYTES, stray);
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(2), offset: SECTOR_BYTES });
    });

    it('detects two swapped segments', () => {
      const { fixture } = logWithManySegments();
      const [second, third] = [fixture.segmentContents(2), fixture.segmentContents(3)];
      fixture.kill().overwrite(2, 0, third).overwrite(3, 0, second);
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(2), offset: 0 });
    });

    it('detects a misdirected write', () => {
      const { fixture } = logWithThreeBatches();
      fixture.disk.faults.misdirect(fixture.segmentPath(1), 2 * SECTOR_BYTES);
      fixture.append([entryBatch('c', 5, 1)]);
      fixture.append([entryBatch('c', 6, 1)]);
      expect(fixture.kill().expectOpenError()).to.include({
        code: 'ROT',
        path: fixture.segmentPath(1),
        offset: 9 * SECTOR_BYTES,
      });
    });

    it('detects a segment file of the wrong length', () => {
      const { fixture } = logWithManySegments();
      fixture.kill().overwrite(2, 4096, Buffer.alloc(1));
      expect(fixture.expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(2) });
      const short = new LogFixture();
      short.open().kill().removeSegment(1).overwrite(1, 0, Buffer.from('CONCORDL'));
      expect(short.expectOpenError()).to.include({ code: 'ROT', path: short.segmentPath(1) });
    });
  });

  describe('with unrecognized data', () => {
    it('rejects an unknown format version and suggests a remedy', () => {
      const { fixture } = logWithThreeBatches();
      const header = fixture.segmentContents(1).subarray(0, 16);
      header.writeUInt32BE(3, 8);
      header.writeUInt32BE(crc32(header.subarray(0, 12)), 12);
      fixture.kill().overwrite(1, 0, header);
      const failure = fixture.expectOpenError();
      expect(failure).to.include({ code: 'FORMAT', path: fixture.segmentPath(1) });
      expect(failure.message).to.match(/format 3.*Run the version of Concord that wrote it, or a newer one/);
    });

    it('rejects an entry batch whose header cannot be parsed', () => {
      const fixture = new LogFixture().open();
      const broken = entryBatch('c', 1);
      broken.bytes.writeUInt32BE(5000, 12);
      fixture.append([broken]);
      expect(fixture.kill().expectOpenError()).to.include({ code: 'ROT', path: fixture.segmentPath(1) });
    });

    it('ignores unrelated files in the log directory', () => {
      const { fixture } = logWithThreeBatches();
      fixture.files.open('/data/n1/log/notes.txt', { create: true }, () => {});
      fixture.kill().open();
      expect(fixture.fileNames()).to.include('notes.txt');
    });
  });

  it('makes the directory entry of an existing segment durable', () => {
    const fixture = new LogFixture();
    fixture.disk.faults.fail({ operation: 'syncDirectory', path: '/log', code: 'EIO' });
    expect(fixture.tryOpen().error).to.equal(null);
    fixture.time.runAllDeferred();
    expect(fixture.fileNames()).to.deep.equal(['0000000001.log']);
    fixture.kill();
    // Delay the preallocation of the next segment, which would also sync the directory.
    fixture.disk.faults.slow({ operation: 'write', path: '0000000002', ms: 1000 });
    fixture.open();
    fixture.append([entryBatch('c', 1)]);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1' });
  });

  it('reports an I/O error from any file operation, and leaves no file open', () => {
    for (const operation of [
      'makeDirectory',
      'list',
      'open',
      'size',
      'read',
      'write',
      'sync',
      'syncDirectory',
    ] as const)
      for (let skip = 0; ; skip++) {
        const { fixture } = logWithThreeBatches();
        fixture.kill();
        fixture.disk.faults.fail({ operation, code: 'EIO', skip });
        const outcome = fixture.tryOpen();
        fixture.time.runAllDeferred();
        if (outcome.error === null) break;
        expect(outcome.error.code, `${operation} ${skip}`).to.equal('EIO');
        expect(fixture.disk.openFiles, `open files after ${operation} ${skip}`).to.equal(0);
        fixture.disk.faults.heal();
        fixture.open();
        expect(summarizeRecovery(fixture.recovered)).to.deep.equal(SUMMARY_WITH_ALL_BATCHES);
      }
  });
});
