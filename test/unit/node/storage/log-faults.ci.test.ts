/**
 * Tests the log on a full, failing or corrupt disk. The log waits, stops or returns an error, but never reports a false
 * success.
 */
import { expect } from 'chai';
import type { LogLocation } from '../../../../node/storage/write-ahead-log.js';
import { entryBatch, LogFixture, summarizeRecovery } from '../../../support/storage/log-fixture.js';

describe('write-ahead log under disk faults', () => {
  let fixture: LogFixture;
  beforeEach(() => {
    fixture = new LogFixture();
  });

  describe('on a full disk', () => {
    /** Opens the log with too little free space to preallocate the next segment. */
    const fill = () => {
      fixture.disk.faults.setFreeSpace(10_000);
      fixture.open();
      fixture.time.advance(0);
    };

    it('reports space as low, then as full, and resumes automatically when space is freed', () => {
      fill();
      expect(fixture.log.spaceStatus()).to.equal('low');
      let next = 1;
      while (fixture.log.spaceStatus() === 'low') fixture.append([entryBatch('c', next++, 1, { fill: 400 })]);
      expect(fixture.log.spaceStatus()).to.equal('full');
      fixture.disk.faults.heal();
      fixture.time.advance(1000);
      expect(fixture.log.spaceStatus()).to.equal('ok');
      for (let i = 0; i < 20; i++) fixture.append([entryBatch('c', next++, 1, { fill: 400 })]);
      fixture.crash().open();
      expect(fixture.recovered.get('c')?.batches).to.have.length(next - 1);
      expect(fixture.fatalErrors).to.deep.equal([]);
    });

    it('delays an append that needs a new segment, and loses nothing', () => {
      fill();
      let durable = false;
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 1, 1, { fill: 7800 })] }, () => {
        durable = true;
      });
      fixture.time.advance(5000);
      expect([durable, fixture.log.spaceStatus()]).to.deep.equal([false, 'full']);
      fixture.disk.faults.heal();
      fixture.time.advance(1000);
      expect([durable, fixture.log.spaceStatus()]).to.deep.equal([true, 'ok']);
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1' });
    });

    it('recovers from a partial segment file that it failed to delete', () => {
      fixture.disk.faults.fail({ operation: 'remove', path: '0000000002', code: 'EIO', skip: 1 });
      fill();
      expect(fixture.fileNames()).to.deep.equal(['0000000001.log', '0000000002.tmp']);
      fixture.disk.faults.heal();
      fixture.time.advance(1000);
      expect(fixture.fileNames()).to.deep.equal(['0000000001.log', '0000000002.log']);
      expect(fixture.log.spaceStatus()).to.equal('ok');
    });

    it('leaves the remaining free space unused while it waits to preallocate a segment', () => {
      fill();
      expect(fixture.fileNames()).to.deep.equal(['0000000001.log']);
      expect(fixture.disk.faults.free_bytes).to.equal(10_000 - 8192);
    });

    it('also waits and retries if it runs out of file descriptors for the next segment', () => {
      fixture.disk.faults.fail({ operation: 'open', path: '0000000002', code: 'EMFILE' });
      fixture.open();
      fixture.time.advance(0);
      expect(fixture.log.spaceStatus()).to.equal('low');
      fixture.time.advance(1000);
      expect([fixture.log.spaceStatus(), fixture.fatalErrors.length]).to.deep.equal(['ok', 0]);
    });

    it('fails with ENOSPC if there is no space to create a new log', () => {
      fixture.disk.faults.setFreeSpace(1000);
      const outcome = fixture.tryOpen();
      fixture.time.runAllDeferred();
      expect(outcome.error?.code).to.equal('ENOSPC');
      expect(fixture.disk.openFiles).to.equal(0);
      fixture.disk.faults.heal();
      fixture.open();
    });
  });

  describe('on a failing disk', () => {
    for (const operation of ['write', 'sync'] as const)
      it(`reports a failed ${operation} as fatal once, without acknowledging or retrying the append`, () => {
        fixture.open();
        fixture.append([entryBatch('c', 1)]);
        fixture.disk.faults.fail({ operation, code: 'EIO' });
        let isAcknowledged = false;
        fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 2)] }, () => {
          isAcknowledged = true;
        });
        fixture.time.advance(5000);
        const append = () =>
          fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 3)] }, () => failIfCalled());
        append();
        append();
        fixture.time.advance(5000);
        expect(isAcknowledged).to.equal(false);
        expect(fixture.fatalErrors.map((error) => error.code)).to.deep.equal(['EIO']);
      });

    it('reports a fatal error if preallocating a segment fails for a reason other than space', () => {
      fixture.disk.faults.fail({ operation: 'sync', path: '0000000002', code: 'EIO' });
      fixture.open();
      fixture.time.advance(5000);
      expect(fixture.fatalErrors.map((error) => error.code)).to.deep.equal(['EIO']);
      expect(fixture.fileNames()).to.deep.equal(['0000000001.log']);
    });

    for (const sync of ['succeeds', 'fails too'])
      it(`acknowledges no append after a fatal error in another file, even if the append's own sync ${sync}`, () => {
        fixture.open();
        fixture.append([entryBatch('c', 1, 1, { fill: 7000 })]);
        fixture.disk.faults.fail({ operation: 'write', path: '0000000003', code: 'EIO' });
        fixture.disk.faults.slow({ operation: 'write', path: '0000000003', ms: 20 });
        fixture.log.append(
          { hardStates: [], starts: [], entryBatches: [entryBatch('c', 2, 1, { fill: 7000 })] },
          () => {
            // Segment 3 is now being preallocated.
            fixture.disk.faults.slow({ operation: 'sync', path: '0000000002', ms: 50 });
            if (sync === 'fails too') fixture.disk.faults.fail({ operation: 'sync', path: '0000000002', code: 'EIO' });
            fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 3)] }, () =>
              failIfCalled(),
            );
          },
        );
        fixture.time.advance(30);
        expect(fixture.fatalErrors.map((error) => error.message)).to.deep.equal(['EIO: /data/n1/log/0000000003.tmp']);
        fixture.time.advance(5000);
        expect(fixture.fatalErrors).to.have.length(1);
      });

    it('makes data that a failed sync left in the page cache durable at the next start', () => {
      fixture.open();
      fixture.append([entryBatch('c', 1)]);
      fixture.disk.faults.fail({ operation: 'sync', code: 'EIO' });
      fixture.log.append({ hardStates: [], starts: [], entryBatches: [entryBatch('c', 2)] }, () => {});
      fixture.time.runAllDeferred();
      fixture.kill().open();
      const recovered = summarizeRecovery(fixture.recovered);
      expect(recovered).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal(recovered);
    });

    it('opens after power failures in each of the last two segments, with an interrupted recovery in between', () => {
      const emptyBatch = { hardStates: [], starts: [] };
      for (let seed = 1; seed <= 40; seed++)
        for (let steps = 0; steps < 24; steps += 2) {
          fixture = new LogFixture().open();
          fixture.append([entryBatch('c', 1, 1, { fill: 5000 })]);
          fixture.disk.faults.slow({ operation: 'write', path: '0000000002', ms: 20 });
          fixture.log.append({ ...emptyBatch, entryBatches: [entryBatch('c', 2, 1, { fill: 4000 })] }, () =>
            failIfCalled(),
          );
          fixture.time.advance(5);
          fixture.disk.faults.clearDelays();
          fixture.crash({ seed }).tryOpen();
          for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
          fixture.kill().tryOpen();
          while (!fixture.isOpen) if (!fixture.time.runOneDeferred()) failIfCalled();
          const next = (fixture.recovered.get('c')?.batches.length ?? 0) + 1;
          fixture.log.append({ ...emptyBatch, entryBatches: [entryBatch('c', next, 1, { fill: 1500 })] }, () => {});
          for (let i = 0; i < seed % 5; i++) fixture.time.runOneDeferred();
          fixture.crash({ seed: seed + 100 }).open();
        }
    });

    it('returns a read error to the caller and keeps running', () => {
      fixture.open();
      const [location] = fixture.append([entryBatch('c', 1)]);
      fixture.disk.faults.fail({ operation: 'read', code: 'EIO' });
      expect(fixture.read(location as LogLocation)).to.equal('EIO');
      expect(fixture.read(location as LogLocation)).to.be.instanceOf(Buffer);
      expect(fixture.fatalErrors).to.deep.equal([]);
    });

    it('detects any flipped bit in a record when reading it', () => {
      fixture.open();
      const [location] = fixture.append([entryBatch('c', 1)]) as [LogLocation];
      for (let bit = location.offset * 8; bit < (location.offset + location.length) * 8; bit++) {
        fixture.disk.flipBit(fixture.segmentPath(1), bit);
        expect(fixture.read(location)).to.equal('ROT');
        fixture.disk.flipBit(fixture.segmentPath(1), bit);
      }
    });

    it('detects a valid record that is stored at the wrong offset or in the wrong segment', () => {
      fixture.open();
      const [location] = fixture.append([entryBatch('c', 1)]) as [LogLocation];
      const record = fixture.segmentContents(1).subarray(location.offset, location.offset + location.length);
      fixture.overwrite(1, 4096, record).overwrite(2, location.offset, record);
      expect(fixture.read(location)).to.be.instanceOf(Buffer);
      expect(fixture.read({ ...location, offset: 4096 })).to.equal('ROT');
      expect(fixture.read({ ...location, segment: 2 })).to.equal('ROT');
    });
  });

  it('closes cleanly while preallocating a segment or waiting for space', () => {
    for (const free_bytes of [Number.POSITIVE_INFINITY, 10_000]) {
      fixture = new LogFixture();
      fixture.disk.faults.setFreeSpace(free_bytes);
      fixture.tryOpen();
      while (!fixture.isOpen) fixture.time.runOneDeferred();
      if (free_bytes === 10_000) fixture.time.runAllDeferred();
      let closed = false;
      fixture.log.close(() => {
        closed = true;
      });
      fixture.time.advance(5000);
      expect([closed, fixture.disk.openFiles]).to.deep.equal([true, 0]);
    }
  });
});

function failIfCalled(): never {
  throw new Error('must not be called');
}
