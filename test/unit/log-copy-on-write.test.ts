/** The log on a full copy-on-write file system, where overwriting a preallocated segment can fail for lack of space. */
import { constants } from 'node:os';
import { expect } from 'chai';
import { toStoreFailure } from '../../node/storage/lmdb.js';
import { isOutOfSpace } from '../../node/world/world.js';
import { LogWorld, run, summary, type TestRun } from './log-world.js';

const ALWAYS = Number.POSITIVE_INFINITY;

describe('exceeded disk quota', () => {
  it('counts as a full disk, although Node.js has no name for the error', () => {
    const errno = -constants.errno.EDQUOT;
    const error = Object.assign(new Error('write failed'), { errno, code: `Unknown system error ${errno}` });
    expect([isOutOfSpace(error), isOutOfSpace(toStoreFailure(error))]).to.deep.equal([true, true]);
  });
});

describe('write-ahead log on a full copy-on-write file system', () => {
  let world: LogWorld;

  const begin = () => {
    world = new LogWorld().open();
    world.append([run('c', 1)]);
  };
  beforeEach(begin);

  /** Starts an append. The returned function tells whether it was acknowledged. */
  const append = (appended: TestRun) => {
    let isAcknowledged = false;
    world.log.append({ hardStates: [], starts: [], entryBatches: [appended] }, () => {
      isAcknowledged = true;
    });
    return () => isAcknowledged;
  };

  const expectDurableAfterFailed = (operation: 'write' | 'sync') => {
    for (const code of ['ENOSPC', 'EDQUOT']) {
      begin();
      world.disk.faults.fail({ operation, code, times: ALWAYS });
      const isAcknowledged = append(run('c', 2));
      world.time.pass(5000);
      expect([isAcknowledged(), world.log.spaceStatus()]).to.deep.equal([false, 'full']);
      world.disk.faults.heal();
      world.time.pass(2000);
      expect([isAcknowledged(), world.log.spaceStatus(), world.fatal]).to.deep.equal([true, 'ok', []]);
      world.crash().open();
      expect(summary(world.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
    }
  };

  it('acknowledges an append only once it is durable, after a write failed for lack of space', () =>
    expectDurableAfterFailed('write'));

  it('acknowledges an append only once it is durable, after a sync failed for lack of space', () =>
    expectDurableAfterFailed('sync'));

  it('recovers every acknowledged write batch after a power failure while an append waits for space', () => {
    for (let seed = 1; seed <= 60; seed++) {
      begin();
      // The larger batch goes into the next segment.
      const fill = seed % 2 === 0 ? 3000 : 7300;
      world.disk.faults.fail({ operation: 'sync', code: 'ENOSPC', times: ALWAYS });
      append(run('c', 2, 1, { fill }));
      world.time.pass(seed * 7);
      world.crash({ seed }).disk.faults.heal();
      world.open();
      expect(summary(world.recovered)['c'], `seed ${seed}`).to.match(/, 1-1( 2-2)?$/);
    }
  });

  it('deletes the preallocated segment to free space, and recreates it only if appends have space too', () => {
    world.disk.faults.setFreeSpace(0);
    world.disk.faults.fail({ operation: 'write', code: 'ENOSPC' });
    const isAcknowledged = append(run('c', 2));
    world.time.pass(5000);
    expect([isAcknowledged(), world.log.spaceStatus(), world.names()]).to.deep.equal([true, 'low', ['0000000001.log']]);
    world.disk.faults.setFreeSpace(2 * world.segment_bytes);
    world.time.pass(1000);
    expect([world.log.spaceStatus(), world.names().length]).to.deep.equal(['ok', 2]);
  });

  it('treats an I/O error during a retried write as fatal', () => {
    world.disk.faults.fail({ operation: 'write', code: 'ENOSPC' });
    world.disk.faults.fail({ operation: 'write', code: 'EIO' });
    const isAcknowledged = append(run('c', 2));
    world.time.pass(500);
    expect([isAcknowledged(), world.fatal.map(({ code }) => code)]).to.deep.equal([false, ['EIO']]);
  });

  it('closes all files at any step of an append that waits for space', () => {
    for (let steps = 0; steps < 20; steps++) {
      begin();
      world.disk.faults.fail({ operation: 'write', code: 'ENOSPC', times: ALWAYS });
      const isAcknowledged = append(run('c', 2));
      for (let i = 0; i < steps; i++) world.time.step();
      let closes = 0;
      world.log.close(() => closes++);
      world.time.pass(5000);
      expect([closes, isAcknowledged(), world.disk.openFiles, world.fatal]).to.deep.equal([1, false, 0, []]);
    }
  });

  for (const operation of ['write', 'sync', 'syncFolder'] as const)
    it(`waits for space during recovery if ${operation} fails, and makes the recovered batch durable`, () => {
      world.disk.faults.fail({ operation: 'sync', code: 'ENOSPC' });
      append(run('c', 2));
      world.time.pass(50);
      world.kill().disk.faults.fail({ operation, code: 'ENOSPC', times: ALWAYS });
      const outcome = world.tryOpen();
      world.time.pass(5000);
      expect([world.isOpen, outcome.error]).to.deep.equal([false, null]);
      world.disk.faults.heal();
      world.time.pass(1000);
      expect(summary(world.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
      world.crash().open();
      expect(summary(world.recovered)).to.deep.equal({ c: 'term 0 for , 1-1 2-2' });
    });

  it('deletes the preallocated segment if recovery lacks space', () => {
    world.kill().disk.faults.setFreeSpace(0);
    world.disk.faults.fail({ operation: 'write', code: 'ENOSPC' });
    world.tryOpen();
    world.time.pass(50);
    expect(world.names()).to.deep.equal(['0000000001.log']);
    world.time.pass(1000);
    expect(world.isOpen).to.equal(true);
  });

  for (const operation of ['remove', 'syncFolder'] as const)
    it(`retries the removal of old segments if ${operation} fails`, () => {
      for (const index of [2, 3, 4]) world.append([run('c', index, 1, { fill: 5000 })]);
      world.disk.faults.fail({ operation, code: 'ENOSPC', times: 3 });
      world.log.release('c', 3);
      world.time.pass(5000);
      expect([world.names(), world.fatal]).to.deep.equal([['0000000003.log', '0000000004.log'], []]);
    });
});
