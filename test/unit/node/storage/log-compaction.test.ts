/**
 * Tests log compaction: unneeded segments are deleted oldest first, and needed segments survive any concurrent fault.
 */
import { expect } from 'chai';
import { parseSegmentName } from '../../../../node/storage/segment.js';
import type { LogLocation } from '../../../../node/storage/write-ahead-log.js';
import { entryBatch, LogFixture, summarizeRecovery, vote } from '../../../support/storage/log-fixture.js';

describe('write-ahead log compaction', () => {
  let fixture: LogFixture;
  beforeEach(() => {
    fixture = new LogFixture(4096).open();
  });

  /** Appends `count` entries from index `first`, two per segment, and returns their locations. */
  const appendMany = (group: string, first: number, count: number): LogLocation[] => {
    const locations: LogLocation[] = [];
    for (let i = first; i < first + count; i++)
      locations.push(...fixture.append([entryBatch(group, i, 1, { fill: 1300 })]));
    return locations;
  };
  const release = (group: string, index: number) => {
    fixture.log.release(group, index);
    fixture.time.runAllDeferred();
  };
  const segmentIds = () => fixture.fileNames().flatMap((name) => parseSegmentName(name)?.id ?? []);
  const activeSegment = () => Math.max(...segmentIds()) - 1;
  const setCheckpoint = (group: string, index: number, term = 1) => fixture.checkpoints.set(group, { index, term });

  it('deletes segments oldest first, as soon as all their entries are released', () => {
    const locations = appendMany('c', 1, 10);
    expect(segmentIds()).to.deep.equal([1, 2, 3, 4, 5, 6]);
    for (const [i, { segment }] of locations.entries()) {
      release('c', i + 1);
      const next = locations[i + 1]?.segment ?? segment;
      expect(segmentIds()[0], `after entry ${i + 1}`).to.equal(Math.max(next, segment));
    }
  });

  it('excludes deleted segments from the log size', () => {
    const empty = fixture.log.usedBytes();
    appendMany('c', 1, 2);
    const twoEntries_bytes = fixture.log.usedBytes() - empty;
    appendMany('c', 3, 6);
    const total_bytes = fixture.log.usedBytes();
    release('c', 4);
    expect(total_bytes - fixture.log.usedBytes()).to.equal(2 * (twoEntries_bytes + 512));
    const remaining_bytes = fixture.log.usedBytes();
    setCheckpoint('c', 4);
    fixture.crash().open();
    expect(fixture.log.usedBytes()).to.equal(remaining_bytes);
  });

  it('never deletes the active segment', () => {
    const locations = appendMany('c', 1, 10);
    release('c', 10);
    expect(segmentIds()).to.deep.equal([5, 6]);
    expect(fixture.log.findSegmentPin()).to.equal(null);
    expect(fixture.read(locations[9] as LogLocation)).to.be.instanceOf(Buffer);
    release('c', 11);
    appendMany('c', 11, 4);
    expect(segmentIds()).to.deep.equal([6, 7, 8]);
  });

  it('reports which Raft group prevents deletion of the oldest segment, with the entry index and the log size', () => {
    appendMany('c', 1, 2);
    appendMany('s0', 1, 3);
    appendMany('c', 3, 6);
    const total_bytes = fixture.log.usedBytes();
    expect(fixture.log.findSegmentPin()).to.deep.equal({ group: 'c', index: 2, pinnedBytes: total_bytes });
    fixture.log.release('c', 8);
    const pinnedEarly = fixture.log.findSegmentPin();
    fixture.time.runAllDeferred();
    expect(segmentIds()[0]).to.equal(2);
    expect(fixture.log.findSegmentPin()).to.deep.equal({ group: 's0', index: 2, pinnedBytes: fixture.log.usedBytes() });
    expect(pinnedEarly, 'the same result before the segment was deleted').to.deep.equal(fixture.log.findSegmentPin());
    release('s0', 2);
    expect(fixture.log.findSegmentPin()).to.deep.equal({ group: 's0', index: 3, pinnedBytes: fixture.log.usedBytes() });
  });

  it("deletes an idle Raft group's segment once that group releases its entries", () => {
    fixture.append([entryBatch('idle', 1, 3)]);
    appendMany('c', 1, 8);
    release('c', 8);
    expect(segmentIds()[0]).to.equal(1);
    release('idle', 3);
    expect(segmentIds()).to.deep.equal([activeSegment(), activeSegment() + 1]);
  });

  it('does not keep a segment for overwritten entries, even if their Raft group is idle', () => {
    appendMany('idle', 1, 6);
    fixture.append([entryBatch('idle', 3, 1, { term: 2 })]);
    appendMany('c', 1, 4);
    release('c', 4);
    release('idle', 2);
    expect(fixture.log.findSegmentPin()).to.include({ group: 'idle', index: 3 });
    release('idle', 3);
    expect(segmentIds()).to.deep.equal([activeSegment(), activeSegment() + 1]);
  });

  it("does not keep a segment for overwritten entries that follow a snapshot's start record", () => {
    fixture.append([entryBatch('idle', 5)], [], [{ group: 'idle', index: 4, term: 1 }]);
    appendMany('c', 1, 4);
    fixture.append([entryBatch('idle', 5, 1, { term: 2 })]);
    release('c', 4);
    expect(segmentIds()[0]).to.equal(activeSegment());
  });

  it('keeps a segment with overwritten entries until the overwrite is durable', () => {
    appendMany('c', 1, 6);
    fixture.disk.faults.slow({ operation: 'write', path: fixture.segmentPath(activeSegment()), ms: 50 });
    fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 3, 1, { term: 2 })] }, () => {});
    release('c', 2);
    expect(segmentIds()[0]).to.equal(2);
    fixture.time.advance(100);
    expect(segmentIds()[0]).to.equal(activeSegment());
  });

  it('keeps segments for entries that remain valid after a snapshot, but not for entries that the snapshot discards', () => {
    for (const [term, isKept] of [
      [1, true],
      [2, false],
    ] as const) {
      fixture = new LogFixture(4096).open();
      appendMany('idle', 1, 6);
      fixture.append([], [], [{ group: 'idle', index: 4, term }]);
      appendMany('c', 1, 4);
      release('c', 4);
      release('idle', 4);
      expect(fixture.log.findSegmentPin()?.index ?? null).to.equal(isKept ? 6 : null);
    }
  });

  it('reports the same pinned segment after a restart', () => {
    appendMany('s0', 1, 3);
    appendMany('c', 1, 8);
    fixture.append([entryBatch('s0', 2, 1, { term: 2 }), entryBatch('c', 9)]);
    const { log } = fixture;
    const before = log.findSegmentPin();
    fixture.crash().open();
    expect(fixture.log.findSegmentPin()).to.deep.equal(before);
    release('s0', 1);
    release('c', 9);
    expect(segmentIds()[0]).to.equal(activeSegment());
  });

  it('deletes an empty first segment that was too small for the first write batch', () => {
    fixture.disk.faults.fail({ operation: 'remove', path: fixture.segmentPath(1), code: 'EIO' });
    fixture.append([entryBatch('c', 1, 1, { fill: 50_000 })]);
    setCheckpoint('c', 1);
    fixture.crash().open();
    expect(segmentIds()[0]).to.equal(1);
    appendMany('c', 2, 4);
    release('c', 5);
    expect(segmentIds()).to.deep.equal([activeSegment(), activeSegment() + 1]);
    setCheckpoint('c', 5);
    fixture.crash().open();
  });

  it('preserves the latest term and vote of every Raft group, even of a group without entries', () => {
    fixture.append([], [vote('c', 7, 'n2'), vote('quiet', 3, 'n1')]);
    appendMany('c', 1, 8);
    release('c', 8);
    expect(segmentIds()[0]).to.be.greaterThan(2);
    setCheckpoint('c', 8);
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 7 for n2,', quiet: 'term 3 for n1,' });
  });

  it('deletes a segment only after the next segment has durably stored the latest terms and votes', () => {
    fixture.append([], [vote('c', 7, 'n2'), vote('quiet', 3, 'n1')]);
    appendMany('c', 1, 2);
    fixture.disk.faults.slow({ operation: 'write', path: fixture.segmentPath(2), ms: 50 });
    fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 3, 1, { fill: 1300 })] }, () => {});
    release('c', 2);
    expect(segmentIds()[0], 'while the write is in flight').to.equal(1);
    setCheckpoint('c', 2);
    fixture.disk.faults.clearDelays();
    fixture.crash().open();
    expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 7 for n2,', quiet: 'term 3 for n1,' });
  });

  it('leaves a recoverable sequence of segments after a power failure at any step', () => {
    let deleted = 0;
    for (let steps = 0; steps < 30; steps++)
      for (const seed of [0, 1, 2, 3]) {
        fixture = new LogFixture(4096).open();
        appendMany('s0', 1, 1);
        appendMany('c', 1, 12);
        const at = activeSegment();
        setCheckpoint('c', 10);
        setCheckpoint('s0', 1);
        fixture.log.release('s0', 1);
        fixture.log.release('c', 9);
        // An append and a segment switch run concurrently with the deletions.
        fixture.log.append(
          { hardStates: [vote('c', 2, 'n1')], starts: [], entryBatches: [entryBatch('c', 13, 1, { fill: 3000 })] },
          () => {},
        );
        for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
        fixture.crash(seed === 0 ? { fate: 'lost' } : { seed }).open();
        const [oldest = 0] = segmentIds();
        expect(oldest).to.be.at.most(at);
        deleted = Math.max(deleted, oldest - 1);
        const { batches = [] } = fixture.recovered.get('c') ?? {};
        expect(batches.slice(0, 2).map(({ first }) => first)).to.deep.equal([11, 12]);
        for (const { first, location } of batches.slice(0, 2))
          expect(fixture.read(location)).to.deep.equal(entryBatch('c', first, 1, { fill: 1300 }).bytes);
        release('s0', 1);
        release('c', 10);
        expect(segmentIds()[0], 'compaction continues').to.be.at.least(5);
      }
    expect(deleted, 'segments deleted before the power failure').to.be.greaterThan(3);
  });

  it('deletes one segment at a time, and syncs the directory between deletions', () => {
    appendMany('c', 1, 12);
    fixture.disk.faults.slow({ operation: 'syncDirectory', ms: 10 });
    release('c', 12);
    for (let oldest = 2; oldest <= 6; oldest++) {
      expect(segmentIds()[0]).to.equal(oldest);
      fixture.time.advance(10);
    }
  });

  it('never reuses a segment number', () => {
    appendMany('c', 1, 8);
    release('c', 8);
    const last = activeSegment();
    setCheckpoint('c', 8);
    fixture.crash().open();
    const [location] = appendMany('c', 9, 2);
    expect(location?.segment).to.be.at.least(last);
    appendMany('c', 11, 4);
    expect(segmentIds()[0]).to.equal(last);
    expect(activeSegment()).to.be.greaterThan(last);
  });

  it('completes in-flight reads before deleting a segment, and fails later reads with RELEASED', () => {
    const locations = appendMany('c', 1, 8);
    const readResults: string[] = [];
    const read = (i: number) =>
      fixture.log.read(locations[i] as LogLocation, (error, bytes) => {
        readResults.push(
          error?.code ?? (bytes.equals(entryBatch('c', i + 1, 1, { fill: 1300 }).bytes) ? 'right' : 'wrong'),
        );
      });
    fixture.disk.faults.slow({ operation: 'read', ms: 50 });
    read(0);
    read(1);
    release('c', 8);
    fixture.time.advance(20);
    expect(segmentIds()[0], 'the segment stays while a read is in flight').to.equal(1);
    read(1);
    expect(readResults, 'the callback is asynchronous').to.deep.equal([]);
    fixture.time.advance(20);
    expect(readResults).to.deep.equal(['RELEASED']);
    fixture.time.advance(100);
    expect(readResults).to.deep.equal(['RELEASED', 'right', 'right']);
    expect(segmentIds()[0]).to.equal(4);
    for (const i of [0, 2, 5]) read(i);
    fixture.time.advance(100);
    expect(readResults.slice(3)).to.deep.equal(['RELEASED', 'RELEASED', 'RELEASED']);
    expect(fixture.disk.openFiles, 'the active and the preallocated segment').to.equal(2);
    expect(fixture.fatalErrors).to.deep.equal([]);
  });

  it('deletes a segment even if a read failed to open it', () => {
    const fixture = new LogFixture(4096).open();
    const locations: LogLocation[] = [];
    for (let i = 1; i <= 8; i++) locations.push(...fixture.append([entryBatch('c', i, 1, { fill: 1300 })]));
    const { checkpoints } = fixture;
    checkpoints.set('c', { index: 2, term: 1 });
    fixture.kill().open();
    fixture.disk.faults.fail({ operation: 'open', path: '0000000001', code: 'EMFILE' });
    let readResults = '';
    fixture.log.read(locations[0] as LogLocation, (error) => {
      readResults = error?.code ?? 'read';
    });
    fixture.log.release('c', 2);
    fixture.time.runAllDeferred();
    expect(readResults).to.equal('EMFILE');
    expect(fixture.fileNames()[0]).to.equal('0000000002.log');
  });

  for (const operation of ['remove', 'syncDirectory'] as const)
    it(`reports a failed ${operation} as fatal, and resumes compaction after a restart`, () => {
      appendMany('c', 1, 8);
      fixture.disk.faults.fail({ operation, path: '/log', code: 'EIO', skip: 1 });
      release('c', 6);
      fixture.time.advance(5000);
      expect(fixture.fatalErrors.map(({ code }) => code)).to.deep.equal(['EIO']);
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 9)] }, () => failIfCalled());
      release('c', 8);
      expect(segmentIds()[0]).to.equal(operation === 'remove' ? 2 : 3);
      setCheckpoint('c', 6);
      fixture.crash().open();
      release('c', 6);
      expect(segmentIds()[0]).to.equal(4);
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 7-7 8-8' });
    });

  it('resumes blocked appends immediately when compaction frees space on a full disk', () => {
    appendMany('c', 1, 8);
    fixture.disk.faults.setFreeSpace(1000);
    appendMany('c', 9, 1);
    expect(fixture.log.spaceStatus()).to.not.equal('ok');
    let durable = false;
    fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 10, 1, { fill: 3000 })] }, () => {
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 11, 1, { fill: 3000 })] }, () => {
        durable = true;
      });
    });
    fixture.time.runAllDeferred();
    expect([durable, fixture.log.spaceStatus()]).to.deep.equal([false, 'full']);
    release('c', 8);
    expect([durable, fixture.log.spaceStatus()]).to.deep.equal([true, 'ok']);
  });

  it('waits only for the current deletion when the log is closed', () => {
    appendMany('c', 1, 12);
    fixture.disk.faults.slow({ operation: 'remove', ms: 50 });
    fixture.log.release('c', 12);
    let closed = false;
    fixture.log.close(() => {
      closed = true;
    });
    fixture.time.advance(40);
    expect(closed).to.equal(false);
    fixture.time.advance(20);
    expect([closed, fixture.disk.openFiles, segmentIds()[0]]).to.deep.equal([true, 0, 2]);
  });
});

function failIfCalled(): never {
  throw new Error('must not be called');
}
