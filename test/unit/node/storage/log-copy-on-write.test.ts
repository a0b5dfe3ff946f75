/**
 * Tests the log on a full copy-on-write file system, where overwriting a preallocated segment can fail for lack of
 * space.
 */
import { constants } from 'node:os';
import { expect } from 'chai';
import { isOutOfSpace } from '../../../../node/environment/environment.js';
import { toStoreFailure } from '../../../../node/storage/lmdb.js';
import {
  entryBatch,
  LogFixture,
  summarizeRecovery,
  type TestEntryBatch,
} from '../../../support/storage/log-fixture.js';

const UNLIMITED_FAILURES = Number.POSITIVE_INFINITY;

describe('exceeded disk quota', () => {
  it('counts as a full disk, although Node.js has no name for the error', () => {
    const errno = -constants.errno.EDQUOT;
    const error = Object.assign(new Error('write failed'), { errno, code: `Unknown system error ${errno}` });
    expect([isOutOfSpace(error), isOutOfSpace(toStoreFailure(error))]).to.deep.equal([true, true]);
  });
});

describe('write-ahead log on a full copy-on-write file system', () => {
  let fixture: LogFixture;

  const openLog = () => {
    fixture = new LogFixture().open();
    fixture.append([entryBatch('c', 1)]);
  };
  beforeEach(openLog);

  /** Starts an append. The returned function reports whether the append was acknowledged. */
  const append = (appended: TestEntryBatch) => {
    let isAcknowledged = false;
    fixture.log.append({ hardStates: [], starts: [], entryBatches: [appended] }, () => {
      isAcknowledged = true;
    });
    return () => isAcknowledged;
  };

  const expectDurableAfterNoSpace = (operation: 'write' | 'sync') => {
    for (const code of ['ENOSPC', 'EDQUOT']) {
      openLog();
      fixture.disk.faults.fail({ operation, code, times: UNLIMITED_FAILURES });
      const isAcknowledged = append(entryBatch('c', 2));
      fixture.time.advance(5000);
      expect([isAcknowledged(), fixture.log.spaceStatus()]).to.deep.equal([false, 'full']);
      fixture.disk.faults.heal();
      fixture.time.advance(2000);
      expect([isAcknowledged(), fixture.log.spaceStatus(), fixture.fatalErrors]).to.deep.equal([true, 'ok', []]);
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
    }
  };

  it('acknowledges an append only once it is durable, after a write failed for lack of space', () =>
    expectDurableAfterNoSpace('write'));

  it('acknowledges an append only once it is durable, after a sync failed for lack of space', () =>
    expectDurableAfterNoSpace('sync'));

  it('recovers every acknowledged write batch after a power failure while an append waits for space', () => {
    for (let seed = 1; seed <= 60; seed++) {
      openLog();
      // The larger entry batch does not fit, so it is written to the next segment.
      const fill = seed % 2 === 0 ? 3000 : 7300;
      fixture.disk.faults.fail({ operation: 'sync', code: 'ENOSPC', times: UNLIMITED_FAILURES });
      append(entryBatch('c', 2, 1, { fill }));
      fixture.time.advance(seed * 7);
      fixture.crash({ seed }).disk.faults.heal();
      fixture.open();
      expect(summarizeRecovery(fixture.recovered)['c'], `seed ${seed}`).to.match(/, 1-1( 2-2)?$/);
    }
  });

  it('deletes the preallocated segment to free space, and recreates it once there is space for both it and appends', () => {
    fixture.disk.faults.setFreeSpace(0);
    fixture.disk.faults.fail({ operation: 'write', code: 'ENOSPC' });
    const isAcknowledged = append(entryBatch('c', 2));
    fixture.time.advance(5000);
    expect([isAcknowledged(), fixture.log.spaceStatus(), fixture.fileNames()]).to.deep.equal([
      true,
      'low',
      ['0000000001.log'],
    ]);
    fixture.disk.faults.setFreeSpace(2 * fixture.segment_bytes);
    fixture.time.advance(1000);
    expect([fixture.log.spaceStatus(), fixture.fileNames().length]).to.deep.equal(['ok', 2]);
  });

  it('treats an I/O error during a retried write as fatal', () => {
    fixture.disk.faults.fail({ operation: 'write', code: 'ENOSPC' });
    fixture.disk.faults.fail({ operation: 'write', code: 'EIO' });
    const isAcknowledged = append(entryBatch('c', 2));
    fixture.time.advance(500);
    expect([isAcknowledged(), fixture.fatalErrors.map(({ code }) => code)]).to.deep.equal([false, ['EIO']]);
  });

  it('closes all files at any step of an append that waits for space', () => {
    for (let steps = 0; steps < 20; steps++) {
      openLog();
      fixture.disk.faults.fail({ operation: 'write', code: 'ENOSPC', times: UNLIMITED_FAILURES });
      const isAcknowledged = append(entryBatch('c', 2));
      for (let i = 0; i < steps; i++) fixture.time.runOneDeferred();
      let closes = 0;
      fixture.log.close(() => closes++);
      fixture.time.advance(5000);
      expect([closes, isAcknowledged(), fixture.disk.openFiles, fixture.fatalErrors]).to.deep.equal([1, false, 0, []]);
    }
  });

  for (const operation of ['write', 'sync', 'syncDirectory'] as const)
    it(`waits for space during recovery if ${operation} fails, and makes the recovered batch durable`, () => {
      fixture.disk.faults.fail({ operation: 'sync', code: 'ENOSPC' });
      append(entryBatch('c', 2));
      fixture.time.advance(50);
      fixture.kill().disk.faults.fail({ operation, code: 'ENOSPC', times: UNLIMITED_FAILURES });
      const outcome = fixture.tryOpen();
      fixture.time.advance(5000);
      expect([fixture.isOpen, outcome.error]).to.deep.equal([false, null]);
      fixture.disk.faults.heal();
      fixture.time.advance(1000);
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
      fixture.crash().open();
      expect(summarizeRecovery(fixture.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
    });

  it('deletes the preallocated segment if recovery lacks space', () => {
    fixture.kill().disk.faults.setFreeSpace(0);
    fixture.disk.faults.fail({ operation: 'write', code: 'ENOSPC' });
    fixture.tryOpen();
    fixture.time.advance(50);
    expect(fixture.fileNames()).to.deep.equal(['0000000001.log']);
    fixture.time.advance(1000);
    expect(fixture.isOpen).to.equal(true);
  });

  for (const operation of ['remove', 'syncDirectory'] as const)
    it(`retries the removal of old segments if ${operation} fails`, () => {
      for (const index of [2, 3, 4]) fixture.append([entryBatch('c', index, 1, { fill: 5000 })]);
      fixture.disk.faults.fail({ operation, code: 'ENOSPC', times: 3 });
      fixture.log.release('c', 3);
      fixture.time.advance(5000);
      expect([fixture.fileNames(), fixture.fatalErrors]).to.deep.equal([['0000000003.log', '0000000004.log'], []]);
    });
});
